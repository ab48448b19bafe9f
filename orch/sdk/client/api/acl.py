"""Generated from the routes by `python -m scripts.generate`; do not edit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Unpack

from orch.sdk.client.request import Options, Request, at

if TYPE_CHECKING:
    from orch.model import responses


def put_acl_auth_method(body: object, /, **options: Unpack[Options]) -> Request[responses.ACLAuthMethod]:
    return Request("PUT", "/v1/acl/auth-method", options, kind="ACLAuthMethod", body=body)


def delete_acl_auth_method(name: str, /, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("acl", "auth-method", name), options)


def get_acl_auth_method(name: str, /, **options: Unpack[Options]) -> Request[responses.ACLAuthMethod]:
    return Request("GET", at("acl", "auth-method", name), options, kind="ACLAuthMethod")


def put_acl_auth_method_by_name(
    name: str, body: object, /, **options: Unpack[Options]
) -> Request[responses.ACLAuthMethod]:
    return Request("PUT", at("acl", "auth-method", name), options, kind="ACLAuthMethod", body=body)


def get_acl_auth_methods(**options: Unpack[Options]) -> Request[list[responses.ACLAuthMethodListStub]]:
    return Request("GET", "/v1/acl/auth-methods", options, kind="ACLAuthMethodListStub")


def put_acl_binding_rule(body: object, /, **options: Unpack[Options]) -> Request[responses.ACLBindingRule]:
    return Request("PUT", "/v1/acl/binding-rule", options, kind="ACLBindingRule", body=body)


def delete_acl_binding_rule(id: str, /, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("acl", "binding-rule", id), options)


def get_acl_binding_rule(id: str, /, **options: Unpack[Options]) -> Request[responses.ACLBindingRule]:
    return Request("GET", at("acl", "binding-rule", id), options, kind="ACLBindingRule")


def put_acl_binding_rule_by_id(
    id: str, body: object, /, **options: Unpack[Options]
) -> Request[responses.ACLBindingRule]:
    return Request("PUT", at("acl", "binding-rule", id), options, kind="ACLBindingRule", body=body)


def get_acl_binding_rules(**options: Unpack[Options]) -> Request[list[responses.ACLBindingRuleListStub]]:
    return Request("GET", "/v1/acl/binding-rules", options, kind="ACLBindingRuleListStub")


def put_acl_bootstrap(body: object, /, **options: Unpack[Options]) -> Request[responses.ACLToken]:
    return Request("PUT", "/v1/acl/bootstrap", options, kind="ACLToken", body=body)


def put_acl_identity_client_introduction_token(
    body: object, /, **options: Unpack[Options]
) -> Request[responses.ClientIntroduction]:
    return Request("PUT", "/v1/acl/identity/client-introduction-token", options, kind="ClientIntroduction", body=body)


def put_acl_login(body: object, /, **options: Unpack[Options]) -> Request[responses.ACLToken]:
    return Request("PUT", "/v1/acl/login", options, kind="ACLToken", body=body)


def put_acl_oidc_auth_url(body: object, /, **options: Unpack[Options]) -> Request[responses.OIDCAuthURL]:
    return Request("PUT", "/v1/acl/oidc/auth-url", options, kind="OIDCAuthURL", body=body)


def put_acl_oidc_complete_auth(body: object, /, **options: Unpack[Options]) -> Request[responses.ACLToken]:
    return Request("PUT", "/v1/acl/oidc/complete-auth", options, kind="ACLToken", body=body)


def get_acl_policies(**options: Unpack[Options]) -> Request[list[responses.ACLPolicyListStub]]:
    return Request("GET", "/v1/acl/policies", options, kind="ACLPolicyListStub")


def get_acl_policy_self(**options: Unpack[Options]) -> Request[list[responses.ACLPolicy]]:
    return Request("GET", "/v1/acl/policy/self", options, kind="ACLPolicy")


def delete_acl_policy(name: str, /, *, if_match: str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("acl", "policy", name), {"if_match": if_match, **options})


def get_acl_policy(name: str, /, **options: Unpack[Options]) -> Request[responses.ACLPolicy]:
    return Request("GET", at("acl", "policy", name), options, kind="ACLPolicy")


def put_acl_policy(
    name: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[None]:
    return Request("PUT", at("acl", "policy", name), {"if_match": if_match, **options}, body=body)


def put_acl_role(
    body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.ACLRole]:
    return Request("PUT", "/v1/acl/role", {"if_match": if_match, **options}, kind="ACLRole", body=body)


def get_acl_role_name(name: str, /, **options: Unpack[Options]) -> Request[responses.ACLRole]:
    return Request("GET", at("acl", "role", "name", name), options, kind="ACLRole")


def delete_acl_role(id: str, /, *, if_match: str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("acl", "role", id), {"if_match": if_match, **options})


def get_acl_role(id: str, /, **options: Unpack[Options]) -> Request[responses.ACLRole]:
    return Request("GET", at("acl", "role", id), options, kind="ACLRole")


def put_acl_role_by_id(
    id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.ACLRole]:
    return Request("PUT", at("acl", "role", id), {"if_match": if_match, **options}, kind="ACLRole", body=body)


def get_acl_roles(**options: Unpack[Options]) -> Request[list[responses.ACLRole]]:
    return Request("GET", "/v1/acl/roles", options, kind="ACLRole")


def put_acl_token(
    body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.ACLToken]:
    return Request("PUT", "/v1/acl/token", {"if_match": if_match, **options}, kind="ACLToken", body=body)


def put_acl_token_onetime(**options: Unpack[Options]) -> Request[responses.OneTimeTokenResponse]:
    return Request("PUT", "/v1/acl/token/onetime", options, kind="OneTimeTokenResponse")


def get_acl_token_self(**options: Unpack[Options]) -> Request[responses.ACLToken]:
    return Request("GET", "/v1/acl/token/self", options, kind="ACLToken")


def delete_acl_token(accessor_id: str, /, *, if_match: str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("acl", "token", accessor_id), {"if_match": if_match, **options})


def get_acl_token(accessor_id: str, /, **options: Unpack[Options]) -> Request[responses.ACLToken]:
    return Request("GET", at("acl", "token", accessor_id), options, kind="ACLToken")


def put_acl_token_by_accessor_id(
    accessor_id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.ACLToken]:
    return Request(
        "PUT", at("acl", "token", accessor_id), {"if_match": if_match, **options}, kind="ACLToken", body=body
    )


def get_acl_tokens(**options: Unpack[Options]) -> Request[list[responses.ACLTokenListStub]]:
    return Request("GET", "/v1/acl/tokens", options, kind="ACLTokenListStub")
