"""A server's chunk port: a thread for each connection, so that no chunk passes through the event loop.

The connection of a stream leaves its thread after the greeting.
"""

from __future__ import annotations

import logging
import os
import socket
import threading
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Final, final

import msgspec

from orch.common.limits.slots import Slots
from orch.common.rpc.stream_tickets import Tickets
from orch.common.run_data import wire
from orch.core.run_data import tickets
from orch.core.run_data.protocol import Access
from orch.model.errors import Forbidden, OrchError
from orch.model.run_data.stored import ChunkKey
from orch.model.tenants.shares import (
    OverShare,
    Owner,
    Pool,
)
from orch.server.run_data.copies import Copies
from orch.server.run_data.host import Workers
from orch.server.run_data.lanes import Lanes

log: Final = logging.getLogger("orch.rundata")

TICKET_SECONDS: Final = 60.0
MAX_CONNECTIONS: Final = 2048
OVERTIME_SECONDS = 600.0
"""How long after its ticket has expired a chunk may still be on its way."""
PEERS: Final = ""
"""The space of a ticket for another server."""

Put = Callable[[ChunkKey, bytes], Coroutine[Any, Any, None]]


def _evict(connection: socket.socket, reason: OverShare) -> None:
    """The client repeats its request on another connection."""
    log.info("a connection is closed: %s", reason)
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


@final
class Gateway:
    """Listens on `host` from the first ticket on. Tickets end with this process."""

    def __init__(self, workers: Workers, copies: Copies, put: Put, port: int) -> None:
        self.host = "127.0.0.1"
        self._workers = workers
        self._copies = copies
        self._put = put
        self._port = port
        self._secret = os.urandom(32)
        self._listener: socket.socket | None = None
        self._connections: set[socket.socket] = set()
        self._lanes = Lanes(_evict)
        self._slots: Slots[socket.socket] = Slots(Pool.CHUNK_CONNECTIONS, MAX_CONNECTIONS, _evict)
        self._is_closed = False
        self.stream_tickets = Tickets(lambda: (self.host, self._listen()))

    def grant(self, space: str, client: str = "") -> Access:
        """A ticket for the chunks of a space. See `AskAccess.client`."""
        claims = msgspec.msgpack.encode((space, client, time.monotonic() + TICKET_SECONDS, os.urandom(8)))
        ticket, key = tickets.issue(self._secret, claims)
        return Access(host=self.host, port=self._listen(), ticket=ticket, key=key, seconds=TICKET_SECONDS)

    def _listen(self) -> int:
        if self._is_closed:
            return 0
        if self._listener is None:
            try:
                self._listener = wire.listen((self.host, self._port), MAX_CONNECTIONS)
            except OSError as error:
                log.warning(
                    "run data and streams take a slower path, because run_data.port cannot be opened: %s", error
                )
                return 0
            threading.Thread(target=self._accept, args=(self._listener,), name="orch-chunk-port", daemon=True).start()
        return int(self._listener.getsockname()[1])

    def _accept(self, listener: socket.socket) -> None:
        while not self._is_closed:
            try:
                self.take(listener.accept()[0])
            except OSError:
                time.sleep(0.1)  # closed, or out of descriptors

    def take(self, connection: socket.socket, received: bytes = b"") -> None:
        """Serve a connection, from which the API's port may have `received` the first bytes."""
        if self._is_closed:
            connection.close()
            return
        self._connections.add(connection)
        try:
            self._slots.take(connection, Owner())
            threading.Thread(target=self._serve, args=(connection, received), name="orch-chunk", daemon=True).start()
        except OverShare, RuntimeError:  # the latter: out of threads
            self._slots.release(connection)
            self._connections.discard(connection)
            connection.close()

    def close(self) -> None:
        self._is_closed = True
        for connection in (self._listener, *self._connections.copy()):
            if connection is not None:
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)
        if self._listener is not None:
            self._listener.close()

    def _serve(self, plain: socket.socket, received: bytes) -> None:
        with plain, suppress(OSError, OverShare):
            try:
                salt, ticket = wire.receive_greeting(plain, received)
                if self.stream_tickets.redeem(plain, salt, ticket):
                    return
                connection, space, client, deadline = self._greet(plain, salt, ticket)
                connection.is_late = lambda: time.monotonic() > deadline + OVERTIME_SECONDS
                plain.settimeout(2 * wire.IDLE_SECONDS)
                while True:
                    header = connection.receive_header()
                    if time.monotonic() > deadline:
                        return
                    with self._lanes.turn(plain, space, client):
                        self._respond(connection, space, header)
            finally:
                self._slots.release(plain)
                self._connections.discard(plain)

    def _greet(self, plain: socket.socket, salt: bytes, ticket: bytes) -> tuple[wire.Connection, str, str, float]:
        if (opened := tickets.opened(self._secret, ticket)) is None:
            raise ConnectionError
        claims, key = opened
        space, client, expiry, _ = msgspec.msgpack.decode(claims, type=tuple[str, str, float, bytes])
        if time.monotonic() > expiry:
            raise ConnectionError
        self._slots.take(plain, Owner(space.partition("-")[2], "greeted"))
        return wire.return_greeting(plain, salt, key), space, client, expiry

    def _respond(self, connection: wire.Connection, space: str, header: wire.Header) -> None:
        body = connection.receive_body()
        data = b""
        try:
            if header.copy is not None:
                if space != PEERS:
                    raise Forbidden("only servers name a copy")
                data = self._copies.own_copy(header.copy, body)
            elif body:
                self._workers.on_loop(self._put((space, header.digest), body))
            else:
                data = self._workers.on_loop(self._copies.get((space, header.digest)))
        except OrchError as error:
            connection.send(wire.Header(error=type(error).__name__, message=str(error)[:1000]))
        else:
            connection.send(wire.Header(), data)
