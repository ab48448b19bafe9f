"""CORS: pages of other origins may read statistics, and with an ACL token also files and variables."""

from __future__ import annotations

import re
from typing import Final

from aiohttp import web

from orch.model.errors import Forbidden
from orch.server.api.connections.sites import is_foreign, public_host
from orch.server.api.encoding.responses import GUESSED

SHARED: Final = (
    *("/v1/client/fs/", "/v1/client/stats", "/v1/client/allocation/", "/v1/client/metadata"),
    *("/v1/vars", "/v1/var/"),
)
"""Path prefixes of the responses that other origins may read."""
STATISTICS: Final = re.compile(r"/v1/client/(allocation/[^/]*/)?stats")
"""The shared responses that need no token."""
READING: Final = ("GET", "HEAD", "OPTIONS")
COLLECTING: Final = re.compile(r"/v1/client/(allocation/[^/]*/)?gc")
"""Routes that delete data even on GET, as in Nomad."""
OPTIONS_AS_GET: Final = "/v1/client/"
"""Paths on which a plain OPTIONS request is served like a GET."""


def is_shared(path: str) -> bool:
    """Whether an OPTIONS request that is not a preflight is served like a GET."""
    return path.startswith(OPTIONS_AS_GET)


def is_preflight(request: web.Request) -> bool:
    """Whether the request is a CORS preflight."""
    return (
        request.method == "OPTIONS"
        and "Access-Control-Request-Method" in request.headers
        and request.path.startswith(SHARED)
    )


def allow(request: web.Request) -> web.Response:
    """The response that allows a preflight's method and headers."""
    wanted = request.headers["Access-Control-Request-Method"]
    headers = {"Access-Control-Allow-Methods": wanted}
    if asked := request.headers.get("Access-Control-Request-Headers"):
        headers["Access-Control-Allow-Headers"] = asked
    return web.Response(status=204, headers=headers)


async def share(request: web.Request, response: web.StreamResponse) -> None:
    """Add the cross-origin headers, and omit a content type that was only guessed."""
    if response.headers.get("Content-Type") == GUESSED:
        del response.headers["Content-Type"]
    if request.path.startswith("/v1/"):  # or a page could load a task's file as a script or an image
        response.headers["Cross-Origin-Resource-Policy"] = "same-origin"
    if "Origin" in request.headers and request.path.startswith(SHARED):
        response.headers["Access-Control-Allow-Origin"] = "*"


def check_site(request: web.Request, *, is_guarded: bool, is_local: bool) -> None:
    """Prevent cross-site requests through the browser of a user who can reach this server.

    Without ACLs, or with an `anonymous` policy, any page that the user visits could submit jobs. `is_local`: the server
    listens only on loopback, so a public host name that resolves here is DNS rebinding. Raises: Forbidden.
    """
    is_write = request.method not in READING or "Upgrade" in request.headers or COLLECTING.fullmatch(request.path)
    if not is_write and _reads_across_origins(request) and not (is_guarded and _has_token(request)):
        raise Forbidden("cross-origin reads need a cluster with ACLs, and an ACL token")
    if is_guarded:
        sends_token_later = "Upgrade" in request.headers and request.query.get("ws_handshake") == "true"
        if is_write and not sends_token_later and not _has_token(request):
            check_tokenless(request)
        return
    if is_local and (host := public_host(request)):
        raise Forbidden(f"host not allowed: this server is reached as localhost, not as {host}")
    if is_write and is_foreign(request):
        raise Forbidden("cross-origin writes are rejected while ACLs are disabled: enable ACLs and send a token")


def check_tokenless(request: web.Request) -> None:
    """Reject a write without a token if a page of another origin sent it. Raises: Forbidden."""
    if is_foreign(request):
        raise Forbidden("cross-origin writes need an ACL token")


def _reads_across_origins(request: web.Request) -> bool:
    """Whether a page of another origin asks for private data that `share` would let the page read."""
    is_private = request.path.startswith(SHARED) and not STATISTICS.fullmatch(request.path)
    return is_private and "Origin" in request.headers and is_foreign(request)


def _has_token(request: web.Request) -> bool:
    scheme, _, bearer = request.headers.get("Authorization", "").partition(" ")
    return bool((request.headers.get("X-Nomad-Token") or (bearer if scheme.lower() == "bearer" else "")).strip())
