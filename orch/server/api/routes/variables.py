"""Variables and their locks. The Raft log and snapshots hold variables encrypted.

Every response follows the rule of a GET: items need the `read` capability on the path, and a lock is shown only to its
holder and to management tokens.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from msgspec.structs import replace

from orch.common.protocols import to_server
from orch.common.protocols.messages import LeaderOperation
from orch.core.operations.sizes import check_size
from orch.core.operations.variables import ApplyVariable, check, check_write, new_lock
from orch.core.state.apply.security import KEEPS_ITEMS
from orch.core.state.snapshot import Snapshot
from orch.model import responses
from orch.model.encoding.codec import unpack
from orch.model.errors import BadRequest, Conflict, NotFound
from orch.model.record import Record
from orch.model.spec.files.durations import format_duration
from orch.model.tenants.security import StoredVariable, VariableLock
from orch.model.work import WorkClass
from orch.server.api.encoding.responses import GUESSED
from orch.server.api.encoding.wire import full
from orch.server.api.http.idempotency import kept, name_of
from orch.server.api.http.pagination import Order, page
from orch.server.api.http.permissions import OPEN, PUBLIC, on_variable
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import PAGED, ApiResponse, Found, call, read
from orch.server.server import Server

BY_PATH: Final = Order(lambda r: (r.namespace, r.path), ".".join, lambda token: tuple(token.partition(".")[::2]))
LOCKING: Final = ("lock-acquire", "lock-renew", "lock-release")
GONE: Final = "the variable does not exist, so it has no lock"
NO_LOCK_ID: Final = "set Lock.ID in the body to the ID that acquiring the lock returned"
FREE: Final = "the variable is not locked"


class LockRequest(Record):
    """A lock as clients send it: durations are strings."""

    id: str = ""
    ttl: str = ""
    lock_delay: str = ""


class VariableRequest(Record):
    """A variable as clients send it. Its namespace overrides the request's."""

    namespace: str = ""
    items: Mapping[str, str] = {}
    lock: LockRequest | None = None


def _about(variable: StoredVariable, query: Query, lock_id: str = "") -> dict[str, object]:
    """A variable's metadata. `lock_id`: the lock that the caller has presented or acquired."""
    names = ("Namespace", "Path", "CreateIndex", "ModifyIndex", "CreateTime", "ModifyTime")
    shown = {name: value for name, value in full(variable).items() if name in names}
    lock = variable.lock
    if lock is not None and (query.principal.acl.is_management or lock.id == lock_id):
        shown["Lock"] = {
            "ID": lock.id,
            "TTL": format_duration(lock.ttl),
            "LockDelay": format_duration(lock.lock_delay),
        }
    return shown


@read("/v1/vars", needs=OPEN, gives=list[responses.VariableMetadata], params={"prefix": str, **PAGED})
def list_variables(state: Snapshot, query: Query) -> Found:
    """List the metadata of variables, without their items."""
    prefix = query.text("prefix")
    found = [one for one in state.variables(query.namespaces) if one.path.startswith(prefix)]
    return Found(lambda: page(found, query, BY_PATH, lambda one: _about(one, query)), state.table_index("variables"))


@read("/v1/var/{path:.*}", needs=on_variable("read"), gives=responses.Variable)
def one_variable(state: Snapshot, query: Query) -> Found:
    """One variable with its items."""
    path = _path(query)
    found = state.variable(query.namespace, path)
    if found is None:
        return Found(missing="variable not found", index=state.table_index("variables"))
    secrets = query.secrets
    assert secrets is not None, "a client's request can decrypt variables"
    return Found(lambda: {**_about(found, query), "Items": secrets.items(found, state)}, found.modify_index)


@call(
    "/v1/var/{path:.*}",
    needs=OPEN,
    gives=responses.Variable,
    takes=VariableRequest,
    params={"lock-acquire": bool, "lock-renew": bool, "lock-release": bool, "cas": int},
    work=lambda query: WorkClass.OPERATOR if "lock-renew" in query.values else WorkClass.WRITE,
)
async def write(server: Server, query: Query) -> Any:
    """Create or update a variable, or acquire, renew or release its lock."""
    path, cas = _path(query), _cas(query)
    request = query.read(VariableRequest)
    namespace = request.namespace or query.namespace
    query.require(lambda acl: acl.allows_variable(namespace, path, "write"), namespace)
    if sum(name in query.values for name in LOCKING) > 1:
        raise BadRequest("pass only one of lock-acquire, lock-renew and lock-release")
    held = StoredVariable(namespace=namespace, path=path, lock=_lock_of(request))
    if "lock-renew" in query.values:
        return await _renew(server, query, held)
    if "lock-release" in query.values:
        if held.lock is None:
            raise BadRequest(NO_LOCK_ID)
        return await _apply(server, query, "lock-release", held)
    if not request.items and "lock-acquire" not in query.values:
        raise BadRequest("variable missing required Items object")
    lock = _new_lock(server, request) if "lock-acquire" in query.values else None
    try:
        check(path, request.items)
        check_write(namespace, lock)
    except BadRequest as error:
        headers = {"X-Nomad-Index": str(server.state().table_index("variables"))}
        return ApiResponse(str(error), status=400, headers=headers)
    key = await server.secrets.key(server.replica)
    encrypted = server.secrets.seal(key, namespace, path, request.items)
    if lock is not None:
        return await _apply(
            server, query, "lock-acquire" if request.items else KEEPS_ITEMS, replace(encrypted, lock=lock)
        )
    encrypted = replace(encrypted, lock=_lock_of(request), modify_index=cas or 0)
    return await _apply(server, query, "set" if cas is None else "cas", encrypted)


