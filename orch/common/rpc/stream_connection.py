"""The connection that carries one stream between a node and a server.

The greeting and the keys are those of `run_data/wire.py`. After the greeting, a frame is its length, its kind and its
encrypted content; the kind is authenticated too. An end that has finished shuts down its half of the TCP connection,
and discards what arrives until the other end closes, since a reset could drop the data that is still on its way.
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, cast, final

from orch.common.platform.reset import reset
from orch.common.rpc.streams import PART_BYTES
from orch.common.run_data import wire
from orch.model.errors import OrchError, Unavailable, error_named

DATA: Final = b"d"
END: Final = b"e"
ERROR: Final = b"!"
"""The content is the name of the error's class, a space, and the error's text."""
FINISHED: Final = b"f"
"""Tells a close in order from the exit of the other process, which TCP does not."""
HEARTBEAT: Final = b"h"
HEADER: Final = struct.Struct("!Ic")
MAX_FRAME_BYTES: Final = 8 << 20
"""Above the largest message of an exec session."""
HEARTBEAT_SECONDS: Final = 5.0
MISSED_HEARTBEATS: Final = 6
"""An end gives up after this many. It does not count while a slow reader keeps it from receiving."""


async def stream_over(greeted: wire.Connection, peer: str) -> StreamConnection:
    """Move a connection whose greeting is done to the running loop. `peer` names the other end in errors."""
    connection = StreamConnection(greeted.cipher, peer)
    try:
        await asyncio.get_running_loop().create_connection(lambda: connection, sock=greeted.socket)
    except OSError as error:
        greeted.socket.close()
        raise Unavailable(f"the connection to {peer} was lost: {error}") from None
    return connection


@final
class StreamConnection(asyncio.Protocol):
    """A `streams.Carrier`. Writes to a connection that is gone are discarded: `read` and `watch` have the error."""

    _transport: asyncio.Transport
    _timer: asyncio.TimerHandle

    def __init__(self, cipher: wire.Cipher, peer: str) -> None:
        self._cipher = cipher
        self._peer = peer
        self._loop = asyncio.get_running_loop()
        self._unparsed = bytearray()
        self._parts: list[bytes] = []
        self._unread_bytes = 0
        self._has_end = False
        self._is_finished = False
        self._is_peer_finished = False
        self._failure: OrchError | None = None
        self._missed = 0
        self._readable = asyncio.Event()
        self._writable = asyncio.Event()
        self._broken = asyncio.Event()

    # --- the stream --------------------------------------------------------------------------------------------------

    async def read(self) -> Sequence[bytes]:
        while not (self._parts or self._has_end):
            self._check()
            self._readable.clear()
            await self._readable.wait()
        parts, self._parts = self._parts, []
        self._unread_bytes = 0
        self._transport.resume_reading()
        return parts

    async def write(self, parts: Sequence[bytes]) -> None:
        for part in parts:
            self._send(DATA, part)
        await self._writable.wait()

    async def write_eof(self) -> None:
        self._send(END)

    async def watch(self) -> None:
        await self._broken.wait()
        self._check()

    def finish(self, error: OrchError | None = None) -> None:
        if error is None:
            self._send(FINISHED)
        else:
            self._send(ERROR, f"{type(error).__name__} {error}".encode(errors="replace"))
        self._is_finished = True
        self._parts.clear()
        self._transport.resume_reading()
        with suppress(OSError):  # the other end has reset the connection, which the next read reports
            self._transport.write_eof()

    def close(self) -> None:
        if not self._is_finished:
            reset(self._transport)

    def _check(self) -> None:
        if self._failure is not None:
            raise self._failure

    def _send(self, kind: bytes, content: bytes = b"") -> None:
        if not (self._is_finished or self._transport.is_closing()):
            encrypted = self._cipher.encrypt(content, kind)
            self._transport.write(HEADER.pack(len(encrypted), kind) + encrypted)

    def _fail(self, error: OrchError) -> None:
        self._failure = self._failure or error
        for event in (self._readable, self._writable, self._broken):
            event.set()

    def _give_up(self, reason: str) -> None:
        self._fail(Unavailable(f"the connection to {self._peer} was lost: {reason}"))
        reset(self._transport)

    def _beat(self) -> None:
        """A heartbeat also finds a reset connection, which a transport that has paused its reading does not notice."""
        self._timer = self._loop.call_later(HEARTBEAT_SECONDS, self._beat)
        self._missed = self._missed + 1 if self._transport.is_reading() else 0
        if self._missed > MISSED_HEARTBEATS:
            self._give_up("its heartbeats have stopped")
        elif not self._transport.get_write_buffer_size():
            self._send(HEARTBEAT)

    # --- the transport's callbacks -----------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._timer = self._loop.call_later(HEARTBEAT_SECONDS, self._beat)
        self._writable.set()

    def data_received(self, data: bytes) -> None:
        self._missed = 0
        if self._is_finished:
            return
        self._unparsed += data
        try:
            parsed = self._parse()
        except ConnectionError as error:
            self._give_up(str(error))
            return
        del self._unparsed[:parsed]
        if self._unread_bytes >= PART_BYTES:
            self._transport.pause_reading()

    def _parse(self) -> int:
        """Take the complete frames, and return their length. Raises: ConnectionError."""
        start = 0
        with memoryview(self._unparsed) as view:
            while len(view) - start >= HEADER.size:
                size, kind = HEADER.unpack_from(view, start)
                if size > MAX_FRAME_BYTES:
                    raise ConnectionError("a frame is too long")
                end = start + HEADER.size + size
                if end > len(view):
                    break
                self._take(kind, self._cipher.decrypt(view[end - size : end], kind))
                start = end
        return start

    def _take(self, kind: bytes, content: bytes) -> None:
        if kind == DATA and content:
            self._parts.append(content)
            self._unread_bytes += len(content)
            self._readable.set()
        elif kind == END:
            self._has_end = True
            self._readable.set()
        elif kind == FINISHED:
            self._is_peer_finished = True
        elif kind == ERROR:
            name, _, text = content.decode().partition(" ")
            self._fail(error_named(name, text))

    def eof_received(self) -> None:
        """The other end reads no more, so the unsent data must not keep the connection open."""
        self._transport.abort()

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._timer.cancel()
        self._writable.set()
        if not (self._is_peer_finished and self._has_end):
            self._fail(Unavailable(f"the connection to {self._peer} was lost"))
