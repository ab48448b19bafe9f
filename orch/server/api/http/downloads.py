"""Responses with run data, logs and files. Threads encode and compress, and the loop writes in turns."""

from __future__ import annotations

import asyncio
import json
import zlib
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, asynccontextmanager
from typing import Final, final

from aiohttp import web

from orch.common.protocols import to_node
from orch.common.rpc.streams import batches_of
from orch.core.run_data.chunks import SMALL_BYTES
from orch.model.errors import OrchError
from orch.model.method import Method
from orch.model.tenants.shares import CLOSED_EVENT, INTERRUPTED_EVENT, OverShare
from orch.model.work import WorkClass
from orch.server.api.encoding.responses import FAST, GZIP
from orch.server.api.http import callers
from orch.server.api.http.node_proxy import Sender
from orch.server.api.http.node_streams import opened
from orch.server.api.http.pacing import TURN_BYTES, transfer_turn
from orch.server.server import Server

Buffer = bytes | memoryview
Part = Iterable[Buffer]
"""At most a chunk of a body. Its pieces are taken on a thread, so a generator does its work there."""

BINARY: Final = {"Content-Type": "application/octet-stream"}
SMALL_BATCH: Final = 32 << 10
"""The loop itself encodes this much of a live stream: handing over to a thread would cost more than the work."""
WRITE_BYTES: Final = 64 << 10
"""The size of a write and of the write buffer. Small, because a slow link must drain the buffer in `WRITE_SECONDS`."""
_encoders: Final = ThreadPoolExecutor(4, "orch-download")
"""These threads never wait for a client, so all downloads share them."""


def _is_small(size: int | None) -> bool:
    return size is not None and size <= SMALL_BYTES


@asynccontextmanager
async def download_turn(size: int | None) -> AsyncIterator[None]:
    """Encloses the reading and the sending of a response. `size` is None if not known yet. Raises: Overloaded."""
    visit = callers.current.get()
    await visit.enter(WorkClass.SMALL_DOWNLOAD if _is_small(size) else WorkClass.DOWNLOAD)
    try:
        yield
    finally:
        visit.leave()


async def send_bytes(request: web.Request, data: Buffer) -> web.StreamResponse:
    """Respond with content that is in memory."""
    if _is_small(len(data)):
        return web.Response(body=bytes(data), headers=BINARY)

    async def blocks() -> AsyncGenerator[Buffer]:
        yield data

    return await send_blocks(request, BINARY, blocks(), len(data))


async def send_blocks(
    request: web.Request, headers: Mapping[str, str], blocks: AsyncGenerator[Buffer], size: int
) -> web.StreamResponse:
    """Respond with content of a known size. Raises: as `send_parts`."""

    async def parts() -> AsyncGenerator[Part]:
        async with aclosing(blocks):
            async for block in blocks:
                yield (block,)

    return await send_parts(request, {**headers, "Content-Length": str(size)}, parts(), size)


async def send_parts(
    request: web.Request, headers: Mapping[str, str], parts: AsyncGenerator[Part], size: int | None
) -> web.StreamResponse:
    """Respond with content of about this size, which is compressed on request unless it has a `Content-Length`.

    Raises: the OrchError of the first part. After a later error, the client sees that the response is incomplete.
    """
    download = Download(request, headers)
    async with aclosing(parts):
        part = await anext(parts, None)
        await download.begin()
        try:
            while part is not None:
                await download.send(part, is_small=_is_small(size))
                part = await anext(parts, None)
        except OrchError:
            return download.abort()
    return await download.end()


async def relay[A: to_node.OpenStream](
    server: Server, request: web.Request, node_id: str, method: Method[A, str], wanted: A, headers: Mapping[str, str]
) -> web.StreamResponse:
    """Relay a node's stream. Raises: OrchError when the stream cannot start."""
    async with opened(server, node_id, method, wanted) as stream:
        download = Download(request, headers)
        await download.begin()
        try:
            async for batch in batches_of(stream):
                await download.send_batch(batch)
        except OverShare as reason:
            if "follow" in wanted and not wanted.get("plain"):  # the response consists of frames
                await download.send_batch([json.dumps({"FileEvent": f"{CLOSED_EVENT}{reason}"}).encode()])
            return download.abort()
        except OrchError:
            if not wanted.get("follow"):  # a followed file has no end that the client could miss
                return download.abort()
            if "task" in wanted and not wanted.get("plain"):
                await download.send_batch([json.dumps({"FileEvent": INTERRUPTED_EVENT}).encode()])
        return await download.end()


