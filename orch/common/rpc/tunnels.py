"""Tunnels that offer the HTTP API on every host: a node relays connections to a server as RPC messages.

The API may listen only on a server's loopback address, so a node cannot connect to it. The node sends the bytes to a
server's actor, which passes them to its API. Connections from a task's socket enter through the Task API, which always
requires a token; connections to the node's port are treated as if made to the server's port. The bytes are not parsed,
so streams and WebSockets work too. They are encrypted in transit, because they carry tokens and variables.

Once a direction of a tunnel has carried `FIRST_BYTES`, its messages are bulk messages (`bulk.py`). The server's
handlers of reads and writes therefore run on either of its event loops.
"""

from __future__ import annotations

import asyncio
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any, Final, NamedTuple, Protocol, final

from orch.common.limits.slots import Slots
from orch.common.protocols import to_server
from orch.common.protocols.messages import OpenedTunnel, OpenNodeTunnel, OpenTunnel, TunnelData
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.streams import Parts
from orch.common.rpc.transit import Channel, KeyExchange
from orch.common.rpc.transport import send
from orch.common.workers import fault
from orch.model.errors import NoLeader, NotFound, OrchError
from orch.model.method import Binding, Method, R
from orch.model.tenants.shares import (
    OverShare,
    Owner,
    Pool,
)

TASKS, CLIENTS = "tasks", "clients"
"""The API's two entry points: the Task API, and the regular API."""
PIECE: Final = 256 << 10
FIRST_BYTES: Final = 64 << 10
"""Short exchanges share their Ray calls with the node's other messages."""
CLOSED: Final = "the connection is closed"
MAX_TUNNELS: Final = 1024
"""Maximum tunneled connections on one server."""
MAX_CONNECTIONS: Final = 2048
"""Maximum connections to the listeners of one node, which each take a file descriptor of the agent."""
READ_SECONDS: Final = 20.0
"""How long one call waits for more of a response."""
IDLE_SECONDS: Final = 60.0
"""A connection is closed after this time without a read from its node."""
OPEN_SECONDS: Final = 20.0
ACCEPT_RETRY_SECONDS: Final = 0.1
TUNNEL_NODE: Final[ContextVar[str]] = ContextVar("tunnel_node", default="")
"""The node through whose tunnel a request came. The tasks that serve a connection inherit the value."""


@final
class _Tunnel:
    """The server's end of one tunnel. A read and a write may be in progress, on different event loops."""

    def __init__(self, connection: socket.socket, channel: Channel) -> None:
        self.idle_since: float | None = time.monotonic()
        self._connection = connection
        self._channel = channel
        self._first_bytes = FIRST_BYTES
        self._receiving: asyncio.Task[bytes] | None = None
        self._eviction: OverShare | None = None
        self._lock = threading.Lock()
        self._users = 0
        self._is_closed = False

    async def write(self, data: bytes) -> None:
        """Raises: NotFound."""
        try:
            with self._using() as connection:
                await asyncio.get_running_loop().sock_sendall(connection, self._channel.decrypt(data))
        except OSError:
            raise NotFound(CLOSED) from None

    async def read(self) -> Parts:
        """A receive outlasts a read that times out, since a cancellation could lose data. Raises: OverShare."""
        receiving = self._receiving = self._receiving or asyncio.create_task(self._receive())
        self.idle_since = None
        try:
            await asyncio.wait([receiving], timeout=READ_SECONDS)
        finally:
            self.idle_since = time.monotonic()
        if self._eviction is not None:
            raise self._eviction
        if not receiving.done():
            return Parts()
        self._receiving = None
        data = receiving.result()
        self._first_bytes = max(self._first_bytes - len(data), 0)
        return Parts(parts=(self._channel.encrypt(data),) if data else (), is_over=not data)

    async def _receive(self) -> bytes:
        try:
            with self._using() as connection:
                return await asyncio.get_running_loop().sock_recv(connection, self._first_bytes or PIECE)
        except OSError:
            return b""

    def close(self, eviction: OverShare | None = None) -> None:
        """End the read and the write. The last of them closes the descriptor, for which its loop may be waiting."""
        self._eviction = self._eviction or eviction
        with suppress(OSError), self._using() as connection:
            self._is_closed = True
            connection.shutdown(socket.SHUT_RDWR)

    @contextmanager
    def _using(self) -> Iterator[socket.socket]:
        with self._lock:
            if self._is_closed:
                raise ConnectionAbortedError
            self._users += 1
        try:
            yield self._connection
        finally:
            with self._lock:
                self._users -= 1
                if self._is_closed and not self._users:
                    self._connection.close()


