"""Draws a random sample of mutants from given lines."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from random import Random
from typing import NamedTuple

from scripts.strength.deletions import deletions_at
from scripts.strength.lines import import_lines
from scripts.strength.omissions import omissions_at

Changes = Callable[[str, int, Random], list[str]]
"""Returns mutated copies of a source, for one line."""


class Mutant(NamedTuple):
    """One small change of a source file. `code` is the whole mutated file."""

    path: str
    line: int
    code: str


def draw(root: Path, lines: Mapping[str, Sequence[int]], seed: int, changes_at: Changes) -> Iterator[Mutant]:
    """One mutant for each line that has any, in random order. A deletion is as likely as each place in the line."""
    rng = Random(seed)
    places = [(path, line) for path in sorted(lines) for line in lines[path]]
    rng.shuffle(places)
    for path, line in places:
        source = (root / path).read_text(encoding="utf-8")
        if line in import_lines(source):
            continue
        candidates = (*changes_at(source, line, rng), *deletions_at(source, line), *omissions_at(source, line))
        if usable := [code for code in candidates if code != source and _compiles(code)]:
            yield Mutant(path, line, rng.choice(usable))


def _compiles(code: str) -> bool:
    try:
        with warnings.catch_warnings(action="ignore"):
            compile(code, "mutant", "exec")
    except SyntaxError:
        return False
    return True
