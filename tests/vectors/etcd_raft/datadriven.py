"""Reads data-driven test files: stanzas of a directive, its input, and its expected output.

directive argument key=value key=(a,b)
more input
----
expected output, up to an empty line
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

SEPARATOR = "----"
_ARGUMENT = re.compile(r"([^\s=]+)(=?)(\([^)]*\)|\S*)")


@dataclass(frozen=True, slots=True)
class Stanza:
    """One directive and its expected output. An argument without a value has no values in `options`."""

    where: str
    directive: str
    arguments: tuple[str, ...]
    options: dict[str, tuple[str, ...]]
    body: str
    expected: str

    def option(self, name: str, default: str) -> str:
        return self.options[name][0] if name in self.options else default

    def ids(self) -> tuple[int, ...]:
        return tuple(int(argument) for argument in self.arguments)


def read_stanzas(path: Path) -> Iterator[Stanza]:
    """All stanzas of one file, in order."""
    lines = path.read_text(encoding="utf-8").split("\n")
    at = 0
    while at < len(lines):
        if not lines[at].strip() or lines[at].startswith("#"):
            at += 1
            continue
        start = at
        while lines[at] != SEPARATOR:
            at += 1
        head, body = lines[start], lines[start + 1 : at]
        expected, at = _read_expected(lines, at + 1)
        yield _stanza(f"{path.name}:{start + 1}", head, "\n".join(body), expected)


def _read_expected(lines: list[str], at: int) -> tuple[str, int]:
    """Read up to an empty line or, if the output starts with a second separator, up to two separators in a row."""
    if lines[at : at + 1] == [SEPARATOR]:
        stop = at + 1
        while lines[stop : stop + 2] != [SEPARATOR, SEPARATOR]:
            stop += 1
        return "\n".join(lines[at + 1 : stop]), stop + 2
    stop = at
    while stop < len(lines) and lines[stop].strip():
        stop += 1
    return "\n".join(lines[at:stop]), stop


def _stanza(where: str, head: str, body: str, expected: str) -> Stanza:
    directive, _, rest = head.partition(" ")
    arguments, options = [], {}
    for name, sign, value in _ARGUMENT.findall(rest):
        if sign:
            options[name] = tuple(part for part in re.split(r"[,\s]+", value.strip("()")) if part)
        else:
            arguments.append(name)
    return Stanza(where, directive, tuple(arguments), options, body, expected)
