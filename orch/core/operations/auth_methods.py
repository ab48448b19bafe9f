"""ACL operations: roles, auth methods, binding rules and login."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from orch.core.acl.grants import USUAL_NAME
from orch.core.operations.acl import (
    MAX_DESCRIPTION,
    NAME,
    delete_expired,
    new_token,
    reject,
    require_policies,
    with_hash,
)
from orch.core.operations.base import Decision, Operation, operation, write
from orch.core.operations.context import Context
from orch.core.operations.stored import RecordOperation, Stored, stored
from orch.core.state.snapshot import Snapshot
from orch.model.command import (
    ACLAuthMethodsDelete,
    ACLAuthMethodsUpsert,
    ACLBindingRulesDelete,
    ACLBindingRulesUpsert,
    ACLRolesDelete,
    ACLRolesUpsert,
    ACLTokenUpsert,
)
from orch.model.errors import BadRequest, UserError
from orch.model.responses.write_responses import WriteResponse
from orch.model.spec.files.durations import format_duration
from orch.model.tenants.security import ACLAuthMethod, ACLBindingRule, ACLRole, ACLToken
from orch.model.values import SECOND

BINDS: Final = ("role", "policy", "management")


@operation("acl.role.upsert", lock="acl.role")
class UpsertRole(RecordOperation[ACLRole]):
    """Create or update a role. A role with an ID must exist."""

    role: ACLRole

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[Stored[ACLRole]]:
        role = self.role
        if role.id and snapshot.acl_role(role.id) is None:
            raise BadRequest(f"ACL role {role.id} does not exist: see `orch acl role list`")
        reject("role", _role_problems(role))
        require_policies((link.get("Name", "") for link in role.policies), snapshot)
        namesake = snapshot.acl_role_by_name(role.name)
        if namesake is not None and namesake.id != role.id:
            raise BadRequest(f"another ACL role is named {role.name}: choose another name")
        existing = snapshot.acl_role(role.id)
        role = with_hash(replace(role, id=role.id or context.ids()))
        return Decision((ACLRolesUpsert(acl_roles=(role,)),), stored(role, existing))


def _role_problems(role: ACLRole) -> Iterator[str]:
    if not NAME.fullmatch(role.name):
        yield f'the name "{role.name}" must be 1 to 128 letters, digits and dashes'
    if len(role.description) > MAX_DESCRIPTION:
        yield f"the description is limited to {MAX_DESCRIPTION} characters"
    if not role.policies:
        yield "a role needs one or more policies"


@operation("acl.role.delete", lock="acl.role")
class DeleteRole(Operation[WriteResponse]):
    """Delete a role."""

    id: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        if snapshot.acl_role(self.id) is None:
            raise UserError("ACL role not found: see `orch acl role list`")
        return write(ACLRolesDelete(acl_role_ids=(self.id,)))


# --- auth methods ----------------------------------------------------------------------------------------------------


@operation("acl.method.upsert", lock="acl.method")
class UpsertAuthMethod(RecordOperation[ACLAuthMethod]):
    """Create or update an auth method."""

    method: ACLAuthMethod

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[Stored[ACLAuthMethod]]:
        method = self.method
        reject("auth method", _method_problems(method, context))
        existing = snapshot.acl_auth_method(method.name)
        method = replace(method, token_name_format=method.token_name_format or USUAL_NAME)
        method = with_hash(
            replace(method, create_time=existing.create_time if existing else context.now, modify_time=context.now)
        )
        return Decision((ACLAuthMethodsUpsert(auth_methods=(method,)),), stored(method, existing))


def _method_problems(method: ACLAuthMethod, context: Context) -> Iterator[str]:
    if not NAME.fullmatch(method.name):
        yield f'the name "{method.name}" must be 1 to 128 letters, digits and dashes'
    if method.token_locality not in ("local", "global"):
        yield f'TokenLocality takes "local" or "global", not "{method.token_locality}"'
    if method.type not in ("JWT", "OIDC"):
        yield f'Type takes "OIDC" or "JWT", not "{method.type}"'
    least = max(SECOND, context.settings.token_min_ttl)
    most = context.settings.token_max_ttl
    if not least <= method.max_token_ttl <= most:
        given, between = format_duration(method.max_token_ttl), f"{format_duration(least)} and {format_duration(most)}"
        yield f"MaxTokenTTL is {given}, but must be between {between}"
    config = method.config or {}
    keys = ("OIDCDiscoveryURL", "JWKSURL", "JWTValidationPubKeys")
    if method.type == "JWT" and not any(config.get(name) for name in keys):
        yield ("a JWT auth method needs a source of keys: set OIDCDiscoveryURL, JWKSURL or JWTValidationPubKeys")
    if method.type == "JWT" and not _is_list_of_names(config.get("BoundAudiences")):
        yield (
            "a JWT auth method needs an audience, or it would accept tokens that are meant for other services: "
            'set BoundAudiences in Config to a list such as ["orch"]'
        )
    missing = [name for name in ("OIDCDiscoveryURL", "OIDCClientID") if not config.get(name)]
    if method.type == "OIDC" and missing:
        yield f"set {' and '.join(missing)} in Config"


def _is_list_of_names(value: object) -> bool:
    return isinstance(value, list | tuple) and bool(value) and all(isinstance(name, str) and name for name in value)


@operation("acl.method.delete", lock="acl.method")
class DeleteAuthMethod(Operation[WriteResponse]):
    """Delete an auth method and its binding rules."""

    name: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        if snapshot.acl_auth_method(self.name) is None:
            raise UserError("ACL auth method not found: see `orch acl auth-method list`")
        return write(ACLAuthMethodsDelete(names=(self.name,)))


@operation("acl.rule.upsert", lock="acl.rule")
class UpsertBindingRule(RecordOperation[ACLBindingRule]):
    """Create or update a binding rule. A rule with an ID must exist."""

    rule: ACLBindingRule

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[Stored[ACLBindingRule]]:
        rule = self.rule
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
        return Decision((ACLBindingRulesUpsert(acl_binding_rules=(rule,)),), stored(rule, existing))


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


@operation("acl.rule.delete", lock="acl.rule")
class DeleteBindingRule(Operation[WriteResponse]):
    """Delete a binding rule."""

    id: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        if snapshot.acl_binding_rule(self.id) is None:
            raise UserError("ACL binding rule not found: see `orch acl binding-rule list`")
        return write(ACLBindingRulesDelete(acl_binding_rule_ids=(self.id,)))


# --- logging in ------------------------------------------------------------------------------------------------------


@operation("acl.login")
class LogIn(RecordOperation[ACLToken]):
    """Create the token `name` for a verified login, with what the binding rules grant.

    Roles and policies that do not exist are dropped.
    """

    method: str
    name: str
    is_management: bool = False
    roles: tuple[str, ...] = ()
    policies: tuple[str, ...] = ()

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[Stored[ACLToken]]:
        method = snapshot.acl_auth_method(self.method)
        if method is None:
            raise BadRequest(f'ACL auth method "{self.method}" not found: see `orch acl auth-method list`')
        found = (snapshot.acl_role_by_name(name) for name in self.roles)
        roles = tuple({"ID": role.id, "Name": role.name} for role in found if role is not None)
        policies = tuple(name for name in self.policies if snapshot.acl_policy(name) is not None)
        if not (self.is_management or roles or policies):
            missing = ", ".join((*self.roles, *self.policies))
            why = f": what the binding rules give does not exist ({missing})" if missing else ""
            raise BadRequest(f"no binding rule grants this login a role or policy{why}")
        token = ACLToken(
            name=self.name,
            type="management" if self.is_management else "client",
            roles=() if self.is_management else roles,
            policies=() if self.is_management else policies,
            is_global=method.token_locality == "global",
            expiration_ttl=method.max_token_ttl,
        )
        token = with_hash(new_token(token, context))
        return Decision((*delete_expired(snapshot, context), ACLTokenUpsert(tokens=(token,))), stored(token))
