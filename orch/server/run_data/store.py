"""One server's run data store: its parts, and the handler of each control message."""

from __future__ import annotations

import asyncio
import hashlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, final

from msgspec.structs import replace

from orch.core.raft.messages import Change
from orch.core.run_data import blobs, protocol, rules
from orch.core.run_data.cuts import Coordinator
from orch.core.run_data.protocol import Done, JobData, Scope
from orch.core.run_data.tracker import Tracker
from orch.core.state.run_data import named_data, stored
from orch.core.state.workloads.job_history import collected_job
from orch.core.watchers.successors import has_stopping_namesake
from orch.formats.run_data.archives import Archives
from orch.formats.run_data.blob_directories import Migration
from orch.model.errors import BadRequest, ChunksMissing, Conflict, CopiesPending, DataLost, NotFound, Unavailable
from orch.model.jobs.job_history import JobHistory, why_evicted
from orch.model.method import Binding, Method, Q, R
from orch.model.options.server import RUN_DATA_PORT
from orch.model.run_data.generations import by_preference, find_generation, resume_records
from orch.model.run_data.spans import masks_in
from orch.model.run_data.stored import (
    RESUME_AFTER,
    ChunkKey,
    Content,
    DataRecord,
    Generation,
    JobKey,
    Owner,
    upload_name,
)
from orch.model.tenants.security import policy_of
from orch.server.run_data.commits import Commits
from orch.server.run_data.contents import Contents
from orch.server.run_data.copies import Copies
from orch.server.run_data.durability import Durability
from orch.server.run_data.folding import Folding
from orch.server.run_data.gateway import PEERS, Gateway
from orch.server.run_data.host import Host, Workers
from orch.server.run_data.index_repair import IndexRepair
from orch.server.run_data.inputs import find_inputs
from orch.server.run_data.listings import Listings
from orch.server.run_data.ownership import Ownership
from orch.server.run_data.restores import Restores
from orch.server.run_data.upkeep import Upkeep
from orch.server.run_data.voter_changes import VoterChanges
from orch.task.pasting import shell_command

ROUND_SECONDS = 20.0


