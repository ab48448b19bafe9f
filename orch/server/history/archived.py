"""A job's own records and whole logs in the archive. Below a job's prefix:

chunks/DIGEST                the stored form of each chunk
generations                  the records of the newest generations, of items, of results and of long logs
logs/ALLOC/TASK.KIND.blob    the chunks of a whole log that was stored without segments
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from functools import partial
from typing import Final, final

from orch.common.protocols import to_node
from orch.common.storage.archive import Archive
from orch.core.run_data import chunks, protocol
from orch.core.state.run_data import stored
from orch.core.state.workloads.job_history import has_generations
from orch.formats.run_data import collected
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import DataLost, NotFound, Unavailable
from orch.model.jobs.job_history import HistoryKey, JobHistory, LogTail, why_evicted
from orch.model.record import Record
from orch.model.run_data.owners import HISTORY_OWNER, key_of
from orch.model.run_data.stored import DIGEST_BYTES, Content, DataRecord, split_digests
from orch.server.history.pieces import OpenLog, Pieces

TRANSFERS: Final = 2
"""Chunks in flight for one job."""
WAIT_SECONDS: Final = 20.0
"""How long a request waits for a recall, which then continues without that request."""
SEND_SECONDS: Final = 120.0
"""A node that needs longer for a log is asked again, and then sends only the rest."""


class _Generations(Record):
    records: tuple[DataRecord, ...]
    sizes: tuple[tuple[bytes, int], ...]


@final
class ArchivedJob:
    """One job's objects. Chunks are read, verified and written on threads. Methods raise OrchError."""

    def __init__(self, pieces: Pieces, archive: Archive, row: JobHistory) -> None:
        self._backend = pieces.backend
        self._store = pieces.backend.run_data
        self._pieces = pieces
        self._archive = archive
        self._row = row
        self._prefix = self._pieces.prefix(row)
        self._space = stored.space_of(pieces.backend.state(), row.namespace)

    async def put_generations(self) -> bool:
        """Returns whether the servers had any generation."""
        key = self._row.key
        await self._store.archives.convert_stored(key)
        await collected.recall_from_node(self._pieces, self._row)
        state = self._backend.state()
        needed = {record.key: record for ranks in stored.lasting_generations(state, key) for record in ranks}
        needed |= {record.key: record for record in stored.item_records(state, key) + stored.lasting_blobs(state, key)}
        records, sizes = await self._store.index.unfold(list(needed.values()))
        if records:
            await self._put_chunks(sizes)
            listing = _Generations(records=tuple(records), sizes=tuple(sizes.items()))
            await self._put_listing(f"{self._prefix}/generations", listing)
        return bool(records)

    async def records(self) -> tuple[DataRecord, ...]:
        """The job's own records, whose contents `read` gives without a recall."""
        listing = await self._listing(f"{self._prefix}/generations", _Generations)
        return () if listing is None else listing.records

    async def recall(self) -> None:
        """Copy the generations back into the store."""
        key = self._row.key
        listing = await self._listing(f"{self._prefix}/generations", _Generations)
        if listing is None:
            await collected.recall_from_archive(self._pieces, self._archive, self._row)
            return

        async def copy(digest: bytes) -> None:
            data, _ = await self._chunk(digest)
            await self._store.copies.put((self._space, digest), data)

        for start in range(0, len(listing.sizes), protocol.MAX_BATCH):
            batch = listing.sizes[start : start + protocol.MAX_BATCH]
            request = protocol.Reserve(scope=protocol.Scope(space=self._space), chunks=batch)
            await _for_each(copy, (await self._store.ask(protocol.RESERVE, request)).missing)
        commit = protocol.Commit(job=key[:2], records=listing.records, is_import=True, job_index=key[2])
        await self._store.ask(protocol.COMMIT, commit)

    async def put_log(self, node_id: str, tail: LogTail) -> bool:
        """Have the node send a whole log to the store, and copy the log from there. False if the node lacks the log."""
        wanted = to_node.SendLog(space=self._space, alloc_id=tail.alloc_id, task=tail.task, kind=tail.kind)
        content = await self._pieces.call_node(node_id, to_node.SEND_LOG, wanted, SEND_SECONDS)
        if content is None:
            return False
        record = DataRecord(name=f"log-{self._backend.ids()}", content=content)  # not in the index, so soon deleted
        await self._store.ask(
            protocol.COMMIT, protocol.Commit(job=(self._row.namespace, key_of(HISTORY_OWNER)), records=(record,))
        )
        await self._put_chunks(record.digests)
        await self._put_listing(f"{self._pieces.log_path(self._row, tail)}.blob", content)
        return True

    async def open_log(self, tail: LogTail) -> OpenLog | None:
        """A whole log; None if the archive lacks the log."""
        path = self._pieces.log_path(self._row, tail)
        if (content := await self._listing(f"{path}.blob", Content)) is not None:
            return content.size, partial(self.read, content)
        return await collected.open_plain_log(self._archive, path)

    async def read(self, content: Content, start: int) -> AsyncIterator[memoryview]:
        """Content in chunks, from an offset."""
        first, offset = divmod(start, chunks.CHUNK_BYTES)
        for digest in split_digests(content.chunks)[first:]:
            _, block = await self._chunk(digest)
            yield memoryview(block)[offset:]
            offset = 0

    async def _put_chunks(self, digests: Iterable[bytes]) -> None:
        async def copy(digest: bytes) -> None:
            data = await self._store.copies.get((self._space, digest))
            await self._archive.put(f"{self._prefix}/chunks/{digest.hex()}", data)

        known = set(await self._archive.names(f"{self._prefix}/chunks"))
        await _for_each(copy, [digest for digest in digests if digest.hex() not in known])

    async def _chunk(self, digest: bytes) -> tuple[bytes, bytes]:
        """A chunk's stored form and its content."""
        path = f"{self._prefix}/chunks/{digest.hex()}"
        data = await self._archive.get(path) or b""
        if (content := await asyncio.to_thread(chunks.decode, digest, data)) is None:
            raise _lost(path)
        return data, content

    async def _put_listing(self, path: str, listing: Record) -> None:
        data = pack(listing)
        await self._archive.put(path, chunks.digest_of(data) + data)

    async def _listing[T](self, path: str, kind: type[T]) -> T | None:
        if (data := await self._archive.get(path)) is None:
            return None
        if chunks.digest_of(data[DIGEST_BYTES:]) != data[:DIGEST_BYTES]:
            raise _lost(path)
        return unpack(data[DIGEST_BYTES:], kind)


