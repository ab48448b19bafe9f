"""Replicates the blobs of jobs among the servers, outside the Raft log.

A write succeeds once a quorum of voters has its content on disk, and a read returns only a content that a quorum has.
In the background each server repairs its copies, and deletes the blobs of jobs that are gone.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar, final

from orch.actors import calls
from orch.actors.history.retained import Retained
from orch.actors.messages import NodeBlob
from orch.model.codec import pack, unpack
from orch.model.errors import Conflict, DiskFull, NotFound, OrchError, SystemFailure, Timeout, UserError
from orch.model.record import Record
from orch.model.run_data import RunData, is_head, superseded
from orch.state.apply_multiregion import overflow_of
from orch.state.job_history import collected_job
from orch.state.snapshot import Snapshot
from orch.storage.blob_rules import ABSENT, PART, Identity, JobKey, check_name, content_of, digest_of, relation
from orch.storage.blobs import BlobStore
from orch.watch.successors import has_stopping_namesake

log: Final = logging.getLogger("orch.server")

T = TypeVar("T")

CALL_SECONDS: Final = 30.0
MAINTAIN_SECONDS: Final = 60.0
DISCARD_SECONDS: Final = 5.0
ORPHAN_SECONDS: Final = 3600.0
"""How long blobs without a job stay: they are uploaded before their job is registered."""


class BlobCall(Record):
    """The argument of each `blob.*` RPC. `limit` is the namespace's `max_stored_bytes`, of which `cached` is taken."""

    owner: Identity = Identity()
    name: str = ""
    data: bytes = b""
    limit: int = 0
    cached: int = 0


def identity_of(state: Snapshot, job: JobKey) -> Identity:
    """Raises: NotFound without the namespace."""
    if (namespace := state.namespace(job[0])) is None:
        raise NotFound(f"namespace {job[0]!r} not found")
    if overflow_of(state, *job) is not None:  # its input outlasts an offer that this region accepts and then revokes
        return Identity(job=job, namespace_index=namespace.create_index)
    if (found := state.job(*job)) is None:
        return Identity(job=job, namespace_index=namespace.create_index, absent_at=state.index)
    return Identity(job=job, namespace_index=namespace.create_index, job_index=found.create_index)


