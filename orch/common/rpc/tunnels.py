"""Tunnels that offer the HTTP API on every host: a node relays each connection to a server as a stream (`streams.py`).

The API may listen only on a server's loopback address, so a node cannot connect to it. The server passes the stream to
its API. Connections from a task's socket enter through the Task API, which always requires a token; connections to the
node's port are treated as if made to the server's port. The bytes are not parsed, so streams and WebSockets work too.

The server's ends run on its bulk loop. Messages that carry a tunnel are encrypted, because the bytes have tokens and
variables. Once a direction has carried `FIRST_BYTES`, its messages are bulk messages (`bulk.py`).
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Final, NamedTuple, final

from orch.common.limits.slots import Slots
from orch.common.protocols import to_server
from orch.common.protocols.messages import (
    OpenedTunnel,
    OpenNodeTunnel,
    OpenTunnel,
    StreamTicket,
    TicketedTunnel,
    TunnelData,
)
from orch.common.rpc.bulk_loop import bulk_loop, run_on
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.stream_tickets import TICKET_SECONDS, Arrival, Dialer
from orch.common.rpc.streams import CALL_SECONDS, PART_BYTES, Carrier, Parts, SocketStream, Streams, relay
from orch.common.rpc.transit import Channel, KeyExchange
from orch.common.rpc.transport import NoActor, Peers, send
from orch.common.workers import fault
from orch.model.errors import NoLeader, NotFound, OrchError, Unavailable
from orch.model.method import Binding, Method, R
from orch.model.tenants.shares import OverShare, Owner, Pool

TASKS, CLIENTS = "tasks", "clients"
"""The API's two entry points: the Task API, and the regular API."""
FIRST_BYTES: Final = 64 << 10
"""Short exchanges share their Ray calls with the node's other messages."""
MAX_TUNNELS: Final = 1024
"""Maximum tunneled connections on one server."""
MAX_CONNECTIONS: Final = 2048
"""Maximum connections to the listeners of one node, which each take a file descriptor of the agent."""
OPEN_SECONDS: Final = 20.0
ACCEPT_RETRY_SECONDS: Final = 0.1
TUNNEL_NODE: Final[ContextVar[str]] = ContextVar("tunnel_node", default="")
"""The node through whose tunnel a request came. The tasks that serve a connection inherit the value."""


@final
class _Tunnel(SocketStream):
    """The server's connection to its own API. `channel` encrypts the tunnel's messages."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, channel: Channel) -> None:
        super().__init__(reader, writer, "the API")
        self.channel = channel


@final
class TunnelEnds:
    """The server side of tunnels. `entry_points` pass a connection to the API, while the API is running."""

    def __init__(self, server: str, issue_ticket: Callable[[], tuple[StreamTicket, Arrival]]) -> None:
        self.entry_points: Mapping[str, Callable[[socket.socket], Awaitable[Any]]] = {}
        self._server = server
        self._issue_ticket = issue_ticket
        self._tunnels: Streams[_Tunnel] = Streams(Pool.TUNNELS, MAX_TUNNELS)
        self._arrivals: dict[str, asyncio.Task[None]] = {}

    @property
    def is_open(self) -> bool:
        """Whether the API is running."""
        return bool(self.entry_points)

    def bindings(self) -> Iterator[Binding]:
        """The handlers of the nodes' tunnel calls."""
        yield to_server.OPEN_TICKETED_TUNNEL.bind(self._open_with_ticket)
        yield to_server.OPEN_NODE_TUNNEL.bind(self._open)
        yield to_server.READ_TUNNEL.bind(lambda request: run_on(bulk_loop(), self._read(request)))
        yield to_server.WRITE_TUNNEL.bind(lambda request: run_on(bulk_loop(), self._write(request)))
        yield to_server.CLOSE_TUNNEL.bind(lambda request: run_on(bulk_loop(), self._close(request)))

    async def _open_with_ticket(self, request: OpenNodeTunnel) -> TicketedTunnel:
        ticket, arrival = self._issue_ticket()
        return TicketedTunnel(await self._open(request, arrival), ticket)

    async def _open(self, request: OpenNodeTunnel, arrival: Arrival | None = None) -> OpenedTunnel:
        wanted = request.tunnel
        if wanted.entry_point not in self.entry_points:
            raise NoLeader("the API of this server is not listening: try another server")
        exchange = KeyExchange()
        channel = exchange.server_channel(wanted.public_key)
        inner, outer = socket.socketpair()
        with outer:
            with TUNNEL_NODE.set(request.node_id):
                await self.entry_points[wanted.entry_point](inner)
            tunnel_id = await run_on(bulk_loop(), self._add(outer, channel, wanted.owner, arrival))
        return OpenedTunnel(self._server, tunnel_id, exchange.public_key)

    # --- on the bulk loop --------------------------------------------------------------------------------------------

    async def _add(self, outer: socket.socket, channel: Channel, owner: Owner, arrival: Arrival | None) -> str:
        async def connect() -> _Tunnel:
            reader, writer = await asyncio.open_connection(sock=outer.dup(), limit=PART_BYTES)
            return _Tunnel(reader, writer, channel)

        tunnel_id = await self._tunnels.open(connect, owner)
        if arrival is not None:
            self._arrivals[tunnel_id] = asyncio.create_task(self._attach(tunnel_id, arrival))
            self._arrivals[tunnel_id].add_done_callback(lambda _: self._arrivals.pop(tunnel_id))
        return tunnel_id

    async def _attach(self, tunnel_id: str, arrival: Arrival) -> None:
        with suppress(Unavailable):  # the node is gone, and the idle tunnel is closed
            self._tunnels.attach(tunnel_id, await arrival.accept(TICKET_SECONDS))

    async def _read(self, request: TunnelData) -> Parts:
        channel = self._channel_of(request.tunnel_id)
        response = await self._tunnels.read(request.tunnel_id)
        return Parts(parts=tuple(map(channel.encrypt, response.parts)), is_over=response.is_over)

    async def _write(self, request: TunnelData) -> None:
        channel = self._channel_of(request.tunnel_id)
        await self._tunnels.write(request.tunnel_id, channel.decrypt(request.data))

    async def _close(self, request: TunnelData) -> None:
        self._expect_no_connection(request.tunnel_id)
        self._tunnels.close(request.tunnel_id)

    def _channel_of(self, tunnel_id: str) -> Channel:
        self._expect_no_connection(tunnel_id)
        return self._tunnels.find(tunnel_id).channel

    def _expect_no_connection(self, tunnel_id: str) -> None:
        """The node has sent a message in place of using its ticket, so nobody else may use the ticket."""
        if (waiting := self._arrivals.get(tunnel_id)) is not None:
            waiting.cancel()


