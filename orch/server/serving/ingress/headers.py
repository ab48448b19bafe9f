"""The headers that change between a caller and a replica."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from aiohttp import web
from multidict import CIMultiDict

from orch.common.http_forwarding import HOP_BY_HOP
from orch.core.serving.http_rules import own_path_in
from orch.model.serving.endpoints import AT_ROOT_HEADER
from orch.model.serving.routes import Route
from orch.server.serving.ingress.browsers import allow_origin
from orch.server.serving.ingress.responses import listed

_FOR_THE_INGRESS: Final = ("Expect", "Trailer", "Proxy-Authorization", "X-Nomad-Token", "HTTP2-Settings")


def _end_to_end(headers: CIMultiDict[str]) -> CIMultiDict[str]:
    """Remove the hop-by-hop headers. A length always stays, so that both sides agree on where the body ends."""
    for name in (*listed(headers, "Connection"), *HOP_BY_HOP):
        if name != "content-length":
            headers.popall(name, None)
    return headers


@dataclass(frozen=True, slots=True)
class Passage:
    """One request's way to its endpoint. `path` is without the endpoint's prefix, and `secret` is the caller's token.

    `is_endpoint` tells whether a path, such as that of a redirect, belongs to an endpoint.
    """

    request: web.BaseRequest
    route: Route
    path: str
    secret: str
    is_endpoint: Callable[[str], bool]

    @property
    def _prefix(self) -> str:
        """What the caller's URLs have before the program's paths."""
        return "" if AT_ROOT_HEADER in self.request.headers else self.route.path

    def to_replica(self) -> CIMultiDict[str]:
        """The request's headers for the program. Some clients repeat their key, so any header with the secret goes."""
        request = self.request
        headers = _end_to_end(request.headers.copy())
        secret_names = [name for name, value in headers.items() if self.secret in value] if self.secret else ()
        for name in (*_FOR_THE_INGRESS, AT_ROOT_HEADER, "X-Forwarded-Prefix", *secret_names):
            headers.popall(name, None)
        headers["X-Forwarded-For"] = ", ".join((*headers.getall("X-Forwarded-For", ()), request.remote or ""))
        if self._prefix:
            headers["X-Forwarded-Prefix"] = self._prefix
        headers.setdefault("X-Forwarded-Proto", request.scheme)
        headers.setdefault("Host", "localhost")
        if self.route.host_header:
            headers.setdefault("X-Forwarded-Host", headers["Host"])
            headers["Host"] = self.route.host_header
        return headers

    def to_caller(self, received: CIMultiDict[str]) -> CIMultiDict[str]:
        """The response's headers for the caller. A program may not know its prefix, so its redirects get that here."""
        headers = _end_to_end(received)
        hosts = (self.request.headers.get("Host", ""), self.route.host_header)
        path = own_path_in(headers.get("Location", ""), hosts)
        if path is not None:
            headers["Location"] = path if self.is_endpoint(path) else self._prefix + path
        allow_origin(self.request, self.route, into=headers)
        return headers
