"""The origin's side of forwarding: which region serves a request, and the proxy that carries the request there."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from typing import Any, Final
from urllib.parse import unquote_plus, urlencode

from aiohttp import WSCloseCode, web

from orch.common.http_forwarding import is_websocket
from orch.common.protocols import to_region
from orch.common.protocols.region_messages import CHUNK, DATA, END, Broken, Frame, HTTPRequest, Stream
from orch.common.tasks import end_tasks
from orch.core.operations.multiregion.status import region_of_read
from orch.core.regions.replication import KINDS
from orch.core.state.apply.federation import federation_state
from orch.core.state.snapshot import Snapshot
from orch.model.errors import Forbidden, OrchError
from orch.model.regions.federation import RegionUnreachable
from orch.model.values import DEFAULT_REGION
from orch.server.api.connections.connection_limits import origin_of
from orch.server.api.encoding.responses import GUESSED
from orch.server.api.http import callers
from orch.server.api.http.downloads import Download
from orch.server.api.http.gateway import between_regions, relay_websocket
from orch.server.api.http.idempotency import KEY_HEADER
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.request_body import HalfRead, chunks
from orch.server.api.http.session_socket import SessionSocket
from orch.server.regions.service import unknown_outcome
from orch.server.server import Server

LOCAL: Final = frozenset({"/v1/regions", "/v1/agent/members", "/v1/agent/join", "/v1/agent/force-leave"})
"""Paths about the whole federation. They are never forwarded, so they work while the named region is down."""
JOB_ROUTES: Final = frozenset({"/v1/jobs", "/v1/job/{job_id:.*}", "/v1/job/{job_id:.*}/plan", "/v1/validate/job"})
REPLICATED: Final = re.compile(
    r"/v1/(acl/(bootstrap|policy|role|auth-method|binding-rule)|namespace|node/pools?|quota)(/\{[^/]*\})?"
)
"""The routes whose writes change replicated objects."""
TOKEN_ROUTES: Final = frozenset({"/v1/acl/token", "/v1/acl/token/{accessor_id}"})
LOGIN_ROUTES: Final = frozenset({"/v1/acl/login", "/v1/acl/oidc/auth-url", "/v1/acl/oidc/complete-auth"})
DELETIONS: Final = {"/v1/namespace/{name}": "namespaces", "/v1/node/pool/{name:.*}": "node_pools"}
USAGE_SECONDS: Final = 5.0
CHECKED_HERE: Final = ("host", "origin", "expect", "content-encoding", "sec-")
"""Prefixes of request headers that this server has acted on. The body is forwarded decompressed."""
MAX_HOPS: Final = 2
"""To the named region, and from there to the authoritative region."""
RETRY_SECONDS: Final = 2.0
"""An idempotent request is sent again if its connection fails this early, as after the restart of a server."""
CATCH_UP_SECONDS: Final = 2.0
MAX_REASON: Final = 123


def is_forwardable(path: str) -> bool:
    """Whether `?region=` sends a request for this path to that region."""
    return path not in LOCAL and not path.startswith("/ui/")


def _field(document: Any, name: str) -> Any:
    """A field of a JSON object, whose keys may have any case."""
    items = document.items() if isinstance(document, Mapping) else ()
    return next((value for key, value in items if key.lower() == name), None)


def may_leave(server: Server, path: str) -> bool:
    """Whether its body can send a request to the route `path` to another region, which then checks the token."""
    regions = server.regions
    is_replicated = path in TOKEN_ROUTES or REPLICATED.fullmatch(path) is not None
    return bool((path in JOB_ROUTES and regions.peers()) or (is_replicated and regions.source()))


async def by_content(
    server: Server, request: web.Request, path: str, query: Query, body: bytes
) -> web.StreamResponse | None:
    """Forward a request to the route `path` whose content belongs to another region; None if this region serves it."""
    regions = server.regions
    if not regions.peers():
        return None
    if job_region(path, query) not in ("", regions.name):
        return await forward(server, request, job_region(path, query), body=body)
    is_job_read = query.method == "GET" and path.startswith("/v1/job/") and not query.text("region")
    if is_job_read and (holder := region_of_read(server.state(), query.namespace, query.path.get("job_id", ""))):
        return await forward(server, request, holder, body=b"")
    if (source := regions.source()) and writes_replicated(server.state(), path, query):
        return await _forward_write(server, request, source, query.token, body)
    return None


async def check_unused(server: Server, path: str, query: Query) -> None:
    """Reject the deletion of a namespace or node pool that a follower uses. Raises: Rejected.

    A follower that cannot be asked does not block the deletion: that follower keeps the object while it is in use.
    """
    table, regions = DELETIONS.get(path), server.regions
    if table is None or regions.authoritative != regions.name:
        return
    name = query.path["name"]

    async def usage(region: str) -> str:
        with suppress(OrchError):
            if user := await regions.call(region, to_region.USAGE, (table, name), timeout=USAGE_SECONDS):
                return f'{KINDS[table].noun} "{name}" has {user.decode()} in region "{region}"'
        return ""

    reachable = [region for region, peer in regions.duties.peers.items() if not peer.error]
    if problems := [found for found in await asyncio.gather(*map(usage, reachable)) if found]:
        raise Rejected("; ".join(problems))


def job_region(path: str, query: Query) -> str:
    """The region that a submitted job names; empty if any region can serve the request."""
    if path not in JOB_ROUTES or query.text("region"):
        return ""
    job = _field(query.body, "job")
    if _field(_field(job, "multiregion"), "regions") or _field(_field(job, "orch"), "regions"):
        return ""
    region = _field(query.body, "region") or _field(job, "region")
    return region if isinstance(region, str) and region != DEFAULT_REGION else ""


def writes_replicated(state: Snapshot, path: str, query: Query) -> bool:
    """Whether a request to the route `path` writes an object that the authoritative region owns."""
    if query.method == "GET":
        return False
    if path in TOKEN_ROUTES:
        token = state.acl_token(query.path.get("accessor_id") or str(_field(query.body, "accessorid")))
        if token is not None:
            return token.is_global
        return _field(query.body, "global") is True or query.method == "DELETE"  # it may not have replicated yet
    if path in LOGIN_ROUTES:
        method = state.acl_auth_method(str(_field(query.body, "authmethodname")))
        return method is not None and method.token_locality == "global"
    return REPLICATED.fullmatch(path) is not None


async def _forward_write(
    server: Server, request: web.Request, source: str, token: str, body: bytes
) -> web.StreamResponse:
    """Forward a write to the authoritative region, and wait briefly until the write has replicated to this server."""
    known = server.state().acl_token_by_secret(token) if token else None
    try:
        response = await forward(server, request, source, body=body)
    except RegionUnreachable as error:
        raise RegionUnreachable(f"only the authoritative region can make this change, and {error}") from error
    if response.status == Forbidden.status and known is not None and not known.is_global:
        raise Forbidden(
            f'Permission denied: the authoritative region "{source}" makes this change, and the token is local to '
            f'region "{server.regions.name}". Use a global token'
        )
    index = response.headers.get("X-Nomad-Index", "")
    with suppress(TimeoutError):
        async with asyncio.timeout(CATCH_UP_SECONDS):
            while index.isdecimal() and federation_state(server.state()).source_index < int(index):
                await server.replica.changed(CATCH_UP_SECONDS)
    return response


async def forward(server: Server, request: web.Request, region: str, *, body: bytes | None) -> web.StreamResponse:
    """Serve a request from another region. `body` is None if the request's body is still to be read.

    Raises: UnknownRegion, RegionUnreachable, Timeout.
    """
    callers.current.get().leave()  # the other region admits the request
    outgoing = _outgoing(request, region, body)
    is_repeatable = body is not None and not outgoing.is_websocket
    may_retry = is_repeatable and (request.method == "GET" or KEY_HEADER in request.headers)
    failure: Broken | None = None
    started = time.monotonic()
    for _ in range(2 if may_retry else 1):
        try:
            with closing(await server.regions.open(region, to_region.HTTP, outgoing)) as stream:
                return await _proxy(request, region, stream, has_more=outgoing.has_more)
        except Broken as error:
            failure = error
            if time.monotonic() - started > RETRY_SECONDS:
                break
        except RegionUnreachable:
            if failure is None or request.method == "GET":
                raise
    raise unknown_outcome(region, str(failure))


def _outgoing(request: web.Request, region: str, body: bytes | None) -> HTTPRequest:
    origin = origin_of(request)
    if origin.hops >= MAX_HOPS:
        raise OrchError(f'cannot forward to region "{region}" again: the regions disagree on authoritative_region')
    path, _, query = request.rel_url.raw_path_qs.encode(errors="replace").decode().partition("?")
    parameters = [one for one in query.split("&") if one and unquote_plus(one.partition("=")[0]) != "region"]
    headers = between_regions(request.headers)
    if body is None and request.content_length and "Content-Encoding" not in request.headers:
        headers["Content-Length"] = str(request.content_length)
    return HTTPRequest(
        method=request.method,
        target=f"{path}?{'&'.join((*parameters, urlencode({'region': region})))}",
        headers={name: value for name, value in headers.items() if not name.lower().startswith(CHECKED_HERE)},
        body=body or b"",
        has_more=body is None,
        is_websocket=is_websocket(request),
        as_server=origin.is_server,
        client=origin.client or request.remote or "",
        hops=origin.hops + 1,
    )


async def _proxy(request: web.Request, region: str, stream: Stream, *, has_more: bool) -> web.StreamResponse:
    """Raises: Broken only before the response has begun."""
    uploads = [asyncio.create_task(_upload(request, stream))] if has_more else []
    try:
        head = to_region.HTTP.decode_response((await stream.receive()).data)
        headers = {"Content-Type": GUESSED, **head.headers}  # `cors.share` removes this placeholder
        if head.status != 101 and not head.has_more:
            return web.Response(status=head.status, headers=headers, body=head.body)
        if head.status == 101:
            return await _websocket(request, region, stream)
        return await _download(request, stream, head.status, headers)
    finally:
        await end_tasks(uploads)


async def _upload(request: web.Request, stream: Stream) -> None:
    try:
        async for data in chunks(request, CHUNK):
            await stream.send(Frame(kind=DATA, data=data))
        await stream.send(Frame(kind=END))
    except HalfRead:
        stream.close()


async def _download(
    request: web.Request, stream: Stream, status: int, headers: Mapping[str, str]
) -> web.StreamResponse:
    download = Download(request, headers, may_compress=False)
    await download.begin(status)
    try:
        while (frame := await stream.receive()).kind == DATA:
            await download.send_batch([frame.data])
    except OrchError as error:
        if request.transport is not None:
            request.transport.abort()  # the client must not take a truncated response for a complete response
        raise ConnectionError(str(error)) from error
    return await download.end()


async def _websocket(request: web.Request, region: str, stream: Stream) -> web.StreamResponse:
    connection = SessionSocket(request)
    await connection.open()
    try:
        last = await relay_websocket(connection, stream, is_client=True)
    except OrchError:
        reason = f'the connection to region "{region}" was lost'.encode()[:MAX_REASON].decode(errors="ignore")
        last = Frame(kind=END, code=WSCloseCode.INTERNAL_ERROR, data=reason.encode())
    if last is not None and last.code in (0, WSCloseCode.OK):
        await connection.wait_until_read()
    if last is not None and last.code:
        await connection.close(code=last.code, message=last.data)
    else:
        connection.disconnect()
    return connection
