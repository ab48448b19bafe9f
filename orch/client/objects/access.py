"""ACL objects."""

from __future__ import annotations

from typing import Any, TypedDict


class ACLTokenListStub(TypedDict):
    """A token without its secret."""

    AccessorID: str
    Name: str
    Type: str
    Policies: list[str] | None
    Roles: list[dict[str, str]] | None
    Global: bool
    Hash: str | None
    CreateTime: str
    ExpirationTime: str | None
    CreateIndex: int
    ModifyIndex: int


class ACLToken(ACLTokenListStub):
    """An ACL token; its secret is sent as `X-Nomad-Token`."""

    SecretID: str
    ExpirationTTL: str


class OneTimeToken(TypedDict):
    """A secret that can be exchanged once for a token."""

    OneTimeSecretID: str
    AccessorID: str
    ExpiresAt: str
    CreateIndex: int
    ModifyIndex: int


class OneTimeTokenResponse(TypedDict):
    """A newly created one-time token."""

    Index: int
    OneTimeToken: OneTimeToken


class OneTimeTokenExchangeResponse(TypedDict):
    """The ACL token obtained for a one-time token."""

    Index: int
    Token: ACLToken


class ACLPolicyListStub(TypedDict):
    """A policy without its rules."""

    Name: str
    Description: str
    JobACL: dict[str, str] | None
    Hash: str | None
    CreateIndex: int
    ModifyIndex: int


class ACLPolicy(ACLPolicyListStub):
    """An ACL policy with its rules, both as source text and parsed."""

    Rules: str
    RulesJSON: dict[str, Any] | None


class ACLRole(TypedDict):
    """A named set of ACL policies."""

    ID: str
    Name: str
    Description: str
    Policies: list[dict[str, str]] | None
    Hash: str | None
    CreateIndex: int
    ModifyIndex: int


class ACLAuthMethodListStub(TypedDict):
    """The public fields of an auth method."""

    Name: str
    Type: str
    Default: bool
    Hash: str | None
    CreateIndex: int
    ModifyIndex: int


class ACLAuthMethod(ACLAuthMethodListStub):
    """An auth method."""

    TokenLocality: str
    TokenNameFormat: str
    MaxTokenTTL: str
    Config: dict[str, Any] | None
    CreateTime: str
    ModifyTime: str


class ACLBindingRuleListStub(TypedDict):
    """The list stub of a binding rule."""

    ID: str
    Description: str
    AuthMethod: str
    Hash: str | None
    CreateIndex: int
    ModifyIndex: int


class ACLBindingRule(ACLBindingRuleListStub):
    """A binding rule: which logins get which role or policy."""

    Selector: str
    BindType: str
    BindName: str
    CreateTime: str
    ModifyTime: str


class OIDCAuthURL(TypedDict):
    """The identity provider's login URL."""

    AuthURL: str


class HardeningCheck(TypedDict):
    """One item of the hardening checklist. `Detail` and `Fix` are empty when it passed."""

    ID: str
    Title: str
    Passed: bool
    Detail: str
    Fix: str