@final
class Recalls:
    """Brings evicted generations back for a download or a resume. One for each server."""

    def __init__(self, pieces: Pieces) -> None:
        self._backend = pieces.backend
        self._pieces = pieces
        self._running: dict[HistoryKey, asyncio.Task[None]] = {}

    async def recall(self, row: JobHistory) -> None:
        """Raises: NotFound if no copy is left, Unavailable while the copying continues, OrchError."""
        if self._backend.state().data_records(row.key):
            return
        if row.key not in self._running:
            self._running[row.key] = self._backend.run_data.spawn(self._recall(row))
        task = self._running[row.key]
        await asyncio.wait([task], timeout=WAIT_SECONDS)
        if not task.done():
            raise Unavailable(f"the data of job {row.job_id!r} is being copied from the archive: try again later")
        task.result()

    async def _recall(self, row: JobHistory) -> None:
        pieces = self._pieces
        is_archived = pieces.archive is not None and row.record is not None and row.record.is_archived
        try:
            await collected.recall_from_node(self._pieces, row)
            if pieces.archive is not None and is_archived:
                await ArchivedJob(pieces, pieces.archive, row).recall()
            await self._backend.run_data.catch_up()
            if row.output_bytes or self._backend.state().data_records(row.key) or (is_archived and not row.loss):
                return
            if (record := await pieces.record(row)) is not None and has_generations(record.versions[0]):
                raise NotFound(f"the outputs were {why_evicted(row)}")
        finally:
            del self._running[row.key]


async def _for_each(copy: Callable[[bytes], Awaitable[None]], digests: Iterable[bytes]) -> None:
    queue = iter(digests)

    async def work() -> None:
        for digest in queue:
            await copy(digest)

    for result in await asyncio.gather(*(work() for _ in range(TRANSFERS)), return_exceptions=True):
        if result is not None:
            raise result


def _lost(path: str) -> DataLost:
    return DataLost(f"stored run data is lost: {path} is missing or damaged in the archive")
