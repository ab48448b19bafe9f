"""The asyncio client of the HTTP API.

    async with AsyncClient("http://127.0.0.1:4646") as client:
        job = await client.job("web")
        async for event in client.stream("/v1/event/stream", topic="Job"):
            ...

It has the same methods as the client in `sync_client.py`, and supports any number of concurrent requests.
"""

from __future__ import annotations

import asyncio
import io
import os
import time
from collections.abc import AsyncIterator, Mapping
from functools import partial
from http.client import BadStatusLine
from types import TracebackType
from typing import Any, Final, Self

import aiohttp
from yarl import URL

from orch.sdk.client.async_calls import AwaitedCalls
from orch.sdk.client.base import REDIRECTS, TOKEN_HEADER, Caller, Reply, as_body, error_of, read_reply
from orch.sdk.client.owner import candidates
from orch.sdk.client.sync_client import Client

MAX_LINE: Final = 64 << 10
LARGE_BODY: Final = 1 << 20
"""Bytes above which a body is sent in pieces, so that the event loop keeps running."""
_INHERITED: Final[list[aiohttp.ClientSession]] = []
"""Sessions from before a fork. Closing or collecting them would take their sockets out of the parent's event loop."""


class AsyncClient(Caller, AwaitedCalls):
    """An async client of the HTTP API. Close it at the end, or use it in `async with`."""

    _session: aiohttp.ClientSession | None = None
    _pid = 0
    _owner_secret: str | None = None
    """Sent if the client has no token (`owner.py`). None until the first request."""

    async def request(self, method: str, path: str, body: Any, params: Mapping[str, object]) -> Reply:
        """Send one request and read its whole response.

        Raises: OrchError with the server's message.
        """
        data = as_body(body)
        headers = self.headers_of(method, data)
        timeout = aiohttp.ClientTimeout(self.patience(params))
        send = partial(self._send, method, self._url_of(path, params), data, headers, timeout)
        try:
            try:
                response = await send()
            except (aiohttp.ServerDisconnectedError, aiohttp.ClientOSError) as error:
                if method != "POST" or isinstance(error, aiohttp.ClientConnectorError):
                    raise
                response = await send()  # aiohttp retries the other methods; the idempotency key protects this write
            async with response:
                return read_reply(response.status, response.headers, await response.read())
        except (OSError, aiohttp.ClientError) as error:
            raise self.broken(_cause(error)) from error

    async def read(self, path: str, **params: Any) -> AsyncIterator[bytes]:
        """The bytes of a long or endless response, as they arrive."""
        timeout = aiohttp.ClientTimeout(None, sock_connect=self.timeout)
        try:
            async with await self._send("GET", self._url_of(path, params), None, self.headers(), timeout) as response:
                if response.status >= 300:
                    raise error_of(response.status, await response.read(), response.headers)
                async for part in response.content.iter_any():
                    yield part
        except (OSError, aiohttp.ClientError) as error:
            raise self.broken(_cause(error)) from error

    async def close(self) -> None:
        """Close all connections."""
        self._drop_inherited()
        if self._session is not None:
            await self._session.close()
            self._session = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    def _drop_inherited(self) -> None:
        if self._session is not None and self._pid != os.getpid():
            _INHERITED.append(self._session)
            self._session = None
        self._pid = os.getpid()

    def _connected(self) -> aiohttp.ClientSession:
        self._drop_inherited()
        if self._session is None:
            trace = aiohttp.TraceConfig()
            trace.on_connection_create_end.append(self._check_listener)
            self._session = aiohttp.ClientSession(
                connector=connector_of(self), max_line_size=MAX_LINE, trace_configs=[trace]
            )
        return self._session

    async def _find_owner_secret(self) -> str:
        if not candidates(os.environ, self.port):
            return ""
        return await asyncio.to_thread(Client(self.address, tls=self.tls, timeout=self.timeout).current_token)

    async def _check_listener(self, *_: object) -> None:
        """Runs before a new connection is used, since the port may have another listener by now."""
        if self._owner_secret and self._owner_secret != await self._find_owner_secret():
            raise ConnectionAbortedError("the port has another listener now: create a new client")

    async def _send(
        self, method: str, url: URL, data: bytes | None, headers: Mapping[str, str], timeout: aiohttp.ClientTimeout
    ) -> aiohttp.ClientResponse:
        if not self.token and self._owner_secret is None:
            self._owner_secret = await self._find_owner_secret()
        if not self.token and self._owner_secret:
            headers = {**headers, TOKEN_HEADER: self._owner_secret}
        began = time.monotonic()
        retries = 0
        while True:
            response = await self._connected().request(
                method,
                url,
                data=io.BytesIO(data) if data and len(data) > LARGE_BODY else data,
                headers=headers,
                timeout=timeout,
                allow_redirects=False,
                server_hostname=self.tls.server_name or None,
            )
            if (pause := self.retry_pause(response.headers, retries, began, timeout.total)) is None:
                return response
            async with response:
                await response.read()
            await asyncio.sleep(pause)
            retries += 1

    def _url_of(self, path: str, params: Mapping[str, object]) -> URL:
        return URL(self.origin + self.target(path, params), encoded=True)


def _cause(error: Exception) -> Exception:
    """The error that the blocking client gets for the same failure."""
    if isinstance(error, aiohttp.ClientResponseError):
        return BadStatusLine(error.message)
    if isinstance(error, aiohttp.ServerDisconnectedError):
        return ConnectionResetError(error.message)
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        return error.certificate_error
    if isinstance(error, aiohttp.ClientOSError) and isinstance(error.__cause__, OSError):
        return error.__cause__
    return getattr(error, "os_error", error)


def connector_of(client: Caller) -> aiohttp.BaseConnector:
    """An unlimited connection pool for the client's address and TLS settings."""
    if client.url.scheme == "unix":
        return aiohttp.UnixConnector(client.socket_path, limit=0)
    return aiohttp.TCPConnector(limit=0, ssl=client.tls.context() if client.url.scheme == "https" else True)


async def reject_redirect(request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """A middleware for sessions that carry a token: `ws_connect` has no `allow_redirects`. Raises: OrchError."""
    response = await handler(request)
    if response.status in REDIRECTS:
        response.close()
        raise error_of(response.status, b"", response.headers)
    return response
