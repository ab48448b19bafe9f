"""The aiohttp session for servers outside the cluster, which goes through the host's proxy."""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import lru_cache

import aiohttp
from yarl import URL

from orch.common.integrations.host_proxy import CA_VARIABLE, HostProxy
from orch.common.platform.tls import client_context


@asynccontextmanager
async def outside_session(authorities: str = "") -> AsyncIterator[aiohttp.ClientSession]:
    """A session without cookies, which trusts these CAs in PEM, or else the host's. Raises: OSError.

    A request may also raise InvalidProxy.
    """
    trust = await asyncio.to_thread(_context, authorities, os.environ.get(CA_VARIABLE))
    async with aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(ssl=trust), cookie_jar=aiohttp.DummyCookieJar(), middlewares=(_through_proxy,)
    ) as session:
        yield session


@lru_cache(maxsize=8)
def _context(authorities: str, _host_file: str | None) -> ssl.SSLContext:
    return client_context(ca_text=authorities)


async def _through_proxy(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Decides again after each redirect. The login is a header, because aiohttp's errors quote the proxy's URL."""
    if proxy := HostProxy.of(os.environ).for_url(str(request.url)):
        request.update_proxy(URL(proxy.address), None, proxy.headers)
        if not request.is_ssl():  # otherwise the request's own headers pass through the tunnel, to the server
            request.headers.update(proxy.headers)
    return await send(request)
