"""How handlers declare their routes.

    @read("/v1/jobs", needs=spaces("list-jobs"))
    def list_jobs(state: Snapshot, query: Query) -> Found: ...          # pure; repeated by a blocking query

    @call("/v1/jobs", needs=somewhere("submit-job"))                    # PUT and POST, unless `methods` is given
    async def register(server: Server, query: Query) -> JobRegisterResponse: ...

    @raw("GET", "/v1/event/stream", needs=EVENTS)
    async def stream(server: Server, query: Query, request: web.Request) -> web.StreamResponse: ...

Every route `needs` a permission (`permissions.py`). Its `work` is its class under overload (`model/work.py`).
By default a GET is a read, another call is a write, and a raw route waits.
A public handler also declares what it `gives` (its response type; None: no body), what it `takes` (its body's record)
and its `params`. The OpenAPI document is generated from these, and omits handlers without `gives`. A call that
returns a typed dict, such as the response of an operation, gives that type.

In a path, `{name}` is one segment, possibly empty, and `{name:.*}` is any remainder, slashes included. Of the matching
paths, the path with the most fixed text wins, whatever the order of registration: `/v1/job/{job_id:.*}/summary` before
`/v1/job/{job_id:.*}`. `a%2Fb` and `a/b` are the same job, but only `a%2Fsummary` is the job `a/summary`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any, Final, TypeAlias, get_type_hints, is_typeddict

from aiohttp import web

from orch.core.operations.base import Operation, R
from orch.core.operations.sizes import check_size
from orch.core.state.snapshot import Snapshot
from orch.model.errors import BadRequest, Forbidden, PreconditionFailed, UserError
from orch.model.record import Record
from orch.model.work import WorkClass
from orch.server.api.http.idempotency import name_of
from orch.server.api.http.permissions import Need
from orch.server.api.http.query import Query, Rejected
from orch.server.server import Server


@dataclass(frozen=True, slots=True)
class Found:
    """The result of a read.

    `index` is the last change of the data that was read; blocking queries wait for it to grow. `body` may be a function
    without parameters, which is called only for the response that is sent. Lists give a `pagination.Page`, and long
    work its `Steps` or a coroutine. `missing` is the message of a 404, which still has an index, so that a query can
    block until the object exists. `is_bare`: the state was not read, so there is no index, and a body of None is sent
    as empty.
    """

    body: Any = None
    index: int = 0
    headers: Mapping[str, str] = field(default_factory=dict)
    missing: str = ""
    is_bare: bool = False
    more_fields: Callable[[Server], Awaitable[Mapping[str, object]]] | None = None
    """Gives the body's fields that are not in the state."""


@dataclass(frozen=True, slots=True)
class ApiResponse:
    """A call's result when plain data is not enough. `indexed`: the body's `Index` is also sent as a header."""

    body: Any = None
    status: int = 200
    headers: Mapping[str, str] = field(default_factory=dict)
    indexed: bool = True


ANY_METHOD: Final = ("GET", "PUT", "POST", "DELETE", "PATCH")
Params: TypeAlias = Mapping[str, Any]
"""Parameters of a request by name, with their types."""
IGNORES_METHOD: Final = frozenset(
    {f"/v1/job/{{job_id:.*}}/{what}" for what in ("versions", "submission", "summary", "action")}
    | {f"/v1/client/allocation/{{alloc_id}}/{what}" for what in ("stats", "checks", "exec", "snapshot", "gc")}
    | {"/v1/client/fs/ls/{alloc_id}", "/v1/client/fs/{verb}/{alloc_id}", "/v1/allocation/{alloc_id}/checks"}
    | {"/v1/client/stats", "/v1/client/gc", "/v1/agent/monitor/export", "/v1/agent/pprof/{profile}"}
    | {"/v1/volumes/claims"}
)
"""Paths that treat every method as GET, as Nomad's clients may expect."""
STARTS_AT_ZERO: Final = frozenset(
    {f"/v1/job/{{job_id:.*}}{what}" for what in ("", "/summary", "/versions", "/submission", "/services")}
    | {f"/v1/job/{{job_id:.*}}/{what}" for what in ("allocations", "evaluations", "deployments", "deployment")}
    | {"/v1/jobs", "/v1/jobs/statuses", "/v1/node/pool/{name}/jobs", "/v1/nodes", "/v1/node/{node_id}"}
    | {"/v1/allocations", "/v1/allocation/{alloc_id}", "/v1/allocation/{alloc_id}/services"}
    | {"/v1/evaluations", "/v1/evaluations/count", "/v1/evaluation/{eval_id}", "/v1/evaluation/{eval_id}/allocations"}
    | {"/v1/deployments", "/v1/deployment/{deployment_id}", "/v1/deployment/allocations/{deployment_id}"}
    | {"/v1/volumes", "/v1/volume/csi/{volume_id}", "/v1/plugins", "/v1/plugin/csi/{plugin_id}"}
    | {"/v1/acl/policy/{name}", "/v1/acl/role/{id}", "/v1/acl/role/name/{name}"}
    | {"/v1/acl/auth-method/{name}", "/v1/acl/binding-rule/{id}", "/v1/search", "/v1/search/fuzzy"}
)
"""Reads whose index is 0 until their table is first written, as in Nomad. All other reads give at least 1."""
PAGED: Final[Params] = {"filter": str, "per_page": int, "next_token": str, "reverse": bool}
"""The parameters of paginated lists."""


