"""Calls from handlers to nodes: choosing the node, and streaming HTTP responses."""

from __future__ import annotations

import asyncio
import socket
import zlib
from collections.abc import Awaitable, Mapping
from typing import Final

from aiohttp import web

from orch.common.protocols import to_node
from orch.common.rpc.streams import CALL_SECONDS
from orch.common.rpc.transport import NoActor
from orch.common.rpc.tunnels import TUNNEL_NODE
from orch.core.state.rows.prefixes import ID_LENGTH
from orch.model.errors import BadRequest, NotFound, Timeout, UserError
from orch.model.method import Method
from orch.model.nodes.node import AGENT_ATTRIBUTE, DOWN, Node
from orch.server.api.connections.connection_limits import Passing
from orch.server.api.encoding.responses import FAST, GZIP
from orch.server.api.http.query import Query, Rejected
from orch.server.server import Server

WRITE_SECONDS: Final = 30.0
"""How long a client may take to read pending data before it is disconnected."""
HOSTNAME: Final = "unique.hostname"


async def ask_host[Q, R](server: Server, node_id: str, method: Method[Q, R], request: Q) -> R:
    """Call a node's agent. Raises: the agent's error, Timeout, NotFound when the agent is gone."""
    try:
        return await server.rpc.call_node(node_id, method, request, timeout=CALL_SECONDS)
    except (NoActor, Timeout) as error:
        node = server.state().node(node_id)
        if node is None or node.attributes[AGENT_ATTRIBUTE] not in str(error):  # the agent's own call has failed
            raise
        raise type(error)(f"node {node.name} does not respond: see `orch node status`, and try again") from error


def node_of_alloc(server: Server, alloc_id: str) -> str:
    """The node of an allocation. Raises: BadRequest, Rejected, NotFound."""
    if not alloc_id:
        raise BadRequest("add the allocation's ID to the path")
    if len(alloc_id) != ID_LENGTH:
        raise Rejected("allocation IDs have 36 characters: pass the full ID")
    alloc = server.state().alloc(alloc_id)
    if alloc is None:
        raise NotFound(f'Unknown allocation "{alloc_id}"')
    return alloc.node_id


async def ask_alloc[A: to_node.OfAlloc, R](server: Server, method: Method[A, R], request: A) -> R:
    """Call the node of an allocation."""
    return await ask_host(server, node_of_alloc(server, request["alloc_id"]), method, request)


def chosen_node(server: Server, query: Query, named: str = "", *, unknown: type[UserError] = Rejected) -> str:
    """The node that a request names, or else `local_node`. Raises: Rejected, `unknown`."""
    node_id = query.text("node_id") or named
    if node_id:
        if len(node_id) != ID_LENGTH:
            raise Rejected("node IDs have 36 characters: pass the full ID")
        if server.state().node(node_id) is None:
            raise unknown(f"Unknown node {node_id}")
        return node_id
    node = local_node(server)
    if node is None:
        raise Rejected("no node runs on this server's host: select a node with node_id")
    return node.id


def local_node(server: Server) -> Node | None:
    """The node of the host at whose port or task socket the current request arrived."""
    if node_id := TUNNEL_NODE.get():
        return server.state().node(node_id)
    here, agent = socket.gethostname(), f"node-{server.settings.get('host')}"
    own = [node for node in server.state().nodes() if node.attributes.get(HOSTNAME) == here]
    # Hosts may share a name, and a host that has lost its data directory leaves a node behind.
    return min(
        own, key=lambda one: (one.attributes.get(AGENT_ATTRIBUTE) != agent, one.status == DOWN, one.id), default=None
    )


def framed(data: bytes) -> bytes:
    """One chunk of HTTP's chunked transfer encoding."""
    return b"%x\r\n%b\r\n" % (len(data), data)


def unframed(chunk: bytes) -> bytes:
    """The inverse of `framed`."""
    return chunk[chunk.index(b"\r\n") + 2 : -2]


class Sender:
    """Streams a response chunk by chunk, compressed on request; a client that does not read is disconnected."""

    def __init__(self, request: web.Request, headers: Mapping[str, str], *, may_compress: bool = True) -> None:
        self._request = request
        self._packer = None
        complete = dict(headers)
        if may_compress and "gzip" in request.headers.get("Accept-Encoding", ""):
            self._packer = zlib.compressobj(FAST, zlib.DEFLATED, GZIP)
            complete |= {"Content-Encoding": "gzip", "Vary": "Accept-Encoding"}
        self.response = web.StreamResponse(headers=complete)

    async def begin(self) -> None:
        """Send the headers."""
        await self.response.prepare(self._request)

    async def send(self, data: bytes) -> None:
        """Send a part. Raises: ConnectionError when the client has disconnected or stopped reading."""
        if self._packer is not None:
            data = self._packer.compress(data) + self._packer.flush(zlib.Z_SYNC_FLUSH)
        await self._in_time(self.response.write(data))

    def pass_on(self, chunk: bytes) -> bool:
        """Send a shared chunk from `framed`, without compression. Returns whether the client is ready for more.

        Raises: ConnectionError when the client has disconnected.
        """
        has_frames = "Transfer-Encoding" in self.response.headers  # HTTP/1.0 has no chunked encoding
        return self._protocol.pass_on(chunk if has_frames else unframed(chunk))

    async def has_room(self) -> None:
        """Wait until the write buffer has drained. Raises: ConnectionError, like `send`."""
        if self._protocol.writing_paused:
            if self._request.transport is None:
                raise ConnectionError("the client is gone")
            await self._in_time(self._request.writer.drain())

    @property
    def _protocol(self) -> Passing:
        protocol = self._request.protocol
        assert isinstance(protocol, Passing), "all connections are such"
        return protocol

    async def _in_time(self, writing: Awaitable[None]) -> None:
        try:
            async with asyncio.timeout(WRITE_SECONDS):
                await writing
        except TimeoutError:
            if self._request.transport is not None:
                self._request.transport.abort()
            raise ConnectionError("the client does not read") from None

    def abort(self) -> web.StreamResponse:
        """Close the connection without the last chunk, so that the client sees that the response is incomplete."""
        if self._request.transport is not None:
            self._request.transport.close()
        return self.response

    async def end(self) -> web.StreamResponse:
        """Flush the remaining data and finish the response. Raises: ConnectionError, like `send`."""
        if self._packer is not None:
            await self._in_time(self.response.write(self._packer.flush()))
        await self._in_time(self.response.write_eof())
        return self.response
