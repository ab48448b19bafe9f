"""The HTTP server: routing, authorization, blocking queries, auditing and errors, for all handlers."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Coroutine, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from html import escape
from importlib import import_module
from typing import Any, Final
from urllib.parse import quote

from aiohttp import web

from orch.common.owner import PROOF_PATH, proof_of
from orch.common.protocols.region_messages import CHUNK
from orch.common.rpc.tunnels import CLIENTS, TASKS
from orch.common.stalls import metered, watch_lag
from orch.common.tasks import end_tasks
from orch.core.operations.weight import is_heavy
from orch.core.state.run_data.largest import LARGEST, without_note
from orch.model.errors import Forbidden, NoLeader, OrchError, Overloaded
from orch.model.options.server import MAX_MAP_ENTRIES
from orch.model.tenants.shares import Owner
from orch.model.work import OVERLOAD_HEADER, WorkClass
from orch.server.api.connections.connection_limits import (
    ConnectionLimiter,
    HTTPConnection,
    RegionConnection,
    TaskConnection,
    origin_of,
)
from orch.server.api.connections.error_log import log_bug
from orch.server.api.connections.grpc_relay import Relays
from orch.server.api.connections.listener import open_port
from orch.server.api.connections.sites import is_loopback
from orch.server.api.connections.tls import files_of
from orch.server.api.encoding.responses import error_response, text_response
from orch.server.api.http import audit, callers, forwarding
from orch.server.api.http.addressing import find_literally, resolved
from orch.server.api.http.auth import NO_TOKEN, Authorizer, authorizer_of, check_task, offered
from orch.server.api.http.blocking_query import BlockingQueries
from orch.server.api.http.callers import Caller, Callers, TooManyRequests, Visit
from orch.server.api.http.cors import allow, check_site, is_preflight, is_shared, share
from orch.server.api.http.freshness import Arrival, Freshness
from orch.server.api.http.gateway import Gateway
from orch.server.api.http.history import with_history
from orch.server.api.http.idempotency import KEY_HEADER, Names, names
from orch.server.api.http.owners import namespace_of
from orch.server.api.http.permissions import PUBLIC
from orch.server.api.http.query import Query
from orch.server.api.http.request_body import LONG, MAX_BODY, MAX_PUBLIC_BODY, HalfRead, decoded, read_bytes, read_short
from orch.server.api.http.results import call_response, end_of_wait, serve_read, work_of
from orch.server.api.http.router import Place, Router
from orch.server.api.http.routes import IGNORES_METHOD, ROUTES, ApiResponse, Route
from orch.server.api.routes.event_stream import hub_of
from orch.server.api.summaries.job_index import keep_indexes
from orch.server.server import Server

ROUTE_MODULES: Final = (
    "jobs", "job_writes", "job_checks", "queue", "allocs", "evals", "deployments", "search", "scaling",
    "unsupported", "nodes", "namespaces", "client", "alloc_exec", "port_forward",
    "agent", "monitor", "raft", "operator", "keyring", "services",
    "variables", "volumes", "csi", "event_stream", "metrics", "ui", "openapi", "acl",
    "auth_methods", "login", "blobs", "hardening", "quotas", "usage", "federation", "namespace_plan", "forecast",
    "history", "webhooks", "csi_plugins", "csi_snapshots", "run_data", "runs", "upgrade", "named_data",
    "trees", "version_files", "serving", "run_repeats", "member_webhooks",
)  # fmt: skip
"""Modules of `api.routes` whose import registers handlers."""
MAX_FORWARDED: Final = 16 << 10
"""The longest request line from another region, which has added `region=` to the user's line."""
SLICE_SECONDS: Final = 0.0005
"""The interpreter's switch interval: how long a thread that parses a large job may delay other requests."""
POLL_SECONDS: Final = 1.0
"""How often a server checks that it has not fallen behind the Raft log."""
GOODBYE_SECONDS: Final = 1.0
"""How long responses in progress may take when the server stops."""
URL_SAFE: Final = "/!$&'()*+,;=:@"
FRESHNESS: Final = web.AppKey("freshness", Freshness)
CALLERS: Final = web.AppKey("callers", Callers)


def import_routes() -> None:
    """Register the handlers of all routes."""
    for module in ROUTE_MODULES:
        import_module(f"orch.server.api.routes.{module}")


