"""Every function of orch is used by the product. A function that only tests call tests nothing that a user runs.

The check is by name. A function counts as used if orch, the examples, the benchmarks or the scripts refer to its name
outside functions that are themselves unused, if a decorator registers it, or if it is part of the Python API.
"""

from __future__ import annotations

import ast
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[2]
WORD: Final = re.compile(r"[A-Za-z_]\w*")
PLAIN_DECORATORS: Final = {"property", "cached_property", "staticmethod", "classmethod", "contextmanager", "cache"}
"""Decorators that do not register a function anywhere."""
PUBLIC: Final = ("orch/sdk/", "orch/plugin/")
"""The Python API: its public functions are there for users."""
CALLED_BY_LIBRARIES: Final = frozenset(
    (
        "create_module",
        "exec_module",
        "do_GET",
        "log_message",
        "format_help",
        "get_command",
        "resolve_command",
        "_repr_html_",
        "_get_masked",
        "_new_conn",
        "_create_connection",
        "eof_received",
        "session_started",
        "pause_writing",
        "resume_writing",
        "_timer_handle_cancelled",
    )
)
"""Methods that override a library's, or that a library looks up by name."""

Function = ast.FunctionDef | ast.AsyncFunctionDef


def references(tree: ast.AST) -> Iterator[str]:
    """The names that code refers to, including names in strings such as `"module:function"`."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Name):
            yield node.id
        elif isinstance(node, ast.Attribute):
            yield node.attr
        elif isinstance(node, ast.alias) and node.asname not in (None, node.name):
            yield node.name
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and " " not in node.value:
            for word in WORD.findall(node.value):
                yield from (word, f"_{word}")  # the simulator calls the method `_crash` for the fault "crash"


def candidates(tree: ast.Module) -> Iterator[Function]:
    """Functions and methods that can only be reached through their name."""
    for scope in (tree, *(node for node in tree.body if isinstance(node, ast.ClassDef))):
        for node in scope.body:
            if not isinstance(node, Function) or node.name.startswith("__"):
                continue
            if all(ast.unparse(one).rpartition(".")[2] in PLAIN_DECORATORS for one in node.decorator_list):
                yield node


def unused(product: Mapping[str, str], known: set[str]) -> list[str]:
    """The functions in these sources that nothing reaches, apart from the `known` names."""
    counts: Counter[str] = Counter()
    functions: dict[str, list[tuple[str, Function]]] = {}
    for path, source in product.items():
        tree = ast.parse(source)
        counts.update(references(tree))
        for one in candidates(tree):
            if path.startswith("orch/") and (one.name.startswith("_") or not path.startswith(PUBLIC)):
                functions.setdefault(one.name, []).append((path, one))
    found = []
    while dead := [name for name in functions if counts[name] <= 0 and name not in known]:
        for name in dead:
            for path, one in functions.pop(name):
                found.append(f"{path}: {name}")
                counts.subtract(references(one))
    return sorted(found)


def test_the_product_uses_all_its_functions() -> None:
    product = {
        str(path.relative_to(ROOT)): path.read_text("utf-8")
        for directory in ("orch", "examples", "benchmarks", "scripts")
        for path in (ROOT / directory).rglob("*.py")
    }
    assert unused(product, CALLED_BY_LIBRARIES) == []


def test_a_function_that_only_dead_code_calls_is_dead() -> None:
    source = "def a(): b()\ndef b(): ...\ndef c(): ...\n@route\ndef d(): c()\ndef e(): ...\n"
    assert unused({"orch/x.py": source}, {"e"}) == ["orch/x.py: a", "orch/x.py: b"]
