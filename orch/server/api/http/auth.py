"""Authentication and authorization of requests when ACLs are enabled.

A blocking query re-checks its token each time it reads the state. A stream re-checks its token periodically, and is
closed when the token has expired or lost the permission.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, final

from aiohttp import web

from orch.common.stalls import metered
from orch.core.acl.acl import ACL
from orch.core.acl.denials import DENIED, require
from orch.core.acl.principals import Expired, Principal, is_on, principal_of_claims, principal_of_secret
from orch.core.acl.run_owners import acting_for_owner, owner_token
from orch.core.acl.visible import state_for
from orch.core.operations.parent_runs import CallingTask
from orch.core.state.snapshot import Snapshot
from orch.model.errors import ACLDisabled, BadRequest, Forbidden, NotFound, Unauthorized, UserError
from orch.model.levels import CHILDREN_LEVEL, FINALIZE
from orch.model.runs.kinds import has_result
from orch.server.api.http import audit, callers
from orch.server.api.http.freshness import Freshness
from orch.server.api.http.permissions import PUBLIC, SELF, is_own_job
from orch.server.api.http.query import Query
from orch.server.api.http.routes import Call, Found, Raw, Route
from orch.server.api.http.run_scopes import SCOPES
from orch.server.server import Server

RECHECK_SECONDS: Final = 1.0
"""How often a stream's token is re-checked."""
LATE_SECONDS: Final = 10.0
"""How long a WebSocket client may take to send its token."""
ON: Final = ("acl", "auth_methods", "login")
OFF: Final = ("unsupported",)
"""Route modules: those in `ON` need ACLs enabled; the `/v1/acl/` routes of `OFF` exist only with ACLs disabled."""
NO_TOKEN: Final = "No token was sent: `orch context env` prints the variables for curl, nomad and Terraform"
NO_CHILD: Final = "a run reads and changes only the jobs that it has started"
NO_OWNER: Final = f"only a run that was submitted after `{FINALIZE}` can start and read other runs"
NOBODY: Final = Principal(ACL())


def authorizer_of(server: Server) -> Authorizer | None:
    """A server's authorizer; None when ACLs are disabled."""
    return Authorizer(server) if is_on(server.settings) else None


def offered(routes: Iterable[Route], gate: Authorizer | None) -> Iterator[Route]:
    """The routes of a server. When ACLs are disabled, the ACL routes respond with an error that says so."""
    known = tuple(routes)
    absent = {route.path for route in known if _module(route) in OFF}
    for route in known:
        if _module(route) in ON and gate is None:
            if route.path not in absent:
                yield replace(route, kind="call", handler=_disabled(route))
        elif gate is None or not (_module(route) in OFF and route.path.startswith("/v1/acl/")):
            yield route


def _module(route: Route) -> str:
    return str(route.handler.__module__).rpartition(".")[2]


def _disabled(route: Route) -> Call:
    """The handler of an ACL route while ACLs are disabled. Only the bootstrap needs no body."""

    async def respond(server: Server, query: Query) -> Any:
        if query.body is None and route.takes is not None and route.path != "/v1/acl/bootstrap":
            raise BadRequest("the request needs a JSON body")
        raise ACLDisabled("ACL support disabled")

    return respond


async def check_task(server: Server, freshness: Freshness, token: str) -> None:
    """Task API requests need a token even when ACLs are disabled. Raises: Unauthorized, Forbidden, Expired."""
    if not token:
        raise Unauthorized("Unauthorized")
    authorizer = Authorizer(server)
    if not authorizer.accessor(token):
        await freshness.try_to_catch_up()
        authorizer.principal(server.state(), token)


def calling_task(server: Server, query: Query) -> CallingTask | None:
    """The task that has sent a write, also when ACLs are disabled; None for any other caller."""
    state = server.state()
    principal = query.principal
    if query.token and not is_on(server.settings):
        with suppress(UserError):  # without ACLs, a token need not be valid
            principal = Authorizer(server).principal(state, query.token)
    if not principal.alloc_id or state.level < CHILDREN_LEVEL:
        return None
    return CallingTask(principal.alloc_id, acts_for_owner=principal.run is not None)