def make_app(server: Server) -> web.Application:
    """The application that serves all routes of one server."""
    import_routes()
    hub_of(server)
    queries = BlockingQueries(server)
    authorizer = authorizer_of(server)
    router = Router((route.methods, route.path, route) for route in offered(ROUTES, authorizer))

    async def handle(request: web.Request) -> web.StreamResponse:
        """Serve one request, and account for it to its caller."""
        caller = _caller_of(authorizer, request)
        if caller.queued and (shed := _shed_repetition(server, caller, request)) is not None:
            return _error_response(request, await server.rpc.admission.shed(*shed))
        namespace = partial(namespace_of, server, authorizer, token_of(request), request.query.get("namespace", ""))
        callers.current.set(visit := Visit(caller, request.method, namespace))
        try:
            return await metered(audited(request), visit.on_step)
        finally:
            visit.release()

    async def audited(request: web.Request) -> web.StreamResponse:
        """Record the request in the audit log, if there is one."""
        entry = None if server.audit is None else audit.AuditEntry(server, request, token_of(request))
        audit.current.set(entry)
        status = None
        try:
            response = await respond(request)
            status = response.status
            if entry is not None and not response.prepared:
                response.headers[audit.REQUEST_ID] = entry.request_id
            return response
        finally:
            if entry is not None:
                entry.finish(403 if entry.awaits_token and status in (None, 101) else status)

    async def respond(request: web.Request) -> web.StreamResponse:
        """Turn errors into plain-text responses with the right status; a bug is logged and never shown."""
        try:
            if isinstance(request.protocol, HTTPConnection) and not request.protocol.has_asked:
                request.protocol.claim(callers.current.get())
            return await _dispatch(server, queries, router, authorizer, request)
        except OrchError as error:
            error.__traceback__ = None  # a frame that names the error would keep the request in a reference cycle
            if isinstance(error, Forbidden) and server.owner_secret and not token_of(request):
                error.args = (f"{error}. {NO_TOKEN}",)
            return _error_response(request, error)
        except web.HTTPException, ConnectionError:
            raise
        except Exception as error:
            log_bug(f"{request.method} {callers.current.get().route}", error)
            return text_response(request, "Internal error: the server's log has the details", {}, 500)

    app = web.Application()
    app[FRESHNESS], app[CALLERS] = Freshness(server), Callers(server.settings, server.rpc.admission)
    app.on_response_prepare.extend((share, audit.record_response))
    app.router.add_route("*", r"/{path:[\s\S]*}", handle)
    return app


def _shed_repetition(server: Server, caller: Caller, request: web.Request) -> tuple[WorkClass, Owner] | None:
    """The class and owner of a request that can be rejected before it is routed, which makes a flood cheaper.

    That needs a waiting request of the caller with the same URL, which has shown the class, and no audit log.
    """
    queued = caller.queued.get((request.method, request.raw_path))
    if queued is None or server.audit is not None or not request.content.is_eof():
        return None
    is_claimed = isinstance(request.protocol, HTTPConnection) and request.protocol.has_asked
    return queued if is_claimed and server.rpc.admission.sheds(*queued) else None


def _error_response(request: web.Request, error: OrchError) -> web.Response:
    reply = error_response(request, error)
    if isinstance(error, HalfRead):
        reply.force_close()
    if isinstance(error, TooManyRequests | Overloaded):
        reply.headers["Retry-After"] = "1"
    if isinstance(error, Overloaded):
        reply.headers[OVERLOAD_HEADER] = error.work
    return reply


