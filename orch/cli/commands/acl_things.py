"""`acl role`, `acl auth-method` and `acl binding-rule`."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from orch.cli.command import JSON, TEMPLATE, Call, Command, command, option, switch
from orch.cli.failure import Failure
from orch.cli.flags import Flag
from orch.cli.hcl_file import read_source
from orch.cli.lookup import path
from orch.cli.render import pairs, table
from orch.model.values import Json


class Kind(NamedTuple):
    """One type of ACL object: its display name, API path, key field, and the fields of its list and detail views."""

    noun: str
    where: str
    key: str
    listed: tuple[str, ...]
    shown: tuple[str, ...]


ROLE: Final = Kind("role", "role", "ID", ("ID", "Name", "Description", "Policies"),
                   ("ID", "Name", "Description", "Policies", "CreateIndex", "ModifyIndex"))  # fmt: skip
METHOD: Final = Kind("auth method", "auth-method", "Name", ("Name", "Type", "Default"),
                     ("Name", "Type", "TokenLocality", "TokenNameFormat", "MaxTokenTTL", "Default", "Config",
                      "CreateIndex", "ModifyIndex"))  # fmt: skip
RULE: Final = Kind("binding rule", "binding-rule", "ID", ("ID", "Description", "AuthMethod"),
                   ("ID", "Description", "AuthMethod", "Selector", "BindType", "BindName", "CreateIndex",
                    "ModifyIndex"))  # fmt: skip


def _fact(value: Any) -> object:
    if isinstance(value, list):
        return ",".join(one.get("Name", "") if isinstance(one, dict) else str(one) for one in value)
    return json.dumps(value) if isinstance(value, dict) else "" if value is None else value


def _show(call: Call, kind: Kind, thing: Json) -> None:
    if not call.prints_data(thing):
        call.say(pairs((name, _fact(thing.get(name))) for name in kind.shown))


def _lister(kind: Kind) -> Command:
    def list_all(call: Call) -> None:
        with call.trying(f"Error: cannot list the ACL {kind.noun}s"):
            found = call.client.get(f"/v1/acl/{kind.where}s").data
        if call.prints_data(found):
            return
        rows: list[Sequence[object]] = [
            kind.listed,
            *([_fact(one.get(name)) for name in kind.listed] for one in found or ()),
        ]
        call.say(table(rows) if found else f"No ACL {kind.noun}s found")

    list_all.__doc__ = f"List the cluster's ACL {kind.noun}s."
    return command("[options]", JSON, TEMPLATE)(list_all)


def _reader(kind: Kind) -> Command:
    by_name = (switch("by-name", "Treat the argument as the role's name instead of its ID."),) if kind is ROLE else ()

    def info(call: Call) -> None:
        parts = ("name", call.args[0]) if by_name and call.on("by-name") else (call.args[0],)
        with call.trying(f"Error: cannot read the ACL {kind.noun}"):
            found = call.client.get(path("acl", kind.where, *parts)).data
        _show(call, kind, found)

    info.__doc__ = f"Show one ACL {kind.noun}."
    return command(f"[options] <{kind.key}>", *by_name, JSON, TEMPLATE, takes=(1, 1))(info)


def _deleter(kind: Kind) -> Command:
    def delete(call: Call) -> None:
        with call.trying(f"Error: cannot delete the ACL {kind.noun}"):
            call.client.delete(path("acl", kind.where, call.args[0]))
        call.say(f'Deleted ACL {kind.noun} "{call.args[0]}"')

    delete.__doc__ = f"Remove an ACL {kind.noun}."
    return command(f"[options] <{kind.key}>", takes=(1, 1))(delete)


_FIELDS: Final[Mapping[str, Mapping[str, tuple[Flag, str]]]] = {
    "role": {
        "name": (option("name", "Name of the role.", value="name"), "Name"),
        "description": (option("description", "Free-text description of the role.", value="text"), "Description"),
        "policy": (option("policy", "ACL policy that the role grants. Repeatable.", (), "name"), "Policies"),
    },
    "auth-method": {
        "name": (option("name", "Name of the auth method.", value="name"), "Name"),
        "type": (option("type", "Type of the auth method: JWT or OIDC.", value="type"), "Type"),
        "max-token-ttl": (
            option(
                "max-token-ttl", "Lifetime of the tokens that the auth method issues, such as 1h.", value="duration"
            ),
            "MaxTokenTTL",
        ),
        "token-locality": (
            option("token-locality", "Scope of the issued tokens: local or global.", value="word"),
            "TokenLocality",
        ),
        "token-name-format": (
            option("token-name-format", "Template for the names of the issued tokens.", value="text"),
            "TokenNameFormat",
        ),
        "default": (switch("default", "Use this auth method when `login` names no method."), "Default"),
        "config": (
            option("config", "Provider configuration as JSON, as @file, or - for standard input.", value="json"),
            "Config",
        ),
    },
    "binding-rule": {
        "description": (
            option("description", "Free-text description of the binding rule.", value="text"),
            "Description",
        ),
        "auth-method": (
            option("auth-method", "Auth method whose logins the rule applies to.", value="name"),
            "AuthMethod",
        ),
        "selector": (
            option(
                "selector", "Expression over the login's claims; the rule applies when it is true.", value="expression"
            ),
            "Selector",
        ),
        "bind-type": (
            option("bind-type", "What a matching login is granted: role, policy or management.", value="type"),
            "BindType",
        ),
        "bind-name": (
            option("bind-name", "Name of the role or policy that a matching login is granted.", value="name"),
            "BindName",
        ),
    },
}
"""The flags of create and update by object type, each with the API field that it sets."""


NO_MERGE: Final = switch("no-merge", "Clear the fields that no flag names, instead of keeping their values.")


def _given(call: Call, kind: Kind) -> dict[str, Any]:
    """The API fields that the given flags set."""
    fields: dict[str, Any] = {}
    for name, (_, field) in _FIELDS[kind.where].items():
        if not call.has(name):
            continue
        value = call.parsed.flags[name]
        if field == "Policies":
            value = [{"Name": one} for one in value]
        elif field == "Config":
            text = read_source(value.removeprefix("@")) if value == "-" or value.startswith("@") else value
            try:
                value = json.loads(text)
            except ValueError as error:
                raise Failure(f"-config is not valid JSON: {error}") from None
        fields[field] = value
    return fields


def _before(call: Call, kind: Kind, where: str) -> Json:
    """The base of an update: the stored object, or only its key with -no-merge."""
    found: Json = {kind.key: call.args[0]} if call.on(NO_MERGE.name) else call.client.get(where).data
    return found


def _writer(kind: Kind, *, is_new: bool) -> Command:
    verb = "create" if is_new else "update"

    def write(call: Call) -> None:
        request = _given(call, kind)
        if not request:
            raise Failure("Pass at least one flag with a field to set")
        with call.trying(f"Error: cannot {verb} the ACL {kind.noun}"):
            where = path("acl", kind.where) if is_new else path("acl", kind.where, call.args[0])
            before = _before(call, kind, where) if call.args else {}
            stored = call.client.put(where, {**before, **request}).data
        _show(call, kind, stored)

    write.__doc__ = f"{'Add' if is_new else 'Change'} an ACL {kind.noun}."
    flags = [*(flag for flag, _ in _FIELDS[kind.where].values()), *(() if is_new else (NO_MERGE,))]
    takes = (0, 0) if is_new else (1, 1)
    usage = "[options]" if is_new else f"[options] <{kind.key}>"
    return command(usage, *flags, JSON, TEMPLATE, takes=takes)(write)


role_list, role_info, role_delete = _lister(ROLE), _reader(ROLE), _deleter(ROLE)
role_create, role_update = _writer(ROLE, is_new=True), _writer(ROLE, is_new=False)
method_list, method_info, method_delete = _lister(METHOD), _reader(METHOD), _deleter(METHOD)
method_create, method_update = _writer(METHOD, is_new=True), _writer(METHOD, is_new=False)
rule_list, rule_info, rule_delete = _lister(RULE), _reader(RULE), _deleter(RULE)
rule_create, rule_update = _writer(RULE, is_new=True), _writer(RULE, is_new=False)
