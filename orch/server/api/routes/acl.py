"""ACL routes: bootstrap, tokens, policies and roles. They exist only when ACLs are enabled."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec.structs import asdict

from orch.core.acl.denials import DENIED
from orch.core.acl.principals import ANONYMOUS, OWNER, policies_of, principal_of_secret, workload_policies
from orch.core.operations.acl import (
    BootstrapACL,
    CreateOneTimeToken,
    DeletePolicy,
    DeleteToken,
    ExchangeOneTimeToken,
    UpsertPolicy,
    UpsertToken,
)
from orch.core.operations.auth_methods import DeleteRole, UpsertRole
from orch.core.operations.preconditions import POLICY, ROLE, TOKEN
from orch.core.state.rows.prefixes import ID_LENGTH
from orch.core.state.snapshot import Snapshot
from orch.model import responses
from orch.model.errors import BadRequest, Forbidden
from orch.model.record import Record
from orch.model.tenants.security import ACLPolicy, ACLRole, ACLToken
from orch.model.work import WorkClass
from orch.server.api.encoding.acl_json import one_time_json, policy_json, policy_stub, token_json, token_stub
from orch.server.api.encoding.bodies import Duration
from orch.server.api.encoding.wire import ZERO_TIME, full
from orch.server.api.encoding.write_response import with_record, written
from orch.server.api.http.idempotency import bind_to
from orch.server.api.http.if_match import if_match, if_match_param
from orch.server.api.http.pagination import Order, page
from orch.server.api.http.permissions import MANAGEMENT, OPEN, PUBLIC, SELF
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import PAGED, ApiResponse, Found, ask, call, read
from orch.server.server import Server
from orch.task.user_text import NotText, decode_text

BY_TIME: Final = Order(
    lambda r: (r.create_index, r.accessor_id),
    lambda key: f"{key[0]}.{key[1]}",
    lambda token: (int(token.partition(".")[0] or 0), token.partition(".")[2]),
)
log: Final = logging.getLogger("orch.api")

RESET_FILE: Final = "acl-bootstrap-reset"
"""A file with this name in a server's data directory, containing the last bootstrap's index, allows a new bootstrap."""


def one_of[R: Record](found: R | None, missing: str, table_index: int, show: Callable[[R], Any]) -> Found:
    """A record with its modify index. A missing record gets the table's index, so that a query can block for it."""
    if found is None:
        return Found(missing=missing, index=table_index)
    return Found(show(found), found.modify_index)  # type: ignore[attr-defined]  # all records of access control have it


def check_path(query: Query, part: str, named: str, what: str) -> None:
    """Check that the body names the same object as the path, if the path names one. Raises: BadRequest."""
    if query.path.get(part, named) != named:
        raise BadRequest(f"the {what} in the body differs from the path: make them equal")


# --- bootstrap -------------------------------------------------------------------------------------------------------


class BootstrapRequest(Record):
    """The bootstrap token's secret, if the operator chooses it."""

    bootstrap_secret: str = ""


@call("/v1/acl/bootstrap", needs=PUBLIC, gives=responses.ACLToken, takes=BootstrapRequest)
async def bootstrap(server: Server, query: Query) -> ApiResponse:
    """Create the first stored management token. If the cluster has an owner, the request needs the owner's token."""
    state = server.state()
    if server.owner_secret and not state.acl_bootstrap_index():
        caller = principal_of_secret(state, query.token, server.clock.now(), server.owner_secret)
        if not caller.acl.is_management:
            raise Forbidden(DENIED)
    secret = query.read(BootstrapRequest, optional=True).bootstrap_secret
    bind_to(secret)
    members = ", ".join(server.regions.peers()) if server.regions.is_unverified else ""
    reply = await ask(server, BootstrapACL(secret=secret, reset_index=_reset_index(server)))
    if members:
        log.warning(
            "left the federation with %s, which was joined before the ACL bootstrap: run `orch server join`", members
        )
    return with_record(reply, token_json)


def _reset_index(server: Server) -> int:
    try:
        data = Path(str(server.settings.get("data_dir", "")), RESET_FILE).read_bytes()
        text = decode_text(data, RESET_FILE).strip()
    except OSError:
        return 0
    except NotText as error:
        raise BadRequest(str(error)) from None
    return int(text) if text.isascii() and text.isdecimal() else 0


# --- tokens ----------------------------------------------------------------------------------------------------------


class TokenRequest(Record):
    """A token to create or update."""

    accessor_id: str = ""
    secret_id: str = ""
    name: str = ""
    type: str = ""
    policies: tuple[str, ...] = ()
    roles: tuple[Mapping[str, str], ...] = ()
    is_global: bool = msgspec.field(default=False, name="Global")
    expiration_ttl: Duration = 0
    expiration_time: str = ""


@read("/v1/acl/tokens", needs=MANAGEMENT, gives=list[responses.ACLTokenListStub], params={"prefix": str, **PAGED})
def list_tokens(state: Snapshot, query: Query) -> Found:
    """All tokens, without their secrets."""
    prefix = query.text("prefix")
    found = (token for token in state.acl_tokens() if token.accessor_id.startswith(prefix))
    return Found(lambda: page(found, query, BY_TIME, token_stub), state.table_index("acl_token"))