async def serve(server: Server, host: str, port: int, *, on_open: Callable[[], None] = lambda: None) -> None:
    """Serve requests until cancelled, or until this server falls behind the others.

    Raises: OSError when the address is in use, UserError for invalid TLS files.
    """
    sys.setswitchinterval(SLICE_SECONDS)
    runner = web.AppRunner(make_app(server), handler_cancellation=True)
    await runner.setup()
    assert runner.server is not None, "a runner that was set up has a server"
    loop = asyncio.get_running_loop()
    limiter = ConnectionLimiter()
    limiter.take_chunks = server.run_data.gateway.take
    new_connection = partial(limiter.visitor, runner.server, loop)
    relays = Relays(server.regions.links.listen)
    options: dict[str, Any] = {"loop": loop, "access_log": None, "max_line_size": MAX_FORWARDED}
    gateway = Gateway(partial(RegionConnection, runner.server, **options))
    background: list[asyncio.Task[None]] = []
    try:
        async with open_port(limiter, new_connection, host, port, files_of(server.settings), relays) as way_in:
            background.append(asyncio.create_task(server.regions.run(gateway.serve)))
            background.append(asyncio.create_task(watch_lag(server.replica.telemetry)))
            background.append(asyncio.create_task(keep_indexes(server)))
            task_connection = partial(TaskConnection, runner.server, loop=loop, access_log=None)
            tasks = partial(loop.connect_accepted_socket, task_connection)
            server.tunnels.entry_points = {TASKS: tasks, CLIENTS: way_in}
            on_open()
            while not server.replica.is_left_behind:
                await asyncio.sleep(POLL_SECONDS)
    finally:
        server.tunnels.entry_points = {}
        hub_of(server).close()
        runner.server.pre_shutdown()  # closes idle connections, on which a client would wait for ever
        await _to_completion(_leave_federation(server, background, relays, gateway))
        await runner.server.shutdown(GOODBYE_SECONDS)
        await runner.cleanup()


async def _leave_federation(server: Server, tasks: list[asyncio.Task[None]], relays: Relays, gateway: Gateway) -> None:
    await relays.close()
    await end_tasks(tasks)
    await server.regions.links.close()
    await gateway.close()


async def _to_completion(cleanup: Coroutine[Any, Any, None]) -> None:
    """Finish a cleanup although `end_tasks` repeats its cancellation."""
    task = asyncio.create_task(cleanup)
    while not task.done():
        with suppress(asyncio.CancelledError):
            await asyncio.wait((task,))
    task.result()


async def _dispatch(
    server: Server, queries: BlockingQueries, router: Router[Route], authorizer: Authorizer | None, request: web.Request
) -> web.StreamResponse:
    path = request.path
    if isinstance(request.protocol, TaskConnection):
        await check_task(server, request.app[FRESHNESS], token_of(request))
    if path in ("/", "/ui"):
        return redirect(request, "/ui/")
    if path == PROOF_PATH and server.owner_secret:
        return web.Response(text=proof_of(server.owner_secret, request.query.get("nonce", "")))
    if is_preflight(request):
        return allow(request)
    check_site(request, is_guarded=authorizer is not None, is_local=is_loopback(server.settings["http_host"]))
    visit = callers.current.get()
    arrival = Arrival(asyncio.get_running_loop().time(), server.replica.store.index)
    if visit.caller.is_paused:
        await visit.first_turn(_declared_work(server, router, request))
    literal = find_literally(router, request)
    place = literal or router.find(path)
    if literal is None and (place is None or "//" in path or "/." in path):
        meant = router.redirect(path)
        if meant is not None:
            return redirect(request, meant)
    region = await _named_region(server, request)
    if region and region in server.regions.peers() and forwarding.is_forwardable(path):
        return await _forward_unread(server, request, region, place)
    if place is None:
        return web.Response(status=404)
    method = _method(request, place)
    route = place.methods.get(method)
    if route is None:
        return text_response(request, "no route has this method and path", {}, 405)
    if region and region not in server.regions.names() and not path.startswith("/ui/"):
        raise server.regions.unknown(region)
    visit.route, query = route.path, make_query(server, request, method, place)
    if (entry := audit.current.get()) is not None:
        query = entry.begin(route, query)
    work = work_of(route, request, query)
    visit.awaited_until = end_of_wait(route, query)
    if request.content.is_eof():  # a client that is still sending must not hold a seat
        await visit.arrive(work, request.raw_path)
    query = await _caught_up(server, authorizer, route, request, query, arrival=arrival)
    key = request.headers.get(KEY_HEADER)
    names.set(Names(key, query.token) if key else None)
    if (origin := origin_of(request)).is_server:
        query, authorizer = replace(query, peer_region=origin.region), None
    elif authorizer is not None and await _is_first_join(server, route):
        authorizer = None
    data = await _screened_body(server, authorizer, route, request, query)
    if route.kind == "raw":
        with visit.caller.waiting():
            return await _serve(server, queries, authorizer, route, request=request, query=query)
    if route.is_json and len(data) <= LONG:
        body = read_short(data)
        query = replace(query, body=body, is_large=is_heavy(body)) if data else query
    else:
        query = replace(query, body=data or None, is_large=len(data) > LONG)
    serve = partial(_serve, server, queries, authorizer, route, request=request, query=query, data=data)
    is_expensive = work is WorkClass.EXPENSIVE or (query.is_large and route.is_json and route.kind == "call")
    await visit.enter(WorkClass.EXPENSIVE if is_expensive and work is WorkClass.WRITE else work)
    return await (visit.expensive(serve) if is_expensive else serve())


