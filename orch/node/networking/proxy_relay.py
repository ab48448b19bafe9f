"""Passes a task's requests to the host's proxy, and adds the login, so that no task has the proxy's password.

The task is not trusted. The relay connects to nothing but the proxy, and keeps the proxy from echoing the login.
"""

from __future__ import annotations

import asyncio
import json
import re
import ssl
from collections.abc import Mapping
from contextlib import closing
from functools import cached_property
from typing import Final, final
from urllib.parse import urlsplit

from orch.common.integrations.host_proxy import HostProxy, InvalidProxy, Proxy, authorities
from orch.common.platform.tls import client_context
from orch.task.proxy_access import DESCRIBE, Description, join

MAX_CONNECTIONS: Final = 128
"""Of one task. uv makes 50 downloads at once."""
CONNECT_SECONDS: Final = 30.0
RESPONSE_SECONDS: Final = 300.0
END: Final = b"\r\n\r\n"
_REQUEST: Final = re.compile(rb"(?:CONNECT ([\w.:\[\]-]+)|(?:GET|HEAD|POST) (http://[!-~]+)) HTTP/1\.[01]")
"""Not TRACE, which a proxy answers with the request's headers."""
_OF_CONNECTION: Final = (b"connection:", b"keep-alive:", b"proxy-")
_OF_BODY: Final = (b"content-", b"transfer-encoding:")


class Refused(Exception):
    """The relay answers a request itself. The text is the status and its reason, which installers show."""


def request_for_proxy(head: bytes, host: HostProxy) -> tuple[Proxy, bytes]:
    """The proxy for a task's request, and the request's head with the login. Raises: Refused."""
    first, *headers = head.removesuffix(END).splitlines() or [b""]
    if (found := _REQUEST.fullmatch(first)) is None:
        raise Refused("400 The node passes on only downloads")
    if any(line.lower().startswith(b"transfer-encoding:") for line in headers):
        raise Refused("411 The node passes on a body only with its length, or through HTTPS")
    try:
        proxy = host.for_url(f"https://{found[1].decode()}" if found[1] else found[2].decode())
    except InvalidProxy as error:
        raise Refused(f"502 {error}") from None
    except ValueError:
        raise Refused("400 The address is invalid") from None
    if proxy is None:
        raise Refused("403 The host does not use its proxy for this address")
    own = {**proxy.headers, **({} if found[1] else {"Connection": "close"})}  # a second request would lack the login
    # The login comes first, so that no line of the task can end the head before it, and make it part of a body.
    lines = [first, *(f"{name}: {value}".encode() for name, value in own.items()), *_without(headers, _OF_CONNECTION)]
    return proxy, b"\r\n".join(lines) + END


def response_for_task(head: bytes) -> tuple[bytes, bool]:
    """The head of the proxy's response, and whether its body follows. An error page may quote the request."""
    first, *headers = head.removesuffix(END).split(b"\r\n")
    if not re.match(rb"HTTP/\S+ [45]", first):
        return head, True
    return _without_body(first, _without(headers, (*_OF_CONNECTION, *_OF_BODY))), False


def _without(headers: list[bytes], starts: tuple[bytes, ...]) -> list[bytes]:
    return [line for line in headers if line[:1].isalnum() and not line.lower().startswith(starts)]


def _without_body(first: bytes, headers: list[bytes]) -> bytes:
    return b"\r\n".join([first, *headers, b"Content-Length: 0", b"Connection: close"]) + END


@final
class ProxyRelay:
    """Serves the connections of one task. `environment` is the node's."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment
        self._host = HostProxy.of(environment)
        self._connections = 0

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection. Raises: OSError, and the errors of `StreamReader.readuntil`."""
        if self._connections >= MAX_CONNECTIONS:
            return
        self._connections += 1
        try:
            await self._respond(reader, writer)
            writer.close()
            await writer.wait_closed()  # a response that the task does not read still counts as a connection
        finally:
            self._connections -= 1

    async def _respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            head = await asyncio.wait_for(reader.readuntil(END), CONNECT_SECONDS)
            if head == DESCRIBE:
                writer.write(json.dumps(self._description()).encode())
            else:
                await self._pass_on(*request_for_proxy(head, self._host), reader, writer)
        except Refused as refusal:
            writer.write(_without_body(f"HTTP/1.1 {refusal}".encode(), []))

    def _description(self) -> Description:
        host = self._host
        return {"schemes": list(host.proxies), "no_proxy": host.no_proxy, "authorities": authorities(self._environment)}

    @cached_property
    def _trust(self) -> ssl.SSLContext:
        return client_context()

    async def _pass_on(
        self, proxy: Proxy, head: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        parts = urlsplit(proxy.address)
        trust, port = (self._trust, 443) if parts.scheme == "https" else (None, 80)
        try:
            async with asyncio.timeout(CONNECT_SECONDS):
                from_proxy, to_proxy = await asyncio.open_connection(parts.hostname, parts.port or port, ssl=trust)
        except OSError:
            raise Refused("502 The node cannot connect to the host's proxy") from None
        with closing(to_proxy):
            to_proxy.write(head)
            if size := re.search(rb"(?im)^content-length: *(\d{1,7})\r$", head):  # git's requests are small
                to_proxy.write(await asyncio.wait_for(reader.readexactly(int(size[1])), RESPONSE_SECONDS))
            response, has_body = response_for_task(await asyncio.wait_for(from_proxy.readuntil(END), RESPONSE_SECONDS))
            writer.write(response)
            if has_body:
                await join((reader, writer), (from_proxy, to_proxy))
