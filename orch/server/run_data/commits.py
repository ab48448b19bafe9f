"""The leader's reservations and commits."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from operator import attrgetter
from typing import Final, final

from msgspec.structs import replace

from orch.core.run_data import rules
from orch.core.run_data.protocol import MAX_BATCH, Commit, Describe, Done, Reserve, Reserved, batches
from orch.core.run_data.rules import Voters
from orch.core.state.apply.run_data import ADVICE, over_limit
from orch.core.state.run_data import largest, named_data, stored
from orch.core.state.workloads.job_history import history_bytes
from orch.core.state.workloads.releases import named_releases
from orch.model.errors import BadRequest, ChunksMissing, Conflict, DiskFull, PreconditionFailed, Unavailable
from orch.model.jobs.job_history import WHOLE_RESULTS_LEVEL
from orch.model.run_data import spans
from orch.model.run_data.owners import HISTORY_OWNER, owner_in
from orch.model.run_data.segments import has_member, masks_of
from orch.model.run_data.stored import (
    DIGEST_BYTES,
    FINAL_NUMBER,
    Chunk,
    ChunkKey,
    ChunksReserve,
    DataCommit,
    DataRecord,
    DataSweep,
    Owner,
    namespace_of,
    release_in,
)
from orch.model.tenants.security import policy_of
from orch.model.tenants.shares import Pool, is_within_share, why
from orch.model.values import DEFAULT_NAMESPACE
from orch.server.run_data.copies import Copies
from orch.server.run_data.durability import Durability
from orch.server.run_data.folding import Folding
from orch.server.run_data.host import Host, Workers, new_incarnation
from orch.server.run_data.index_repair import IndexRepair
from orch.server.run_data.ownership import Ownership
from orch.server.run_data.unfinished import Unfinished

MAX_WARNING_LENGTH: Final = 2000
KEPT_BYTES: Final = 1 << 30
"""Less than `upkeep.LOW_BYTES`, so that unused chunks and old history make way before a namespace is rejected."""
ROOM_STEPS: Final = 16
"""A rejected commit does not say how much it lacks, so history makes way by this part of the limit at a time."""


@final
class Commits:
    """Every method but `put` raises NoLeader unless this server leads."""

    def __init__(
        self,
        host: Host,
        workers: Workers,
        copies: Copies,
        ownership: Ownership,
        durability: Durability,
        folding: Folding,
        repair: IndexRepair,
    ) -> None:
        self._host = host
        self._workers = workers
        self._copies = copies
        self._index = copies.index
        self._ownership = ownership
        self._durability = durability
        self._folding = folding
        self._repair = repair
        self.unfinished = Unfinished(host, copies.index)
        self.evict_history: Callable[[str, int], Awaitable[bool]] | None = None
        """Set by job history: evicts so many bytes of a namespace that are past their date, and says if it did."""

    async def reserve(self, request: Reserve) -> Reserved:
        """Raises: BadRequest, NotFound, SystemFailure."""
        self._durability.term()
        rules.check_reservation(request)
        if any(size for _, size in request.chunks):
            await self._ownership.confirm(will_write=True)
        space = request.scope.space or stored.space_of(self._host.state(), request.scope.namespace)
        async with self._naming_largest(namespace_of(space)):
            with self._folding.yielding(space):
                return await self._reserve(space, request)

    @asynccontextmanager
    async def _naming_largest(self, namespace: str) -> AsyncIterator[None]:
        """Have a rejection at a limit name what takes the most space."""
        try:
            yield
        except (BadRequest, DiskFull) as error:
            if str(error).endswith(ADVICE) or isinstance(error, DiskFull):
                state = self._host.state()
                tables = stored.chunks(state), stored.segments(state)
                owners = largest.deletable_owners(state, namespace)
                error.args = (str(error) + await self._workers.on_thread(largest.note, owners, *tables),)
            raise

    async def _reserve(self, space: str, request: Reserve) -> Reserved:
        while True:
            with suppress(PreconditionFailed):  # a fold came between the lookup and the log entry
                known = await self._find_known(space, request)
                await self._write_reservation(space, request, known)
                break
        offered = {digest for digest, size in request.chunks if size or request.is_thorough}  # can replace a lost copy
        doubted = {chunk.digest for chunk in self._doubted(known.values())} | offered
        absent = await self._durability.absent([chunk for chunk in known.values() if chunk.digest in doubted])
        present = known.keys() - {chunk.digest for chunk in absent}
        missing = tuple(digest for digest, _ in request.chunks if digest not in present)
        reserved = (await self._index.find(space, missing)).values()
        return Reserved(
            missing=missing, objects=tuple((chunk.digest, chunk.name) for chunk in reserved if chunk.is_in_bucket)
        )

    def _doubted(self, chunks: Collection[Chunk]) -> list[Chunk]:
        masks = self._durability.doubted(masks_of(chunk.address for chunk in chunks if chunk.address))
        return [chunk for chunk in chunks if not chunk.address or has_member(masks, chunk.address)]

    async def _find_known(self, space: str, request: Reserve) -> dict[bytes, Chunk]:
        """A chunk has the size of its first reservation, which only its content proves. A wrong size is dropped."""
        await self._repair.settle(space)
        digests = [digest for digest, _ in request.chunks]
        known = await self._index.find(space, digests)
        index = self._host.state().index
        differing = [
            chunk
            for digest, size in request.chunks
            if (chunk := known.get(digest)) is not None and chunk.is_unfinished and size not in (0, chunk.size)
        ]
        if not differing:
            return known
        await self.unfinished.drop(await self._durability.absent(differing), index)
        return await self._index.find(space, digests)

    async def _write_reservation(self, space: str, request: Reserve, known: Mapping[bytes, Chunk]) -> None:
        layout = stored.layout(self._host.state(), space)
        in_use = {chunk.digest for chunk in known.values() if chunk.references}
        addresses = {chunk.digest: chunk.address for chunk in known.values() if chunk.address}
        unused = tuple((digest, size) for digest, size in request.chunks if digest not in in_use)
        new_bytes = rules.added_bytes(request.chunks, known.values())
        with self.unfinished.reserving(space, new_bytes):
            if not request.scope.space:
                await self._check_limit(request, sum(size for _, size in unused))
                await self._check_unfinished(request, space, new_bytes)
                if new_bytes:
                    await self._check_share(request.scope.namespace, space, new_bytes)
            if renewed := request.chunks if request.pin else unused:
                command = ChunksReserve(
                    space=space,
                    chunks=tuple((digest, size) for digest, size in renewed if digest not in addresses),
                    members=tuple(addresses[digest] for digest, _ in renewed if digest in addresses),
                    layout=layout,
                    incarnation=new_incarnation(self._host),
                    is_in_bucket=self._copies.has_bucket,
                    pin=request.pin,
                )
                await self._host.propose(command)

    async def _check_unfinished(self, request: Reserve, space: str, new_bytes: int) -> None:
        namespace = request.scope.namespace
        if new_bytes and (limit := policy_of(self._host.state().namespace(namespace)).max_stored_bytes):
            await self.unfinished.check(namespace, space, limit, {digest for digest, _ in request.chunks})

    async def _limit(self, namespace: str) -> tuple[int, int]:
        """The namespace's limit, and what its caches take of that."""
        limit = policy_of(self._host.state().namespace(namespace)).max_stored_bytes
        return (limit, await self._host.cached_bytes(namespace)) if limit else (0, 0)

    def _uncounted_bytes(self, namespace: str) -> int:
        """What counts against the namespace's limit, although the state machine of the previous level leaves it out."""
        state = self._host.state()
        return 0 if state.level >= WHOLE_RESULTS_LEVEL else history_bytes(state, namespace)

    async def _check_limit(self, request: Reserve, new_bytes: int) -> None:
        """Rejects early what the commit would reject. A client that states too little only learns of that later."""
        namespace = request.scope.namespace
        limit, cached = await self._limit(namespace)
        more = max(request.sent_bytes, 0) + new_bytes
        while limit and more:
            used = stored.usage(self._host.state())[namespace]
            staying = history_bytes(self._host.state(), namespace) if request.replaces else used
            if (excess := staying + cached + more - limit) <= 0:
                return
            if cached + more > limit or not await self.make_room(namespace, excess):
                raise over_limit(namespace, used, more, limit, cached)

    async def make_room(self, namespace: str, size: int) -> bool:
        """Evict history that is past its date, or else spare generations. Returns whether the namespace had either."""
        if self.evict_history is not None and await self.evict_history(namespace, size):
            return True
        return await self.free_spare_generations(namespace)

    async def free_spare_generations(self, namespace: str) -> bool:
        """Delete the generations that stay only while there is room. Returns whether the namespace had any."""
        state = self._host.state()
        index = state.index
        records = [record for record in stored.records(state).values() if record.namespace == namespace]
        if spare := await self._workers.on_thread(stored.spare_records, records):
            await self._host.propose(DataSweep(decided_index=index, records=tuple(spare[: rules.MAX_DELETIONS])))
        return bool(spare)

    async def put(self, key: ChunkKey, data: bytes) -> None:
        """On any server: store a chunk of a node or a client. The disk may have filled since the reservation."""
        chunk = await self._copies.find(key)
        if chunk is not None and chunk.is_unfinished:
            await self._check_share(namespace_of(key[0]), key[0], 0)
        await self._copies.put(key, data)

    async def _check_share(self, namespace: str, space: str, new_bytes: int) -> None:
        """Committed data is never evicted, so the last of the space is kept for the namespaces within their shares."""
        if all(team.name == namespace for team in self._host.state().namespaces()):
            return
        room = await self._workers.on_thread(self._copies.room)
        if room <= 0 or room - new_bytes >= KEPT_BYTES:  # a full disk gives its own error
            return
        state = self._host.state()
        use = stored.usage(state) + stored.unfinished_usage(state)
        use[namespace] += self.unfinished.of(space) - state.unfinished_bytes(space) - new_bytes
        teams = {team.name for team in state.namespaces() if team.name != DEFAULT_NAMESPACE or use[team.name]}
        capacity = use.total() + room
        if teams <= {namespace} or room - new_bytes >= capacity // 4:
            return
        if not is_within_share(use, namespace, new_bytes, capacity, at_least=2):
            advice = "purge finished jobs with `orch job stop -purge JOB`, or have disk space added"
            raise DiskFull(f"{why(Pool.RUN_DATA, namespace)}: {advice}")

    async def commit(self, request: Commit) -> Done:
        """Raises: ChunksMissing, Conflict, BadRequest, NotFound, SystemFailure."""
        if not request.records:
            raise BadRequest("a commit needs a record")
        rules.check_sizes(request.records)
        self._durability.term()
        async with self._naming_largest(request.job[0]):
            with self._folding.yielding(stored.space_of(self._host.state(), request.job[0])):
                return await self._commit(request)

    async def _commit(self, request: Commit) -> Done:
        arrival_index = self._host.state().index
        is_exempt = request.is_import or owner_in(request.job[1]) == HISTORY_OWNER
        limit, cached = (0, 0) if is_exempt else await self._limit(request.job[0])
        while True:
            self._durability.term()
            space = stored.space_of(self._host.state(), request.job[0])
            if limit and self._host.state().restored_segments(space):  # twins count twice until they are merged
                await self._repair.settle(space)
            for record in self._completed(request):
                if record.has_chunks:
                    await self._repair.settle(space)
                    await self._folding.fold_upload(space, await self._sized(record, attrgetter("row_digests")))
            layout = stored.layout(self._host.state(), space)
            checked, index = await self._durability.checked(partial(self._check_durable, space, request))
            self._check_exit_is_current(request, arrival_index)
            taken = cached + self._uncounted_bytes(request.job[0]) if limit else 0
            command = DataCommit(records=self._completed(checked), checked_index=index, limit=limit, cached=taken)
            try:
                await self._host.propose(command)
                return Done()
            except ChunksMissing:
                if layout == stored.layout(self._host.state(), space):  # otherwise rows may only have been folded
                    raise
            except BadRequest:
                if not (limit and await self.make_room(request.job[0], limit // ROOM_STEPS + 1)):
                    raise

    def _check_exit_is_current(self, request: Commit, arrival_index: int) -> None:
        """Keep a rank's last files out of the log if a snapshot restore has overtaken their commit.

        The restore may start the rank again in the same allocation, and a record does not tell the two starts apart.
        The error is a SystemFailure, so a rank that the restore has left alone repeats its commit.
        """
        is_exit = any(record.part is not None and record.part.number == FINAL_NUMBER for record in request.records)
        if is_exit and request.alloc_id and self._host.has_restore_after(arrival_index):
            raise Unavailable("a snapshot restore has interrupted the commit of this rank's last files")

    async def _sized[T](self, record: DataRecord, work: Callable[[DataRecord], T]) -> T:
        """Work on a large record leaves the event loop."""
        is_large = len(record.needs) + len(record.content.chunks) > MAX_BATCH * DIGEST_BYTES
        return await self._workers.on_thread(work, record) if is_large else work(record)

    async def _check_durable(self, space: str, request: Commit, groups: Sequence[Voters]) -> tuple[Commit, int]:
        """Returns the request with the addresses of all members, and the state's index from before the check."""
        index = self._host.state().index
        digests: dict[bytes, None] = {}
        for record in request.records:
            digests |= await self._sized(record, lambda one: dict.fromkeys(one.row_digests))
        masks = spans.masks_in(b"".join(record.spans or b"" for record in request.records))
        addresses: dict[bytes, int] = {}
        missing = 0
        for batch in batches(list(digests)):
            found = (await self._index.find(space, batch)).values()
            addresses.update((chunk.digest, chunk.address) for chunk in found if chunk.address)
            missing += len(batch) - len(found) + await self._durability.count_absent(self._doubted(found), groups)
        doubted = self._durability.doubted(masks)
        for segment_id, mask in doubted.items():
            named = [chunk for chunk in await self._index.members(segment_id) if has_member(doubted, chunk.address)]
            missing += mask.bit_count() - len(named) + await self._durability.count_absent(named, groups)
        if missing:
            count = len(digests) + sum(mask.bit_count() for mask in masks.values())
            raise ChunksMissing(f"the store lacks {missing} of the {count} chunks: send the data again")
        if addresses:
            fold = partial(spans.moved, rows=addresses, members={})
            request = replace(request, records=tuple([await self._sized(one, fold) for one in request.records]))
        return request, index

    def _completed(self, request: Commit) -> tuple[DataRecord, ...]:
        state = self._host.state()
        namespace, job_id = request.job
        job_index = request.job_index
        if request.alloc_id:
            is_generation = any(record.kind == "generation" for record in request.records)
            job_index = rules.writer_index(state, request.job, request.alloc_id, is_generation=is_generation)
        alloc = state.alloc(request.alloc_id)
        run = None if alloc is None else state.job_of(alloc)
        lineage = () if run is None else named_data.lineage_of(state, run)
        return tuple(
            replace(
                record,
                namespace=namespace,
                job_id=job_id,
                job_index=job_index,
                space=stored.space_of(state, namespace),
                time=record.time or self._host.now(),
                is_history=request.is_import,
                alloc_id=request.alloc_id if record.kind == "generation" else "",
                inputs=record.inputs or (lineage if record.kind == "generation" else ()),
                warning=record.warning[:MAX_WARNING_LENGTH],
            )
            for record in request.records
        )

    async def discard(self, request: Describe) -> Done:
        """Delete the upload of a job or release that will not be registered. Raises: Conflict if it is registered."""
        await self._host.read_barrier()
        state = self._host.state()
        stored.space_of(state, request.job[0])
        if request.call_key:
            return await self._discard_arguments(stored.owner_of(state, request.job), request.call_key)
        if request.release in named_releases(state, request.job) or (not request.release and state.job(*request.job)):
            raise Conflict(
                f"job {request.job[1]!r} is registered and needs its blobs: `orch job stop -purge` deletes both"
            )
        waiting = state.data_records((*request.job, 0))
        if keys := tuple(record.key for record in waiting if release_in(record.name) == request.release):
            await self._host.propose(DataSweep(decided_index=state.index, records=keys))
        return Done()

    async def _discard_arguments(self, owner: Owner, call_key: str) -> Done:
        state = self._host.state()
        if keys := tuple(record.key for record in stored.argument_parts(state, owner, call_key)):
            await self._host.propose(DataSweep(decided_index=state.index, records=keys))
        return Done()
