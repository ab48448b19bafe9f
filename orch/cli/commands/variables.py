"""`var ...`: encrypted key-value data for jobs and operators."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import Any, Final, Literal

from orch.cli.command import Call, command, filled, option, switch
from orch.cli.display.paging import FILTER, PAGES, asked_page
from orch.cli.display.render import as_json, moment, pairs, table
from orch.cli.failure import Failure, said
from orch.cli.files.file_schema import Schema, checked
from orch.cli.files.hcl_file import read_block, read_source
from orch.cli.files.starter import STARTER_FLAGS, write_in_chosen_format
from orch.model import responses
from orch.model.errors import Conflict, NotFound, OrchError
from orch.sdk.client import api

OUT = option(
    "out",
    "Output format: table, json, hcl, go-template or none. Default: table on a terminal, otherwise json.",
    value="format",
)
TEMPLATE = option("template", "Go template for the output. Implies -out=go-template.", value="template")
_INDEXES: Final[dict[str, Literal["CreateIndex", "ModifyIndex", "CreateTime", "ModifyTime"]]] = {
    "create_index": "CreateIndex",
    "modify_index": "ModifyIndex",
    "create_time": "CreateTime",
    "modify_time": "ModifyTime",
}
_FIELDS: Final = {"path": "Path", "namespace": "Namespace", "items": "Items", **_INDEXES}
SCHEMA: Final[Schema] = {**dict.fromkeys(_FIELDS, str), "items": dict}
HCL_EXAMPLE: Final = """path = "apps/example"

items {
  username = "example"
  password = "change-me"
}
"""
JSON_EXAMPLE: Final = """{
  "Path": "apps/example",
  "Items": {
    "username": "example",
    "password": "change-me"
  }
}
"""


def _format(call: Call, allowed: tuple[str, ...] = ("table", "json", "hcl", "go-template", "none")) -> str:
    """The requested output format. Raises: Failure."""
    form = call.text("out") or ("go-template" if call.text("template") else "table" if call.is_terminal else "json")
    if form not in allowed:
        raise Failure(f'Invalid value "{form}" for -out: use {", ".join(allowed)}')
    if (form == "go-template") != bool(call.text("template")):
        raise Failure("-template and -out=go-template must be used together")
    return form


def _quoted(text: str) -> str:
    """A string literal that HCL 1 and HCL 2 both read back as this text."""
    return re.sub(r"[$%](?=\{)", lambda found: f"\\u{ord(found[0]):04x}", json.dumps(text, ensure_ascii=False))


def _as_hcl(variable: responses.Variable) -> str:
    """A file for `var put`. Its modify_index makes the write fail if the variable has changed since."""
    lines = [
        f"namespace    = {_quoted(variable['Namespace'])}",
        f"path         = {_quoted(variable['Path'])}",
        *(f"{key:12} = {variable[field]}" for key, field in _INDEXES.items()),
        "",
        "items = {",
    ]
    for name, value in sorted(variable["Items"].items()):
        is_bare = re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name) and name not in ("for", "null", "true", "false")
        lines.append(f"  {name if is_bare else _quoted(name)} = {_quoted(value)}")
    return "\n".join(lines) + "\n}\n"


def _print(call: Call, variable: responses.Variable) -> None:
    form = _format(call)
    if form == "json":
        call.say(as_json(variable))
    elif form == "hcl":
        call.stdout.write_exact(_as_hcl(variable))
    elif form == "go-template":
        call.stdout.write_exact(filled(call.text("template"), variable) + "\n")
    elif form == "table":
        facts = [("Namespace", variable["Namespace"]), ("Path", variable["Path"])]
        call.say(
            pairs([*facts, ("Create Time", moment(variable["CreateTime"])), ("Check Index", variable["ModifyIndex"])])
        )
        call.title("Items")
        call.say(pairs(sorted(variable["Items"].items())))


def _hint(call: Call, variable: responses.Variable) -> None:
    call.hint("This variable in the web UI", f"variables/var/{variable['Path']}@{variable['Namespace']}")


@command(
    "[options] <path>",
    OUT,
    TEMPLATE,
    option("item", "Print only the value of this item, without a trailing newline.", value="name"),
    takes=(1, 1),
)
def get(call: Call) -> None:
    """Print a variable's items."""
    try:
        variable = call.send(api.get_var(call.args[0]))
    except NotFound:
        raise Failure("There is no variable at this path") from None
    except OrchError as error:
        raise Failure(f"Error: cannot get the variable: {said(error)}") from error
    if call.text("item"):
        if call.text("item") not in variable["Items"]:
            raise Failure(f'The variable has no item "{call.text("item")}"')
        call.stdout.write_exact(variable["Items"][call.text("item")])
        return
    _print(call, variable)
    _hint(call, variable)


