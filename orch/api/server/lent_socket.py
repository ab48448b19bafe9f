"""Lends an HTTP connection to threads, which write a response's body or read a request's body in place of the loop."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, suppress
from typing import Any, Final, final

from aiohttp import web

from orch.api.server.connection_limits import HTTPConnection
from orch.api.server.listener import readable
from orch.platform import WINDOWS

Buffer = bytes | memoryview

PIECE_BYTES: Final = 256 << 10
"""How much is encrypted before it is sent, and how much is received at once."""
RECORD_BYTES: Final = 16 << 10
"""The most content of a TLS record."""
PIECES_IN_TURN: Final = 4
FLUSH_POLL_SECONDS: Final = 0.01
receivers: Final = ThreadPoolExecutor(4, "orch-upload")
"""These threads never wait for a client, so all uploads share them."""


def can_lend(request: web.Request) -> bool:
    """Whether a thread can use the connection."""
    transport = request.transport
    if WINDOWS or transport is None:
        return False
    if transport.get_extra_info("ssl_object") is not None:
        tls = getattr(transport, "_ssl_protocol", None)
        if any(getattr(tls, name, None) is None for name in _Session.PRIVATE_NAMES):
            return False
    return transport.get_extra_info("socket") is not None and not any(
        layer.is_closing() for layer in _layers(transport)
    )


def _layers(transport: asyncio.Transport) -> list[asyncio.Transport]:
    """The transport, and under TLS also the plain transport."""
    tls: Any = getattr(transport, "_ssl_protocol", None)
    return [transport] if tls is None else [transport, tls._transport]


@final
class _Session:
    """A TLS session that is taken from the loop. asyncio has no public way to do that, and a session is not
    thread-safe. Meanwhile the loop has empty buffers in place of the session's own.
    """

    PRIVATE_NAMES: Final = ("_transport", "_incoming", "_outgoing", "_ssl_reading_paused")

    def __init__(self, transport: Any) -> None:
        self.has_ended = False
        self._session: ssl.SSLObject = transport.get_extra_info("ssl_object")
        self._tls = transport._ssl_protocol
        self._incoming: ssl.MemoryBIO = self._tls._incoming
        self._outgoing: ssl.MemoryBIO = self._tls._outgoing
        self._tls._incoming = ssl.MemoryBIO()
        self._tls._outgoing = ssl.MemoryBIO()
        self._tls._ssl_reading_paused = False  # or else asyncio would resume the plain transport

    def give_back(self) -> None:
        self._tls._incoming = self._incoming
        self._tls._outgoing = self._outgoing

    def encrypt(self, data: memoryview) -> Iterator[bytes]:
        while data:
            data = data[self._session.write(data[:PIECE_BYTES]) :]
            if not data or self._outgoing.pending >= PIECE_BYTES:
                yield self._outgoing.read()

    def decrypt(self, data: bytes) -> bytes:
        """The content of all records that are complete. Raises: SSLError."""
        self._incoming.write(data)
        records = []
        with suppress(ssl.SSLWantReadError):
            while record := self._session.read(RECORD_BYTES):
                records.append(record)
            self.has_ended = True
        return b"".join(records)


@final
class _Loan(asyncio.Transport):
    """A connection that the loop does not use. Until the end of the loan, aiohttp has this object as its transport.

    aiohttp's flow control is therefore only recorded, on whichever thread. Closing sends no TLS alert.
    """

    def __init__(self, request: web.Request) -> None:
        super().__init__()
        transport = request.transport
        assert transport is not None, "`can_lend` has checked that"
        self.connection: socket.socket = transport.get_extra_info("socket").dup()
        self.work: Future[Any] | None = None
        self._protocol = request.protocol
        self._transport = transport
        self._plain = _layers(transport)[-1]
        self._is_paused = not transport.is_reading()
        transport.pause_reading()
        self._plain.pause_reading()
        self.session = None if self._plain is transport else _Session(transport)
        self._protocol.transport = self

    def give_back(self) -> None:
        """End the loan. If a thread is still at work, the connection ends too."""
        if self.work is not None and not self.work.done():
            with suppress(OSError):
                self.connection.shutdown(socket.SHUT_RDWR)
            self.abort()
            self.work.add_done_callback(lambda _: self.connection.close())
            return
        self.connection.close()
        if self._plain.is_closing():
            return
        self._protocol.transport = self._transport
        if self.session is not None:
            self.session.give_back()
            self._plain.resume_reading()
        if not self._is_paused:
            self._transport.resume_reading()

    def pause_reading(self) -> None:
        self._is_paused = True

    def resume_reading(self) -> None:
        self._is_paused = False

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._transport.get_extra_info(name, default)

    def is_closing(self) -> bool:
        return self._plain.is_closing()

    def close(self) -> None:
        self._plain.close()

    def abort(self) -> None:
        self._plain.abort()


# --- responses -------------------------------------------------------------------------------------------------------


async def flush(request: web.Request, seconds: float) -> None:
    """Wait until the loop has sent what it was given, or the connection is gone. Raises: ConnectionError."""
    transport = request.transport
    try:
        async with asyncio.timeout(seconds):
            while transport and can_lend(request) and any(map(_has_unsent, _layers(transport))):
                await asyncio.sleep(FLUSH_POLL_SECONDS)  # asyncio has no event for an empty buffer
    except TimeoutError:
        if transport is not None:
            transport.abort()
        raise ConnectionError("the client does not read") from None


def _has_unsent(transport: asyncio.Transport) -> bool:
    return transport.get_write_buffer_size() > 0


async def write(
    request: web.Request,
    pieces: Iterable[Buffer],
    seconds: float,
    watch: Callable[[socket.socket], AbstractContextManager[None]],
) -> None:
    """Make and send the pieces on a thread of their own, so a slow client delays nobody else.

    Needs `flush` and `can_lend`. `watch` encloses the write, and may shut the connection down.
    Raises: ConnectionError if the client is gone, or reads nothing for `seconds`.
    """
    loan = _Loan(request)
    loan.connection.settimeout(seconds)  # the descriptor stays non-blocking, as the loop needs
    thread = ThreadPoolExecutor(1, "orch-download")
    try:
        with watch(loan.connection):
            loan.work = thread.submit(_write, loan, pieces)
            await asyncio.wrap_future(loan.work)
    except BaseException as error:
        loan.abort()
        if isinstance(error, OSError):
            raise ConnectionError(f"the client does not read: {error}") from None
        raise
    finally:
        thread.shutdown(wait=False)
        loan.give_back()


def _write(loan: _Loan, pieces: Iterable[Buffer]) -> None:
    for piece in pieces:
        for data in [piece] if loan.session is None else loan.session.encrypt(memoryview(piece)):
            rest = memoryview(data)
            while rest:  # the timeout of `sendall` would limit the whole piece, which fails on a slow link
                rest = rest[loan.connection.send(rest) :]


# --- requests --------------------------------------------------------------------------------------------------------


async def read(request: web.Request, on_data: Callable[[], Awaitable[None]], *, into: bytearray) -> None:
    """Append the request's body, with `on_data` after each addition. Needs `can_lend`. Raises: ConnectionError.

    aiohttp's own parser runs on the threads, and so finds the end of the body and the next request. If the body is
    malformed or cut off, this function returns early, and the loop meets the error when it reads the rest.
    """
    loan = _Loan(request)
    try:
        while True:
            loan.work = receivers.submit(_receive, request, loan, into=into)
            has_more = await _finished(loan.work)
            await on_data()
            if not has_more:
                return
            await readable(loan.connection)
    except (ssl.SSLError, ConnectionError) as error:
        loan.abort()
        raise ConnectionError(f"the body of the request was interrupted: {error}") from None
    finally:
        loan.give_back()


async def _finished(work: Future[bool]) -> bool:
    """After a cancellation at the body's deadline, the response needs the connection: so wait for the thread."""
    result = asyncio.wrap_future(work)
    result.add_done_callback(lambda done: done.cancelled() or done.exception())
    try:
        return await asyncio.shield(result)
    except asyncio.CancelledError:
        await asyncio.wait([result])
        raise


def _receive(request: web.Request, loan: _Loan, *, into: bytearray) -> bool:
    """Take what has arrived, without waiting. Returns whether more of the body will come. Raises: OSError."""
    data = b""  # the loop may have received more than it has decrypted
    for _ in range(PIECES_IN_TURN):
        if not _parse(request, loan, data, into=into):
            return False
        try:
            data = loan.connection.recv(PIECE_BYTES)
        except BlockingIOError:
            return True
        if not data:
            return False
    return _parse(request, loan, data, into=into)


def _parse(request: web.Request, loan: _Loan, data: bytes, *, into: bytearray) -> bool:
    protocol = request.protocol
    body = request.content
    protocol.data_received(data if loan.session is None else loan.session.decrypt(data))
    with suppress(web.RequestPayloadError):
        while piece := body.read_nowait():
            into += piece
    is_refused = isinstance(protocol, HTTPConnection) and protocol.is_refused
    has_ended = loan.session is not None and loan.session.has_ended
    return not (body.is_eof() or body.exception() or is_refused or has_ended)