@read("/v1/acl/token/self", needs=SELF, gives=responses.ACLToken)
def own_token(state: Snapshot, query: Query) -> Found:
    """The caller's token."""
    token = query.principal.token
    if token is None:
        return Found(missing="ACL token not found", index=state.table_index("acl_token"))
    return Found(token_json(token), token.modify_index or state.table_index("acl_token"))


@read("/v1/acl/token/{accessor_id}", needs=OPEN, gives=responses.ACLToken)
def one_token(state: Snapshot, query: Query) -> Found:
    """One token. Reading the caller's own token needs no capability."""
    accessor_id, own = query.path["accessor_id"], query.principal.token
    query.demand(query.principal.acl.is_management or (own is not None and own.accessor_id == accessor_id))
    if len(accessor_id) != ID_LENGTH:
        raise Rejected("an accessor ID has 36 characters: pass the token's full accessor ID")
    token = state.acl_token(accessor_id)
    return one_of(token, "ACL token not found", state.table_index("acl_token"), token_json)


@call(
    "/v1/acl/token",
    "/v1/acl/token/{accessor_id}",
    needs=MANAGEMENT,
    gives=responses.ACLToken,
    takes=TokenRequest,
    params=if_match_param(TOKEN),
    work=WorkClass.OPERATOR,
)
async def upsert_token(server: Server, query: Query) -> ApiResponse:
    """Create or update a token."""
    request = query.read(TokenRequest)
    check_path(query, "accessor_id", request.accessor_id, "token accessor")
    token = ACLToken(**{**asdict(request), "expiration_time": _moment(request.expiration_time)})
    upsert = UpsertToken(token, if_match=if_match(query, TOKEN, token.accessor_id))
    return with_record(await ask(server, upsert), token_json)


def _moment(text: str) -> int:
    """Parse an RFC 3339 time into ns. Raises: BadRequest."""
    if text in ("", ZERO_TIME):
        return 0
    try:
        moment = msgspec.convert(text, type=datetime)
    except msgspec.ValidationError as error:
        raise BadRequest(f'ExpirationTime: "{text}" is not an RFC 3339 time such as 2030-01-31T12:00:00Z') from error
    return int(moment.timestamp()) * 1_000_000_000


@call(
    "/v1/acl/token/{accessor_id}",
    methods=("DELETE",),
    needs=MANAGEMENT,
    gives=None,
    params=if_match_param(TOKEN),
    work=WorkClass.OPERATOR,
)
async def delete_token(server: Server, query: Query) -> ApiResponse:
    """Delete a token, which revokes it at once."""
    accessor_id = query.path["accessor_id"]
    return written(await ask(server, DeleteToken(accessor_id, if_match=if_match(query, TOKEN, accessor_id))))


class ExchangeRequest(Record):
    """The secret of the one-time token to exchange."""

    one_time_secret_id: str = ""


@call("/v1/acl/token/onetime", needs=OPEN, gives=responses.OneTimeTokenResponse, work=WorkClass.OPERATOR)
async def make_one_time(server: Server, query: Query) -> Any:
    """Create a one-time secret that can be exchanged for the caller's token."""
    token = query.principal.token
    if token is None or token is ANONYMOUS:
        raise Rejected("the request has no token: send its secret ID in the X-Nomad-Token header")
    reply = await ask(server, CreateOneTimeToken(token.accessor_id))
    return {"Index": reply.write_index, "OneTimeToken": one_time_json(reply.record)}


@call(
    "/v1/acl/token/onetime/exchange",
    needs=PUBLIC,
    gives=responses.OneTimeTokenExchangeResponse,
    takes=ExchangeRequest,
    work=WorkClass.OPERATOR,
)
async def exchange_one_time(server: Server, query: Query) -> Any:
    """Exchange a one-time token for its ACL token."""
    secret = query.read(ExchangeRequest, optional=True).one_time_secret_id
    bind_to(secret)
    reply = await ask(server, ExchangeOneTimeToken(secret))
    token = reply.record
    if token.accessor_id == OWNER.accessor_id:
        token = msgspec.structs.replace(token, secret_id=server.owner_secret)
    return {"Index": reply.write_index, "Token": token_json(token)}


# --- policies --------------------------------------------------------------------------------------------------------


class PolicyRequest(Record):
    """A policy to create or update."""

    name: str = ""
    description: str = ""
    rules: str = ""
    job_acl: Mapping[str, str] | None = msgspec.field(default=None, name="JobACL")


def _own_policies(state: Snapshot, query: Query) -> list[ACLPolicy]:
    """The policies that the caller may see: all for a management token, otherwise its own."""
    if query.principal.acl.is_management:
        return sorted(state.acl_policies(), key=lambda one: one.name)
    if (workload := query.principal.acl.workload) is not None:
        return sorted(workload_policies(state, workload), key=lambda one: one.name)
    token = query.principal.token
    return [] if token is None else sorted(policies_of(state, token), key=lambda one: one.name)