@command(
    "[options] [<path>] [@<file>] [<key>=<value>...]",
    OUT,
    TEMPLATE,
    option("in", "Format of the variable file: hcl or json. Default: detected from the contents.", value="format"),
    option("check-index", "Write only if the variable's modify index equals this value.", value="n"),
    switch("force", "Overwrite the variable regardless of its modify index."),
    switch("verbose", "Report the path, item count and check index on standard error."),
    takes=(1, 10000),
)
def put(call: Call) -> None:
    """Write a variable.

    Items come from a file (@file, or - for standard input), from key=value arguments, or both. A value of @file is read
    from that file, and a value of - from standard input, both with any final newline; write \\@ for a leading @.
    Overwriting a variable requires -force or its current modify index.
    """
    if [one.partition("=")[2] if "=" in one else one for one in call.args].count("-") > 1:
        raise Failure("Standard input can be read only once, but several arguments are -")
    variable, rest = variable_of(call, call.args, reads_stdin=True)
    items = dict(variable.get("Items") or {})
    for one in rest:
        name, equals, value = one.partition("=")
        if not equals:
            raise Failure(f'Invalid item "{one}": expected key=value')
        if value == "-" or value.startswith("@"):
            items[name] = _file_value(value.removeprefix("@"))
        else:
            items[name] = value[1:] if value.startswith("\\@") else value
    variable["Items"] = items
    if not items:
        raise call.usage_error("The variable has no items: pass key=value arguments or a file with an `items` block")
    _format(call)  # an invalid -out must fail before the write
    index = call.text("check-index") or variable.get("ModifyIndex") or "0"
    cas = None if call.on("force") else index
    request = {field: value for field, value in variable.items() if field not in _INDEXES.values()}
    if call.on("verbose"):
        call.warn(f"Writing {len(items)} item(s) to {variable['Path']}, " + (f"check index {cas}" if cas else "forced"))
    if call.has("namespace"):
        request["Namespace"] = call.namespace
    namespace = request.get("Namespace") or call.namespace or None
    try:
        stored = call.send(api.put_var(variable["Path"], request, cas=cas, namespace=namespace))
    except Conflict as error:
        raise Failure(_conflict(call, error, cas)) from error
    except OrchError as error:
        raise Failure(f"Error: cannot write the variable: {said(error)}") from error
    _print(call, stored)
    _hint(call, stored)


def variable_of(call: Call, args: Sequence[str], *, reads_stdin: bool) -> tuple[dict[str, Any], Sequence[str]]:
    """The variable that the first arguments describe, as a path, a file or both, and the other arguments."""

    def is_file(word: str) -> bool:
        return word.startswith("@") or (reads_stdin and word == "-")

    first, *rest = args
    if not is_file(first):
        given = _specification(call, rest.pop(0)) if rest and is_file(rest[0]) else {}
        if given.get("Path") not in (None, first):  # the index is that of another variable
            given.pop("ModifyIndex", None)
        return given | {"Path": first}, rest
    variable = _specification(call, first)
    if variable.get("Path") is None:
        if not rest or "=" in rest[0]:
            raise Failure("The variable needs a path: set `path` in the file or pass the path as an argument")
        variable["Path"] = rest.pop(0)
    return variable, rest