@final
class TunnelEnds:
    """The server side of tunnels. `entry_points` pass a connection to the API, while the API is running."""

    def __init__(self, server: str) -> None:
        self.entry_points: Mapping[str, Callable[[socket.socket], Awaitable[Any]]] = {}
        self._server = server
        self._tunnels: dict[str, _Tunnel] = {}
        self._timers: dict[str, asyncio.TimerHandle] = {}
        self._slots: Slots[str] = Slots(Pool.TUNNELS, MAX_TUNNELS, self._evict)
        self._next = 0

    @property
    def is_open(self) -> bool:
        """Whether the API is running."""
        return bool(self.entry_points)

    def bindings(self) -> Iterator[Binding]:
        """The handlers of the nodes' tunnel calls."""
        yield to_server.OPEN_NODE_TUNNEL.bind(self._connect)
        yield to_server.READ_TUNNEL.bind(lambda request: self._find(request.tunnel_id).read())
        yield to_server.WRITE_TUNNEL.bind(lambda request: self._find(request.tunnel_id).write(request.data))
        yield to_server.CLOSE_TUNNEL.bind(lambda request: self._close(request.tunnel_id))

    async def _connect(self, request: OpenNodeTunnel) -> OpenedTunnel:
        exchange = KeyExchange()
        token = TUNNEL_NODE.set(request.node_id)
        try:
            tunnel_id = await self._open(request.tunnel, exchange.server_channel(request.tunnel.public_key))
        finally:
            TUNNEL_NODE.reset(token)
        return OpenedTunnel(self._server, tunnel_id, exchange.public_key)

    def _find(self, tunnel_id: str) -> _Tunnel:
        tunnel = self._tunnels.get(tunnel_id)
        if tunnel is None:
            raise NotFound(CLOSED)
        return tunnel

    async def _open(self, request: OpenTunnel, channel: Channel) -> str:
        if request.entry_point not in self.entry_points:
            raise NoLeader("the API of this server is not listening: try another server")
        self._next += 1
        tunnel_id = str(self._next)
        self._slots.take(tunnel_id, request.owner)
        try:
            inner, outer = socket.socketpair()
            outer.setblocking(False)
            await self.entry_points[request.entry_point](inner)
            self._tunnels[tunnel_id] = _Tunnel(outer, channel)
            self._close_when_idle(tunnel_id)
            self._slots.take(tunnel_id, request.owner)  # the slot may have been lost meanwhile
        except BaseException:
            self._close(tunnel_id)
            raise
        return tunnel_id

    def _evict(self, tunnel_id: str, reason: OverShare) -> None:
        """The record stays until the node has read the reason."""
        if (tunnel := self._tunnels.get(tunnel_id)) is not None:
            tunnel.close(reason)

    def _close_when_idle(self, tunnel_id: str) -> None:
        since = self._tunnels[tunnel_id].idle_since
        left = IDLE_SECONDS if since is None else since + IDLE_SECONDS - time.monotonic()
        if left > 0:
            self._timers[tunnel_id] = asyncio.get_running_loop().call_later(left, self._close_when_idle, tunnel_id)
        else:
            self._close(tunnel_id)

    def _close(self, tunnel_id: str) -> None:
        self._slots.release(tunnel_id)
        if (timer := self._timers.pop(tunnel_id, None)) is not None:
            timer.cancel()
        if (tunnel := self._tunnels.pop(tunnel_id, None)) is not None:
            tunnel.close()


class _Source(NamedTuple):
    """Where a listener's connections go, and whose they are. Without an `owner`, each client address is an owner."""

    entry_point: str
    owner: Owner | None
    tell: Callable[[OverShare], None]