Work: TypeAlias = WorkClass | Callable[[Query], WorkClass]
"""A route's class, or a function that reads the class from a request without its body."""


class Undocumented:
    """The response type of a route that is not part of the documented API."""


Read: TypeAlias = Callable[[Snapshot, Query], Found]
Call: TypeAlias = Callable[[Server, Query], Awaitable[Any]]
Raw: TypeAlias = Callable[[Server, Query, web.Request], Awaitable[web.StreamResponse]]


@dataclass(frozen=True, slots=True)
class Route:
    """One handler: `kind` is `read`, `call` or `raw`, and says how it is called."""

    kind: str
    methods: tuple[str, ...]
    path: str
    handler: Any
    needs: Need
    is_json: bool = True
    gives: Any = Undocumented
    takes: type[Record] | None = None
    params: Params = field(default_factory=dict)
    work: Work = WorkClass.WAITING


ROUTES: Final[list[Route]] = []


def read(
    *paths: str,
    methods: tuple[str, ...] = ("GET",),
    needs: Need,
    gives: Any = Undocumented,
    takes: type[Record] | None = None,
    params: Params = MappingProxyType({}),
    work: Work = WorkClass.READ,
) -> Callable[[Read], Read]:
    """Declare a read of the state on these paths."""

    def register(function: Read) -> Read:
        ROUTES.extend(Route("read", methods, path, function, needs, True, gives, takes, params, work) for path in paths)
        return function

    return register


def call(
    *paths: str,
    methods: tuple[str, ...] = ("PUT", "POST"),
    needs: Need,
    is_json: bool = True,
    gives: Any = Undocumented,
    takes: type[Record] | None = None,
    params: Params = MappingProxyType({}),
    work: Work | None = None,
) -> Callable[[Call], Call]:
    """Declare an action, or a query that the state cannot serve. PUT and POST are nearly always equivalent.

    `is_json`: decode the body as JSON; otherwise `query.body` holds its bytes.
    """
    if work is None:
        work = WorkClass.READ if methods == ("GET",) else WorkClass.WRITE

    def register(function: Call) -> Call:
        response = _returned(function) if gives is Undocumented else gives
        ROUTES.extend(
            Route("call", methods, path, function, needs, is_json, response, takes, params, work) for path in paths
        )
        return function

    return register


def _returned(handler: Call) -> Any:
    """The response type of a handler that returns its body as a typed dict."""
    kind = get_type_hints(handler)["return"]
    return kind if is_typeddict(kind) else Undocumented


def raw(
    method: str, *paths: str, needs: Need, gives: Any = Undocumented, params: Params = MappingProxyType({})
) -> Callable[[Raw], Raw]:
    """Declare a stream, a file or a WebSocket. The body is not read: `query.body` is None."""

    def register(function: Raw) -> Raw:
        ROUTES.extend(Route("raw", (method,), path, function, needs, False, gives, None, params) for path in paths)
        return function

    return register


async def ask(server: Server, request: Operation[R]) -> R:
    """Have the leader execute an operation of `core/operations/`.

    Raises: BadRequest, Forbidden and PreconditionFailed unchanged; any other rejection has status 500, as in Nomad.
    """
    check_size(request)
    try:
        return await server.execute(request, request_id=name_of(request.NAME))
    except BadRequest, Forbidden, PreconditionFailed:
        raise
    except UserError as error:
        raise Rejected(str(error)) from error
