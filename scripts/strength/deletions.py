"""Mutants that delete one statement: the fault of a forgotten step, for which cosmic-ray has no operator."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from typing import Final

Function = ast.FunctionDef | ast.AsyncFunctionDef
LOGGERS: Final = ("log.", "logger.", "logging.")
"""Few tests read the log, so a deleted log call would survive and hide the survivors that matter."""


def deletions_at(source: str, line: int) -> list[str]:
    """The source with `pass` in the place of a statement that starts in this line, if that is worth trying."""
    functions = [node for node in ast.walk(ast.parse(source)) if isinstance(node, Function)]
    for function in functions:
        for statement in _own_statements(function):
            if statement.lineno == line and _is_worth_deleting(statement, function):
                return [replaced(statement, "pass", source)]
    return []


def _own_statements(node: ast.AST) -> Iterator[ast.stmt]:
    """The statements of a function, without those of the functions and classes inside."""
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, Function | ast.ClassDef):
            if isinstance(child, ast.stmt):
                yield child
            yield from _own_statements(child)


def _is_worth_deleting(statement: ast.stmt, function: Function) -> bool:
    """Whether the function could run without the statement. Any test that gets there would notice a missing name."""
    match statement:
        case ast.Expr(value=ast.Constant()):  # a docstring, or `...`
            return False
        case ast.Expr():
            return not ast.unparse(statement).startswith(LOGGERS)
        case ast.Assign(targets=targets):
            stored = _stored_names(targets)
            return stored <= _names_before(statement, function)
        case ast.Return():
            return statement is not function.body[-1]
        case _:
            return isinstance(statement, ast.AugAssign | ast.Delete | ast.Raise | ast.Break | ast.Continue)


def _stored_names(nodes: list[ast.expr]) -> set[str]:
    names = (part for node in nodes for part in ast.walk(node) if isinstance(part, ast.Name))
    return {name.id for name in names if isinstance(name.ctx, ast.Store)}


def _names_before(statement: ast.stmt, function: Function) -> set[str]:
    """The function's parameters, and the names that it binds in earlier lines."""
    parameters = {node.arg for node in ast.walk(function.args) if isinstance(node, ast.arg)}
    earlier = [node for node in ast.walk(function) if isinstance(node, ast.Name) and node.lineno < statement.lineno]
    return parameters | _stored_names(list(earlier))


def replaced(node: ast.stmt | ast.expr, text: str, source: str) -> str:
    """The source with this text in the place of a node."""
    lines = source.encode().splitlines(keepends=True)  # the columns of a syntax tree count bytes
    first, last = node.lineno - 1, (node.end_lineno or node.lineno) - 1
    replacement = lines[first][: node.col_offset] + text.encode() + lines[last][node.end_col_offset :]
    return b"".join([*lines[:first], replacement, *lines[last + 1 :]]).decode()
