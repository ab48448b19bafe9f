"""What the ingress does for browsers: the redirect to the final slash, and cross-origin requests (CORS)."""

from __future__ import annotations

from typing import Final

from aiohttp import web
from multidict import CIMultiDict

from orch.model.serving.routes import Route
from orch.server.api.connections.sites import is_foreign, public_host

PREFLIGHT_SECONDS: Final = 600
"""How long a browser may remember the response to a preflight."""


def is_navigation(request: web.BaseRequest) -> bool:
    """Browsers send `Sec-Fetch-Mode` only with HTTPS and to loopback. Other clients also accept `text/html`."""
    headers = request.headers
    is_page = headers.get("Sec-Fetch-Mode") == "navigate" or headers.get("Upgrade-Insecure-Requests") == "1"
    return request.method == "GET" and is_page


def _allowed_origin(request: web.BaseRequest, route: Route) -> str:
    origin = request.headers.get("Origin", "") if route.allowed_origins else ""
    return origin if origin in route.allowed_origins or "*" in route.allowed_origins else ""


def site_problem(request: web.BaseRequest, route: Route | None, *, is_local: bool, own_host: str) -> str:
    """Why an ingress that checks no token rejects a request of another site's page; empty for any other request."""
    if is_local and (host := public_host(request)) not in ("", own_host):
        return f"host not allowed: this ingress is reached as localhost, not as {host}"
    if not is_foreign(request) or (route and _allowed_origin(request, route)):
        return ""
    is_link = request.method == "GET" and request.headers.get("Sec-Fetch-Dest") == "document"
    return "" if is_link else "cross-site requests are rejected: name the page's origin with `orch serve -allow-origin`"


def preflight(request: web.BaseRequest, route: Route) -> web.Response | None:
    """The response, if an allowed origin asks what it may send. A preflight never has a token."""
    method = request.headers.get("Access-Control-Request-Method") if request.method == "OPTIONS" else None
    if not method or not _allowed_origin(request, route):
        return None
    response = web.Response(status=204)
    response.headers["Access-Control-Allow-Methods"] = method
    response.headers["Access-Control-Allow-Headers"] = request.headers.get("Access-Control-Request-Headers", "")
    response.headers["Access-Control-Max-Age"] = str(PREFLIGHT_SECONDS)
    allow_origin(request, route, into=response.headers)
    return response


def allow_origin(request: web.BaseRequest, route: Route, *, into: CIMultiDict[str]) -> None:
    """Let a page of an allowed origin read the response."""
    if origin := _allowed_origin(request, route):
        into.add("Vary", "Origin")
        into["Access-Control-Allow-Origin"] = origin
        into.setdefault("Access-Control-Expose-Headers", "*")
