"""Mutants that leave out one part of an expression: a clause of a condition, or a keyword of a declaration."""

from __future__ import annotations

import ast
import copy
from collections.abc import Iterator

from scripts.strength.deletions import Function, replaced


def omissions_at(source: str, line: int) -> list[str]:
    """A source for each operand of `and` or `or`, and for each keyword of a declaration, that starts in this line."""
    tree = ast.parse(source)
    mutated = []
    for condition in (node for node in ast.walk(tree) if isinstance(node, ast.BoolOp)):
        for operand in condition.values:
            if operand.lineno == line:
                others = [other for other in condition.values if other is not operand]
                rest = others[0] if len(others) == 1 else ast.BoolOp(condition.op, others)
                mutated.append(replaced(condition, f"({ast.unparse(rest)})", source))
    for call in _declarations(tree):
        for keyword in call.keywords:
            if keyword.lineno == line:
                shorter = copy.copy(call)
                shorter.keywords = [other for other in call.keywords if other is not keyword]
                mutated.append(replaced(call, ast.unparse(shorter), source))
    return mutated


def _declarations(node: ast.AST) -> Iterator[ast.Call]:
    """The calls that run at the import: decorators, fields and tables."""
    if isinstance(node, ast.Call):
        yield node
    if not isinstance(node, ast.Lambda):
        for child in node.decorator_list if isinstance(node, Function) else ast.iter_child_nodes(node):
            yield from _declarations(child)
