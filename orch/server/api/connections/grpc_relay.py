"""Recognizes gRPC connections on the API's port, and relays their bytes to this server's gRPC listener.

TLS is not terminated here, so gRPC itself verifies the certificates of both sides. The bulk loop copies the bytes.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Coroutine
from typing import Any, Final, final

from orch.common.platform import WINDOWS
from orch.common.rpc.bulk_loop import bulk_loop, run_on
from orch.common.tasks import end_tasks
from orch.model.errors import OrchError
from orch.model.util.backoff import Backoff

log: Final = logging.getLogger("orch.regions")

PREFACE: Final = b"PRI * HTTP/2.0"
"""The first bytes of HTTP/2 without TLS."""
ALPN: Final = (b"\x00\x10\x00\x05\x00\x03\x02h2", b"\x00\x10\x00\x0e\x00\x0c\x08grpc-exp\x02h2")
"""gRPC's forms of the ALPN extension. HTTP clients offer http/1.1 too, which gives other bytes."""
RECORD_HEADER: Final = 5
MAX_RECORD: Final = RECORD_HEADER + (1 << 14)
MAX_RELAYS: Final = 1024
"""Each server of another region needs one connection."""

Port = Callable[[], Coroutine[Any, Any, int]]
"""Returns the loopback port of the gRPC listener. Raises: OrchError if the server cannot federate."""


async def is_grpc_handshake(connection: socket.socket) -> bool:
    """Whether the TLS ClientHello, which has begun to arrive, is gRPC's. Nothing is consumed. Raises: OSError."""
    backoff = Backoff(0.002, 0.2)
    while True:
        data = connection.recv(MAX_RECORD, socket.MSG_PEEK)
        if len(data) >= min(RECORD_HEADER + int.from_bytes(data[3:RECORD_HEADER]), MAX_RECORD):
            return any(extension in data for extension in ALPN)
        await asyncio.sleep(backoff.take())  # the socket stays readable, so there is no event to wait for


@final
class Half(asyncio.Protocol):
    """One side of a relay: writes what it receives to the other side, with backpressure."""

    def __init__(self, other: asyncio.Transport, on_lost: Callable[[], None] = lambda: None) -> None:
        self._other = other
        self._on_lost = on_lost

    def data_received(self, data: bytes) -> None:
        """Pass the bytes on."""
        self._other.write(data)

    def pause_writing(self) -> None:
        """This side is slow, so stop reading from the other side."""
        self._other.pause_reading()

    def resume_writing(self) -> None:
        """This side has caught up."""
        self._other.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        """Close the other side."""
        self._other.close()
        self._on_lost()


class Paused(asyncio.Protocol):
    """Holds a new connection unread until `relay` takes it."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Do not read yet."""
        assert isinstance(transport, asyncio.Transport), "the connection is a stream socket"
        transport.pause_reading()


@final
class Relays:
    """The gRPC connections that one API port has handed over."""

    def __init__(self, port: Port) -> None:
        self._port = port
        self._tasks: set[asyncio.Task[None]] = set()

    def take(self, transport: asyncio.Transport, first: bytes) -> None:
        """Relay a connection whose reading is paused."""
        if WINDOWS:  # there, a socket that one loop has read cannot move to another loop
            self._start(lambda: relay(transport, first, self._port), transport.abort)
            return
        connection = transport.get_extra_info("socket").dup()
        transport.abort()
        self.take_socket(connection, first)

    def take_socket(self, connection: socket.socket, first: bytes = b"") -> None:
        """Relay a connection that no event loop uses."""
        loop = asyncio.get_running_loop()

        async def serve() -> None:
            transport, _ = await asyncio.get_running_loop().connect_accepted_socket(Paused, connection.dup())
            assert isinstance(transport, asyncio.Transport), "the connection is a stream socket"
            connection.close()
            await relay(transport, first, lambda: run_on(loop, self._port()))

        self._start(lambda: run_on(bulk_loop(), serve()), connection.close)

    def _start(self, work: Callable[[], Coroutine[Any, Any, None]], close: Callable[[], None]) -> None:
        if len(self._tasks) >= MAX_RELAYS:
            close()
            return
        task = asyncio.create_task(work())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: close())

    async def close(self) -> None:
        """Abort all connections."""
        await end_tasks(self._tasks)


async def relay(outer: asyncio.Transport, first: bytes, port: Port) -> None:
    """Relay a connection whose reading is paused, until either side closes. `first` was read from it already."""
    loop = asyncio.get_running_loop()
    closed = asyncio.Event()
    inner = None
    try:
        inner, _ = await loop.create_connection(Paused, "127.0.0.1", await port())
        inner.set_protocol(Half(outer, closed.set))
        outer.set_protocol(Half(inner))
        if not outer.is_closing():
            inner.write(first)
            inner.resume_reading()
            outer.resume_reading()
            await closed.wait()
    except (OrchError, OSError) as error:
        log.info("rejected a connection from another region: %s", error)
    finally:
        outer.abort()
        if inner is not None:
            inner.abort()
