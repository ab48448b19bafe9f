"""The connections of callers: their deadlines, and the connections to replicas that each caller may use again."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final, cast, final

from aiohttp import web

from orch.node.serving.relay.pipe import has_hung_up, reset
from orch.server.api.connections.framing import MAX_HEAD
from orch.server.api.connections.serial_connection import SerialConnection
from orch.server.serving.ingress.rejection import Rejection
from orch.server.serving.ingress.relays import BUFFER_BYTES, KeptLinks

HEAD_SECONDS = 10.0
"""From the first byte of a request to the end of its headers."""
IDLE_SECONDS: Final = 650.0
"""Longer than load balancers keep an idle connection, so that a load balancer closes first."""
UNREAD_SECONDS = 300.0
"""How long a caller may leave a response unread."""
MAX_LINE_BYTES: Final = 1 << 15
MAX_IDLE = 8192
"""Connections without a request. The connection that has been idle longest gives way."""
_RESPONSE: Final = (
    b"HTTP/1.1 %d \r\nContent-Type: application/json\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%b"
)


@final
class Connections:
    """All connections of a listener."""

    def __init__(self, server: web.Server) -> None:
        self.by_transport: dict[asyncio.BaseTransport, Connection] = {}
        self.idle: dict[Connection, None] = {}
        self._server = server

    def accept(self) -> Connection:
        if len(self.idle) >= MAX_IDLE:
            next(iter(self.idle)).finish()
        return Connection(self, self._server)

    def sweep(self) -> None:
        """End the connections that are past a deadline, or whose callers have left."""
        now = time.monotonic()
        for connection in tuple(self.by_transport.values()):
            connection.check(now)


@final
class Connection(SerialConnection):
    """One caller's connection. `on_flow` is called when `writing_paused` has changed."""

    MAX_HEAD_BYTES = MAX_HEAD
    LARGE_HEAD_STATUS = 431

    def __init__(self, connections: Connections, server: web.Server) -> None:
        super().__init__(
            server,
            loop=asyncio.get_running_loop(),
            access_log=None,
            auto_decompress=False,
            read_bufsize=BUFFER_BYTES // 2,
            max_line_size=MAX_LINE_BYTES,
            max_field_size=MAX_LINE_BYTES,
        )
        self.links = KeptLinks()
        self.on_flow: Callable[[], None] | None = None
        self._connections = connections
        self._idle_since = time.monotonic()
        self._head_since = self._unread_since = 0.0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.wire = cast(asyncio.Transport, transport)
        """Unlike `transport`, stays after the connection's end."""
        self._connections.by_transport[transport] = self
        self._connections.idle[self] = None
        super().connection_made(transport)

    def pause_writing(self) -> None:
        self._unread_since = time.monotonic()
        super().pause_writing()
        if self.on_flow:
            self.on_flow()

    def resume_writing(self) -> None:
        self._unread_since = 0.0
        super().resume_writing()
        if self.on_flow:
            self.on_flow()

    def connection_lost(self, exc: BaseException | None) -> None:
        del self._connections.by_transport[self.wire]
        self._connections.idle.pop(self, None)
        self.links.close()
        super().connection_lost(exc)

    def begin_request(self) -> None:
        self._idle_since = self._head_since = 0.0
        self._connections.idle.pop(self, None)

    def end_request(self) -> None:
        self.on_flow = None
        if not self.wire.is_closing():
            self._idle_since = time.monotonic()
            self._connections.idle[self] = None

    def finish(self) -> None:
        """Close once all is written."""
        self._connections.idle.pop(self, None)
        self._idle_since = self._head_since = 0.0
        self._unread_since = self._unread_since or time.monotonic()
        if not self.wire.is_closing():
            self.wire.close()

    def cut(self) -> None:
        """Close at once. An orderly end would make a response without a length look whole."""
        reset(self.wire)

    def check(self, now: float) -> None:
        if self._idle_since and self.is_in_head:
            self._head_since = self._head_since or now
        if self._head_since and now - self._head_since > HEAD_SECONDS:
            self._reject(Rejection(408, f"the request's headers did not arrive within {HEAD_SECONDS:g} s"))
        elif self._unread_since and now - self._unread_since > UNREAD_SECONDS:
            self.cut()
        elif self._idle_since and now - self._idle_since > IDLE_SECONDS:
            self.finish()
        elif has_hung_up(self.wire, or_closed=not self.is_switched):  # a WebSocket's last messages must still arrive
            self.wire.abort()

    def _reject(self, rejection: Rejection) -> None:
        self.wire.write(_RESPONSE % (rejection.status, len(rejection.body), rejection.body))
        self.finish()
