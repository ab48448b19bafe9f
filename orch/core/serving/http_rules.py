"""The ingress's decisions about the text of a request or a response: paths, tokens, framing and redirects.

For example, `GET /team/chat/v1?a=1` has the prefix `/team/chat`, and the program sees `/v1?a=1`. If the program
redirects to `/login`, the caller gets `/team/chat/login`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

_TARGET: Final = re.compile(r"(?:https?://[^/?]*)?(/[^/?]+/[^/?]+)(/?)(.*)", re.DOTALL)


class RequestTarget(NamedTuple):
    """The parts of a request's target. `prefix` is `/NAMESPACE/NAME`, or empty if the target is too short for that."""

    prefix: str = ""
    has_slash: bool = False
    rest: str = ""


def split_target(raw_path: str) -> RequestTarget:
    """Split a target after the endpoint's name. HTTP/1.1 also allows a whole URL as the target."""
    match = _TARGET.fullmatch(raw_path)
    if match is None:
        return RequestTarget()
    return RequestTarget(prefix=match[1], has_slash=bool(match[2]), rest=match[3])


def offered_secrets(authorization: str, api_key: str) -> list[str]:
    """The tokens in a request's `Authorization` and `x-api-key`. Anthropic's clients send the latter."""
    scheme, _, credentials = authorization.partition(" ")
    bearer = credentials.strip() if scheme.lower() == "bearer" else ""
    return [secret for secret in (bearer, api_key) if secret]


def affinity_key(digest: str, forwarded_for: str, peer_address: str) -> str:
    """What tells callers apart for `sticky`: the token, and the caller's address before any load balancer."""
    first_address = forwarded_for.partition(",")[0]
    return f"{digest} {first_address or peer_address}"


def own_path_in(location: str, hosts: Iterable[str]) -> str | None:
    """The path of a redirect that stays on one of these hosts; None for a relative path or another site."""
    if location.startswith("//"):  # a URL without a scheme, whose host may be any
        return None
    origins = [f"{scheme}://{host}" for host in hosts if host for scheme in ("http", "https")]
    for origin in ("", *origins):
        if location.startswith(f"{origin}/"):
            return location.removeprefix(origin)
    return None


class ResponseFraming(NamedTuple):
    """How a response travels to its caller. `connection` is the `Connection` header, if the response needs that."""

    is_chunked: bool
    keeps_connection: bool
    connection: str


def framing_for(*, is_http_10: bool, has_length: bool, may_keep: bool) -> ResponseFraming:
    """Frame a response so that its caller can tell the end from a cut. HTTP/1.0 has no chunks."""
    is_chunked = not has_length and not is_http_10
    keeps_connection = may_keep and (has_length or is_chunked)
    connection = ""
    if is_http_10 and keeps_connection:
        connection = "keep-alive"
    elif not is_http_10 and not keeps_connection:
        connection = "close"
    return ResponseFraming(is_chunked, keeps_connection, connection)
