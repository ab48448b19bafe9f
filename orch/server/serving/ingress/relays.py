"""Connections to the relays of replicas. A request is sent only after the relay has reached its program."""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import cached_property
from typing import Final, NamedTuple, cast, final

from orch.core.serving.dispatch import Backend
from orch.model.serving.routes import Target
from orch.model.util.backoff import Backoff
from orch.node.serving.relay import wire
from orch.node.serving.relay.encryption import IngressSide, context_for
from orch.node.serving.relay.pipe import reset
from orch.node.serving.relay.wire import Order, State

CONNECT_SECONDS: Final = 5.0
SILENT_SECONDS: Final = 3 * wire.HEARTBEAT_SECONDS
REUSE_SECONDS = 0.5
"""Far below the time after which web servers close an idle connection, so that no request meets such a close."""
MAX_AGE = 1.0
"""Seconds. A connection that a caller kept busy would otherwise occupy a server with one thread for good."""
SPARE_SECONDS = 5.0
"""How long a TLS session waits for its next use. The relay closes such a connection after twice that time."""
MAX_SPARES: Final = 256
"""Of one replica."""
BUFFER_BYTES: Final = 1 << 16
MAX_HEADER_BYTES: Final = 1 << 16


class NotSent(Exception):
    """No byte of the request has left, so any replica may take the request."""


class Link(NamedTuple):
    """A connection that leads to a program."""

    transport: asyncio.Transport
    opened_at: float


def leaves_host(connection: asyncio.BaseTransport) -> bool:
    """The kernel gives a connection to one of its own addresses that address as the source."""
    peer = connection.get_extra_info("peername")
    return peer is None or peer[0] != connection.get_extra_info("sockname")[0]


@final
class Replica(Backend):
    """Follows one relay's state. `on_state` is called whenever the relay has said whether its program is ready."""

    def __init__(self, target: Target, on_state: Callable[[], None]) -> None:
        super().__init__(target)
        self._on_state = on_state
        self._spares: dict[_Spare, None] = {}
        self._watching = asyncio.create_task(self._keep_watching())

    async def _keep_watching(self) -> None:
        """A new relay listens soon after the route names the relay, and a request may be waiting."""
        loop = asyncio.get_running_loop()
        began = loop.time()
        while True:
            with suppress(OSError, EOFError):
                await self._watch()
            self.set_ready(False)
            await asyncio.sleep(min(0.02 + (loop.time() - began) / 50, 1.0))

    async def _watch(self) -> None:
        async with asyncio.timeout(SILENT_SECONDS) as silence:
            transport, received = await self._greet(Order.WATCH)
            with closing(transport):
                state: int = wire.state_in(received[: wire.GREETING_BYTES], self.target.key)
                reader = asyncio.StreamReader()
                reader.feed_data(received[wire.GREETING_BYTES :])
                transport.set_protocol(asyncio.StreamReaderProtocol(reader))
                while True:
                    silence.reschedule(asyncio.get_running_loop().time() + SILENT_SECONDS)
                    self.set_ready(state == State.READY)
                    self._on_state()
                    (state,) = await reader.readexactly(1)

    async def connect(self) -> Link:
        """A new connection to the program. Raises: NotSent."""
        try:
            transport, received = await self._greet_on_spare() or await self._greet(Order.CONNECT)
            try:
                if wire.state_in(received, self.target.key) is not State.READY:
                    raise ConnectionRefusedError
            except BaseException:
                transport.abort()
                raise
        except OSError:
            raise NotSent from None
        return Link(transport, time.monotonic())

    def release(self, link: Link) -> None:
        """Close a connection to the program after a whole exchange. Its TLS session can then serve any caller.

        A handshake takes as much CPU time as all the rest of a request with a new connection.
        """
        transport = link.transport
        if isinstance(transport, IngressSide) and not transport.is_closing() and len(self._spares) < MAX_SPARES:
            _Spare(transport, self.target.key, self._spares).release()
        else:
            transport.close()

    async def _greet_on_spare(self) -> tuple[asyncio.Transport, bytes] | None:
        """As `_greet` for `CONNECT`. None if there is no spare session, or if the relay does not respond there."""
        if not self._spares:
            return None
        transport = next(reversed(self._spares)).take()
        greeting = _Greeting(wire.greeting(self.target.key, Order.CONNECT))
        transport.set_protocol(greeting)
        greeting.connection_made(transport)
        deadline = asyncio.get_running_loop().call_later(CONNECT_SECONDS, transport.abort)
        try:
            await greeting.is_over.wait()
        except BaseException:
            transport.abort()
            raise
        finally:
            deadline.cancel()
        return None if transport.is_closing() else (transport, greeting.received)

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        return context_for(self.target.key, is_relay=False)

    async def _greet(self, order: Order) -> tuple[asyncio.Transport, bytes]:
        """An open connection that has carried the order, and what the relay has sent. Raises: OSError."""
        target, loop = self.target, asyncio.get_running_loop()
        async with asyncio.timeout(CONNECT_SECONDS):
            connection, _ = await loop.create_connection(asyncio.Protocol, target.host, target.port)
        try:
            wire.probe_when_quiet(connection.get_extra_info("socket"))
            greeting = _Greeting(wire.greeting(target.key, order))
            is_encrypted = target.has_tls and leaves_host(connection)
            layer = IngressSide(self._tls, greeting) if is_encrypted else None
            if connection.is_closing():
                raise ConnectionResetError
            connection.set_protocol(layer or greeting)
            (layer or greeting).connection_made(connection)
            await greeting.is_over.wait()
            if connection.is_closing():
                raise ConnectionResetError
        except BaseException:
            connection.abort()
            raise
        return layer or connection, greeting.received

    async def close(self) -> None:
        """Returns once the open requests have finished."""
        self._watching.cancel()
        backoff = Backoff(0.01, 1.0)
        while self.open:
            await asyncio.sleep(backoff.take())
        for spare in tuple(self._spares):
            spare.take().close()


