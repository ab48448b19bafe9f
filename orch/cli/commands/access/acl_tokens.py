"""`acl token ...`."""

from __future__ import annotations

import time

from orch.cli.command import JSON, TEMPLATE, Call, command, option, switch
from orch.cli.display.render import moment, nanoseconds, pairs, table
from orch.cli.failure import Failure
from orch.model import responses
from orch.sdk.client import api


def token_text(token: responses.ACLToken) -> str:
    """A token with its policies and roles."""
    expires = moment(nanoseconds(token.get("ExpirationTime"))) or "<none>"
    facts = [
        ("Accessor ID", token["AccessorID"]),
        ("Secret ID", token["SecretID"]),
        ("Name", token["Name"]),
        ("Type", token["Type"]),
        ("Global", token["Global"]),
        ("Create Time", moment(nanoseconds(token["CreateTime"]))),
        ("Expiry Time ", expires),
        ("Create Index", token["CreateIndex"]),
        ("Modify Index", token["ModifyIndex"]),
    ]
    if token["Type"] == "management":
        return pairs([*facts, ("Policies", "n/a"), ("Roles", "n/a")])
    roles = [(role["ID"], role["Name"]) for role in token["Roles"] or ()]
    shown = "\n\nRoles\n" + (table((("ID", "Name"), *roles)) if roles else "<none>")
    return pairs([*facts, ("Policies", str(list(token["Policies"] or ())).replace("'", ""))]) + shown


@command("[options]", JSON, TEMPLATE)
def own(call: Call) -> None:
    """Show the current ACL token."""
    if not call.client.current_token():
        raise Failure("No token is set: pass -token, or set NOMAD_TOKEN")
    with call.trying("Error: cannot get your token"):
        token = call.send(api.get_acl_token_self())
    if not call.prints_data(token):
        call.say(token_text(token))


@command("[options]", JSON, TEMPLATE)
def list_all(call: Call) -> None:
    """List the cluster's ACL tokens."""
    with call.trying("Error: cannot list the ACL tokens"):
        found = call.send(api.get_acl_tokens())
    if call.prints_data(found):
        return
    rows: list[tuple[object, ...]] = [("Name", "Type", "Global", "Accessor ID", "Expired")]
    for one in found or ():
        is_expired = 0 < nanoseconds(one.get("ExpirationTime")) < time.time_ns()
        rows.append((one["Name"], one["Type"], one["Global"], one["AccessorID"], is_expired))
    call.say(table(rows) if found else "There are no tokens")


@command("[options] <token_accessor_id>", JSON, TEMPLATE, takes=(1, 1))
def info(call: Call) -> None:
    """Show an ACL token by accessor ID."""
    with call.trying("Error: cannot get the token"):
        token = call.send(api.get_acl_token(call.args[0]))
    if not call.prints_data(token):
        call.say(token_text(token))


@command("[options] <token_accessor_id>", takes=(1, 1))
def delete(call: Call) -> None:
    """Invalidate an ACL token."""
    with call.trying("Error: cannot delete the token"):
        call.send(api.delete_acl_token(call.args[0]))
    call.say(f"Deleted token {call.args[0]}")


_HOLDS = (
    option("name", "Display name of the token.", value="name"),
    option("type", "Type of the token: client, or management for full access.", "client", "type"),
    option("policy", "ACL policy to attach to the token. Repeatable.", (), "name"),
    option("role-name", "ACL role to attach to the token, by name. Repeatable.", (), "name"),
    option("role-id", "ACL role to attach to the token, by ID. Repeatable.", (), "id"),
)


def _roles(call: Call) -> list[dict[str, str]]:
    return [{"Name": name} for name in call.texts("role-name")] + [{"ID": id} for id in call.texts("role-id")]


@command("[options] <token_accessor_id>", *_HOLDS, takes=(1, 1))
def update(call: Call) -> None:
    """Change an ACL token's name, type, policies or roles.

    Fields that no flag names keep their value.
    """
    with call.trying("Error: cannot get the token"):
        token = dict(call.send(api.get_acl_token(call.args[0])))
    given = {"Name": ("name", call.text("name")), "Type": ("type", call.text("type")),
             "Policies": ("policy", list(call.texts("policy")))}  # fmt: skip
    token |= {field: value for field, (flag, value) in given.items() if call.has(flag)}
    if call.has("role-name") or call.has("role-id"):
        token["Roles"] = _roles(call)
    with call.trying("Error: cannot update the token"):
        stored = call.send(api.put_acl_token_by_accessor_id(call.args[0], token))
    call.say(token_text(stored))


@command(
    "[options]",
    *_HOLDS,
    option("ttl", "Time until the token expires, such as 8h. Default: no expiry.", value="duration"),
    switch("global", "Mark the token as valid in all regions."),
    JSON,
    TEMPLATE,
)
def create(call: Call) -> None:
    """Issue an ACL token."""
    request: dict[str, object] = {
        "Name": call.text("name"),
        "Type": call.text("type"),
        "Policies": list(call.texts("policy")),
        "Roles": _roles(call),
        "Global": call.on("global"),
    }
    if call.text("ttl"):
        request["ExpirationTTL"] = call.text("ttl")
    with call.trying("Error: cannot create the token"):
        token = call.send(api.put_acl_token(request))
    if not call.prints_data(token):
        call.say(token_text(token))
