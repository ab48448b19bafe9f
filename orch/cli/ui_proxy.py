"""A proxy on loopback that gives a browser a client's connection: its CA, its certificate and its token.

Every local user and every web page can reach the port, so each API request must carry the proxy's random key. The UI
keeps the key as its token, in the storage of its own origin; a cookie would also go to the host's other ports. The
proxy replaces the key with the real token, which no page may see: a page could keep that token beyond the proxy's end.
"""

from __future__ import annotations

import asyncio
import json
import posixpath
import re
import secrets
from collections.abc import AsyncIterable, AsyncIterator
from contextlib import asynccontextmanager
from typing import Final, final

import aiohttp
from aiohttp import web
from yarl import URL

from orch.cli.loopback_proxy import copy_messages, is_key, listening, stream_response
from orch.common.http_forwarding import end_to_end, is_websocket
from orch.model.errors import OrchError
from orch.sdk.client.async_client import connector_of, reject_redirect
from orch.sdk.client.sync_client import Client

HOST: Final = "127.0.0.1"
TOKEN_HEADER: Final = "X-Nomad-Token"
EXCHANGE: Final = "/v1/acl/token/onetime/exchange"
"""Where the UI sends the parameter `ott` of its URL, to get its token."""
STATIC_FILE: Final = re.compile(r"/ui/files(/[A-Za-z0-9_-]+)+\.[a-z]+")
REQUEST_HEADERS: Final = ("Accept", "Content-Length", "Content-Type", "If-None-Match")
DROPPED_HEADERS: Final = ("set-cookie", "set-cookie2", "access-control-")
"""The response headers that would open the proxy's origin to other pages, or outlive the proxy."""
TOKEN_SOURCES: Final = frozenset({"/v1/acl/token/onetime", "/v1/operator/snapshot"})
"""The routes that give the token away in a form that `masked` cannot see."""
KEY_SECONDS: Final = 10.0
"""How long a WebSocket may take to send the key."""
MAX_CLOSE_REASON: Final = 120
WRONG_KEY: Final = "Permission denied: open the link that `orch ui` has printed"