@read("/v1/acl/policies", needs=OPEN, gives=list[responses.ACLPolicyListStub], params={"prefix": str})
def list_policies(state: Snapshot, query: Query) -> Found:
    """Policies, without their rules."""
    found = [one for one in _own_policies(state, query) if one.name.startswith(query.text("prefix"))]
    return Found([policy_stub(one) for one in found], state.table_index("acl_policy"))


@read("/v1/acl/policy/self", needs=OPEN, gives=list[responses.ACLPolicy])
def own_policies(state: Snapshot, query: Query) -> Found:
    """The caller's policies."""
    return Found([policy_json(one) for one in _own_policies(state, query)], state.table_index("acl_policy"))


@read("/v1/acl/policy/{name}", needs=OPEN, gives=responses.ACLPolicy)
def one_policy(state: Snapshot, query: Query) -> Found:
    """One policy."""
    if not query.path["name"]:
        raise BadRequest("add the policy's name to the path")
    found = next((one for one in _own_policies(state, query) if one.name == query.path["name"]), None)
    query.demand(found is not None or query.principal.acl.is_management)
    return one_of(
        found, "ACL policy not found: see `orch acl policy list`", state.table_index("acl_policy"), policy_json
    )


@call(
    "/v1/acl/policy/{name}",
    needs=MANAGEMENT,
    gives=None,
    takes=PolicyRequest,
    params=if_match_param(POLICY),
    work=WorkClass.OPERATOR,
)
async def upsert_policy(server: Server, query: Query) -> ApiResponse:
    """Create or update a policy."""
    request = query.read(PolicyRequest)
    check_path(query, "name", request.name, "policy name")
    policy = ACLPolicy(**asdict(request))
    return written(await ask(server, UpsertPolicy(policy, if_match=if_match(query, POLICY, policy.name))))


@call(
    "/v1/acl/policy/{name}",
    methods=("DELETE",),
    needs=MANAGEMENT,
    gives=None,
    params=if_match_param(POLICY),
    work=WorkClass.OPERATOR,
)
async def delete_policy(server: Server, query: Query) -> ApiResponse:
    """Delete a policy."""
    name = query.path["name"]
    return written(await ask(server, DeletePolicy(name, if_match=if_match(query, POLICY, name))))


# --- roles -----------------------------------------------------------------------------------------------------------


class RoleRequest(Record):
    """A role to create or update."""

    id: str = ""
    name: str = ""
    description: str = ""
    policies: tuple[Mapping[str, str], ...] = ()


def _own_roles(state: Snapshot, query: Query) -> list[ACLRole]:
    token, is_management = query.principal.token, query.principal.acl.is_management
    own = {link.get("ID") for link in token.roles} if token is not None else set()
    return sorted((one for one in state.acl_roles() if is_management or one.id in own), key=lambda one: one.id)


@read("/v1/acl/roles", needs=OPEN, gives=list[responses.ACLRole], params={"prefix": str})
def list_roles(state: Snapshot, query: Query) -> Found:
    """List roles: all for a management token, otherwise the token's own roles."""
    found = [one for one in _own_roles(state, query) if one.id.startswith(query.text("prefix"))]
    return Found([full(one) for one in found], state.table_index("acl_roles"))


@read("/v1/acl/role/{id}", "/v1/acl/role/name/{name}", needs=OPEN, gives=responses.ACLRole)
def one_role(state: Snapshot, query: Query) -> Found:
    """One role, by its id or its name."""
    wanted = query.path.get("id"), query.path.get("name")
    found = next((one for one in _own_roles(state, query) if one.id == wanted[0] or one.name == wanted[1]), None)
    query.demand(found is not None or query.principal.acl.is_management)
    return one_of(found, "ACL role not found: see `orch acl role list`", state.table_index("acl_roles"), full)


@call(
    "/v1/acl/role",
    "/v1/acl/role/{id}",
    needs=MANAGEMENT,
    gives=responses.ACLRole,
    takes=RoleRequest,
    params=if_match_param(ROLE),
    work=WorkClass.OPERATOR,
)
async def upsert_role(server: Server, query: Query) -> ApiResponse:
    """Create or update a role."""
    request = query.read(RoleRequest)
    check_path(query, "id", request.id, "role ID")
    role = ACLRole(**asdict(request))
    return with_record(await ask(server, UpsertRole(role, if_match=if_match(query, ROLE, role.id))), full)


@call(
    "/v1/acl/role/{id}",
    methods=("DELETE",),
    needs=MANAGEMENT,
    gives=None,
    params=if_match_param(ROLE),
    work=WorkClass.OPERATOR,
)
async def delete_role(server: Server, query: Query) -> ApiResponse:
    """Delete a role; tokens that hold it lose its policies."""
    role_id = query.path["id"]
    return written(await ask(server, DeleteRole(role_id, if_match=if_match(query, ROLE, role_id))))
