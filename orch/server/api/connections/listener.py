"""The listener of the HTTP API, with or without TLS.

The first bytes on a TLS port tell which protocol the client speaks, and a client that speaks plain HTTP gets an
explanatory error. Those bytes precede the connection that `connection_limits.py` tracks, so this module has its own
limits: each wait is a task with a deadline, and counts toward its address's connection limit.
"""

from __future__ import annotations

import asyncio
import logging
import select
import socket
import ssl
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final, final

from orch.common.platform import WINDOWS
from orch.common.run_data import wire
from orch.common.tls_layer import TlsLayer
from orch.model.util.backoff import Backoff
from orch.server.api.connections.connection_limits import ConnectionLimiter, HTTPConnection
from orch.server.api.connections.grpc_relay import Relays, is_grpc_handshake
from orch.server.api.connections.tls import Certificates, Files

log: Final = logging.getLogger("orch.api")

BACKLOG: Final = 1024
FIRST_BYTES_SECONDS: Final = 10.0
"""How long a client may take for the bytes that tell its protocol."""
PAUSE_SECONDS: Final = 0.5
"""How long accepting pauses when the process is out of file descriptors."""
HANDSHAKE: Final = b"\x16"
"""The first byte of every TLS connection."""
HTTPS, GRPC, CHUNKS = "https", "grpc", "chunks"
ADVICE: Final = b"this port speaks TLS: write its address with https:// instead of http://\n"
PLAIN: Final = (
    b"HTTP/1.1 426 Upgrade Required\r\nUpgrade: TLS/1.2\r\nContent-Type: text/plain\r\nConnection: close\r\n"
    b"Content-Length: %d\r\n\r\n%b" % (len(ADVICE), ADVICE)
)

WayIn = Callable[[socket.socket], Awaitable[Any]]
"""Takes a connection that another socket accepted, and returns before any byte is exchanged."""


@asynccontextmanager
async def open_port(
    door: ConnectionLimiter,
    visitor: Callable[[], HTTPConnection],
    host: str,
    port: int,
    files: Files | None,
    relays: Relays | None = None,
) -> AsyncIterator[WayIn]:
    """Listen, with TLS if there are `files`. `relays` gets the gRPC connections of other regions.

    Raises: OSError when the address is in use, UserError for invalid files.
    """
    loop = asyncio.get_running_loop()
    if files is None:
        door.take_grpc = None if relays is None else relays.take
        listening = await loop.create_server(visitor, host, port, backlog=BACKLOG)
        try:
            yield partial(loop.connect_accepted_socket, visitor)
        finally:
            listening.close()
        return
    certificates = await asyncio.to_thread(Certificates, files)
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.create_server((host, port), family=family, backlog=BACKLOG) as listener:
        listener.setblocking(False)
        pool = HandshakePool(door, visitor, certificates, relays if files.ca else None)
        tasks = [asyncio.create_task(certificates.keep()), asyncio.create_task(pool.receive(listener))]
        try:
            yield pool.take
        finally:
            tasks += pool.greeted
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)  # the tasks must exit before the listener closes


@final
class HandshakePool:
    """Holds connections until their first bytes have arrived."""

    def __init__(
        self,
        door: ConnectionLimiter,
        visitor: Callable[[], HTTPConnection],
        certificates: Certificates,
        relays: Relays | None = None,
    ) -> None:
        self.greeted: set[asyncio.Task[None]] = set()
        self._limiter = door
        self._new_connection = visitor
        self._certificates = certificates
        self._relays = relays
        self._waiting: Counter[str] = Counter()

    async def receive(self, listener: socket.socket) -> None:
        """Accept connections until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            try:
                connection, _ = await loop.sock_accept(listener)
            except ConnectionError:
                continue  # closed before it was accepted
            except OSError as error:
                log.warning("cannot accept API connections: %s", error)
                await asyncio.sleep(PAUSE_SECONDS)
                continue
            await self.take(connection)
            await asyncio.sleep(0)  # a burst of new connections must not starve the open ones

    async def take(self, connection: socket.socket) -> None:
        """Pass a connection to the server of its protocol."""
        connection.setblocking(False)
        task = asyncio.create_task(self._greet(connection))
        self.greeted.add(task)
        task.add_done_callback(self.greeted.discard)

    async def _greet(self, connection: socket.socket) -> None:
        address = _address(connection)
        if self._limiter.inside[address] + self._waiting[address] >= self._limiter.max_per_client:
            connection.close()
            return
        self._waiting[address] += 1
        try:
            protocol = await _protocol(connection)
        finally:
            self._waiting[address] -= 1
            if not self._waiting[address]:
                del self._waiting[address]
        if protocol == GRPC and self._relays is not None:
            self._relays.take_socket(connection)
        elif protocol == CHUNKS and self._limiter.take_chunks is not None:
            self._limiter.take_chunks(connection, b"")
        elif protocol:
            await self._serve_https(connection, address)

    async def _serve_https(self, connection: socket.socket, address: str) -> None:
        def report(error: ssl.SSLError) -> None:
            log.info("TLS handshake with %s failed: %s", address, error.reason or error)

        layer = partial(TlsLayer, self._certificates.context, self._new_connection(), report)
        with suppress(OSError):  # the client has disconnected
            await asyncio.get_running_loop().connect_accepted_socket(layer, connection)


async def _protocol(connection: socket.socket) -> str:
    """`HTTPS`, `GRPC` or `CHUNKS`. Empty for anything else: the connection is then closed, with advice."""
    try:
        async with asyncio.timeout(FIRST_BYTES_SECONDS):
            await _readable(connection)
            first = connection.recv(1, socket.MSG_PEEK)
            if first == HANDSHAKE:
                return GRPC if await is_grpc_handshake(connection) else HTTPS
            if connection.recv(len(wire.PREFACE), socket.MSG_PEEK) == wire.PREFACE:
                return CHUNKS
        if first:
            connection.recv(1 << 16)  # unread data at close would reset the connection and hide the advice
            connection.send(PLAIN)
            connection.shutdown(socket.SHUT_WR)
    except OSError:
        pass  # the client disconnected or sent nothing in time
    except asyncio.CancelledError:
        connection.close()
        raise
    connection.close()
    return ""


async def _readable(connection: socket.socket) -> None:
    """Wait until the socket has data or is closed."""
    if WINDOWS:  # its event loop reports only completed reads, which would consume the data
        backoff = Backoff(0.002, 0.2)
        while not select.select([connection], [], [], 0)[0]:
            await asyncio.sleep(backoff.take())
        return
    loop = asyncio.get_running_loop()
    event = asyncio.Event()
    loop.add_reader(connection, event.set)
    try:
        await event.wait()
    finally:
        loop.remove_reader(connection)


def _address(connection: socket.socket) -> str:
    """The client address by which `ConnectionLimiter` counts the connection."""
    with suppress(OSError):
        peer = connection.getpeername()
        return str(peer[0]) if isinstance(peer, tuple) else "local"
    return "local"
