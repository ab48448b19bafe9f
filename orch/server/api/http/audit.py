"""Which HTTP requests the audit log records, and what it records about them.

An entry is built from a fixed list of identifiers, never from a whole body, header or query string, so no secret can
reach the log. It has only the parameters and fields that the handler read, and is written before the first byte of the
response.
"""

from __future__ import annotations

import json
import uuid
from collections.abc import Iterator, Mapping
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import replace
from typing import Any, Final, final

from aiohttp import web
from msgspec.structs import astuple

from orch.common.storage.audit_log import outcome_of
from orch.core.acl.principals import Principal
from orch.core.acl.redaction import REDACTED
from orch.model.errors import BadRequest
from orch.model.record import Record
from orch.server.api.connections.connection_limits import origin_of
from orch.server.api.http import callers
from orch.server.api.http.query import Query
from orch.server.api.http.routes import Route
from orch.server.server import Server

REQUEST_ID: Final = "X-Request-Id"
WRITE, EXEC, SECRET_READ, DENIAL = "write", "exec", "secret-read", "denial"
JOB: Final = "/v1/job/{job_id:.*}"
ALLOC: Final = "/v1/client/allocation/{alloc_id}"
KINDS: Final[Mapping[str, str]] = {
    **dict.fromkeys((f"GET {ALLOC}/exec", f"GET {JOB}/action"), EXEC),
    f"GET {ALLOC}/port-forward": "port-forward",
    **dict.fromkeys((f"GET {ALLOC}/gc", "GET /v1/client/gc"), WRITE),
    **dict.fromkeys(
        ("GET /v1/var/{path:.*}", "GET /v1/acl/token/{accessor_id}", "GET /v1/operator/snapshot",
         f"GET {ALLOC}/snapshot", "GET /v1/client/fs/{verb}/{alloc_id}", "GET /v1/blob/{name}", "GET /v1/calls",
         "GET /v1/ui/gang-log", "GET /v1/run-data/describe", "GET /v1/run-data/blob/{name}", "GET /v1/run-data/access",
         "GET /v1/tree/file", "GET /v1/runs/output"),
        SECRET_READ,
    ),
    **dict.fromkeys(
        (f"PUT {JOB}/plan", "PUT /v1/validate/job", "PUT /v1/jobs/parse", "PUT /v1/client/fs/ls/{alloc_id}"), ""
    ),
}  # fmt: skip
"""Routes whose method does not tell their kind. Otherwise a GET is not recorded, and any other method is a write."""
PARAMETERS: Final = (
    "namespace",
    "region",
    "job",
    "task",
    "port",
    "action",
    "allocID",
    "node_id",
    "path",
    "purge",
    "id",
    "node",
    "snapshot_id",
)
BODY_FIELDS: Final = (
    "Job.ID", "Job.Namespace", "Name", "Namespace", "NodeID", "AuthMethodName", "Volume.Name", "Volume.Namespace",
)  # fmt: skip
RESPONSE_FIELDS: Final = ("AccessorID", "Token.AccessorID", "DispatchedJobID", "EvalID", "Volume.ID", "Key.KeyID", "ID")
MAX_TEXT: Final = 256
MAX_MINOR_TEXT: Final = 128
"""Bytes of a value in the line of a request that had no effect."""
START_LOGIN: Final = "/v1/acl/oidc/auth-url"
"""The only audited request that succeeds without credentials."""

current: Final[ContextVar[AuditEntry | None]] = ContextVar("audit entry", default=None)
"""The entry of the request that is being served; None when auditing is disabled."""


def kind_of(route: Route, method: str) -> str:
    """How a permitted request is recorded; empty if it is not."""
    method = {"POST": "PUT", "OPTIONS": "GET"}.get(method, method)
    return KINDS.get(f"{method} {route.path}", "" if method == "GET" or route.kind == "read" else WRITE)


