"""Takes each request: finds its endpoint, checks its token, admits the request, and chooses a replica."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from contextlib import closing
from functools import partial
from typing import cast, final

from aiohttp import web
from msgspec.structs import replace

from orch.core.serving.http_rules import affinity_key, offered_secrets, split_target
from orch.core.serving.seats import SEATS, Seats, seats_for
from orch.model.serving.endpoint_load import Load
from orch.model.serving.endpoints import HEALTH_PATH, token_digest
from orch.model.serving.routes import Update
from orch.server.api.connections.turn_budget import turn_budget
from orch.server.serving.ingress.browsers import allow_origin, is_navigation, preflight, site_problem
from orch.server.serving.ingress.connections import Connection, Connections
from orch.server.serving.ingress.endpoint import Call, Endpoint
from orch.server.serving.ingress.forwarding import Exchange, Written
from orch.server.serving.ingress.headers import Passage
from orch.server.serving.ingress.rejection import Rejection, too_large
from orch.server.serving.ingress.relays import BUFFER_BYTES, NotSent, Replica
from orch.server.serving.ingress.uploads import READ_AHEAD_BYTES, Upload
from orch.server.serving.ingress.websockets import Tunnel, is_websocket


@final
class Front:
    """The HTTP server of an ingress, with the routes of all endpoints.

    `has_news` is set when a request has found its endpoint asleep, so that the load is reported at once.
    """

    def __init__(self, *, needs_token: bool, is_local: bool = True, own_host: str = "") -> None:
        self.endpoints: dict[str, Endpoint] = {}
        self.has_news = asyncio.Event()
        self.is_retiring = False
        self.seats, self.read_ahead = Seats(SEATS), Seats(READ_AHEAD_BYTES)
        self.connections = Connections(web.Server(self._handle, handler_cancellation=True))
        self._needs_token = needs_token
        self._site_problem = partial(site_problem, is_local=is_local, own_host=own_host)
        self._closing: set[asyncio.Task[None]] = set()
        self._budget = turn_budget()

    def apply(self, update: Update) -> None:
        """Take new routes. A removed endpoint finishes its open requests, and rejects the waiting ones."""
        removed: Iterable[str] = update.removed
        if update.is_whole:
            removed = self.endpoints.keys() - {route.path for route in update.routes}
        for endpoint in filter(None, (self.endpoints.pop(path, None) for path in removed)):
            endpoint.update(replace(endpoint.route, is_stopped=True, targets=()))
        for route in update.routes:
            if route.path in self.endpoints:
                self.endpoints[route.path].update(route)
            else:
                self.endpoints[route.path] = Endpoint(route, self.has_news.set, self._retire)

    def _retire(self, replica: Replica) -> None:
        task = asyncio.create_task(replica.close())
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)

    async def close(self) -> None:
        """Remove all routes, and wait for the open requests."""
        self.apply(Update(is_whole=True))
        await asyncio.gather(*self._closing)

    def take_loads(self) -> dict[str, Load]:
        return {path: load for path, endpoint in self.endpoints.items() if (load := endpoint.take_load()) is not None}

    def count_ready(self) -> dict[str, int]:
        return {path: endpoint.dispatcher.ready for path, endpoint in self.endpoints.items() if endpoint.replicas}

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.transport is None:
            raise ConnectionResetError("the caller has left")
        connection = cast(Connection, request.protocol)
        connection.begin_request()
        try:
            response = await self._route(request, connection)
        finally:
            connection.end_request()
        if self._is_last(request):
            response.force_close()
        return response

    def _is_last(self, request: web.BaseRequest) -> bool:
        """Whether the connection must close after the response. An unread body would pass for the next request."""
        return self.is_retiring or not request.content.is_eof()

    async def _route(self, request: web.BaseRequest, connection: Connection) -> web.StreamResponse:
        prefix, has_slash, rest = split_target(request.raw_path)
        endpoint = self.endpoints.get(prefix)
        if not self._needs_token and (problem := self._site_problem(request, endpoint and endpoint.route)):
            await self._budget.turn("")
            return Rejection(403, problem).response()
        secret = self._valid_secret(request, endpoint)
        if endpoint is None or secret is None:
            await self._budget.turn("")
            return self._without_access(request, endpoint)
        if (response := preflight(request, endpoint.route)) is not None:
            return response
        if not has_slash and is_navigation(request):  # or the page's relative links would lose the endpoint's name
            return web.Response(status=307, headers={"Location": f"{prefix}/{rest}"})
        passage = Passage(request, endpoint.route, f"/{rest}", secret, partial(self._is_endpoint, prefix))
        digest = secret and token_digest(secret)
        caller = affinity_key(digest, request.headers.get("X-Forwarded-For", ""), request.remote or "")
        call = Call(time.monotonic(), caller, digest=digest, abort=connection.cut)
        endpoint.dispatcher.begin(call, call.began)
        try:
            return await self._seat(passage, endpoint, call)
        except Rejection as rejection:
            if call.status:  # the body has failed after the response began
                connection.cut()
                return Written(keeps_connection=False)
            await self._budget.turn(prefix)
            call.responds(rejection.status)
            response = rejection.response()
            allow_origin(request, endpoint.route, into=response.headers)
            return response
        finally:
            endpoint.dispatcher.end(call, time.monotonic())

    def _valid_secret(self, request: web.BaseRequest, endpoint: Endpoint | None) -> str | None:
        """The request's token for this endpoint; None if there is none, and empty without ACLs."""
        if not self._needs_token:
            return ""
        digests = endpoint.route.digests if endpoint else frozenset()
        return next((secret for secret in _secrets(request) if token_digest(secret) in digests), None)

    def _without_access(self, request: web.BaseRequest, endpoint: Endpoint | None) -> web.Response:
        """Respond to a caller without a token, who learns of no endpoint unless that endpoint allows its origin."""
        if request.raw_path.partition("?")[0] == HEALTH_PATH:
            return Rejection(503, "the ingress is stopping").response() if self.is_retiring else web.Response(text="ok")
        if not self._needs_token:
            return Rejection(404, "no endpoint has this URL: `orch endpoint list` shows the URLs").response()
        if endpoint and (response := preflight(request, endpoint.route)) is not None:
            return response
        offered = _secrets(request)
        problem = "the token is not valid for this URL" if offered else "send the header `Authorization: Bearer TOKEN`"
        response = Rejection(401, f"{problem}; `orch endpoint token NAME` creates a token").response()
        if endpoint:
            allow_origin(request, endpoint.route, into=response.headers)
        return response

    def _is_endpoint(self, own_prefix: str, path: str) -> bool:
        """Whether a redirect's path is an endpoint's. With ACLs, a program learns nothing of other namespaces."""
        prefix = split_target(path).prefix
        is_visible = not self._needs_token or prefix.rpartition("/")[0] == own_prefix.rpartition("/")[0]
        return is_visible and prefix in self.endpoints

    async def _seat(self, passage: Passage, endpoint: Endpoint, call: Call) -> web.StreamResponse:
        request, path = passage.request, passage.route.path
        seats = seats_for(request.content_length, BUFFER_BYTES, has_body=request.body_exists)
        if not self.seats.take(path, seats):
            raise Rejection(503, "the endpoint has used up its share of this ingress's open requests")
        try:
            if is_websocket(request):
                return await self._deliver(Tunnel(passage, call), endpoint, call)
            return await self._exchange(passage, endpoint, call)
        finally:
            self.seats.release(path, seats)

    async def _exchange(self, passage: Passage, endpoint: Endpoint, call: Call) -> web.StreamResponse:
        request, route = passage.request, passage.route
        is_last = partial(self._is_last, request)
        is_whole = request.content.is_eof()
        body = request.content.read_nowait() if is_whole and request.body_exists else b""
        if max(request.content_length or 0, len(body)) > route.max_request_bytes:
            raise too_large(route.max_request_bytes)
        if is_whole:
            return await self._deliver(Exchange(passage, call, body, is_last), endpoint, call)
        cast(Connection, request.protocol).watch_body(request)
        with closing(Upload(request, route, self.read_ahead)) as upload:
            try:
                async with asyncio.TaskGroup() as tasks:  # an invalid body also ends the wait for a replica
                    reading = tasks.create_task(upload.read())
                    response = await self._deliver(Exchange(passage, call, upload, is_last), endpoint, call)
                    reading.cancel()
            except ExceptionGroup as errors:
                raise errors.exceptions[0] from None
        return response

    async def _deliver(self, exchange: Exchange | Tunnel, endpoint: Endpoint, call: Call) -> web.StreamResponse:
        """Try replicas until one has got the request. A request that was sent is never repeated."""
        while True:
            replica = await endpoint.acquire(call)
            try:
                await self._budget.turn(endpoint.route.path)
                return await exchange.send(replica)
            except NotSent:
                replica.set_ready(False)  # until its relay says otherwise
            finally:
                endpoint.release(replica)


def _secrets(request: web.BaseRequest) -> list[str]:
    return offered_secrets(request.headers.get("Authorization", ""), request.headers.get("x-api-key", ""))
