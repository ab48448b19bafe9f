"""Actors call each other through the declarations of `orch/common/protocols/`, so that mypy checks every call."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

SOURCE: Final = Path(__file__).parents[2] / "orch"
PLACES: Final = (
    "actors/",
    "cli/",
    "cluster/",
    "common/rpc/",
    "common/run_data/",
    "node/rpc/",
    "node/run_data/",
    "server/",
)
DECLARATIONS: Final = ("common/protocols/",)
UNTYPED: Final = {
    "handle": 0,
    "handle.remote": 0,
    "peers.call": 1,
    "Peers().call": 1,
    "network.call": 2,
}
"""The calls that take an encoded message, with the position of the method's name. mypy rejects a string elsewhere."""


def is_bare(name: ast.expr) -> bool:
    """Whether a method's name is written out or a constant, instead of passed on or read from a declaration."""
    if isinstance(name, ast.Attribute):
        return name.attr.isupper()
    if isinstance(name, ast.Name):
        return name.id.isupper()
    return not isinstance(name, ast.Call)


def violations(source: str) -> Iterator[ast.expr]:
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Call):
            callee = ast.unparse(node.func)
            if callee.rpartition(".")[2] == "Method":
                yield node
            for suffix, position in UNTYPED.items():
                if callee.endswith(suffix):
                    keywords = [keyword.value for keyword in node.keywords if keyword.arg == "method"]
                    yield from filter(is_bare, node.args[position : position + 1] + keywords)
        elif isinstance(node, ast.AsyncFunctionDef) and node.name == "handle":
            for test in ast.walk(node):
                if isinstance(test, ast.Compare) and ast.unparse(test.left) == "method":
                    yield from filter(is_bare, test.comparators)


def test_no_call_between_actors_names_a_method_by_a_string() -> None:
    problems = []
    for path in sorted(SOURCE.rglob("*.py")):
        name = path.relative_to(SOURCE).as_posix()
        if name.startswith(PLACES) and not name.startswith(DECLARATIONS):
            problems += [f"{name}:{node.lineno} {ast.unparse(node)}" for node in violations(path.read_text("utf-8"))]
    assert problems == [], "declare the message in orch/common/protocols/, and call it through its Method"


@pytest.mark.parametrize(
    "source",
    [
        "self._peers.call(agent, 'ping')",
        "RayPeers().call(agent, method='ping')",
        "server.handle(FLUSH, b'')",
        "peers.call(agent, f'host.{verb}', b'')",
        "send(peers, agent, Method('ping', None, dict), None)",
        "async def handle(self, method, payload):\n    return method == 'ping'",
    ],
)
def test_a_bare_name_is_found(source: str) -> None:
    assert len(list(violations(source))) == 1