@final
class TunnelListeners:
    """The node side of tunnels: the proxy listeners of one node, on the agent's event loop."""

    def __init__(self, servers: Servers) -> None:
        self.node_id = ""
        self._servers = servers
        self._listeners: dict[socket.socket, asyncio.Task[None]] = {}
        self._connections: dict[asyncio.Task[None], _Source] = {}
        self._slots: Slots[asyncio.Task[None]] = Slots(Pool.NODE_CONNECTIONS, MAX_CONNECTIONS, self._evict)

    def open(
        self,
        listener: socket.socket,
        entry_point: str = TASKS,
        owner: Owner | None = None,
        tell: Callable[[OverShare], None] = lambda _: None,
    ) -> None:
        """Relay a listener's connections to an entry point of the API. `tell` learns why a connection gave way."""
        listener.setblocking(False)
        task = asyncio.create_task(self._accept(listener, _Source(entry_point, owner, tell)))
        self._listeners[listener] = task
        task.add_done_callback(lambda _: listener.close())

    def shut(self, listener: socket.socket) -> None:
        """Stop accepting connections on a listener, and close the listener."""
        if (task := self._listeners.pop(listener, None)) is not None:
            task.cancel()

    async def release(self, listener: socket.socket) -> None:
        """As `shut`, and wait until the listener's address is free."""
        task = self._listeners.get(listener)
        self.shut(listener)
        if task is not None:
            await asyncio.wait([task])

    def close(self) -> None:
        """Close all listeners and connections."""
        for listener in tuple(self._listeners):
            self.shut(listener)
        for connection in self._connections:
            connection.cancel()

    async def _accept(self, listener: socket.socket, source: _Source) -> None:
        while True:
            try:
                await self._accept_one(listener, source)
            except Exception as error:  # a bug must not close the listener
                if not isinstance(error, OSError):  # an aborted connection, or too many open files
                    fault("agent", "the listener of the API")
                await asyncio.sleep(ACCEPT_RETRY_SECONDS)

    async def _accept_one(self, listener: socket.socket, source: _Source) -> None:
        connection, peer = await asyncio.get_running_loop().sock_accept(listener)
        owner = source.owner or Owner(member=peer[0] if peer else "")
        task = asyncio.create_task(self._serve(connection, source, owner))
        self._connections[task] = source
        task.add_done_callback(self._connections.pop)
        await asyncio.sleep(0)  # `sock_accept` does not yield while connections keep coming

    def _evict(self, task: asyncio.Task[None], reason: OverShare) -> None:
        task.cancel()
        self._connections[task].tell(reason)

    async def _serve(self, connection: socket.socket, source: _Source, owner: Owner) -> None:
        reader, writer = await asyncio.open_connection(sock=connection)
        task = asyncio.current_task()
        assert task is not None, "each connection has a task"
        tunnel_id = ""
        try:
            self._slots.take(task, owner)
            exchange = KeyExchange()
            request = OpenTunnel(source.entry_point, exchange.public_key, owner)
            opened = await self._servers.call_until(
                to_server.OPEN_NODE_TUNNEL, OpenNodeTunnel(request, self.node_id), within=OPEN_SECONDS
            )
            tunnel_id = opened.tunnel_id

            async def ask(method: Method[TunnelData, R], data: bytes = b"") -> R:
                request = TunnelData(tunnel_id, data)
                return await send(self._servers.peers, opened.server, method, request, timeout=READ_SECONDS + 10)

            try:
                await _relay(reader, writer, ask, exchange.node_channel(opened.public_key))
            finally:
                await asyncio.shield(ask(to_server.CLOSE_TUNNEL))
        except OverShare as reason:
            source.tell(reason)
            if not tunnel_id:  # the status promises that nothing was executed
                writer.write(_rejection(reason))
        except OrchError, ConnectionError:
            return  # the task sees its connection close
        finally:
            self._slots.release(task)
            writer.close()


def _rejection(reason: OverShare) -> bytes:
    body = str(reason).encode()
    headers = b"Content-Type: text/plain\r\nConnection: close\r\nRetry-After: 1\r\nContent-Length: %d" % len(body)
    return b"HTTP/1.1 429 Too Many Requests\r\n%b\r\n\r\n%b" % (headers, body)


class _Ask(Protocol):
    """Calls the server of one tunnel."""

    async def __call__(self, method: Method[TunnelData, R], data: bytes = b"") -> R: ...


async def _relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, ask: _Ask, channel: Channel) -> None:
    """Relay bytes in both directions until one side closes."""

    async def up() -> None:
        sent = 0
        while data := await reader.read(PIECE):
            sent += len(data)
            method = to_server.WRITE_TUNNEL
            await ask(method.as_bulk if sent > FIRST_BYTES else method, channel.encrypt(data))

    async def down() -> None:
        received = 0
        while True:
            method = to_server.READ_TUNNEL
            parts = await ask(method.as_bulk if received >= FIRST_BYTES else method)
            for part in parts.parts:
                data = channel.decrypt(part)
                received += len(data)
                writer.write(data)
            await writer.drain()
            if parts.is_over:
                return

    ways = {asyncio.ensure_future(up()), asyncio.ensure_future(down())}
    try:
        done, _ = await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
        for way in done:
            way.result()
    finally:
        for way in ways:
            way.cancel()
        await asyncio.gather(*ways, return_exceptions=True)
