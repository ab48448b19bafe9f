"""One TCP connection to a labelled port of an allocation, over a websocket.

Binary messages carry the data. The text message `eof` is a half-close. After both sides have sent it, the server closes
normally; any other end means that the connection broke. A connection that cannot be made fails the handshake.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

from aiohttp import WSCloseCode, WSMsgType, web

from orch.common.protocols import to_node
from orch.common.rpc.streams import Carrier, batches_of
from orch.common.tasks import end_tasks
from orch.model.allocs.alloc import Allocation
from orch.model.errors import BadRequest, Conflict, NotFound, OrchError
from orch.server.api.connections.connection_limits import open_websocket
from orch.server.api.http.node_proxy import node_of_alloc
from orch.server.api.http.node_streams import opened
from orch.server.api.http.permissions import of_alloc
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import raw
from orch.server.server import Server

MAX_MESSAGE: Final = 1 << 20
MAX_REASON: Final = 123
"""The longest close reason of a websocket, in bytes."""


@raw("GET", "/v1/client/allocation/{alloc_id}/port-forward", needs=of_alloc("alloc-port-forward"))
async def forward_port(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """Connect to the port with the label `port`."""
    alloc_id, label = query.path["alloc_id"], query.text("port")
    node_id = node_of_alloc(server, alloc_id)
    if (alloc := server.state().alloc(alloc_id)) is not None:
        _check(alloc, label)
    async with opened(server, node_id, to_node.OPEN_FORWARD, to_node.OfPort(alloc_id=alloc_id, label=label)) as stream:
        # Checked last: another region's gateway repeats a rejected handshake as a plain request, for the error's text.
        if request.headers.get("Upgrade", "").lower() != "websocket":
            raise Rejected("this route needs a WebSocket: send an Upgrade request")
        # No heartbeat: a peer that waits for a slow reader cannot answer a ping.
        socket = web.WebSocketResponse(max_msg_size=MAX_MESSAGE, compress=False)
        await open_websocket(request, socket)
        await _relay(stream, socket)
        return socket


def _check(alloc: Allocation, label: str) -> None:
    labels = [port.label for port in alloc.allocated_resources.shared.ports] if alloc.allocated_resources else []
    if label not in labels:
        raise NotFound(f'the allocation has no port labelled "{label[:64]}"; its labels: {", ".join(labels) or "none"}')
    if alloc.client_status != "running":
        raise Conflict(f"the allocation is {alloc.client_status}, not running")


async def _relay(stream: Carrier, socket: web.WebSocketResponse) -> None:
    sent = asyncio.Event()
    directions = [asyncio.create_task(_download(stream, socket)), asyncio.create_task(sent.wait())]
    both = asyncio.gather(*directions)
    others = [asyncio.create_task(_upload(stream, socket, sent)), asyncio.create_task(stream.watch())]
    code, reason = WSCloseCode.OK, b""
    try:
        watched: list[asyncio.Future[Any]] = [both, *others]
        done, _ = await asyncio.wait(watched, return_when=asyncio.FIRST_COMPLETED)
        done.pop().result()
        if both.done():
            stream.finish()
    except (OrchError, ConnectionError) as error:
        code, reason = WSCloseCode.INTERNAL_ERROR, str(error).encode()[:MAX_REASON].decode(errors="ignore").encode()
    finally:
        both.add_done_callback(lambda done: done.cancelled() or done.exception())
        await end_tasks([*directions, *others])
    await socket.close(code=code, message=reason)


async def _download(stream: Carrier, socket: web.WebSocketResponse) -> None:
    async for batch in batches_of(stream):
        for part in batch:
            await socket.send_bytes(part)
    await socket.send_str("eof")


async def _upload(stream: Carrier, socket: web.WebSocketResponse, sent: asyncio.Event) -> None:
    """Runs until the client has left."""
    async for message in socket:
        if sent.is_set() or not (message.type is WSMsgType.BINARY or message.data == "eof"):
            raise BadRequest(f"send binary messages below {MAX_MESSAGE} bytes, and at most one text message eof, last")
        if message.type is WSMsgType.BINARY:
            await stream.write((message.data,))
        else:
            await stream.write_eof()
            sent.set()