@final
class AuditEntry:
    """Collects the facts about one request, and writes at most one line."""

    def __init__(self, server: Server, request: web.Request, token: str) -> None:
        assert server.audit is not None, "entries exist only when auditing is enabled"
        self.request_id = str(uuid.uuid4())
        self.awaits_token = False
        """A websocket whose token follows the handshake: the handshake's status says nothing yet."""
        self._server, self._log, self._request, self._token = server, server.audit, request, token
        self._kind = self._accessor = self._route = ""
        self._path: Mapping[str, str] = {}
        self._parameters: dict[str, str] = {}
        self._object: dict[str, str] = {}
        self._is_written = self._is_started = False

    def begin(self, route: Route, query: Query) -> Query:
        """Note the route; returns a query that reports what is read from it.

        Raises: StorageError if the request must be recorded and cannot be.
        """
        self._kind, self._route = kind_of(route, query.method), route.path.replace(":.*", "").replace(":.+", "")
        self._path = query.path
        if region := query.text("region"):  # routing has used it
            self._parameters["region"] = region
        if self._kind:
            self._log.check_writable()
        return replace(query, values=_Parameters(query.values, self._parameters), on_read=self._note_body)

    def start(self) -> None:
        """Note that a known caller's request is being executed, and may have an effect even if its client leaves."""
        self._is_started = not callers.current.get().caller.is_anonymous

    def forward(self, route: Route, query: Query) -> None:
        """Note a request that another region may serve. What that region reads is in its own log."""
        for name in ("namespace", *route.params):
            query.text(name)
        if route.takes is not None and query.body is not None:
            with suppress(BadRequest):
                query.read(route.takes)

    def _note_body(self, body: Record) -> None:
        self._object |= _fields(body, BODY_FIELDS)

    def identify(self, caller: Principal) -> None:
        """Note who the caller is."""
        self._accessor = caller.accessor

    def note_response(self, body: Any) -> None:
        """Note the IDs of what the request created."""
        self._object |= _fields(body, RESPONSE_FIELDS)

    def finish(self, status: int | None) -> None:
        """Write the line. `status` is None when the client disconnected before the outcome was known."""
        outcome = outcome_of(status)
        if self._is_written or not (self._kind or outcome == "denied"):
            return
        self._is_written = True
        has_effect = (
            outcome == "success" or (outcome == "unknown" and self._is_started)
        ) and self._route != START_LOGIN
        limit = MAX_TEXT if has_effect else MAX_MINOR_TEXT
        expired = None if self._accessor else self._server.state().acl_token_by_secret(self._token)
        entry = {
            "request_id": self.request_id,
            "kind": self._kind or DENIAL,
            "outcome": outcome,
            "status": status,
            "accessor": expired.accessor_id if expired else self._accessor,
            "remote": remote_of(self._request),
            "method": self._request.method,
            "route": self._route,
            "object": {name: self._safe(value, limit) for name, value in self._used().items()},
        }
        self._log.write(self._server.clock.now(), entry, is_minor=not has_effect)

    def _used(self) -> dict[str, str]:
        """A handler that reads the parameter `namespace` prefers it to the body's."""
        namespace = self._parameters.get("namespace")
        fields = {
            name: namespace if namespace and name.endswith("Namespace") else one for name, one in self._object.items()
        }
        return {**self._parameters, **self._path, **fields}

    def _safe(self, value: str, limit: int) -> str:
        """A value to record. Callers sometimes paste a token's secret where its accessor ID belongs."""
        is_secret = value and (
            value in (self._token, self._server.owner_secret)
            or self._server.state().acl_token_by_secret(value) is not None
        )
        value = REDACTED if is_secret else value[:limit]
        while limit < MAX_TEXT and len(json.dumps(value)) > limit + 2:  # an escaped character takes up to 12 bytes
            value = value[: len(value) // 2]
        return value


@final
class _Parameters(Mapping[str, str]):
    """A request's query parameters. Those that the log may record are copied to `read` when they are read."""

    def __init__(self, values: Mapping[str, str], read: dict[str, str]) -> None:
        self._values, self._read = values, read

    def __getitem__(self, name: str) -> str:
        value = self._values[name]
        if name in PARAMETERS:
            self._read[name] = value
        return value

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)


def remote_of(request: web.Request) -> str:
    """Where a request came from."""
    origin = origin_of(request)
    if not origin.region:
        return request.remote or "node"
    return f"{origin.client} via region {origin.region}" if origin.client else f"region {origin.region}"


def _fields(document: Any, paths: tuple[str, ...]) -> dict[str, str]:
    """The strings at these dotted paths, with keys in any case, as request bodies allow."""
    found = {}
    for path in paths:
        value = document
        for name in path.lower().split("."):
            value = _field(value, name)
        if value and isinstance(value, str):
            found[path] = value
    return found


def _field(value: Any, name: str) -> Any:
    """As for handlers, the last of the keys that differ only in case counts."""
    if isinstance(value, Record):
        value = dict(zip(value.__struct_encode_fields__, astuple(value), strict=True))
    keys = reversed(value) if isinstance(value, dict) else ()
    return next((value[key] for key in keys if len(key) == len(name) and key.lower() == name), None)


async def record_response(request: web.Request, response: web.StreamResponse) -> None:
    """Write the request's entry when its handler starts a stream."""
    entry = current.get()
    if entry is not None:
        response.headers[REQUEST_ID] = entry.request_id
        if not entry.awaits_token:
            entry.finish(response.status)
