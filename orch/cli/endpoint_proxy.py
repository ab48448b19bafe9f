"""A proxy that shows an endpoint's program at the root of a loopback address, for `orch endpoint open`.

The program's pages are not orch's, so they cannot send a key in a header. The link's key therefore becomes a cookie.
A cookie goes to all ports of its host, so each proxy takes a random address of 127.0.0.0/8 where the system has those.
The proxy holds only a token of the endpoint, and never the context's token.
"""

from __future__ import annotations

import asyncio
import secrets
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final, NamedTuple, final

import aiohttp
from aiohttp import web
from multidict import CIMultiDict
from yarl import URL

from orch.cli.loopback_proxy import copy_messages, is_key, listening, stream_response
from orch.common.http_forwarding import end_to_end, is_websocket, transparent_session
from orch.model.errors import OrchError
from orch.model.serving.endpoints import AT_ROOT_HEADER
from orch.sdk.client.async_client import reject_redirect

LOGIN: Final = "/.orch-open"
CONNECT_SECONDS: Final = 30.0
WRONG_KEY: Final = "Permission denied: open the link that `orch endpoint open` has printed"
DROPPED_HEADERS: Final = ("expect", "expect-", "upgrade-", "sec-websocket-")


class Upstream(NamedTuple):
    """The endpoint's URL, and what its ingress needs. `token` is empty without ACLs."""

    url: URL
    token: str = ""
    tls: ssl.SSLContext | None = None
    server_name: str = ""


@final
class EndpointProxy:
    """`address` is the host and the port at which the proxy listens."""

    def __init__(self, upstream: Upstream, session: aiohttp.ClientSession) -> None:
        self._upstream, self._session = upstream, session
        self._key = secrets.token_urlsafe(32)
        self._cookie = f"orch_open_{secrets.token_hex(4)}"
        self.address = ""

    @property
    def link(self) -> str:
        """The URL that signs a browser in, and shows the program's `/`."""
        return f"http://{self.address}{LOGIN}?key={self._key}"

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.headers.get("Host") != self.address:  # DNS rebinding
            raise web.HTTPForbidden(text=f"Permission denied: this proxy is reached as {self.address}")
        if request.path == LOGIN and is_key(request.query.get("key"), self._key):
            response = web.Response(status=303, headers={"Location": "/", "Referrer-Policy": "no-referrer"})
            response.set_cookie(self._cookie, self._key, httponly=True, samesite="Lax")
            return response
        has_key = any(is_key(one, f"{self._cookie}={self._key}") for one in _cookies(request))
        if not (has_key and self._is_own_page(request)):
            raise web.HTTPForbidden(text=WRONG_KEY)
        try:
            return await (self._relay(request) if is_websocket(request) else self._forward(request))
        except aiohttp.WSServerHandshakeError as error:
            return web.Response(status=error.status if error.status >= 400 else 502)
        except (OSError, aiohttp.ClientError, OrchError) as error:
            raise web.HTTPBadGateway(text=f"cannot reach {self._upstream.url}: {error}") from None

    def _is_own_page(self, request: web.BaseRequest) -> bool:
        """Another page may only link here, as the file does that starts the browser."""
        headers, origin = request.headers, f"http://{self.address}"
        is_link = request.method == "GET" and headers.get("Sec-Fetch-Dest") == "document"
        is_own = headers.get("Sec-Fetch-Site", "none") in ("none", "same-origin")
        return (is_own or is_link) and headers.get("Origin", origin) == origin

    def _url(self, request: web.BaseRequest) -> URL:
        """A program that knows its prefix writes links with the prefix."""
        url, target = self._upstream.url, request.rel_url.raw_path_qs
        has_prefix = f"{request.rel_url.raw_path}/".startswith(f"{url.raw_path}/")
        rest = target.removeprefix(url.raw_path) if has_prefix else target
        return URL(f"{url}/{rest.removeprefix('/')}", encoded=True)

    def _headers(self, request: web.BaseRequest) -> CIMultiDict[str]:
        """`Host` stays, because programs compare it with `Origin`, and build their links from it."""
        headers = CIMultiDict(end_to_end(request.headers, without=DROPPED_HEADERS))
        headers.popall("Cookie", None)
        if cookies := [one for one in _cookies(request) if not one.startswith("orch_open_")]:
            headers["Cookie"] = "; ".join(cookies)
        headers.update({AT_ROOT_HEADER: "1", "X-Forwarded-Proto": "http"})
        if self._upstream.token:  # the program may have a use of its own for Authorization
            name, scheme = ("x-api-key", "") if "Authorization" in headers else ("Authorization", "Bearer ")
            headers[name] = scheme + self._upstream.token
        return headers

    async def _forward(self, request: web.BaseRequest) -> web.StreamResponse:
        async with self._session.request(
            request.method,
            self._url(request),
            headers=self._headers(request),
            data=request.content if request.body_exists else None,
            allow_redirects=False,
            middlewares=(),  # a program's redirect is for the browser, which has no token
            server_hostname=self._upstream.server_name or self._upstream.url.host,
        ) as received:
            kept = end_to_end(received.headers, without=DROPPED_HEADERS)
            return await stream_response(request, received.status, kept, received.content.iter_any())

    async def _relay(self, request: web.BaseRequest) -> web.StreamResponse:
        async with self._session.ws_connect(
            self._url(request),
            headers=self._headers(request),
            protocols=request.headers.get("Sec-WebSocket-Protocol", "").replace(",", " ").split(),
            max_msg_size=0,
            server_hostname=self._upstream.server_name or self._upstream.url.host,
        ) as program:
            browser = web.WebSocketResponse(protocols=[program.protocol] if program.protocol else [], max_msg_size=0)
            await browser.prepare(request)
            await asyncio.gather(copy_messages(browser, program), copy_messages(program, browser))
        return browser


def _cookies(request: web.BaseRequest) -> list[str]:
    return [one.strip() for line in request.headers.getall("Cookie", ()) for one in line.split(";") if one.strip()]


def _own_host() -> str:
    """macOS has only 127.0.0.1."""
    host = "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3))
    try:
        socket.create_server((host, 0)).close()
    except OSError:
        return "127.0.0.1"
    return host


@asynccontextmanager
async def serve(upstream: Upstream) -> AsyncIterator[EndpointProxy]:
    """A proxy that listens on a free port."""
    connector = aiohttp.TCPConnector(limit=0, ssl=upstream.tls or True)
    session = transparent_session(connector, connect_seconds=CONNECT_SECONDS, middlewares=(reject_redirect,))
    async with session:
        proxy, host = EndpointProxy(upstream, session), _own_host()
        async with listening(proxy.handle, host) as port:
            proxy.address = f"{host}:{port}"
            yield proxy
