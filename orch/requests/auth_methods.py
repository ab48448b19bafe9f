"""ACL operations: roles, auth methods, binding rules and login."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec.structs import replace

from orch.acl.grants import USUAL_NAME
from orch.model.codec import unpack
from orch.model.command import ACLTokenUpsert
from orch.model.command_access import (
    ACLAuthMethodsDelete,
    ACLAuthMethodsUpsert,
    ACLBindingRulesDelete,
    ACLBindingRulesUpsert,
    ACLRolesDelete,
    ACLRolesUpsert,
)
from orch.model.errors import BadRequest, UserError
from orch.model.security import ACLAuthMethod, ACLBindingRule, ACLRole, ACLToken
from orch.model.values import SECOND
from orch.options.server import TOKEN_MAX_TTL, TOKEN_MIN_TTL
from orch.requests.acl import MAX_DESCRIPTION, NAME, delete_expired, new_token, reject, with_hash, written
from orch.requests.base import Context, Decision, operation
from orch.spec.durations import format_duration
from orch.state.snapshot import Snapshot

BINDS: Final = ("role", "policy", "management")


@operation("acl.role.upsert")
def upsert_role(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Create or update a role. Arguments: `Role`: the packed record; with an ID, the role must exist."""
    role = unpack(arguments["Role"], ACLRole)
    if role.id and snapshot.acl_role(role.id) is None:
        raise BadRequest(f"ACL role {role.id} does not exist: see `orch acl role list`")
    reject("role", _role_problems(role))
    for link in role.policies:
        if snapshot.acl_policy(link.get("Name", "")) is None:
            raise BadRequest(f"ACL policy {link.get('Name', '')} does not exist: see `orch acl policy list`")
    namesake = snapshot.acl_role_by_name(role.name)
    if namesake is not None and namesake.id != role.id:
        raise BadRequest(f"another ACL role is named {role.name}: choose another name")
    existing = snapshot.acl_role(role.id)
    role = with_hash(replace(role, id=role.id or context.ids()))
    return Decision((ACLRolesUpsert(acl_roles=(role,)),), written("Role", role, existing))


def _role_problems(role: ACLRole) -> Iterator[str]:
    if not NAME.fullmatch(role.name):
        yield f'the name "{role.name}" must be 1 to 128 letters, digits and dashes'
    if len(role.description) > MAX_DESCRIPTION:
        yield f"the description is limited to {MAX_DESCRIPTION} characters"
    if not role.policies:
        yield "a role needs one or more policies"


