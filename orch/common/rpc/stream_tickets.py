"""How a node gets a stream's connection: a message brings a one-time ticket for a server's chunk port.

The connection's key depends on the ticket's secret and on an ephemeral key exchange (`transit.py`). So neither an
eavesdropper on Ray's calls nor an attacker between the node and the port has the key.
"""

from __future__ import annotations

import asyncio
import hmac
import logging
import os
import socket
import threading
import time
from collections import OrderedDict
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Final, NamedTuple, final

from orch.common.protocols.messages import StreamTicket
from orch.common.rpc.stream_connection import StreamConnection, stream_over
from orch.common.rpc.transit import KEY_BYTES, KeyExchange
from orch.common.run_data import wire
from orch.core.run_data.protocol import Access
from orch.model.errors import BadRequest, Unavailable

log: Final = logging.getLogger("orch.transport")

NAME_BYTES: Final = 16
TICKET_SECONDS: Final = 60.0
THREADS: Final = 16


class Arrival:
    """The connection that a node may make with a ticket. One that arrives after `cancel` is closed."""

    def __init__(self) -> None:
        self._greeted: Future[wire.Connection] = Future()

    def deliver(self, connection: wire.Connection) -> None:
        """Called on the port's thread."""
        if self._greeted.set_running_or_notify_cancel():
            self._greeted.set_result(connection)
        else:
            connection.socket.close()

    async def accept(self, seconds: float) -> StreamConnection:
        """Raises: Unavailable if the node does not connect in time."""
        try:
            async with asyncio.timeout(seconds):
                greeted = await asyncio.wrap_future(self._greeted)
        except BaseException as error:
            self.cancel()
            if isinstance(error, TimeoutError):
                raise Unavailable("the node has not connected to this server") from None
            raise
        return await stream_over(greeted, "the node")

    def cancel(self) -> None:
        """Give up the connection, in place of `accept`."""
        if not self._greeted.cancel():
            self._greeted.add_done_callback(lambda done: done.result().socket.close())


class _Issued(NamedTuple):
    secret: bytes
    exchange: KeyExchange
    arrival: Arrival
    expiry: float


@final
class Tickets:
    """The unused tickets of one port, whose `address` has the port 0 if it cannot be opened. Thread-safe."""

    def __init__(self, address: Callable[[], wire.Address]) -> None:
        self._address = address
        self._lock = threading.Lock()
        self._issued: OrderedDict[bytes, _Issued] = OrderedDict()

    def issue(self) -> tuple[StreamTicket, Arrival]:
        """A ticket for a node, and the connection that it may lead to."""
        host, port = self._address()
        name = os.urandom(NAME_BYTES)
        issued = _Issued(os.urandom(KEY_BYTES), KeyExchange(), Arrival(), time.monotonic() + TICKET_SECONDS)
        with self._lock:
            self._drop_expired()
            self._issued[name] = issued
        ticket = StreamTicket(host=host, port=port, name=name, secret=issued.secret, key=issued.exchange.public_key)
        return ticket, issued.arrival

    def redeem(self, plain: socket.socket, salt: bytes, presented: bytes) -> bool:
        """Take over a connection, if its greeting has `presented` one of these tickets. Blocks. Raises: OSError."""
        with self._lock:
            self._drop_expired()
            issued = self._issued.pop(presented[:NAME_BYTES], None)
        if issued is None:
            return False
        try:
            key = _key(issued.secret, issued.exchange, presented[NAME_BYTES:])
        except BadRequest as error:
            raise ConnectionError(str(error)) from None
        connection = wire.return_greeting(plain, salt, key)
        connection.socket = socket.socket(fileno=plain.detach())
        issued.arrival.deliver(connection)
        return True

    def _drop_expired(self) -> None:
        while self._issued and next(iter(self._issued.values())).expiry < time.monotonic():
            self._issued.popitem(last=False)


def _key(secret: bytes, own: KeyExchange, other_key: bytes) -> bytes:
    return hmac.digest(secret, own.shared_secret(other_key), "sha256")


@final
class Dialer:
    """Connects a node to servers' ports. No stream waits for a port that has failed, until a probe has reached it."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(THREADS, "dial")
        self._probe_at: dict[wire.Address, float] = {}
        """The unreachable ports."""

    async def connect(self, ticket: StreamTicket | None) -> StreamConnection | None:
        """None if messages must carry the stream."""
        if ticket is None or not ticket.port:
            return None
        address = ticket.host, ticket.port
        if (probe_at := self._probe_at.get(address)) is not None:
            if time.monotonic() >= probe_at:
                self._probe_at[address] = time.monotonic() + wire.UNREACHABLE_SECONDS
                self._threads.submit(self._probe, address)
            return None
        exchange = KeyExchange()
        access = Access(ticket=ticket.name + exchange.public_key, key=_key(ticket.secret, exchange, ticket.key))
        connecting = self._threads.submit(wire.connect, address, access)
        try:
            return await stream_over(await asyncio.wrap_future(connecting), "the server")
        except asyncio.CancelledError:
            connecting.add_done_callback(_discard)
            raise
        except ConnectionResetError, Unavailable:  # the port is reachable, but full
            return None
        except OSError as error:
            log.warning("streams take a slower path, because %s:%d is unreachable (%s)", *address, error)
            self._probe_at[address] = time.monotonic() + wire.UNREACHABLE_SECONDS
            return None

    def _probe(self, address: wire.Address) -> None:
        with suppress(OSError), socket.create_connection(address, wire.CONNECT_SECONDS):
            self._probe_at.pop(address, None)


def _discard(connecting: Future[wire.Connection]) -> None:
    if not connecting.cancelled() and connecting.exception() is None:
        connecting.result().socket.close()