@final
class Authorizer:
    """Admits permitted requests, and passes the caller to their handlers."""

    def __init__(self, server: Server) -> None:
        self._server = server

    def principal(self, state: Snapshot, token: str) -> Principal:
        """The caller with this token secret or workload identity. Raises: Forbidden, Expired."""
        if token.count(".") == 2:
            return principal_of_claims(state, self._server.secrets.claims(token, state))
        return principal_of_secret(state, token, self._server.clock.now(), self._server.owner_secret)

    def accessor(self, token: str) -> str:
        """The name of a valid token; empty for any other."""
        try:
            return self.principal(self._server.state(), token).accessor if token else ""
        except UserError:
            return ""

    async def screen(self, route: Route, query: Query) -> None:
        """Check what can be checked before the request's body is read. Raises: Forbidden."""
        if route.needs is not PUBLIC:
            await self._check(route, query)

    async def admit(self, route: Route, query: Query) -> tuple[Route, Query]:
        """The route and query to continue with. Raises: Forbidden."""
        need = route.needs
        if need is PUBLIC:
            return route, replace(query, principal=NOBODY)
        if route.kind == "read":
            return replace(route, handler=self._reader(route)), query
        is_late = need.is_late and query.text("ws_handshake") == "true" and not query.token
        if not is_late:
            query = replace(query, principal=await self._check(route, query))
        elif (entry := audit.current.get()) is not None:
            entry.awaits_token = True
        if route.kind == "raw":
            return replace(route, handler=self._stream(route, is_late=is_late)), query
        return route, query

    def allowed(self, route: Route, state: Snapshot, query: Query) -> Principal:
        """The caller. Raises: Forbidden if the caller lacks the permission."""
        need = route.needs
        try:
            principal = self.principal(state, query.token)
        except Expired as error:
            if need is SELF:
                raise
            raise Forbidden(DENIED) from error
        if (entry := audit.current.get()) is not None:
            entry.identify(principal)
        if principal.alloc_id:
            principal = self._for_owner(route, state, query, principal) or principal
        require(lambda acl: need.check(acl, state, query), principal.acl, lambda: query.namespace)
        return principal

    def _for_owner(self, route: Route, state: Snapshot, query: Query, task: Principal) -> Principal | None:
        """The task with the rights of its run's owner; None if the task's own rights decide. Raises: Forbidden."""
        scope = SCOPES.get((query.method, route.path))
        if scope is None:
            return None
        has_own_rights = is_own_job(task.acl, query) or task.acl.grants_anything()
        if has_own_rights and route.needs.check(task.acl, state, query):
            return None
        alloc = state.alloc(task.alloc_id)
        run = None if alloc is None else state.job_of(alloc)
        if run is None or not has_result(run):
            return None
        if not run.owner_accessor:
            raise Forbidden(f"{DENIED}: {NO_OWNER}")
        if not scope(state, query, run):
            raise Forbidden(f"{DENIED}: {NO_CHILD}")
        token = owner_token(state, run, self._server.clock.now(), self._server.owner_secret)
        return acting_for_owner(state, task, run, token)

    async def _check(self, route: Route, query: Query) -> Principal:
        server, need = self._server, route.needs
        if need.finds is not None and not server.replica.is_leader and need.finds(server.state(), query) is None:
            await server.replica.read_barrier()  # the leader may already have the object
        return self.allowed(route, server.state(), query)

    def _reader(self, route: Route) -> Any:
        def read(state: Snapshot, query: Query) -> Found:
            principal = self.allowed(route, state, query)
            view = state_for(state, principal, route.needs.shows)
            found: Found = route.handler(view, replace(query, principal=principal))
            return found

        return read

    def _stream(self, route: Route, *, is_late: bool) -> Raw:
        async def stream(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
            shown = _Shown(self, route, query, is_late=is_late)
            query = replace(query, present=shown.present if is_late else None)
            working = asyncio.ensure_future(_metered(route.handler, server, query, request))
            watching = asyncio.ensure_future(shown.until_refused())
            try:
                await asyncio.wait((working, watching), return_when=asyncio.FIRST_COMPLETED)
                if working.done():
                    return await working
                if request.transport is not None:
                    request.transport.abort()
                raise ConnectionError("the token is no longer authorized for this stream")
            finally:
                working.cancel()
                watching.cancel()
                await asyncio.gather(working, watching, return_exceptions=True)

        return stream


async def _metered(handler: Any, server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    response: web.StreamResponse = await metered(handler(server, query, request), callers.current.get().on_step)
    return response


@final
class _Shown:
    """The token of one stream."""

    def __init__(self, authorizer: Authorizer, route: Route, query: Query, *, is_late: bool) -> None:
        self._authorizer = authorizer
        self._route = route
        self._query = query
        self._is_missing = is_late

    def present(self, message: str) -> None:
        """Take the token from the first message of a websocket. Raises: Forbidden."""
        try:
            token = str(json.loads(message).get("auth_token") or "")
        except ValueError, AttributeError:
            token = ""
        self._query = replace(self._query, token=token)
        self._authorizer.allowed(self._route, self._authorizer._server.state(), self._query)
        self._is_missing = False
        if (entry := audit.current.get()) is not None:
            entry.finish(101)

    async def until_refused(self) -> None:
        """Return when the token loses access to this stream, or was never sent."""
        if self._is_missing:
            await asyncio.sleep(LATE_SECONDS)
        while not self._is_missing:
            await asyncio.sleep(RECHECK_SECONDS)
            try:
                principal = self._authorizer.allowed(self._route, self._authorizer._server.state(), self._query)
            except Forbidden, NotFound:
                return
            if self._route.needs.is_exact and principal.acl is not self._query.principal.acl:
                return
