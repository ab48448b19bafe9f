"""Shell completion of commands, flags and IDs. The shell calls the program with the line in `COMP_LINE`."""

from __future__ import annotations

import json
import re
import shlex
from pathlib import PurePath
from typing import Final

import click

from orch.cli import tree
from orch.cli.app import Group, Leaf, node
from orch.cli.command import COMMON, Call
from orch.cli.flags import parse
from orch.cli.lookup import HEX
from orch.model.errors import OrchError
from orch.sdk.client import api

CONTEXTS: Final = {
    **dict.fromkeys(("job", "status", "stop", "start", "ls", "logs", "wait", "outputs", "cancel"), "jobs"),
    **dict.fromkeys(("alloc", "exec"), "allocs"),
    "node": "nodes",
    "node pool": "node_pools",
    "eval": "evals",
    "deployment": "deployment",
    "namespace": "namespaces",
    "var": "vars",
    **dict.fromkeys((f"job {verb}" for verb in ("run", "plan", "validate", "init", "convert", "schema")), ""),
    **dict.fromkeys(("node pool apply", "node pool init", "var put", "var init"), ""),
}
"""Search context by command prefix. Empty where the argument is a file, which the shell completes."""
MOST: Final = 200
"""Maximum number of nodes or allocations searched for names."""
SECONDS: Final = 1.0
"""Timeout of the request to the cluster."""
SCRIPTS: Final = {
    "bash": "complete -o default -o bashdefault -C {program} {program}",
    "zsh": "autoload -U +X bashcompinit && bashcompinit && complete -o default -C {program} {program}",
    "fish": (
        "complete -c {program} -f -a '(set -l found (env COMP_LINE=(commandline -cp) {program}); and "
        'string length -q -- $found; and printf "%s\\n" $found; or __fish_complete_path (commandline -ct))\''
    ),
}
"""The line that registers completion, by shell."""


def complete(line: str) -> list[str]:
    """The words that can complete the line."""
    try:
        words = shlex.split(line)[1:]
    except ValueError:  # an unclosed quote
        return []
    last = "" if line[-1:].isspace() or not words else words.pop()
    name, rest = tree.find(tuple(words), PurePath(line.split()[0]).stem if words else "")
    command = node(name)
    context = click.Context(command)
    if isinstance(command, Group):  # from the tree, because click's default would import every subcommand
        return [] if rest else [one for one in command.list_commands(context) if one.startswith(last)]
    if not isinstance(command, Leaf):
        return []
    if rest[-1:] in (("-namespace",), ("--namespace",)):
        return _ids("namespace", last)
    if not last.startswith("-"):
        return _ids(name, last)
    dashes = "--" if last.startswith("--") else "-"
    found = (item.value.removeprefix("--") for item in command.shell_complete(context, "--" + last.lstrip("-")))
    listed = {flag.name for flag in command.command.flags if not flag.is_ignored}
    return sorted(dashes + flag for flag in found if flag in listed)


def _ids(name: str, prefix: str) -> list[str]:
    """Matching IDs from the cluster; none if the request fails or times out."""
    words = name.split()
    beginnings = (" ".join(words[:length]) for length in range(len(words), 0, -1))
    context = next((CONTEXTS[start] for start in beginnings if start in CONTEXTS), "")
    if not context:
        return []
    try:
        client = Call(name, parse(COMMON, ())).client
        client.timeout = SECONDS
        begins = f"Name matches {json.dumps('^' + re.escape(prefix))}"
        if context == "allocs" and not HEX.issuperset(prefix):
            return sorted({one["Name"] for one in api.get_allocations(filter=begins, per_page=MOST).send(client)})
        names = []
        if context == "nodes" and prefix:
            names = sorted({one["Name"] for one in api.get_nodes(filter=begins, per_page=MOST).send(client)})
            if not HEX.issuperset(prefix):
                return names
        found = api.put_search({"Prefix": prefix, "Context": context}).send(client)
    except OrchError:
        return []
    return sorted((found["Matches"] or {}).get(context) or ()) + names
