"""Copies the upload of a run to the region that is offered its job.

Large chunks travel over a chunk connection to the API port of that region's server, between threads.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import closing, suppress
from typing import Final, final

from msgspec.structs import replace

from orch.common.run_data.wire import Address, Header, Link, Unreachable
from orch.core.run_data import protocol
from orch.core.run_data.chunks import SMALL_BYTES
from orch.core.state.snapshot import Snapshot
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import BadRequest, NotFound, SystemFailure, UserError
from orch.model.regions.multiregion import Message, Report
from orch.model.run_data.stored import DIGEST_BYTES, Content, DataRecord, JobKey
from orch.server.run_data.store import RunDataStore

BLOB_NAMES: Final = "overflow.blobs"
BLOB_PUT: Final = "overflow.blob"
BLOB_COMMIT: Final = "overflow.blob_commit"
ACCESS: Final = "overflow.access"
RESERVE: Final = "overflow.reserve"
CHUNK: Final = "overflow.chunk"
COMMIT: Final = "overflow.commit"
OPERATIONS: Final = frozenset({BLOB_NAMES, BLOB_PUT, BLOB_COMMIT, ACCESS, RESERVE, CHUNK, COMMIT})
MANIFESTS: Final = ("input", "resume")
MAX_BLOB_CHUNKS: Final = 2
"""A blob of an upload was the body of one request."""

Send = Callable[[str, str, bytes], Awaitable[Report]]
"""Calls the other region with an operation, a name and data."""


async def copy_upload(
    store: RunDataStore, state: Callable[[], Snapshot], job: JobKey, send: Send, ports: Sequence[Address]
) -> None:
    """Send what the other region lacks. `ports` are the API ports of that region. Raises: OrchError."""
    owner = await store.owner(job)
    uploaded = [one for one in state().data_records(owner) if one.kind in MANIFESTS or one.name.startswith("part-")]
    records, sizes = await store.index.unfold(uploaded)
    manifests = [record for record in records if record.kind in MANIFESTS]
    parts = [record for record in records if record.name.startswith("part-")]
    with closing(_ChunkSender(store, sizes, send, ports)) as chunks:
        if parts:
            known = set((await send(BLOB_NAMES, "", b"")).details["Names"])
            for record in parts:
                if record.name in known:
                    continue
                if record.content.size > SMALL_BYTES:
                    await chunks.send([record])
                    await send(BLOB_COMMIT, record.name, pack(record.content))
                else:
                    await send(BLOB_PUT, record.name, store.fallback.count_message(await store.contents.read(record)))
        if manifests:
            await chunks.send(manifests)
            await send(COMMIT, "", pack(manifests))


@final
class _ChunkSender:
    def __init__(self, store: RunDataStore, sizes: Mapping[bytes, int], send: Send, ports: Sequence[Address]) -> None:
        self._store = store
        self._sizes = sizes
        self._send = send
        self._link = Link(lambda: store.on_loop(self._access()), ports)

    async def send(self, records: Sequence[DataRecord]) -> None:
        """Send the chunks of these records that the other region lacks."""
        space = records[0].space
        sizes = list({digest: self._sizes[digest] for record in records for digest in record.digests}.items())
        for start in range(0, len(sizes), protocol.MAX_BATCH):
            reserved = await self._send(RESERVE, "", pack(sizes[start : start + protocol.MAX_BATCH]))
            for digest in map(bytes.fromhex, reserved.details["Missing"]):
                await self._put(digest, await self._store.copies.get((space, digest)))

    def close(self) -> None:
        self._link.close()

    async def _access(self) -> protocol.Access:
        return unpack(bytes.fromhex((await self._send(ACCESS, "", b"")).details["Access"]), protocol.Access)

    async def _put(self, digest: bytes, data: bytes) -> None:
        if len(data) > SMALL_BYTES:
            with suppress(Unreachable):
                try:
                    await self._store.on_thread(self._link.exchange, Header(digest), data)
                except UserError as error:  # as a rejected message is, so that the offer is repeated
                    raise SystemFailure(f"the other region rejected a chunk of the upload: {error}") from None
                return
        await self._send(CHUNK, digest.hex(), self._store.fallback.count_message(data))


async def receive_upload(store: RunDataStore, operation: str, message: Message) -> Report:
    """Serve one of `OPERATIONS`. Raises: OrchError."""
    job = (message.namespace, message.job_id)
    scope = protocol.Scope(namespace=message.namespace)
    if operation == BLOB_NAMES:
        # Without `TakesChunks`, a region of release 0.6.0 sends large blobs in messages.
        return Report(details={"Names": await store.names(await store.owner(job)), "TakesChunks": True})
    if operation == ACCESS:
        access = await store.ask(protocol.ACCESS, protocol.AskAccess(scope=scope))
        return Report(details={"Access": pack(replace(access, host="", port=0)).hex()})  # only the API's port is open
    if operation == RESERVE:
        sizes = unpack(message.request, tuple[tuple[bytes, int], ...])
        reserved = await store.ask(protocol.RESERVE, protocol.Reserve(scope=scope, chunks=sizes))
        return Report(details={"Missing": [digest.hex() for digest in reserved.missing]})
    if operation == CHUNK:
        transfer = protocol.Transfer(scope=scope, digest=bytes.fromhex(message.goal), stored=message.request)
        await store.ask(protocol.PUT, transfer)
    elif operation == COMMIT:
        records = tuple(replace(record, is_upload=True) for record in unpack(message.request, list[DataRecord]))
        if any(record.kind not in MANIFESTS or record.spans or record.fingerprint for record in records):
            raise NotFound("another region commits only the upload of a run")
        await store.ask(protocol.COMMIT, protocol.Commit(job=job, records=records))
    elif not message.goal.startswith("part-"):
        raise NotFound(f"{message.goal!r} is not the name of an input blob")
    elif operation == BLOB_COMMIT:
        await _commit_blob(store, job, message.goal, unpack(message.request, Content))
    else:
        await store.write(job, message.goal, store.fallback.count_message(message.request))
    return Report()


async def _commit_blob(store: RunDataStore, job: JobKey, name: str, content: Content) -> None:
    """The chunks have arrived. The blob is written like any other, which checks the digest in its name."""
    if len(content.chunks) > MAX_BLOB_CHUNKS * DIGEST_BYTES:
        raise BadRequest(f"blob {name} has more than {MAX_BLOB_CHUNKS} chunks")
    record = DataRecord(name=name, space=store.space(protocol.Scope(namespace=job[0])), content=content)
    await store.write(job, name, await store.contents.read(record))