@operation("acl.role.delete")
def delete_role(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Delete a role. Arguments: `ID`."""
    if snapshot.acl_role(arguments["ID"]) is None:
        raise UserError("ACL role not found: see `orch acl role list`")
    return Decision((ACLRolesDelete(acl_role_ids=(arguments["ID"],)),))


# --- auth methods ----------------------------------------------------------------------------------------------------


@operation("acl.method.upsert")
def upsert_method(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Create or update an auth method. Arguments: `Method`: the packed record."""
    method = unpack(arguments["Method"], ACLAuthMethod)
    reject("auth method", _method_problems(method, context))
    existing = snapshot.acl_auth_method(method.name)
    method = replace(method, token_name_format=method.token_name_format or USUAL_NAME)
    method = with_hash(
        replace(method, create_time=existing.create_time if existing else context.now, modify_time=context.now)
    )
    return Decision((ACLAuthMethodsUpsert(auth_methods=(method,)),), written("Method", method, existing))


def _method_problems(method: ACLAuthMethod, context: Context) -> Iterator[str]:
    if not NAME.fullmatch(method.name):
        yield f'the name "{method.name}" must be 1 to 128 letters, digits and dashes'
    if method.token_locality not in ("local", "global"):
        yield f'TokenLocality takes "local" or "global", not "{method.token_locality}"'
    if method.type not in ("JWT", "OIDC"):
        yield f'Type takes "OIDC" or "JWT", not "{method.type}"'
    least = max(SECOND, TOKEN_MIN_TTL.of(context.settings))
    most = TOKEN_MAX_TTL.of(context.settings)
    if not least <= method.max_token_ttl <= most:
        given, between = format_duration(method.max_token_ttl), f"{format_duration(least)} and {format_duration(most)}"
        yield f"MaxTokenTTL is {given}, but must be between {between}"
    config = method.config or {}
    keys = ("OIDCDiscoveryURL", "JWKSURL", "JWTValidationPubKeys")
    if method.type == "JWT" and not any(config.get(name) for name in keys):
        yield ("a JWT auth method needs a source of keys: set OIDCDiscoveryURL, JWKSURL or JWTValidationPubKeys")
    missing = [name for name in ("OIDCDiscoveryURL", "OIDCClientID") if not config.get(name)]
    if method.type == "OIDC" and missing:
        yield f"set {' and '.join(missing)} in Config"


@operation("acl.method.delete")
def delete_method(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Delete an auth method and its binding rules. Arguments: `Name`."""
    if snapshot.acl_auth_method(arguments["Name"]) is None:
        raise UserError("ACL auth method not found: see `orch acl auth-method list`")
    return Decision((ACLAuthMethodsDelete(names=(arguments["Name"],)),))


@operation("acl.rule.upsert")
def upsert_rule(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Create or update a binding rule. Arguments: `Rule`: the packed record; with an ID, the rule must exist."""
    rule = unpack(arguments["Rule"], ACLBindingRule)
    existing = snapshot.acl_binding_rule(rule.id) if rule.id else None
    if rule.id and existing is None:
        raise BadRequest(f"ACL binding rule {rule.id} does not exist: see `orch acl binding-rule list`")
    if existing is not None and not rule.auth_method:
        rule = replace(rule, auth_method=existing.auth_method)
    reject("binding rule", _rule_problems(rule))
    if snapshot.acl_auth_method(rule.auth_method) is None:
        raise BadRequest(f"ACL auth method {rule.auth_method} not found")
    rule = with_hash(
        replace(
            rule,
            id=rule.id or context.ids(),
            create_time=existing.create_time if existing else context.now,
            modify_time=context.now,
        )
    )
    return Decision((ACLBindingRulesUpsert(acl_binding_rules=(rule,)),), written("Rule", rule, existing))


def _rule_problems(rule: ACLBindingRule) -> Iterator[str]:
    if not rule.auth_method:
        yield "set AuthMethod to the name of an auth method"
    if len(rule.description) > MAX_DESCRIPTION:
        yield f"the description is limited to {MAX_DESCRIPTION} characters"
    if rule.bind_type not in BINDS:
        yield f'BindType takes "role", "policy" or "management", not "{rule.bind_type}"'
    elif rule.bind_type == "management" and rule.bind_name:
        yield "a management binding takes no BindName"
    elif rule.bind_type != "management" and not rule.bind_name:
        yield "the binding rule needs a BindName"


@operation("acl.rule.delete")
def delete_rule(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Delete a binding rule. Arguments: `ID`."""
    if snapshot.acl_binding_rule(arguments["ID"]) is None:
        raise UserError("ACL binding rule not found: see `orch acl binding-rule list`")
    return Decision((ACLBindingRulesDelete(acl_binding_rule_ids=(arguments["ID"],)),))


# --- logging in ------------------------------------------------------------------------------------------------------


@operation("acl.login")
def log_in(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Create the token for a verified login. Arguments: `Method`, the token's `Name`, and the result of the binding
    rules: `IsManagement`, `Roles`, `Policies`. Roles and policies that do not exist are dropped.
    """
    method = snapshot.acl_auth_method(arguments["Method"])
    if method is None:
        raise BadRequest(f'ACL auth method "{arguments["Method"]}" not found: see `orch acl auth-method list`')
    is_management = arguments["IsManagement"]
    found = (snapshot.acl_role_by_name(name) for name in arguments["Roles"])
    roles = tuple({"ID": role.id, "Name": role.name} for role in found if role is not None)
    policies = tuple(name for name in arguments["Policies"] if snapshot.acl_policy(name) is not None)
    if not (is_management or roles or policies):
        missing = ", ".join((*arguments["Roles"], *arguments["Policies"]))
        why = f": what the binding rules give does not exist ({missing})" if missing else ""
        raise BadRequest(f"no binding rule grants this login a role or policy{why}")
    token = ACLToken(
        name=arguments["Name"],
        type="management" if is_management else "client",
        roles=() if is_management else roles,
        policies=() if is_management else policies,
        is_global=method.token_locality == "global",
        expiration_ttl=method.max_token_ttl,
    )
    token = with_hash(new_token(token, context))
    return Decision((*delete_expired(snapshot, context), ACLTokenUpsert(tokens=(token,))), written("Token", token))
