"""The listener of the HTTP API, with or without TLS.

A TLS handshake precedes the connection that `connection_limits.py` tracks, so this module has its own limits: each
handshake is a task with a deadline, and counts toward its address's connection limit. The first byte reveals a client
that speaks plain HTTP to a TLS port, and that client gets an explanatory error.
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

from orch.api.server.connection_limits import ConnectionLimiter, HTTPConnection
from orch.api.server.grpc_relay import Relays, is_grpc_handshake
from orch.api.server.tls import Certificates, Files
from orch.model.backoff import Backoff
from orch.platform import WINDOWS
from orch.rundata import wire

log: Final = logging.getLogger("orch.api")

BACKLOG: Final = 1024
HANDSHAKE_SECONDS: Final = 10.0
"""How long a client may take for its first byte, and again for the handshake."""
GOODBYE_SECONDS: Final = 5.0
"""How long a client may take to acknowledge the TLS shutdown."""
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
    """Holds connections until their TLS handshake is complete."""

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
        """Pass a connection to the HTTP server after its handshake."""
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
            if protocol == GRPC and self._relays is not None:
                self._relays.take_socket(connection)
            elif protocol == CHUNKS and self._limiter.take_chunks is not None:
                self._limiter.take_chunks(connection, b"")
            elif protocol:
                await self._shake_hands(connection, address)
        finally:
            self._waiting[address] -= 1
            if not self._waiting[address]:
                del self._waiting[address]

    async def _shake_hands(self, connection: socket.socket, address: str) -> None:
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                self._new_connection,
                connection,
                ssl=self._certificates.context,
                ssl_handshake_timeout=HANDSHAKE_SECONDS,
                ssl_shutdown_timeout=GOODBYE_SECONDS,
            )
        except ssl.SSLError as error:
            log.info("TLS handshake with %s failed: %s", address, error.reason or error)
        except OSError:
            return  # the client disconnected or timed out


async def _protocol(connection: socket.socket) -> str:
    """`HTTPS`, `GRPC` or `CHUNKS`. Empty for anything else: the connection is then closed, with advice."""
    try:
        async with asyncio.timeout(HANDSHAKE_SECONDS):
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