@final
class RunDataStore:
    """Runs on the server's event loop. Methods raise OrchError."""

    def __init__(self, host: Host, settings: Mapping[str, Any]) -> None:
        self._host = host
        self._workers = workers = Workers()
        self.copies = Copies(host, workers, settings)
        self.fallback = self.copies.fallback
        self.contents = Contents(host, workers, self.copies)
        self.archives = Archives(host, workers, self.contents)
        self.ownership = Ownership(host, self.copies)
        self.index = self.copies.index
        self._durability = durability = Durability(host, workers, self.copies)
        self._listings = listings = Listings(host, workers, self.copies)
        folding = Folding(host, workers, self.copies, durability, self.ownership)
        repair = IndexRepair(host, workers, self.copies, durability, folding, listings)
        self.upkeep = Upkeep(host, workers, self.copies, self.ownership, folding, repair, listings, settings)
        self.commits = Commits(host, workers, self.copies, self.ownership, durability, folding, repair)
        self._voter_changes = VoterChanges(host, workers, self.copies, durability)
        self.gateway = Gateway(workers, self.copies, self.commits.put, RUN_DATA_PORT.of(settings))
        self.restores = Restores(host, workers, self.copies, durability, self.ownership)
        self._cuts = Coordinator()
        self._tracker = Tracker(os.urandom(32))
        self._migration = Migration(host, workers, self.contents, settings.get("data_dir", ""))
        self.spawn = workers.spawn
        self.on_thread = workers.on_thread
        self.on_loop = workers.on_loop
        self.recall: Callable[[JobHistory], Awaitable[None]] | None = None
        """Set by job history: copies a collected job's evicted generations back, or says that they are gone."""
        self._handlers = {method.name: handler for method, handler in self.bindings()}

    def bindings(self) -> Iterator[Binding]:
        """The handlers of the control messages. All of them are asynchronous."""
        yield protocol.DESCRIBE.bind(self._describe)
        yield protocol.FIND_INPUTS.bind(partial(find_inputs, self._host))
        yield protocol.FIND_BLOBS.bind(self._find_blobs)
        yield protocol.RESERVE.bind(self.commits.reserve)
        yield protocol.COMMIT.bind(self.commits.commit)
        yield protocol.FOLDED.bind(self._folded)
        yield protocol.DOUBTED.bind(self._doubted)
        yield protocol.CUT.bind(self._cut)
        yield protocol.DISCARD.bind(self.commits.discard)
        yield protocol.DROP_UNFINISHED.bind(self._drop_unfinished)
        yield protocol.ACCESS.bind(self._access)
        yield protocol.ANNOUNCE.bind(self._announce)
        yield protocol.LOCATE.bind(self._locate)
        yield protocol.PUT.bind(lambda request: self._workers.from_any_loop(self._put(request)))
        yield protocol.GET.bind(lambda request: self._workers.from_any_loop(self._get(request)))
        yield protocol.COPY.bind(lambda request: self._workers.from_any_loop(self._copy(request)))
        yield protocol.SURVEY.bind(self.copies.lacking)
        yield protocol.LIST.bind(self._listings.own_objects)
        yield protocol.SUSPECT.bind(self.copies.note_suspects)
        yield protocol.STATUS.bind(self._status)
        yield protocol.OLD_DIGESTS.bind(self._migration.digests)

    async def ask(self, method: Method[Q, R], request: Q) -> R:
        """Serve a control message, here or on the leader."""
        if method.for_leader:
            return await self._host.call_leader(method, request)
        response: R = await self._handlers[method.name](request)
        return response

    def start(self) -> None:
        self._workers.start()
        self.upkeep.publish(protocol.CopyStatus())
        if self._migration.is_running:
            self._workers.spawn(self._migration.run())

    async def run(self) -> None:
        """Maintain the store until cancelled."""
        loop = asyncio.get_running_loop()
        counted = loop.time()
        while True:
            await asyncio.sleep(ROUND_SECONDS)
            seconds = int(loop.time() - counted)
            counted += seconds
            await self.upkeep.round(seconds)

    def close(self) -> None:
        self.gateway.close()
        self.copies.close()
        self._workers.close()

    @asynccontextmanager
    async def changing(self, change: Change, accepts_loss: bool = False) -> AsyncIterator[None]:
        """Enclose the write of a membership change. Raises: CopiesPending, Conflict."""
        try:
            if rules.groups_after(tuple(self._host.conf().voters), change):
                await self._migration.wait()
        except Unavailable as error:
            raise CopiesPending(str(error)) from None
        async with self._voter_changes.changing(change, accepts_loss=accepts_loss):
            yield

    # --- jobs --------------------------------------------------------------------------------------------------------

    async def catch_up(self) -> None:
        """After this, a record that the state lacks was never committed, or was deleted."""
        await self._migration.wait()
        await self._host.read_barrier()

    async def owner(self, job: JobKey) -> Owner:
        """The present bearer of a job's name. Raises: NotFound without the namespace."""
        await self.catch_up()
        return await self.known_owner(job)

    async def known_owner(self, job: JobKey) -> Owner:
        """As `owner`, for a caller that has passed a read barrier."""
        await self._migration.wait()
        stored.space_of(self._host.state(), job[0])
        return stored.owner_of(self._host.state(), job)

    async def _describe(self, request: protocol.Describe) -> JobData:
        owner = await self.owner(request.job)
        if not owner[2] and (row := collected_job(self._host.state(), *request.job)) is not None:
            if request.successor:
                raise NotFound(f"job {request.job[1]!r} was garbage-collected")
            owner = row.key
            if self.recall is not None:
                await self.recall(row)
        await self.archives.convert_stored(owner)
        state = self._host.state()
        namespace = state.namespace(owner[0])
        if request.with_incomplete:
            generations = stored.partial_generations(state.data_records(owner))
        else:
            generations = [*stored.remains(state, owner), *stored.generations(state, owner)]
        return JobData(
            namespace_index=namespace.create_index if namespace else 0,
            input=self.record(owner, upload_name(request.release)),
            generations=tuple(generations),
            resume=next(iter(stored.generations(state, owner, "resume")), ()),
            is_final=not has_stopping_namesake(state, request.successor),
            hides_edits=True,
            takes_choices=True,
            resumes_after=True,
            takes_new_files=not policy_of(namespace).max_stored_bytes,
            level=state.level,
        )

    async def _folded(self, request: protocol.Describe) -> list[DataRecord]:
        owner = await self.owner(request.job)
        return [record for record in self._host.state().data_records(owner) if record.spans and record.kind != "blob"]

    async def _doubted(self, spans: bytes) -> list[int]:
        return list(self._durability.doubted(masks_in(spans)))

    async def _cut(self, report: protocol.CutReport) -> protocol.CutOrder:
        state = self._host.state()
        return self._cuts.report(report, state.data_records(stored.owner_of(state, report.job)), now=self._host.now())

    async def resume(self, job: JobKey, source: str, wanted: str = "", *, has_after: bool = False) -> None:
        """Give a job that is not registered yet a generation of another job: that with the `wanted` ID, or the best.

        If the job `has_after`, and `source` proves to be among its dependencies, the job gets the last files instead.
        """
        data = await self._describe(protocol.Describe(job=(job[0], source)))
        if self._host.state().job(*job) is not None:
            raise Conflict(f"job {job[1]!r} is registered already, so its starting point is fixed")
        if stored.generations(self._host.state(), (*job, 0), "resume"):
            return
        if (row := collected_job(self._host.state(), job[0], source)) is not None and row.is_checkpoint_evicted:
            raise NotFound(f"the checkpoint of job {source!r} was {why_evicted(row)}")
        if len(set(map(stored.slot_of, data.generations))) > 1:
            raise BadRequest(f"job {source!r} has a checkpoint for each of several tasks, so no run can resume from it")
        candidates = by_preference(data.generations, data.resume)
        if wanted:
            candidates = [find_generation([*data.generations, data.resume], wanted, source)]
        records = self._with_inputs(resume_records(candidates[0])) if candidates else ()
        if has_after and not wanted:
            content = Content(size=len(source.encode()), inline=source.encode())
            records += (DataRecord(name=RESUME_AFTER, content=content, is_upload=True),)
        if not records:
            raise NotFound(
                f"job {source!r} has no stored checkpoint; `{shell_command('orch job status', source)}` shows the job"
            )
        try:
            await self._host.call_leader(protocol.COMMIT, protocol.Commit(job=job, records=records))
        except ChunksMissing:
            if data != await self._describe(protocol.Describe(job=(job[0], source))):  # the chunks may only have moved
                await self.resume(job, source, wanted, has_after=has_after)
                return
            raise DataLost(f"the checkpoint of job {source!r} is lost; a backup with run data can restore it") from None

    def _with_inputs(self, generation: Generation) -> Generation:
        """A generation that does not say what its run has read gets the inputs of its job, if that job still exists."""
        state, first = self._host.state(), generation[0]
        if first.inputs or (job := state.job(first.namespace, first.job_id)) is None:
            return generation
        return tuple(replace(record, inputs=named_data.lineage_of(state, job)) for record in generation)

    # --- blobs -------------------------------------------------------------------------------------------------------

    def record(self, owner: Owner, name: str) -> DataRecord | None:
        return stored.records(self._host.state()).get((*owner, name))

    async def names(self, owner: Owner) -> list[str]:
        """A job's blobs."""
        return sorted(record.name for record in self._host.state().data_records(owner) if record.kind == "blob")

    async def read(self, owner: Owner, name: str) -> bytes | None:
        """One of those blobs; None if the job has no such blob."""
        record = self.record(owner, name)
        return None if record is None else await self.contents.read(record)

    async def _find_blobs(self, request: protocol.FindBlobs) -> list[Content]:
        owner = await self.owner(request.job)
        contents = []
        for name in request.names:
            if (record := self.record(owner, name)) is None or record.kind != "blob":
                break
            contents.append(record.content)
        return contents

    async def commit_blobs(self, job: JobKey, digests: Mapping[str, bytes]) -> None:
        """Make a blob of each of these stored chunks, all or none. Raises: ChunksMissing, and as `write`."""
        owner = await self.owner(job)
        space = stored.space_of(self._host.state(), job[0])
        records = []
        for name, digest in digests.items():
            if (chunk := await self.copies.find((space, digest))) is None:
                raise ChunksMissing(f"the store lacks the chunk of blob {name}: send the data again")
            records.append(DataRecord(name=name, content=Content(size=chunk.size, chunks=digest)))
        await self.ask(protocol.COMMIT, protocol.Commit(job=job, records=tuple(records), job_index=owner[2]))

    async def write(self, job: JobKey, name: str, data: bytes) -> None:
        """Store a blob for a job, which may be registered afterwards. Raises: Conflict if it has other content."""
        blobs.check_name(name)
        if not await self._workers.on_thread(blobs.fits_name, name, data):
            digest = await self._workers.on_thread(lambda: hashlib.sha256(data).hexdigest())
            raise BadRequest(f"the content of blob {name} has another SHA-256 digest: its name is part-{digest}")
        owner = await self.owner(job)
        await self.contents.write(owner, {name: data}, is_upload=not owner[2])

    # --- chunks ------------------------------------------------------------------------------------------------------

    def space(self, scope: Scope) -> str:
        return scope.space or stored.space_of(self._host.state(), scope.namespace)

    async def _key(self, request: protocol.Transfer) -> ChunkKey:
        """A stale state may lack the namespace, or have an earlier namesake."""
        with suppress(NotFound):
            if await self.index.peek(space := self.space(request.scope), [request.digest]):
                return space, request.digest
        await self._host.read_barrier()
        return self.space(request.scope), request.digest

    async def _access(self, request: protocol.AskAccess) -> protocol.Access:
        if request.is_peer:
            return self.gateway.grant(PEERS)
        await self._host.read_barrier()  # a server that is cut off must not attract transfers
        access = self.gateway.grant(self.space(request.scope), request.client)
        if request.is_node and self.copies.has_bucket:
            return replace(access, bucket=(await self._workers.on_thread(self.copies.bucket)).settings)
        return access

    async def _drop_unfinished(self, _: Done) -> Done:
        await self.commits.unfinished.drop_stopped()
        return Done()

    async def _announce(self, request: protocol.Announce) -> protocol.Announced:
        return self._tracker.announce(request, asyncio.get_running_loop().time())

    async def _locate(self, request: protocol.Locate) -> list[str]:
        await self._host.read_barrier()
        located = map((await self.index.find(self.space(request.scope), request.digests)).get, request.digests)
        return [chunk.name if chunk is not None and chunk.is_in_bucket else "" for chunk in located]

    async def _put(self, request: protocol.Transfer) -> Done:
        with self.fallback.receiving(request.stored):
            await self.put_chunk(request)
        return Done()

    async def put_chunk(self, request: protocol.Transfer) -> None:
        """Store a reserved chunk."""
        await self.commits.put(await self._key(request), request.stored)

    async def stored_form(self, request: protocol.Transfer) -> bytes:
        """A chunk as it is stored."""
        return await self.copies.get(await self._key(request))

    async def _get(self, request: protocol.Transfer) -> bytes:
        return await self.fallback.sending(partial(self.stored_form, request))

    async def _copy(self, request: protocol.Copy) -> bytes:
        """Needs no bound of its own: the other server limits its transfers."""
        self.fallback.count_message(request.stored)
        data = await self._workers.on_thread(self.copies.own_copy, request.chunk, request.stored)
        return self.fallback.count_message(data)

    async def _status(self, _: Done) -> protocol.CopyStatus:
        status = await self.upkeep.status()
        return replace(status, is_migrating=self._migration.is_running, error=self._migration.error or status.error)
