"""Copies bytes between two connections. A slow reader pauses the writer, so memory stays bounded."""

from __future__ import annotations

import asyncio
import hmac
import os
import select
import socket
import struct
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

RESET_DELAY = 0.5
"""Seconds between a program's reset and the relay's. By then, the ingress has closed after a whole response."""
_TCP_INFO_BYTES: Final = 148
_UNSENT: Final = slice(144, 148)
"""The place of `tcpi_notsent_bytes` in Linux's `tcp_info`."""


def reset_at_close(transport: asyncio.BaseTransport, is_on: bool = True) -> None:
    """Choose whether the peer sees a reset or an orderly end when the socket closes, even if this process is killed."""
    with suppress(OSError):
        transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_on, 0))


def reset(transport: asyncio.Transport) -> None:
    """End a connection at once, so that the peer sees an error."""
    reset_at_close(transport)
    transport.abort()


def has_hung_up(transport: asyncio.Transport, *, or_closed: bool) -> bool:
    """Whether the peer of a paused connection has reset it, or on Linux closed it. The loop polls no paused socket."""
    if sys.platform == "win32":  # has no poll(); the relay notices the reset when it next reads or writes
        return False
    if transport.is_closing() or transport.is_reading():
        return False
    poll = select.poll()
    poll.register(transport.get_extra_info("socket"), getattr(select, "POLLRDHUP", 0) if or_closed else 0)
    return bool(poll.poll(0))


def _has_unsent(transport: asyncio.Transport) -> bool:
    if transport.get_write_buffer_size():
        return True
    if not hasattr(socket, "TCP_INFO"):
        return False
    info = transport.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO_BYTES)
    return any(info[_UNSENT])


class Pipe(asyncio.Protocol):
    """The protocol of one connection, whose bytes and whose end go to the `other` connection."""

    def __init__(self, other: asyncio.Transport, on_closed: Callable[[], object] = lambda: None) -> None:
        self._other = other
        self._on_closed = on_closed

    def data_received(self, data: bytes) -> None:
        if not self._other.is_closing():
            self._other.write(data)

    def pause_writing(self) -> None:
        if not self._other.is_closing():
            self._other.pause_reading()

    def resume_writing(self) -> None:
        if not self._other.is_closing():
            self._other.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        if not self._other.is_closing():
            self._other.close()
        self._on_closed()


@final
class RequestPipe(Pipe):
    """Copies a caller's bytes until they end with `mark`, and then calls `on_mark`.

    The mark is secret, so no request contains it. It must arrive whole, as a TLS record does, and nothing may follow.
    """

    def __init__(
        self, other: asyncio.Transport, on_closed: Callable[[], object], mark: bytes, on_mark: Callable[[], None]
    ) -> None:
        super().__init__(other, on_closed)
        self._mark = mark
        self._on_mark = on_mark

    def data_received(self, data: bytes) -> None:
        if hmac.compare_digest(data[-len(self._mark) :], self._mark):
            super().data_received(data.removesuffix(self._mark))
            self._on_mark()
        else:
            super().data_received(data)


@final
class ResponsePipe(Pipe):
    """Copies a program's bytes, and tells `on_data` of them.

    A response without a length is whole only after an orderly end, so a reset is passed on. But a program may also
    respond and close before it has read a large body, and no reset must overtake that response.
    """

    def __init__(self, other: asyncio.Transport, on_data: Callable[[], None] = lambda: None) -> None:
        super().__init__(other)
        self._on_data = on_data

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = transport.get_extra_info("socket")

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        self._on_data()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._other.is_closing():
            return
        with suppress(OSError):
            while exc is not None and (unread := os.read(self._socket.fileno(), 1 << 16)):
                self._other.write(unread)
        self._other.resume_reading()  # the rest of the body is dropped, until the caller closes
        if isinstance(exc, ConnectionResetError):  # after an orderly end, a write gets a BrokenPipeError instead
            asyncio.get_running_loop().call_later(RESET_DELAY, self._pass_reset)
            return
        reset_at_close(self._other, False)
        with suppress(OSError):
            self._other.write_eof()

    def _pass_reset(self) -> None:
        if self._other.is_closing():
            return
        if _has_unsent(self._other):
            asyncio.get_running_loop().call_later(RESET_DELAY, self._pass_reset)
        else:
            reset(self._other)
