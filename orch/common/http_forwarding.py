"""What orch's HTTP proxies share: those of `orch ui` and `orch endpoint open`, the regions' gateway and the ingress."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, TypeAlias

import aiohttp
from aiohttp import web

HOP_BY_HOP: Final = ("connection", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade")
"""The headers that describe one connection (RFC 9110, section 7.6.1)."""

WebSocket: TypeAlias = "web.WebSocketResponse | aiohttp.ClientWebSocketResponse"


def end_to_end(headers: Mapping[str, str], *, without: Collection[str] = ()) -> list[tuple[str, str]]:
    """The headers that a proxy passes on, with their repetitions.

    `without` has further names to drop, in lower case. A name that ends with "-" stands for all that start with it.
    """
    names = {*HOP_BY_HOP, *without}
    starts = tuple(name for name in without if name.endswith("-"))
    return [
        (name, value)
        for name, value in headers.items()
        if name.lower() not in names and not name.lower().startswith(starts)
    ]


def transparent_session(
    connector: aiohttp.BaseConnector,
    *,
    connect_seconds: float | None = None,
    middlewares: tuple[aiohttp.ClientMiddlewareType, ...] = (),
) -> aiohttp.ClientSession:
    """A session that adds no headers or cookies, leaves bodies compressed, and lets a response take any time."""
    return aiohttp.ClientSession(
        connector=connector,
        timeout=aiohttp.ClientTimeout(None, sock_connect=connect_seconds),
        cookie_jar=aiohttp.DummyCookieJar(),
        skip_auto_headers=("Accept", "Accept-Encoding", "Content-Type", "User-Agent"),
        auto_decompress=False,
        middlewares=middlewares,
    )


def is_websocket(request: web.BaseRequest) -> bool:
    """Whether the request asks for a WebSocket."""
    return request.headers.get("Upgrade", "").lower() == "websocket"