@final
class _TunnelInMessages:
    """The node's `Carrier` of a tunnel without a connection."""

    def __init__(self, peers: Peers, opened: OpenedTunnel, channel: Channel) -> None:
        self._peers = peers
        self._opened = opened
        self._channel = channel
        self._sent = 0
        self._received = 0

    async def read(self) -> Sequence[bytes]:
        method = to_server.READ_TUNNEL
        while True:
            response = await self._ask(method.as_bulk if self._received >= FIRST_BYTES else method)
            if response.parts or response.is_over:
                self._received += sum(map(len, response.parts))
                return [self._channel.decrypt(part) for part in response.parts]

    async def write(self, parts: Sequence[bytes]) -> None:
        method = to_server.WRITE_TUNNEL
        for part in parts:
            self._sent += len(part)
            await self._ask(method.as_bulk if self._sent > FIRST_BYTES else method, self._channel.encrypt(part))

    async def write_eof(self) -> None:
        """A tunnel has no half-close."""

    async def watch(self) -> None:
        """A read finds each error."""
        await asyncio.Event().wait()

    def finish(self, error: OrchError | None = None) -> None:
        """Each write has arrived already."""

    def close(self) -> None:
        closing = asyncio.create_task(self._ask(to_server.CLOSE_TUNNEL))
        closing.add_done_callback(lambda done: done.cancelled() or done.exception())

    async def _ask(self, method: Method[TunnelData, R], data: bytes = b"") -> R:
        request = TunnelData(self._opened.tunnel_id, data)
        return await send(self._peers, self._opened.server, method, request, timeout=CALL_SECONDS)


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
        self.dialer = Dialer()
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
        reader, writer = await asyncio.open_connection(sock=connection, limit=PART_BYTES)
        task = asyncio.current_task()
        assert task is not None, "each connection has a task"
        carrier = None
        try:
            self._slots.take(task, owner)
            carrier = await self._open_tunnel(source.entry_point, owner)
            await relay(SocketStream(reader, writer, "the client"), carrier, has_half_close=False)
            carrier.finish()
        except OverShare as reason:
            source.tell(reason)
            if carrier is None:  # the status promises that nothing was executed
                writer.write(_rejection(reason))
        except OrchError:
            return  # the task sees its connection close
        finally:
            if carrier is not None:
                carrier.close()
            self._slots.release(task)
            writer.close()

    async def _open_tunnel(self, entry_point: str, owner: Owner) -> Carrier:
        exchange = KeyExchange()
        request = OpenNodeTunnel(OpenTunnel(entry_point, exchange.public_key, owner), self.node_id)
        call = self._servers.call_until
        try:
            opened, ticket = await call(to_server.OPEN_TICKETED_TUNNEL, request, within=OPEN_SECONDS)
        except NoActor:
            raise
        except NotFound:  # a server of 0.6.0
            opened = await call(to_server.OPEN_NODE_TUNNEL, request, within=OPEN_SECONDS)
        else:
            if (connection := await self.dialer.connect(ticket)) is not None:
                return connection
        return _TunnelInMessages(self._servers.peers, opened, exchange.node_channel(opened.public_key))


def _rejection(reason: OverShare) -> bytes:
    body = str(reason).encode()
    headers = b"Content-Type: text/plain\r\nConnection: close\r\nRetry-After: 1\r\nContent-Length: %d" % len(body)
    return b"HTTP/1.1 429 Too Many Requests\r\n%b\r\n\r\n%b" % (headers, body)