@final
class KeptLinks:
    """The connections that one caller's connection may use again.

    A program may close a connection at any time after a response. In a shared pool, one caller's error would therefore
    fail the next caller's request. A new connection for every request would double a request's CPU time.
    """

    def __init__(self) -> None:
        self._kept: dict[Replica, tuple[Link, asyncio.TimerHandle]] = {}
        self._is_closed = False

    def take(self, replica: Replica) -> Link | None:
        if replica not in self._kept:
            return None
        link, expiry = self._kept.pop(replica)
        expiry.cancel()
        if time.monotonic() - link.opened_at > MAX_AGE:
            replica.release(link)
            return None
        return None if link.transport.is_closing() else link

    def keep(self, replica: Replica, link: Link) -> None:
        if self._is_closed:
            replica.release(link)
            return
        link.transport.set_protocol(_Idle(link.transport))
        self._kept[replica] = link, asyncio.get_running_loop().call_later(REUSE_SECONDS, self._drop, replica)

    def _drop(self, replica: Replica) -> None:
        if link := self.take(replica):
            replica.release(link)

    def close(self) -> None:
        self._is_closed = True
        for replica in tuple(self._kept):
            self._drop(replica)


@final
class _Spare(asyncio.Protocol):
    """A TLS session that leads to no program. It is in `spares` from the relay's confirmation until its next use."""

    def __init__(self, transport: asyncio.Transport, key: bytes, spares: dict[_Spare, None]) -> None:
        self._transport, self._key, self._spares = transport, key, spares

    def release(self) -> None:
        self._expiry = asyncio.get_running_loop().call_later(SPARE_SECONDS, self._discard)
        self._transport.set_protocol(self)
        self._transport.write(wire.greeting(self._key, Order.RELEASE))

    def take(self) -> asyncio.Transport:
        self._expiry.cancel()
        self._spares.pop(self, None)
        return self._transport

    def _discard(self) -> None:
        """A relay that does not read would miss an orderly close."""
        reset(self.take())

    def data_received(self, data: bytes) -> None:
        try:
            wire.state_in(data, self._key)
        except ConnectionError:  # the program has sent more than its response
            self._discard()
        else:
            self._spares[self] = None

    def connection_lost(self, exc: Exception | None) -> None:
        self.take()


@final
class _Idle(asyncio.Protocol):
    """Bytes between two exchanges would pass for the next response."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._transport.abort()


@final
class _Greeting(asyncio.Protocol):
    """Sends an order, and is the connection's protocol until the relay has responded."""

    def __init__(self, greeting: bytes) -> None:
        self.received = b""
        self.is_over = asyncio.Event()
        self._greeting = greeting

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        cast(asyncio.Transport, transport).write(self._greeting)

    def data_received(self, data: bytes) -> None:
        self.received += data
        if len(self.received) >= wire.GREETING_BYTES:
            self.is_over.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_over.set()