@call("/v1/var/{path:.*}", methods=("DELETE",), needs=on_variable("destroy"), gives=None, params={"cas": int})
async def delete(server: Server, query: Query) -> Any:
    """Delete a variable. Succeeds if the variable does not exist."""
    path, cas = _path(query), _cas(query)
    wanted = StoredVariable(namespace=query.namespace, path=path, modify_index=cas or 0)
    return await _apply(server, query, "delete" if cas is None else "delete-cas", wanted)


@call("/v1/var/{path:.*}", methods=("PATCH", "HEAD"), needs=PUBLIC)
async def other_method(server: Server, query: Query) -> Any:
    """Reject other methods with 400, which clients expect here instead of the usual status."""
    raise BadRequest("a variable takes GET, PUT, POST or DELETE")


# --- helpers ---------------------------------------------------------------------------------------------------------


def _path(query: Query) -> str:
    if not query.path["path"]:
        raise BadRequest("add the variable's path after /v1/var/")
    return query.path["path"]


def _cas(query: Query) -> int | None:
    value = query.text("cas")
    if value and not (value.isascii() and value.isdecimal() and int(value) < 2**64):
        raise BadRequest(f'the parameter cas takes a modify index, not "{value}"')
    return int(value) if value else None


async def _apply(server: Server, query: Query, op: str, variable: StoredVariable) -> Any:
    """Write, and respond with the variable as this write left it, or with a conflict and the current variable."""
    request = ApplyVariable(op, variable)
    check_size(request)
    try:
        reply = await server.execute(request, request_id=name_of(ApplyVariable.NAME))
    except Conflict:
        return await _conflict(server, query, op, variable)
    index = {"X-Nomad-Index": str(reply["Index"])}
    if op in ("delete", "delete-cas"):
        return ApiResponse(status=204, headers=index)
    stored = unpack(kept(reply.get("Result")), StoredVariable)
    if op == "lock-release":
        return ApiResponse(_about(stored, query), headers=index)
    if not stored.data:
        stored = replace(stored, data=variable.data, key_id=variable.key_id)
    elif server.state().root_key(stored.key_id) is None:
        await server.replica.read_barrier()
    return ApiResponse(_whole(server, query, stored, _lock_id(stored)), headers=index)


async def _conflict(server: Server, query: Query, op: str, variable: StoredVariable) -> ApiResponse:
    """The response to a rejected write. Raises: Rejected for the release of a lock that does not exist."""
    await server.replica.read_barrier()
    state = server.state()
    found = state.variable(variable.namespace, variable.path)
    if op == "lock-release" and (found is None or found.lock is None):
        raise Rejected(GONE if found is None else FREE)
    if found is None or op not in ("cas", "delete-cas"):  # a variable under another client's lock is not shown
        shown = _about(StoredVariable(namespace=variable.namespace, path=variable.path), query)
    else:
        shown = _whole(server, query, found, _lock_id(variable))
    headers = {"Content-Type": GUESSED, "X-Nomad-Index": str(state.table_index("variables"))}
    return ApiResponse(shown, status=409, headers=headers)


def _whole(server: Server, query: Query, variable: StoredVariable, lock_id: str) -> dict[str, object]:
    """A variable's metadata, with its items if the caller may read them."""
    shown = _about(variable, query, lock_id)
    if query.principal.acl.allows_variable(variable.namespace, variable.path, "read"):
        shown["Items"] = server.secrets.items(variable, server.state())
    return shown


# --- locks -----------------------------------------------------------------------------------------------------------


def _new_lock(server: Server, request: VariableRequest) -> VariableLock:
    """The requested lock. Raises: BadRequest for an invalid duration."""
    wanted = request.lock or LockRequest()
    return new_lock(wanted.id or server.ids(), wanted.ttl, wanted.lock_delay)


async def _renew(server: Server, query: Query, held: StoredVariable) -> Any:
    """Renew the lock on the leader. The request has passed a read barrier (`freshness.py`)."""
    if held.lock is None:
        raise Rejected(NO_LOCK_ID)
    found = server.state().variable(held.namespace, held.path)
    if found is None:
        raise NotFound(GONE)
    if found.lock is None:
        raise Conflict(FREE)
    if found.lock.id != held.lock.id:
        raise Conflict("the variable is locked: send its lock ID, or wait for the release")
    try:
        await server.rpc.call(
            to_server.OPERATE, LeaderOperation(what="renew", lock=(held.namespace, held.path, held.lock.id))
        )
    except Conflict as error:
        raise Conflict("the lock has expired or was released: acquire the lock again") from error
    return _about(found, query, held.lock.id)


def _lock_id(variable: StoredVariable) -> str:
    return variable.lock.id if variable.lock else ""


def _lock_of(request: VariableRequest) -> VariableLock | None:
    return VariableLock(id=request.lock.id) if request.lock and request.lock.id else None
