"""The command tree and its flags, checked against Nomad 1.11 and against the recorded command lines."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import pytest

from orch.cli import tree
from orch.cli.command import COMMON, load
from orch.cli.flags import parse
from tests.support.vectors import documents

LIST: Final = Path(__file__).with_name("nomad_commands.txt")
"""One line per Nomad command: its name and its flags, except those that all commands take."""


def _listed() -> Iterator[tuple[str, frozenset[str]]]:
    for line in LIST.read_text().splitlines():
        name, _, flags = line.partition(":")
        yield name, frozenset(flags.split())


LISTED: Final = tuple(_listed())


@pytest.mark.parametrize(("name", "wanted"), LISTED, ids=[name for name, _ in LISTED])
def test_nomad_commands_exist_with_their_flags(name: str, wanted: frozenset[str]) -> None:
    found, rest = tree.find(tuple(name.split()), "nomad")
    if found in tree.UNSUPPORTED:
        return
    assert not rest and tree.COMMANDS[found].target, f"there is no command `{name}`"
    known = {flag.name for flag in (*COMMON, *load(found).flags)}
    assert wanted - known == set(), f"flags that `{name}` lacks"


def test_recorded_command_lines_parse() -> None:
    """For each recorded command line, orch has a command that accepts its flags and its number of arguments."""
    wrong: list[str] = []
    for document in (one for one in documents("api", "cli*.json") if "files" in one):
        wrong += (problem for case in document["cases"] if (problem := _problem(case)))
    assert not wrong, "\n".join(wrong)


def _problem(case: Mapping[str, Any]) -> str:
    words = tuple(case["in"].get("argv", ()))
    name, rest = tree.find(words, "nomad")
    fails = (case.get("expect") or {}).get("exit", 0) != 0
    if not name or tree.is_group(name) or name in tree.UNSUPPORTED or fails or rest[:1] in (("-h",), ("-help",)):
        return ""
    command = load(name)
    parsed = parse((*COMMON, *command.flags), rest, forwards=command.forwards)
    least, most = command.takes
    return "" if least <= len(parsed.arguments) <= most else f"{' '.join(words)} has too many arguments, or too few"
