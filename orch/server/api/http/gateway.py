"""The target's side of forwarding: replays another region's HTTP request against this server's own API.

The request passes the same routing, ACL checks and audit log as a local request, so no route needs code for regions.
The replaying client runs on the bulk loop.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Final, final

import aiohttp
from aiohttp import WSMsgType
from yarl import URL

from orch.common.http_forwarding import WebSocket, end_to_end, transparent_session
from orch.common.platform.event_loop import Connected
from orch.common.protocols.region_messages import (
    BINARY,
    CHUNK,
    CLOSE,
    DATA,
    END,
    HEAD,
    TEXT,
    Broken,
    Frame,
    HTTPRequest,
    Reply,
    Stream,
)
from orch.common.rpc.bulk_loop import bulk_loop, run_on
from orch.common.tasks import end_tasks
from orch.model.encoding.codec import pack
from orch.model.errors import BadRequest
from orch.server.api.connections.connection_limits import ORIGIN_HEADER

DROPPED_HEADERS: Final = ("proxy-authorization", "trailer", "content-length", "date", "server")


def between_regions(headers: Mapping[str, str]) -> dict[str, str]:
    """The headers that pass to or from another region. Bytes that are not UTF-8 are replaced."""
    kept = end_to_end(headers, without=DROPPED_HEADERS)
    return {str(name): value.encode(errors="replace").decode() for name, value in kept}


@final
class Gateway:
    """Serves the federation service `http`."""

    def __init__(self, accept: Callable[[], asyncio.Protocol]) -> None:
        """`accept` makes the API's protocol for a new connection."""
        self._accept = accept
        self._loop = asyncio.get_running_loop()
        self._session: aiohttp.ClientSession | None = None

    async def close(self) -> None:
        """Close the connections to the API."""
        if self._session is not None:
            await run_on(bulk_loop(), self._session.close())

    def _connect(self, _: aiohttp.AddrInfoType) -> socket.socket:
        """A connection to the API through a socket pair, which no other process can reach."""
        ours, theirs = socket.socketpair()
        asyncio.run_coroutine_threadsafe(self._loop.connect_accepted_socket(self._accept, theirs), self._loop)
        return Connected(fileno=ours.detach())

    async def serve(self, region: str, request: HTTPRequest, stream: Stream) -> None:
        """Send the API's response to `stream`. Raises: Broken if the API aborts the response, BadRequest."""
        await run_on(bulk_loop(), self._serve(region, request, stream))

    async def _serve(self, region: str, request: HTTPRequest, stream: Stream) -> None:
        if not request.target.startswith("/"):
            raise BadRequest("the path of a forwarded request must start with a slash")
        if self._session is None:
            self._session = transparent_session(aiohttp.TCPConnector(limit=0, socket_factory=self._connect))
        url = URL(f"http://127.0.0.1{request.target}", encoded=True)  # an address needs no lookup
        headers = {name: value for name, value in request.headers.items() if name.lower() != ORIGIN_HEADER.lower()}
        headers[ORIGIN_HEADER] = pack((region, request.as_server, request.hops, request.client)).hex()
        try:
            if not (request.is_websocket and await _websocket(self._session, url, headers, stream)):
                await _exchange(self._session, request, url, headers, stream)
        except (aiohttp.ClientError, ConnectionError) as error:
            raise Broken("its server aborted the response") from error


async def _exchange(
    session: aiohttp.ClientSession, request: HTTPRequest, url: URL, headers: dict[str, str], stream: Stream
) -> None:
    body = _upload(stream) if request.has_more else _chunks(request.body) if len(request.body) > CHUNK else request.body
    async with session.request(
        request.method, url, headers=headers, data=body or None, allow_redirects=False
    ) as response:
        size = response.content_length
        has_more = size is None or size > CHUNK
        first = b"" if has_more else await response.read()
        kept = between_regions(response.headers) | ({"Content-Length": str(size)} if size and has_more else {})
        head = Reply(status=response.status, headers=kept, body=first, has_more=has_more)
        await stream.send(Frame(kind=HEAD, data=pack(head), is_last=not (has_more or request.has_more)))
        if has_more:
            async for data in response.content.iter_chunked(CHUNK):
                await stream.send(Frame(kind=DATA, data=data))
            await stream.send(Frame(kind=END))


async def _chunks(body: bytes) -> AsyncIterator[bytes]:
    for start in range(0, len(body), CHUNK):
        yield body[start : start + CHUNK]


async def _upload(stream: Stream) -> AsyncIterator[bytes]:
    while (frame := await stream.receive()).kind == DATA:
        yield frame.data


async def _websocket(session: aiohttp.ClientSession, url: URL, headers: dict[str, str], stream: Stream) -> bool:
    """Relay a WebSocket. False if the API rejects the handshake: a plain request then fetches the error's text."""
    try:
        connection = await session.ws_connect(url, headers=headers, max_msg_size=0)
    except aiohttp.WSServerHandshakeError:
        return False
    async with connection:
        await stream.send(Frame(kind=HEAD, data=pack(Reply(status=101))))
        await relay_websocket(connection, stream, is_client=False)
    return True


async def relay_websocket(connection: WebSocket, stream: Stream, *, is_client: bool) -> Frame | None:
    """Copy messages both ways until either side closes. Returns the stream's `CLOSE` frame, if there was one.

    `is_client`: the WebSocket leads to the user. Raises: Broken, ConnectionError.
    """

    async def outward() -> None:
        while (message := await connection.receive()).type in (WSMsgType.TEXT, WSMsgType.BINARY):
            is_text = message.type is WSMsgType.TEXT
            data = message.data.encode() if is_text else message.data
            try:
                await stream.send(Frame(kind=TEXT if is_text else BINARY, data=data))
            except Broken:
                await asyncio.Event().wait()  # `inward` delivers the remaining output, then sees the end too
        if not is_client:
            code, reason = (message.data, message.extra or "") if message.type is WSMsgType.CLOSE else (0, "")
            await stream.send(Frame(kind=CLOSE, code=code, data=reason.encode()))

    async def inward() -> Frame:
        while (frame := await stream.receive()).kind != CLOSE:
            try:
                await connection.send_frame(frame.data, WSMsgType.TEXT if frame.kind == TEXT else WSMsgType.BINARY)
            except ConnectionError:
                await asyncio.Event().wait()  # likewise `outward`
        return frame

    tasks = asyncio.create_task(inward()), asyncio.create_task(outward())
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return tasks[0].result() if tasks[0] in done else tasks[1].result()
    finally:
        await end_tasks(tasks)
