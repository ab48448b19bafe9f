"""One TCP connection to a labelled port of an allocation, over a websocket.

Binary messages carry the data. The text message `eof` is a half-close. After both sides have sent it, the server closes
normally; any other end means that the connection broke. A connection that cannot be made fails the handshake.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

from aiohttp import WSCloseCode, WSMsgType, web

from orch.actors.server import Server
from orch.actors.tasks import end_tasks
from orch.api.server.node_proxy import READ_WAIT, ask_host, node_of_alloc
from orch.api.server.permissions import of_alloc
from orch.api.server.query import Query, Rejected
from orch.api.server.routes import raw
from orch.model.alloc import Allocation
from orch.model.errors import BadRequest, Conflict, NotFound, OrchError

MAX_MESSAGE: Final = 1 << 20
MAX_REASON: Final = 123
"""The longest close reason of a websocket, in bytes."""

Ask = Callable[..., Awaitable[Any]]


@raw("GET", "/v1/client/allocation/{alloc_id}/port-forward", needs=of_alloc("alloc-port-forward"))
async def forward_port(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """Connect to the port with the label `port`."""
    alloc_id, label = query.path["alloc_id"], query.text("port")
    node_id = node_of_alloc(server, alloc_id)
    if (alloc := server.state().alloc(alloc_id)) is not None:
        _check(alloc, label)
    key = await ask_host(server, node_id, "forward.open", alloc_id=alloc_id, label=label)
    ask = partial(ask_host, server, node_id, key=key)
    try:
        # Checked last: another region's gateway repeats a rejected handshake as a plain request, for the error's text.
        if request.headers.get("Upgrade", "").lower() != "websocket":
            raise Rejected("this route needs a WebSocket: send an Upgrade request")
        # No heartbeat: a peer that waits for a slow reader cannot answer a ping.
        socket = web.WebSocketResponse(max_msg_size=MAX_MESSAGE, compress=False)
        await socket.prepare(request)
        await _relay(ask, socket)
        return socket
    finally:
        closing = asyncio.ensure_future(ask("forward.close"))
        closing.add_done_callback(lambda done: done.cancelled() or done.exception())


def _check(alloc: Allocation, label: str) -> None:
    labels = [port.label for port in alloc.allocated_resources.shared.ports] if alloc.allocated_resources else []
    if label not in labels:
        raise NotFound(f'the allocation has no port labelled "{label[:64]}"; its labels: {", ".join(labels) or "none"}')
    if alloc.client_status != "running":
        raise Conflict(f"the allocation is {alloc.client_status}, not running")


async def _relay(ask: Ask, socket: web.WebSocketResponse) -> None:
    sent = asyncio.Event()
    directions = [asyncio.create_task(_download(ask, socket)), asyncio.create_task(sent.wait())]
    both = asyncio.gather(*directions)
    others = [asyncio.create_task(_upload(ask, socket, sent)), asyncio.create_task(_keep(ask))]
    code, reason = WSCloseCode.OK, b""
    try:
        watched: list[asyncio.Future[Any]] = [both, *others]
        done, _ = await asyncio.wait(watched, return_when=asyncio.FIRST_COMPLETED)
        done.pop().result()
    except (OrchError, ConnectionError) as error:
        code, reason = WSCloseCode.INTERNAL_ERROR, str(error).encode()[:MAX_REASON].decode(errors="ignore").encode()
    finally:
        both.add_done_callback(lambda done: done.cancelled() or done.exception())
        await end_tasks([*directions, *others])
    await socket.close(code=code, message=reason)


async def _download(ask: Ask, socket: web.WebSocketResponse) -> None:
    while (data := await ask("forward.read")) != b"":
        if data is not None:
            await socket.send_bytes(data)
    await socket.send_str("eof")


async def _upload(ask: Ask, socket: web.WebSocketResponse, sent: asyncio.Event) -> None:
    """Runs until the client has left."""
    async for message in socket:
        if sent.is_set() or not (message.type is WSMsgType.BINARY or message.data == "eof"):
            raise BadRequest(f"send binary messages below {MAX_MESSAGE} bytes, and at most one text message eof, last")
        if message.type is WSMsgType.BINARY:
            data = message.data
            while not await ask("forward.write", data=data):
                data = b""
        else:
            await ask("forward.eof")
            sent.set()


async def _keep(ask: Ask) -> None:
    """Tell the node that the connection is in use, also while neither side reads."""
    while True:
        await asyncio.sleep(READ_WAIT)
        await ask("forward.keep")
