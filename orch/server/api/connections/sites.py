"""Recognizes the requests that a web page of another site makes through a user's browser."""

from __future__ import annotations

from functools import lru_cache
from ipaddress import ip_address
from urllib.parse import urlsplit

from aiohttp import web

from orch.model.util.addresses import is_ip_address


def is_foreign(request: web.BaseRequest) -> bool:
    """Whether the browser's headers show a page of another origin."""
    site = request.headers.get("Sec-Fetch-Site")
    if site is not None:
        return site not in ("same-origin", "none")
    origin = request.headers.get("Origin")
    return origin is not None and urlsplit(origin).netloc != request.host


def public_host(request: web.BaseRequest) -> str:
    """The request's host, if it is a name in the public DNS. On a loopback listener, that is DNS rebinding."""
    return _public_name(request.host)


@lru_cache
def _public_name(authority: str) -> str:
    host = "" if authority.startswith("[") else authority.partition(":")[0].rstrip(".").lower()
    return host if "." in host and not is_ip_address(host) and not host.endswith(".localhost") else ""


@lru_cache
def is_loopback(address: str) -> bool:
    """Whether only this host can reach a listener with this address."""
    return ip_address(address).is_loopback if is_ip_address(address) else address == "localhost"