@final
class Download:
    """Streams a response, which is compressed on request unless it has a `Content-Length`.

    Methods raise ConnectionError when the client has disconnected or stopped reading.
    """

    def __init__(self, request: web.Request, headers: Mapping[str, str], *, may_compress: bool = True) -> None:
        accepts_gzip = "gzip" in request.headers.get("Accept-Encoding", "")
        self._request = request
        self._encoding = _Encoding(may_compress and accepts_gzip and "Content-Length" not in headers)
        self._sender = Sender(request, {**headers, **self._encoding.headers}, may_compress=False)
        self._turn_bytes = 0
        """What the current turn may still write."""

    async def begin(self, status: int = 200) -> None:
        """Send the headers."""
        self._sender.response.set_status(status)
        await self._sender.begin()

    async def send_batch(self, batch: Sequence[bytes]) -> None:
        """Send what one read of a stream has brought."""
        is_small = sum(map(len, batch)) <= SMALL_BATCH
        if is_small or self._encoding.is_compressed:
            await self.send(batch, is_small=is_small)
        else:  # a thread would have nothing to encode
            await self._write_in_turns(memoryview(b"".join(batch)))

    async def send(self, part: Part, *, is_small: bool) -> None:
        """Send a part, which a thread encodes unless the part `is_small`."""
        pieces = self._encoding.encode(part)
        if is_small:
            await self._write_small(pieces)
            return
        while data := await asyncio.get_running_loop().run_in_executor(_encoders, _take, pieces):
            await self._write_in_turns(data)

    def abort(self) -> web.StreamResponse:
        """Close the connection, so that the client sees that the response is incomplete."""
        return self._sender.abort()

    async def end(self) -> web.StreamResponse:
        """Finish the response."""
        await self._write_small(self._encoding.finish())
        return await self._sender.end()

    async def _write_in_turns(self, data: memoryview) -> None:
        if (transport := self._request.transport) is not None and not transport.is_closing():
            transport.set_write_buffer_limits(WRITE_BYTES)
        for start in range(0, len(data), WRITE_BYTES):
            piece = bytes(data[start : start + WRITE_BYTES])
            if self._turn_bytes < len(piece):
                await callers.rest()
                await transfer_turn()
                self._turn_bytes = TURN_BYTES
            self._turn_bytes -= len(piece)
            await self._sender.send(piece)

    async def _write_small(self, pieces: Part) -> None:
        for piece in pieces:
            if piece:
                await self._sender.send(bytes(piece))


@final
class _Encoding:
    """The content encoding of one response. Its generators work on the thread that takes their pieces."""

    def __init__(self, is_compressed: bool) -> None:
        self.is_compressed = is_compressed
        self.headers = {"Content-Encoding": "gzip", "Vary": "Accept-Encoding"} if is_compressed else {}
        self._packer = zlib.compressobj(FAST, zlib.DEFLATED, GZIP) if is_compressed else None

    def encode(self, part: Part) -> Iterator[Buffer]:
        for piece in part:
            yield piece if self._packer is None else self._packer.compress(piece)
        if self._packer is not None:
            yield self._packer.flush(zlib.Z_SYNC_FLUSH)

    def finish(self) -> Iterator[Buffer]:
        if self._packer is not None:
            yield self._packer.flush()


def _take(pieces: Iterator[Buffer]) -> memoryview:
    """The next pieces, until they fill a turn; empty at the end."""
    taken, size = [], 0
    for piece in pieces:
        taken.append(piece)
        size += len(piece)
        if size >= TURN_BYTES:
            break
    return memoryview(taken[0] if len(taken) == 1 else b"".join(taken))