@final
class Proxy:
    """Forwards the requests of the web UI to the server of `client`."""

    def __init__(self, client: Client, session: aiohttp.ClientSession) -> None:
        self._client = client
        self._session = session
        self._key = secrets.token_urlsafe(32)
        self.port = 0

    def link(self, page: str) -> str:
        """The URL that signs a browser in, and shows a page below /ui/."""
        return f"http://{HOST}:{self.port}/ui/{page}{'&' if '?' in page else '?'}ott={self._key}"

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        own, path = f"{HOST}:{self.port}", request.rel_url.raw_path
        if request.headers.get("Host") != own:  # DNS rebinding
            raise web.HTTPForbidden(text=f"Permission denied: this proxy is reached as {own}")
        if request.method == "GET" and path.startswith("/ui/"):
            return await self._forward(request, _public_path(path), token="")
        is_own_page = request.headers.get("Sec-Fetch-Site", "same-origin") == "same-origin"
        if not is_own_page or request.headers.get("Origin", f"http://{own}") != f"http://{own}":
            raise web.HTTPForbidden(text=WRONG_KEY)
        if is_websocket(request):
            return await self._relay(request)
        if path == EXCHANGE:
            if not self._has_key(await request.read(), "OneTimeSecretID"):
                raise web.HTTPForbidden(text=WRONG_KEY)
            return web.json_response({"Token": {"SecretID": self._key}})
        if not self._is_key(request.headers.get(TOKEN_HEADER)):
            raise web.HTTPForbidden(text=WRONG_KEY)
        if posixpath.normpath("/" + request.path.lstrip("/")) in TOKEN_SOURCES:
            raise web.HTTPForbidden(text="Permission denied: this route would reveal the token, so use the CLI")
        return await self._forward(request, request.rel_url.raw_path_qs, token=await self._token())

    def _is_key(self, value: object) -> bool:
        return is_key(value, self._key)

    async def _token(self) -> str:
        return self._client.token or await asyncio.to_thread(self._client.current_token)

    def _has_key(self, message: str | bytes, field: str) -> bool:
        try:
            return self._is_key(json.loads(message)[field])
        except ValueError, LookupError, TypeError, RecursionError:
            return False

    def _url(self, target: str) -> URL:
        return URL(self._client.base_url + target, encoded=True)

    async def _forward(self, request: web.BaseRequest, target: str, *, token: str) -> web.StreamResponse:
        """Stream both bodies. Without a body of its own, a request for a public file carries nothing of its sender."""
        has_body = request.body_exists and request.method != "GET"
        names = (name for name in REQUEST_HEADERS if has_body or name != "Content-Length")
        headers = {name: request.headers[name] for name in names if name in request.headers}
        try:
            upstream = await self._session.request(
                request.method,
                self._url(target),
                headers=headers | ({TOKEN_HEADER: token} if token else {}),
                data=request.content if has_body else None,
                server_hostname=self._client.tls.server_name or None,
            )
        except (OSError, aiohttp.ClientError) as error:
            raise web.HTTPBadGateway(text=str(self._client.broken(error))) from error
        except OrchError as redirect:  # the browser would follow with the key
            raise web.HTTPBadGateway(text=str(redirect)) from None
        async with upstream:
            # The session has decompressed the body, so that `masked` can read it.
            is_packed = "Content-Encoding" in upstream.headers
            dropped = (*DROPPED_HEADERS, "content-encoding", "content-length") if is_packed else DROPPED_HEADERS
            kept = end_to_end(upstream.headers, without=dropped)
            return await stream_response(request, upstream.status, kept, masked(upstream.content.iter_any(), token))

    async def _relay(self, request: web.BaseRequest) -> web.StreamResponse:
        """A browser cannot set a header on a WebSocket, so the key is in the first message."""
        browser = web.WebSocketResponse()
        await browser.prepare(request)
        try:
            first = await asyncio.wait_for(browser.receive_str(), KEY_SECONDS)
        except TimeoutError, TypeError:
            first = ""
        if not self._has_key(first, "auth_token"):
            await browser.close(code=aiohttp.WSCloseCode.POLICY_VIOLATION, message=WRONG_KEY.encode())
            return browser
        try:
            async with self._session.ws_connect(
                self._url(request.rel_url.raw_path_qs), server_hostname=self._client.tls.server_name or None
            ) as server:
                await server.send_json({"version": 1, "auth_token": await self._token()})
                await asyncio.gather(copy_messages(browser, server), copy_messages(server, browser))
        except (OSError, aiohttp.ClientError, OrchError) as error:
            reason = str(error).encode("ascii", "replace")[:MAX_CLOSE_REASON]
            await browser.close(code=aiohttp.WSCloseCode.INTERNAL_ERROR, message=reason)
        return browser


def _public_path(path: str) -> str:
    """What a request without the key may fetch: a static file, or the HTML shell of the terminal or of other pages."""
    if STATIC_FILE.fullmatch(path):
        return path
    return "/ui/exec/" if path.startswith("/ui/exec/") else "/ui/"


async def masked(parts: AsyncIterable[bytes], token: str) -> AsyncIterator[bytes]:
    """The body with as many zeros in the token's place. An end that may begin the token waits for the next part."""
    secret, held = token.encode(), b""
    async for part in parts:
        data = (held + part).replace(secret, b"0" * len(secret)) if secret else part
        size = next((size for size in range(len(secret) - 1, 0, -1) if data.endswith(secret[:size])), 0)
        data, held = data[: len(data) - size], data[len(data) - size :]
        yield data
    yield held


@asynccontextmanager
async def serve(client: Client) -> AsyncIterator[Proxy]:
    """A proxy that listens on a free port."""
    async with aiohttp.ClientSession(
        connector=connector_of(client),
        timeout=aiohttp.ClientTimeout(None, sock_connect=client.timeout),
        cookie_jar=aiohttp.DummyCookieJar(),
        headers={"Accept-Encoding": "gzip"},
        skip_auto_headers=("Content-Type",),
        middlewares=(reject_redirect,),
    ) as session:
        proxy = Proxy(client, session)
        async with listening(proxy.handle, HOST) as proxy.port:
            yield proxy
