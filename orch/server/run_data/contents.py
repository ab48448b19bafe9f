"""Whole byte strings that a server itself reads or writes: call logs, pieces of history, and the blob routes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Collection, Iterator, Mapping, Sequence
from typing import final

from orch.common.platform.memory_tuning import unkept_buffers
from orch.core.run_data import chunks, protocol
from orch.core.run_data.chunks import CHUNK_BYTES, INLINE_BYTES
from orch.core.run_data.protocol import Reserve, Scope
from orch.core.state.run_data import stored
from orch.model.errors import DataLost, StorageError
from orch.model.run_data.owners import HISTORY_OWNER, owner_in
from orch.model.run_data.stored import Content, DataRecord, Owner, split_digests
from orch.server.run_data.copies import Copies
from orch.server.run_data.host import Host, Workers


@final
class Contents:
    """Methods raise OrchError."""

    def __init__(self, host: Host, workers: Workers, copies: Copies) -> None:
        self._host = host
        self._workers = workers
        self._copies = copies

    async def write(
        self,
        owner: Owner,
        blobs: Mapping[str, bytes],
        *,
        inline_bytes: int = INLINE_BYTES,
        is_upload: bool = False,
        is_import: bool = False,
    ) -> None:
        """Commit blobs of one job, all or none. Raises: Conflict if a blob has other content."""
        records = []
        blocks: dict[bytes, bytes] = {}
        large = {name: data for name, data in blobs.items() if len(data) > inline_bytes}
        splits = await self._workers.on_thread(_split_all, large) if large else {}
        for name, data in blobs.items():
            content = Content(size=len(data), inline=data)
            if split := splits.get(name):
                blocks.update(split)
                content = Content(size=len(data), chunks=b"".join(digest for digest, _ in split))
            records.append(DataRecord(name=name, content=content, is_upload=is_upload))
        if blocks:
            space = stored.space_of(self._host.state(), owner[0])
            scope = (
                Scope(space=space) if is_import or owner_in(owner[1]) == HISTORY_OWNER else Scope(namespace=owner[0])
            )
            sizes = tuple((digest, len(block)) for digest, block in blocks.items())
            reserved = await self._host.call_leader(protocol.RESERVE, Reserve(scope=scope, chunks=sizes))
            await asyncio.gather(*(self._put(space, digest, blocks[digest]) for digest in reserved.missing))
        commit = protocol.Commit(job=owner[:2], records=tuple(records), is_import=is_import, job_index=owner[2])
        await self._host.call_leader(protocol.COMMIT, commit)

    async def _put(self, space: str, digest: bytes, block: bytes) -> None:
        await self._copies.put((space, digest), await self._workers.on_thread(chunks.encode, block))

    async def block(self, space: str, digest: bytes) -> bytes:
        """The content of one chunk."""
        return await self._workers.on_thread(_decoded, digest, await self._copies.get((space, digest)))

    async def read(self, record: DataRecord) -> bytes:
        """A record's whole content."""
        blocks = [await self.block(record.space, digest) for digest in split_digests(record.content.chunks)]
        if len(blocks) > 1:
            return await self._workers.on_thread(b"".join, blocks)
        return blocks[0] if blocks else record.content.inline

    async def blocks(self, space: str, digests: bytes, start: int, end: int) -> AsyncGenerator[memoryview]:
        """A range of the content of these chunks, one chunk at a time and without a copy."""
        for number, digest in enumerate(split_digests(digests)):
            base = number * CHUNK_BYTES
            if base < end and start < base + CHUNK_BYTES:
                block = await self.block(space, digest)
                if len(block) < min(end - base, CHUNK_BYTES):
                    raise DataLost(f"chunk {digest.hex()[:16]} is shorter than its manifest says")
                yield memoryview(block)[max(start - base, 0) : end - base]

    def blocking(self, space: str) -> BlockingChunks:
        """For work on a thread of `asyncio.to_thread`."""
        return BlockingChunks(self._host, self._workers, self._copies, space)


@final
class BlockingChunks:
    """A `Source`, and a `Sink` to which no quota applies."""

    def __init__(self, host: Host, workers: Workers, copies: Copies, space: str) -> None:
        self._host = host
        self._workers = workers
        self._copies = copies
        self._space = space

    def prepare(self, digests: Sequence[bytes]) -> None:
        """A server knows where every chunk is."""

    def get(self, digest: bytes) -> bytes:
        return _decoded(digest, self._workers.on_loop(self._copies.get((self._space, digest))))

    def reserve(self, chunks: Sequence[tuple[bytes, int]], sent_bytes: int) -> Collection[bytes]:
        request = Reserve(scope=Scope(space=self._space), chunks=tuple(chunks))
        return self._workers.on_loop(self._host.call_leader(protocol.RESERVE, request)).missing

    def put(self, digest: bytes, content: bytes) -> None:
        self._workers.on_loop(self._copies.put((self._space, digest), chunks.encode(content)))


def stream_content(source: BlockingChunks, content: Content) -> Iterator[bytes]:
    """A record's content, with one chunk in memory at a time. The stated size bounds the number of chunks."""
    yield content.inline
    for digest in split_digests(content.chunks)[: -(-content.size // CHUNK_BYTES)]:
        yield _chunk_of(source, digest)


def _chunk_of(source: BlockingChunks, digest: bytes) -> bytes:
    with unkept_buffers():
        return bytes(source.get(digest))


def _split_all(blobs: Mapping[str, bytes]) -> dict[str, list[tuple[bytes, bytes]]]:
    return {name: _split(data) for name, data in blobs.items()}


def _split(data: bytes) -> list[tuple[bytes, bytes]]:
    blocks = [data[start : start + CHUNK_BYTES] for start in range(0, len(data), CHUNK_BYTES)]
    return [(chunks.digest_of(block), block) for block in blocks]


def _decoded(digest: bytes, data: bytes) -> bytes:
    content = chunks.decode(digest, data)
    if content is None:
        raise StorageError(f"chunk {digest.hex()[:16]} was damaged on its way from another server")
    return content