def _file_value(where: str) -> str:
    try:
        return read_source(where).decode()
    except UnicodeDecodeError:
        raise Failure(f"Error: cannot read {where}: an item must be UTF-8 text; encode binary data as base64") from None


def _specification(call: Call, where: str) -> dict[str, Any]:
    """The variable in a file or on standard input."""
    form = call.text("in") if call.has("in") else ""
    if form not in ("", "hcl", "json"):
        raise Failure(f'Invalid value "{form}" for -in: use hcl or json')
    data = read_block(where.removeprefix("@"), "variable", is_json=form == "json")
    data.pop("Lock", None)  # `var get` prints the lock, and only `var lock` changes it
    keys = {field: key for key, field in _FIELDS.items()}
    data = checked({keys.get(key, key): value for key, value in data.items()}, SCHEMA)
    return {_FIELDS[key]: value for key, value in data.items()}


def _conflict(call: Call, error: OrchError, index: str | None) -> str:
    """The message for a failed check-and-set, or for a write that a lock prevents."""
    try:
        stored = json.loads(str(error))
    except ValueError:
        return f"Error: cannot write the variable: {said(error)}"
    when, now = moment(stored.get("ModifyTime")), stored.get("ModifyIndex") or 0
    if not index or str(index) == str(now) or stored.get("Lock"):
        return "Error: the variable is locked: wait until its `var lock` has ended, or stop that program"
    return (
        f"\n{call.bold('Check-and-Set conflict')}\n\n"
        f"  The write expected modify index {index}, but the variable has modify index {now} (changed {when}).\n"
        f"  To replace that version, repeat the command with -check-index={now}, or with -force.\n"
    )


@command(
    "[options] <path>",
    option("check-index", "Delete only if the variable's modify index equals this value.", value="n"),
    takes=(1, 1),
)
def purge(call: Call) -> None:
    """Delete a variable permanently."""
    try:
        call.send(api.delete_var(call.args[0], cas=call.text("check-index") or None))
    except Conflict as error:
        raise Failure(_conflict(call, error, call.text("check-index"))) from error
    except OrchError as error:
        raise Failure(f"Error: cannot purge the variable: {said(error)}") from error
    call.say(f'Purged variable "{call.args[0]}"')


@command(
    "[options] <prefix>",
    option(
        "out",
        "Output format: table, json, terse or go-template. Default: table on a terminal, otherwise json.",
        value="format",
    ),
    TEMPLATE,
    FILTER,
    *PAGES,
    takes=(0, 1),
)
def list_all(call: Call) -> None:
    """List variable paths, optionally under a prefix."""
    with call.trying("Error: cannot list the variables"):
        options = asked_page(call) | {"prefix": call.args[0] if call.args else None}
        found, meta = api.get_vars(**options).exchange(call.client)
    form = _format(call, ("table", "json", "terse", "go-template"))
    if form == "json":
        call.say(as_json(found or []))
    elif form == "go-template":
        call.stdout.write_exact(filled(call.text("template"), found or []) + "\n")
    elif not found:
        call.warn(f"No variables found{f' with prefix {call.args[0]!r}' if call.args else ''}")
    elif form == "terse":
        call.say("\n".join(one["Path"] for one in found))
    else:
        rows = [(one["Namespace"], one["Path"], moment(one["ModifyTime"])) for one in found]
        call.say(table((("Namespace", "Path", "Last Updated"), *rows)))
        call.hint(f"View {call.product} variables", "variables")
    if meta.next_token:
        call.warn(f"Next page token: {meta.next_token}")


@command("[options] <filename>", *STARTER_FLAGS, takes=(0, 1), is_remote=False)
def init(call: Call) -> None:
    """Write a starter variable file."""
    write_in_chosen_format(call, "spec.nsv", "variable specification", hcl=HCL_EXAMPLE, json=JSON_EXAMPLE)
