"""What the proxies of `orch ui` and `orch endpoint open` share: the listener, and the copying of responses."""

from __future__ import annotations

import hmac
import logging
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress

import aiohttp
from aiohttp import web

from orch.common.http_forwarding import WebSocket


def is_key(value: object, key: str) -> bool:
    return isinstance(value, str) and value.isascii() and hmac.compare_digest(value, key)


@asynccontextmanager
async def listening(
    handle: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]], host: str
) -> AsyncIterator[int]:
    """Serve on a free port, which the block gets. Raises: OSError."""
    quiet = logging.Logger(__name__, logging.CRITICAL)  # aiohttp would quote malformed requests
    server = web.Server(handle, handler_cancellation=True, access_log=None, logger=quiet, auto_decompress=False)
    runner = web.ServerRunner(server, shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, host, 0).start()
        yield runner.addresses[0][1]
    finally:
        await runner.cleanup()


async def stream_response(
    request: web.BaseRequest, status: int, headers: Iterable[tuple[str, str]], body: AsyncIterable[bytes]
) -> web.StreamResponse:
    response = web.StreamResponse(status=status, headers=list(headers))
    try:
        await response.prepare(request)
        async for part in body:
            await response.write(part)
    except OSError, aiohttp.ClientError:
        if request.transport is not None:
            request.transport.abort()  # a cut download must not look complete
    return response


async def copy_messages(source: WebSocket, target: WebSocket) -> None:
    """Pass on the messages, and then the end with its reason."""
    with suppress(ConnectionError):
        while (message := await source.receive()).type in (aiohttp.WSMsgType.TEXT, aiohttp.WSMsgType.BINARY):
            await (target.send_str if message.type is aiohttp.WSMsgType.TEXT else target.send_bytes)(message.data)
        if message.type is aiohttp.WSMsgType.CLOSE and message.data:
            await target.close(code=message.data, message=(message.extra or "").encode())
    await target.close()