def _declared_work(server: Server, router: Router[Route], request: web.Request) -> WorkClass:
    """The class of a request that has not been routed yet."""
    place = router.find(request.path)
    if place is None or (route := place.methods.get(request.method)) is None:
        return WorkClass.READ
    if isinstance(route.work, WorkClass):
        return route.work
    return route.work(make_query(server, request, request.method, place))


async def _named_region(server: Server, request: web.Request) -> str:
    """The request's `region`, which may have just joined through another server."""
    region = request.query.get("region", "")
    if region and region not in server.regions.names():
        await request.app[FRESHNESS].try_to_catch_up()
    return region


async def _caught_up(
    server: Server, authorizer: Authorizer | None, route: Route, request: web.Request, query: Query, *, arrival: Arrival
) -> Query:
    """Bring the state up to date, and look again for a token or an ID that was unknown. Raises: NoLeader."""
    visit = callers.current.get()
    try:
        await request.app[FRESHNESS].catch_up(route, query, arrived=arrival.time)
    except NoLeader:
        if not server.regions.peers():
            raise
        return replace(query, lacks_leader=True)
    if server.replica.store.index == arrival.applied:
        return query
    if visit.caller.is_anonymous:
        visit.caller = _caller_of(authorizer, request)
    return replace(query, path=resolved(server.state(), request, query.path))


async def _screened_body(
    server: Server, authorizer: Authorizer | None, route: Route, request: web.Request, query: Query
) -> bytes:
    """The body, which is read only if the caller may use the route. Raises: Forbidden, BadRequest, TooManyRequests."""
    if route.kind == "raw" or query.method == "GET" or not request.body_exists:
        return b""
    if authorizer is not None and not forwarding.may_leave(server, route.path):
        if query.lacks_leader and route.needs is not PUBLIC:
            raise NoLeader
        await authorizer.screen(route, query)
    is_public = authorizer is not None and route.needs is PUBLIC
    return await read_bytes(request, MAX_PUBLIC_BODY if is_public else MAX_BODY)


async def _serve(
    server: Server,
    queries: BlockingQueries,
    authorizer: Authorizer | None,
    route: Route,
    *,
    request: web.Request,
    query: Query,
    data: bytes = b"",
) -> web.StreamResponse:
    """Authorize a request whose body has arrived, and have its handler or another region serve it."""
    if route.is_json and len(data) > LONG:
        query = replace(query, body=await decoded(data, MAX_MAP_ENTRIES.of(server.settings)))
    if (caller := callers.current.get().caller).is_paused:
        await caller.turn(is_urgent=work_of(route, request, query) <= WorkClass.OPERATOR)
    if (entry := audit.current.get()) is not None:
        entry.start()
    if (forwarded := await forwarding.by_content(server, request, route.path, query, data)) is not None:
        if entry is not None:
            entry.forward(route, query)
        return forwarded
    if query.lacks_leader:
        raise NoLeader
    plain = route
    if authorizer is not None:
        route, query = await authorizer.admit(route, query)
    if query.method == "DELETE":
        await forwarding.check_unused(server, route.path, query)
    if route.kind == "read":
        route = await with_history(server, authorizer, plain, route, query)
        return await serve_read(server, queries, route, request, query)
    if route.kind == "call":
        with _hiding_unlisted(query):
            reply = await route.handler(server, query)
        if entry is not None:
            entry.note_response(reply.body if isinstance(reply, ApiResponse) else reply)
        return call_response(request, reply)
    with _hiding_unlisted(query):
        result: web.StreamResponse = await route.handler(server, query, request)
    return result


