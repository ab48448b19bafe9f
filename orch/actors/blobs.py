"""Replicates the blobs of jobs among the servers, outside the Raft log.

A write succeeds once a quorum of voters has the blob on disk, so a read from any quorum finds it. In the background
each server copies what it has missed, and deletes the blobs of jobs that were garbage-collected.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol, final

from orch.actors.consensus.replica import Replica
from orch.model.codec import pack, unpack
from orch.model.errors import NotFound, OrchError, SystemFailure, UserError
from orch.model.record import Record
from orch.state.apply_multiregion import overflow_of
from orch.state.snapshot import Snapshot
from orch.storage.blobs import BlobStore, JobKey

log: Final = logging.getLogger("orch.server")

CALL_SECONDS: Final = 30.0
MAINTAIN_SECONDS: Final = 60.0
ORPHAN_SECONDS: Final = 3600.0
"""How long blobs without a job stay: they are uploaded before their job is registered."""


class BlobCall(Record):
    """The argument of each `blob.*` RPC."""

    job: JobKey = ("", "")
    name: str = ""
    data: bytes = b""


class Owner(Protocol):
    """The server that the blobs belong to."""

    id: int
    replica: Replica

    def state(self) -> Snapshot: ...

    async def ask_server(self, server_id: int, method: str, payload: bytes = b"", *, timeout: float = 2.0) -> bytes: ...


@final
class Blobs:
    """One server's part."""

    def __init__(self, server: Owner, data_dir: str) -> None:
        self._server = server
        self._store = BlobStore(Path(data_dir) / "blobs")
        self._calls: set[asyncio.Task[bytes]] = set()

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Serve another server's request from this server's disk."""
        call, store = unpack(payload, BlobCall), self._store
        work: dict[str, Callable[[], object]] = {
            "blob.put": lambda: store.put(call.job, call.name, call.data),
            "blob.get": lambda: store.get(call.job, call.name),
            "blob.names": lambda: store.names(call.job),
            "blob.digests": lambda: list(self._digests().items()),
        }
        if method not in work:
            raise NotFound(f"unknown server method {method!r}")
        return pack(await asyncio.to_thread(work[method]))

    def _digests(self) -> dict[JobKey, bytes]:
        return {job: hashlib.sha256(pack(sorted(self._store.names(job)))).digest() for job in self._store.jobs()}

    async def put(self, job: JobKey, name: str, data: bytes) -> None:
        """Store a blob on a quorum. Raises: UserError past a limit, SystemFailure."""
        await self._quorum("blob.put", BlobCall(job=job, name=name, data=data))

    async def get(self, job: JobKey, name: str) -> bytes | None:
        """The blob; None if a quorum does not have it. Raises: SystemFailure."""
        if (data := await asyncio.to_thread(self._store.get, job, name)) is not None:
            return data
        responses = await self._quorum("blob.get", BlobCall(job=job, name=name))
        return next((unpack(one, bytes) for one in responses if one != pack(None)), None)

    async def names(self, job: JobKey) -> list[str]:
        """The job's blobs. Raises: SystemFailure."""
        responses = await self._quorum("blob.names", BlobCall(job=job))
        return sorted({name for one in responses for name in unpack(one, list[str])})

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

    async def _quorum(self, method: str, call: BlobCall) -> list[bytes]:
        voters, payload = self._voters(), pack(call)
        responses: list[bytes] = []
        errors: list[OrchError] = []
        pending: list[Awaitable[bytes]] = [self._ask(voter, method, payload) for voter in voters]
        for finished in asyncio.as_completed(pending):
            try:
                responses.append(await finished)
            except OrchError as error:
                errors.append(error)
            if len(responses) > len(voters) // 2:
                return responses
        rejected = next((one for one in errors if isinstance(one, UserError) and not isinstance(one, NotFound)), None)
        reason = errors[0] if errors else "this server is not a member yet"
        raise rejected or SystemFailure(
            f"only {len(responses)} of {len(voters)} servers could handle the blob: {reason}"
        )

    async def run(self) -> None:
        """Maintain the blobs until cancelled."""
        while True:
            await asyncio.sleep(MAINTAIN_SECONDS)
            try:
                await self.maintain(time.time())
            except (OrchError, OSError) as error:
                log.warning("cannot maintain the blobs of jobs: %s", error)

    async def maintain(self, now: float) -> None:
        """Delete the blobs of jobs that are gone, and copy the blobs that other servers have."""
        await self._server.replica.read_barrier()  # a stale state would lack jobs
        for job, written in (await asyncio.to_thread(self._store.jobs)).items():
            if not self._is_needed(job) and now - written > ORPHAN_SECONDS:
                await asyncio.to_thread(self._store.remove, job)
        for peer in self._voters():
            if peer != self._server.id:
                with suppress(SystemFailure, NotFound):  # the peer is down
                    await self._copy_from(peer)

    def _is_needed(self, job: JobKey) -> bool:
        """An overflow job needs its input while it waits for a region."""
        state = self._server.state()
        return state.job(*job) is not None or overflow_of(state, *job) is not None

    async def _copy_from(self, peer: int) -> None:
        own = await asyncio.to_thread(self._digests)
        for job, digest in unpack(await self._ask(peer, "blob.digests", pack(BlobCall())), list[tuple[JobKey, bytes]]):
            if own.get(job) == digest or not self._is_needed(job):
                continue
            theirs = unpack(await self._ask(peer, "blob.names", pack(BlobCall(job=job))), list[str])
            for name in set(theirs) - set(await asyncio.to_thread(self._store.names, job)):
                response = await self._ask(peer, "blob.get", pack(BlobCall(job=job, name=name)))
                if response != pack(None):
                    await asyncio.to_thread(self._store.put, job, name, unpack(response, bytes))