@final
class Blobs:
    """One server's part."""

    def __init__(self, server: calls.Owner, data_dir: str) -> None:
        self._server = server
        self.store = BlobStore(Path(data_dir) / "blobs")
        self.call_logs = calls.CallLogs(server, self)
        self._calls: set[asyncio.Task[bytes]] = set()
        self.flush_history: Callable[[str], Awaitable[bool]] | None = None
        """Set by the `HistoryKeeper`, if this server keeps history."""
        self.history_calls: dict[str, Callable[[bytes], Awaitable[bytes]]] = {}
        """The `blob.*` methods that the `Uploader` serves."""

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Serve another server's request from this server's disk."""
        if method == calls.METHOD:
            return await self.call_logs.serve(unpack(payload, calls.CallRequest))
        if method in self.history_calls:
            return await self.history_calls[method](payload)
        if method == "blob.flush":
            return pack(self.flush_history is not None and await self.flush_history(unpack(payload, str)))
        call, store = unpack(payload, BlobCall), self.store
        work: dict[str, Callable[[], object]] = {
            "blob.put": lambda: self._put_here(call),
            "blob.get": lambda: store.get(call.owner, call.name),
            "blob.digest": lambda: store.digest(call.owner, call.name),
            "blob.discard": lambda: store.discard(call.owner),
            "blob.names": lambda: store.names(call.owner),
            "blob.digests": lambda: store.digests(call.owner),
            "blob.summaries": lambda: list(self._summaries().items()),
        }
        if method not in work:
            raise NotFound(f"unknown server method {method!r}")
        return pack(await asyncio.to_thread(work[method]))

    def _put_here(self, call: BlobCall) -> str:
        digest = self.store.put(call.owner, call.name, call.data, limit=call.limit, cached=call.cached)
        if is_head(call.name):
            self._remove_superseded(call.owner)
        return digest

    def _remove_superseded(self, owner: Identity) -> None:
        if names := superseded(self.store.names(owner)):
            self.store.remove(owner, names)

    async def serve_node(self, method: str, request: NodeBlob) -> bytes:
        """Serve a node that restores or stores a task's checkpoint or outputs."""
        owner = await self.identity(request.job)
        if collected_job(self._server.state(), *request.job) is not None:  # its blobs would replace the kept outputs
            raise NotFound(f"job {request.job[1]!r} was garbage-collected")
        if method == "run_data.list":
            if has_stopping_namesake(self._server.state(), request.successor):
                return pack(RunData(is_final=False))
            heads = tuple(filter(is_head, await self.listing(owner)))
            return pack(RunData(namespace_index=owner.namespace_index or 0, names=heads))
        check_name(request.name)
        if method == "run_data.put":
            await self.write(owner, request.name, request.data)
            return b""
        if (data := await self.read(owner, request.name)) is None:
            raise NotFound(f"blob {request.name} not found")
        return data

    def _summaries(self) -> dict[JobKey, str]:
        return {owner.job: digest_of(pack(self.store.digests(owner))) for owner in self.store.jobs()}

    async def identity(self, job: JobKey) -> Identity:
        """The present bearer of a job's name. Raises: NotFound without the namespace, NoLeader."""
        await self._server.replica.read_barrier()  # a stale state could name a job that was purged
        return identity_of(self._server.state(), job)

    async def put(self, job: JobKey, name: str, data: bytes) -> None:
        """Store a blob on a quorum. Raises: Conflict if it has other content, UserError past a limit, SystemFailure."""
        await self.write(await self.identity(job), name, data)

    async def get(self, job: JobKey, name: str) -> bytes | None:
        """The blob; None if a quorum does not have it. Raises: SystemFailure."""
        check_name(name)
        return await self.read(await self.identity(job), name)

    async def names(self, job: JobKey) -> list[str]:
        """The job's blobs. Raises: SystemFailure."""
        return await self.listing(await self.identity(job))

    async def discard(self, job: JobKey) -> None:
        """Delete the upload of a job that will not be registered. Raises: Conflict if the job exists, NoLeader."""
        if not (owner := await self.identity(job)).absent_at:
            raise Conflict(f"job {job[1]!r} is registered and needs its blobs: `orch job stop -purge` deletes both")
        asked = [self._ask(voter, "blob.discard", pack(BlobCall(owner=owner))) for voter in self._voters()]
        await asyncio.wait(asked, timeout=DISCARD_SECONDS)  # the copy of a server that is down expires

    async def write(self, owner: Identity, name: str, data: bytes) -> None:
        """As `put`."""
        namespace = self._server.state().namespace(owner.job[0])
        limit = 0 if namespace is None else namespace.policy.max_stored_bytes
        cached = (await self._server.cached_bytes("in use")).get(owner.job[0], 0) if limit else 0
        if not await self._spread(BlobCall(owner=owner, name=name, data=data, limit=limit, cached=cached)):
            raise Conflict(f"blob {name} of job {owner.job[1]!r} has other content, and a blob is written once")

    async def _spread(self, call: BlobCall) -> bool:
        """Offer a content to every server; returns whether it is the blob's content."""
        digest = await asyncio.to_thread(digest_of, call.data)

        def decide(responses: Mapping[int, bytes], voters: int) -> bool | None:
            digests = [unpack(one, str) for one in responses.values()]
            if max(map(digests.count, digests)) <= voters // 2 and len(digests) < voters:
                return None
            return content_of(digests, voters) == digest

        return await self._gather("blob.put", call, decide)

    async def read(self, owner: Identity, name: str) -> bytes | None:
        """As `get`."""
        call = BlobCall(owner=owner, name=name)
        if PART.fullmatch(name) and (data := await asyncio.to_thread(self.store.get, owner, name)) is not None:
            return data

        def decide(responses: Mapping[int, bytes], voters: int) -> tuple[str, list[int]] | None:
            digests = {server: unpack(one, str) for server, one in responses.items()}
            digest = content_of(list(digests.values()), voters)
            return None if digest is None else (digest, [one for one in digests if digests[one] == digest])

        for _ in range(3):  # a concurrent write may win against the content that this read completes
            digest, sources = await self._gather("blob.digest", call, decide)
            if digest == ABSENT:
                return None
            source = self._server.id if self._server.id in sources else sources[0]
            response = await self._ask(source, "blob.get", pack(call))
            if response == pack(None) or digest_of(copy := unpack(response, bytes)) != digest:
                continue
            is_settled = PART.fullmatch(name) or len(sources) > len(self._voters()) // 2
            if is_settled or await self._spread(BlobCall(owner=owner, name=name, data=copy)):
                return copy
        raise Timeout(f"blob {name} is being written; try again")

    async def listing(self, owner: Identity) -> list[str]:
        """As `names`."""

        def decide(responses: Mapping[int, bytes], voters: int) -> list[str] | None:
            if len(responses) <= voters // 2:
                return None
            return sorted({name for one in responses.values() for name in unpack(one, list[str])})

        return await self._gather("blob.names", BlobCall(owner=owner), decide)

    def _voters(self) -> tuple[int, ...]:
        return tuple(self._server.replica.core.status().conf.voters)

    def _ask(self, server_id: int, method: str, payload: bytes) -> asyncio.Task[bytes]:
        """A call that continues after its caller has a quorum."""
        task = asyncio.create_task(self._server.ask_server(server_id, method, payload, timeout=CALL_SECONDS))
        self._calls.add(task)
        task.add_done_callback(self._drop)
        return task

    def _drop(self, task: asyncio.Task[bytes]) -> None:
        self._calls.discard(task)
        if not task.cancelled():
            task.exception()  # a server that failed copies the blob later

    async def _gather(self, method: str, call: BlobCall, decide: Callable[[Mapping[int, bytes], int], T | None]) -> T:
        """Ask every voter, until the responses so far decide the matter."""
        voters, payload = self._voters(), pack(call)
        responses: dict[int, bytes] = {}
        errors: list[OrchError] = []
        pending = {self._ask(voter, method, payload): voter for voter in voters}
        waiting = set(pending)
        while waiting:
            finished, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            for task in finished:
                try:
                    responses[pending[task]] = task.result()
                except OrchError as error:
                    errors.append(error)
            if responses and (decision := decide(responses, len(voters))) is not None:
                return decision
        for rejection in errors:
            if isinstance(rejection, UserError | DiskFull) and not isinstance(rejection, NotFound):
                raise rejection
        reason = errors[0] if errors else "this server is not a member yet"
        raise Timeout(f"only {len(responses)} of {len(voters)} servers could handle the blob: {reason}")

    # --- maintenance -------------------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Maintain the blobs until cancelled."""
        while True:
            await asyncio.sleep(MAINTAIN_SECONDS)
            try:
                await self.maintain(time.time())
            except (OrchError, OSError) as error:
                log.warning("cannot maintain the blobs of jobs: %s", error)

    async def maintain(self, now: float) -> None:
        """Delete the blobs of jobs that are gone, and repair the copies that differ from another server's."""
        self.call_logs.trim()
        stored = await asyncio.to_thread(self.store.jobs)
        await self._server.replica.read_barrier()  # the state must know every job that has a directory
        retained = Retained(self._server.state(), now)
        self.store.collected = retained.collected
        for owner, written in stored.items():
            if retained.owner(owner.job) == owner:
                needless = [
                    name for name in await asyncio.to_thread(self.store.names, owner) if not retained.keeps(owner, name)
                ]
                await asyncio.to_thread(self.store.remove, owner, needless)
            elif self._is_garbage(owner, now - written):
                await asyncio.to_thread(self.store.remove, owner)
            elif (present := self._present(owner.job)) is not None:
                await asyncio.to_thread(self.store.names, present)  # binds an upload to its job
        for peer in self._voters():
            if peer != self._server.id:
                with suppress(SystemFailure, NotFound):  # the peer is down
                    await self._repair_from(peer, retained)

    def _present(self, job: JobKey) -> Identity | None:
        """None for a job that is neither registered nor waiting for a region."""
        state = self._server.state()
        is_needed = state.job(*job) is not None or overflow_of(state, *job) is not None
        return identity_of(state, job) if is_needed and state.namespace(job[0]) is not None else None

    def _is_garbage(self, owner: Identity, age: float) -> bool:
        state = self._server.state()
        if state.namespace(owner.job[0]) is None:
            return True
        if relation(owner, identity_of(state, owner.job)) in ("replaces", "outdated"):
            return True
        return self._present(owner.job) is None and age > ORPHAN_SECONDS

    async def _repair_from(self, peer: int, retained: Retained) -> None:
        own = await asyncio.to_thread(self._summaries)
        summaries = unpack(await self._ask(peer, "blob.summaries", pack(BlobCall())), list[tuple[JobKey, str]])
        for job, summary in summaries:
            if own.get(job) == summary or (owner := self._present(job) or retained.owner(job)) is None:
                continue
            theirs = unpack(await self._ask(peer, "blob.digests", pack(BlobCall(owner=owner))), dict[str, str])
            ours = await asyncio.to_thread(self.store.digests, owner)
            needless = superseded({*theirs, *ours})
            for name, digest in theirs.items():
                if ours.get(name) != digest and name not in needless and retained.keeps(owner, name):
                    with suppress(UserError):  # one job at its limit must not keep the others from repair
                        await self._repair(owner, name, peer)
            await asyncio.to_thread(self._remove_superseded, owner)

    async def _repair(self, owner: Identity, name: str, peer: int) -> None:
        if (data := await self.read(owner, name)) is not None:
            await asyncio.to_thread(self.store.put, owner, name, data, replace=True)
        elif (response := await self._ask(peer, "blob.get", pack(BlobCall(owner=owner, name=name)))) != pack(None):
            # The other copies may have been lost with their servers. A write cannot displace another content.
            await self._spread(BlobCall(owner=owner, name=name, data=unpack(response, bytes)))
