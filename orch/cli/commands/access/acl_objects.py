"""`acl role`, `acl auth-method` and `acl binding-rule`."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from orch.cli.command import JSON, TEMPLATE, Call, Command, command, option, switch
from orch.cli.display.render import pairs, table
from orch.cli.failure import Failure
from orch.cli.files.hcl_file import read_text
from orch.cli.flags import Flag
from orch.sdk.client import api
from orch.sdk.client.request import Request


class Kind(NamedTuple):
    """One type of ACL object: its name, key field, the fields of its list and detail views, and its requests."""

    noun: str
    key: str
    listed: tuple[str, ...]
    shown: tuple[str, ...]
    list_all: Callable[[], Request[Sequence[Mapping[str, object]]]]
    read: Callable[[str], Request[Mapping[str, object]]]
    create: Callable[[object], Request[Mapping[str, object]]]
    update: Callable[[str, object], Request[Mapping[str, object]]]
    delete: Callable[[str], Request[None]]


ROLE: Final = Kind("role", "ID", ("ID", "Name", "Description", "Policies"),
                   ("ID", "Name", "Description", "Policies", "CreateIndex", "ModifyIndex"),
                   api.get_acl_roles, api.get_acl_role, api.put_acl_role, api.put_acl_role_by_id,
                   api.delete_acl_role)  # fmt: skip
METHOD: Final = Kind("auth method", "Name", ("Name", "Type", "Default"),
                     ("Name", "Type", "TokenLocality", "TokenNameFormat", "MaxTokenTTL", "Default", "Config",
                      "CreateIndex", "ModifyIndex"),
                     api.get_acl_auth_methods, api.get_acl_auth_method, api.put_acl_auth_method,
                     api.put_acl_auth_method_by_name, api.delete_acl_auth_method)  # fmt: skip
RULE: Final = Kind("binding rule", "ID", ("ID", "Description", "AuthMethod"),
                   ("ID", "Description", "AuthMethod", "Selector", "BindType", "BindName", "CreateIndex",
                    "ModifyIndex"),
                   api.get_acl_binding_rules, api.get_acl_binding_rule, api.put_acl_binding_rule,
                   api.put_acl_binding_rule_by_id, api.delete_acl_binding_rule)  # fmt: skip


def _fact(value: object) -> object:
    if isinstance(value, list):
        return ",".join(one.get("Name", "") if isinstance(one, dict) else str(one) for one in value)
    return json.dumps(value) if isinstance(value, dict) else "" if value is None else value


def _show(call: Call, kind: Kind, found: Mapping[str, object]) -> None:
    if not call.prints_data(found):
        call.say(pairs((name, _fact(found.get(name))) for name in kind.shown))


def _lister(kind: Kind) -> Command:
    def list_all(call: Call) -> None:
        with call.trying(f"Error: cannot list the ACL {kind.noun}s"):
            found = call.send(kind.list_all())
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
        read = api.get_acl_role_name if by_name and call.on("by-name") else kind.read
        with call.trying(f"Error: cannot read the ACL {kind.noun}"):
            found = call.send(read(call.args[0]))
        _show(call, kind, found)

    info.__doc__ = f"Show one ACL {kind.noun}."
    return command(f"[options] <{kind.key}>", *by_name, JSON, TEMPLATE, takes=(1, 1))(info)


def _deleter(kind: Kind) -> Command:
    def delete(call: Call) -> None:
        with call.trying(f"Error: cannot delete the ACL {kind.noun}"):
            call.send(kind.delete(call.args[0]))
        call.say(f'Deleted ACL {kind.noun} "{call.args[0]}"')

    delete.__doc__ = f"Remove an ACL {kind.noun}."
    return command(f"[options] <{kind.key}>", takes=(1, 1))(delete)


_FIELDS: Final[Mapping[str, Mapping[str, tuple[Flag, str]]]] = {
    "role": {
        "name": (option("name", "Name of the role.", value="name"), "Name"),
        "description": (option("description", "Free-text description of the role.", value="text"), "Description"),
        "policy": (option("policy", "ACL policy that the role grants. Repeatable.", (), "name"), "Policies"),
    },
    "auth method": {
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
    "binding rule": {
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


def _given(call: Call, kind: Kind) -> dict[str, object]:
    """The API fields that the given flags set."""
    fields: dict[str, object] = {}
    for name, (_, field) in _FIELDS[kind.noun].items():
        if not call.has(name):
            continue
        value = call.parsed.flags[name]
        if field == "Policies":
            value = [{"Name": one} for one in value]
        elif field == "Config":
            text = read_text(value.removeprefix("@")) if value == "-" or value.startswith("@") else value
            try:
                value = json.loads(text)
            except ValueError as error:
                raise Failure(f"-config is not valid JSON: {error}") from None
        fields[field] = value
    return fields


def _before(call: Call, kind: Kind) -> Mapping[str, object]:
    """The base of an update: the stored object, or only its key with -no-merge."""
    return {kind.key: call.args[0]} if call.on(NO_MERGE.name) else call.send(kind.read(call.args[0]))


def _writer(kind: Kind, *, is_new: bool) -> Command:
    verb = "create" if is_new else "update"

    def write(call: Call) -> None:
        request = _given(call, kind)
        if not request:
            raise Failure("Pass at least one flag with a field to set")
        with call.trying(f"Error: cannot {verb} the ACL {kind.noun}"):
            stored = call.send(
                kind.create(request) if is_new else kind.update(call.args[0], {**_before(call, kind), **request})
            )
        _show(call, kind, stored)

    write.__doc__ = f"{'Add' if is_new else 'Change'} an ACL {kind.noun}."
    flags = [*(flag for flag, _ in _FIELDS[kind.noun].values()), *(() if is_new else (NO_MERGE,))]
    takes = (0, 0) if is_new else (1, 1)
    usage = "[options]" if is_new else f"[options] <{kind.key}>"
    return command(usage, *flags, JSON, TEMPLATE, takes=takes)(write)


role_list, role_info, role_delete = _lister(ROLE), _reader(ROLE), _deleter(ROLE)
role_create, role_update = _writer(ROLE, is_new=True), _writer(ROLE, is_new=False)
method_list, method_info, method_delete = _lister(METHOD), _reader(METHOD), _deleter(METHOD)
method_create, method_update = _writer(METHOD, is_new=True), _writer(METHOD, is_new=False)
rule_list, rule_info, rule_delete = _lister(RULE), _reader(RULE), _deleter(RULE)
rule_create, rule_update = _writer(RULE, is_new=True), _writer(RULE, is_new=False)
