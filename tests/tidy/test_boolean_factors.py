"""A condition is written as a condition, and not as a factor: `"idle" if is_idle else ""`, never `"idle" * is_idle`.

The check reads no types. It knows a boolean by its form, or by a name such as `is_idle`.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

SOURCE: Final = Path(__file__).parents[2] / "orch"
BOOLEAN_NAME: Final = re.compile(r"_?(is|has|may|must|was)_\w+|bool|isinstance|startswith|endswith|exists")


def is_boolean(node: ast.expr) -> bool:
    match node:
        case ast.Compare() | ast.UnaryOp(op=ast.Not()) | ast.Call(func=ast.Name(id="all" | "any")):
            return True
        case ast.BoolOp(values=values):
            return all(map(is_boolean, values))
        case ast.Call(func=function):
            return is_boolean(function)
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return BOOLEAN_NAME.fullmatch(name) is not None
    return False


def boolean_products(source: str) -> Iterator[int]:
    """The numbers of the lines that multiply by a boolean."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.BinOp(op=ast.Mult(), left=left, right=right) if is_boolean(left) or is_boolean(right):
                yield node.lineno


def test_nothing_is_multiplied_by_a_boolean() -> None:
    sources = {path: path.read_text(encoding="utf-8") for path in sorted(SOURCE.rglob("*.py"))}
    found = [f"{path}:{line}" for path, text in sources.items() if " * " in text for line in boolean_products(text)]
    assert not found, "write a condition in:\n" + "\n".join(found)


def test_the_check_tells_booleans_from_numbers() -> None:
    booleans = ["'s' * (n > 1)", "[x] * self._is_set", "(not a) * 2", "'/' * entry.is_dir()", "x * (is_a or b < c)"]
    numbers = ["' ' * width", "(count or 1) * 2", "x * -y", "x * sizes.all"]
    assert [text for text in (*booleans, *numbers) if any(boolean_products(text))] == booleans