@contextmanager
def _hiding_unlisted(query: Query) -> Iterator[None]:
    """A write that is rejected at a limit names jobs and data versions only to a caller who may list them."""
    try:
        yield
    except OrchError as error:
        if LARGEST in str(error):
            acl = query.principal.acl
            if not (acl.allows(query.namespace, "list-jobs") and acl.allows(query.namespace, "read-job")):
                error.args = (without_note(str(error)),)
        raise


def _method(request: web.Request, place: Place[Route]) -> str:
    """The effective method: some paths treat every method as GET."""
    reader = place.methods.get("GET")
    if request.method == "OPTIONS" and is_shared(request.path):
        return "GET"
    ignores_method = request.method not in place.methods and reader is not None and reader.path in IGNORES_METHOD
    return "GET" if ignores_method else request.method


def redirect(request: web.Request, path: str) -> web.Response:
    """Redirect to another path with the same method and parameters."""
    parameters = quote(request.rel_url.raw_query_string, safe=f"{URL_SAFE}%?[]", errors="replace")
    target = quote(path, safe=URL_SAFE, errors="replace") + (f"?{parameters}" if parameters else "")
    if request.method not in ("GET", "HEAD"):
        return web.Response(status=307, headers={"Location": target})
    headers = {"Location": target, "Content-Type": "text/html; charset=utf-8"}
    return web.Response(
        status=307, headers=headers, body=f'<a href="{escape(target)}">Temporary Redirect</a>.\n\n'.encode()
    )


async def _forward_unread(
    server: Server, request: web.Request, region: str, place: Place[Route] | None
) -> web.StreamResponse:
    """Forward a request that names another region, whether or not this version knows its route."""
    route = None if place is None else place.methods.get(_method(request, place))
    if place is not None and route is not None and (entry := audit.current.get()) is not None:
        entry.forward(route, entry.begin(route, make_query(server, request, _method(request, place), place)))
    is_small = not request.body_exists or (request.content_length or CHUNK + 1) <= CHUNK
    body = await read_bytes(request) if is_small else None
    if (entry := audit.current.get()) is not None:
        entry.start()
    with callers.current.get().caller.waiting():
        return await forwarding.forward(server, request, region, body=body)


async def _is_first_join(server: Server, route: Route) -> bool:
    """Whether a region without any ACL token is asked to join: its tokens will come from the region that it joins.

    Any caller could bootstrap such a region, so this grants nothing more. A cluster's owner has a token.
    """
    if route.path != "/v1/agent/join" or server.owner_secret or server.state().acl_bootstrap_index():
        return False
    await server.replica.read_barrier()
    return not server.state().acl_bootstrap_index()


# --- requests --------------------------------------------------------------------------------------------------------


def make_query(server: Server, request: web.Request, method: str, place: Place[Route]) -> Query:
    """The `Query` that handlers receive, still without its body."""
    lists: dict[str, list[str]] = {}
    for name, value in request.query.items():
        lists.setdefault(name, []).append(value)
    return Query(
        path=resolved(server.state(), request, place.parts),
        values={name: values[0] for name, values in lists.items()},
        lists={name: tuple(values) for name, values in lists.items()},
        token=token_of(request),
        method=method,
        secrets=server.secrets,
        plugin_secrets=_plugin_secrets(request),
    )


def _caller_of(authorizer: Authorizer | None, request: web.Request) -> Caller:
    known, origin, has_acl = request.app[CALLERS], origin_of(request), authorizer is not None
    if origin.is_server:
        return known.named(f'region "{origin.region}"', is_anonymous=False, has_acl=False)
    if authorizer is not None and (accessor := authorizer.accessor(token_of(request))):
        return known.named(f"the token {accessor}", is_anonymous=False, has_acl=True)
    return known.named(f"the address {audit.remote_of(request)}", is_anonymous=has_acl, has_acl=has_acl)


def _plugin_secrets(request: web.Request) -> Mapping[str, str]:
    """Secrets for a CSI plugin, for requests without a body: `name=value,name=value`."""
    pairs = (pair.partition("=") for pair in request.headers.get("X-Nomad-CSI-Secrets", "").split(",") if pair)
    return {name.strip(): value for name, _, value in pairs}


def token_of(request: web.Request) -> str:
    """The request's ACL token; empty if there is none."""
    scheme, _, bearer = request.headers.get("Authorization", "").partition(" ")
    return (request.headers.get("X-Nomad-Token") or (bearer if scheme.lower() == "bearer" else "")).strip()
