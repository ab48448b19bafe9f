"""Draws mutants with cosmic-ray's operators."""

from __future__ import annotations

import warnings
from collections.abc import Iterator, Sequence
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import parso
from cosmic_ray.ast import ast_nodes
from cosmic_ray.mutating import mutate_code
from cosmic_ray.plugins import get_operator, operator_names


class Mutant(NamedTuple):
    """`code` is the whole mutated file."""

    path: str
    line: int
    code: str


def draw(root: Path, packages: Sequence[str], seed: int) -> Iterator[Mutant]:
    """Each place in the code is equally likely, so the eleven replacements of a `+` do not crowd out a condition."""
    rng = Random(seed)
    kinds = map(get_operator, sorted(operator_names()))
    operators = [kind() for kind in kinds if not kind.arguments()]
    paths = sorted(path for package in packages for path in (root / "orch" / package).rglob("*.py"))
    nodes = {path: list(ast_nodes(parso.parse(path.read_text()))) for path in paths}
    places = [(path, index) for path in paths for index in range(len(nodes[path]))]
    rng.shuffle(places)
    for path, index in places:
        node = nodes[path][index]
        choices = [
            (operator, number, start[0])
            for operator in operators
            for number, (start, _) in enumerate(operator.mutation_positions(node))
        ]
        if not choices or _is_for_type_checkers(node):
            continue
        operator, number, line = rng.choice(choices)
        earlier = sum(1 for before in nodes[path][:index] for _ in operator.mutation_positions(before))
        code = mutate_code(path.read_text(), operator, earlier + number)
        if code not in (None, path.read_text()) and _compiles(code):
            yield Mutant(path.relative_to(root).as_posix(), line, code)


def _is_for_type_checkers(node: Any) -> bool:
    """Whether the node is `@final` or part of an annotation."""
    if node.type == "decorator":
        return bool(node.get_code(include_prefix=False).strip() == "@final")
    while node.parent is not None:
        before = node.get_previous_sibling()
        if before == "->" or (before == ":" and node.parent.type in ("annassign", "tfpdef")):
            return True
        node = node.parent
    return False


def _compiles(code: str) -> bool:
    try:
        with warnings.catch_warnings(action="ignore"):
            compile(code, "mutant", "exec")
    except SyntaxError:
        return False
    return True
