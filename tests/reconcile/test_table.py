"""The table of steps in the documentation of `orch.reconcile` matches the code."""

from __future__ import annotations

import ast
import importlib
import inspect
import sys
from collections.abc import Callable
from functools import wraps
from random import Random
from typing import Any, Final

import pytest

import orch.reconcile
from tests.reconcile.worlds import cluster_view, nodes_view
from tests.support.mutation import unchanged

HEAD: Final = "  Nomad | here | reads | writes\n"


def _rows() -> list[tuple[str, str, str, str]]:
    text = inspect.getsource(orch.reconcile).split(HEAD)[1].split('"""')[0]
    rows = [tuple(cell.strip() for cell in line.split("|")) for line in text.strip().splitlines()]
    assert all(len(row) == 4 for row in rows), "a row has four cells"
    return rows  # type: ignore[return-value]  # the line above is the proof


@pytest.mark.parametrize(("nomad", "here", "reads", "writes"), _rows())
def test_each_step_reads_and_writes_as_the_table_documents(nomad: str, here: str, reads: str, writes: str) -> None:
    module_name, function_name = here.split(".")
    function = getattr(importlib.import_module(f"orch.reconcile.{module_name}"), function_name)
    assert function.__doc__, f"{here} (in Nomad {nomad}) must say why it exists"
    parameters = [name for name in inspect.signature(function).parameters if name != "into"]
    assert reads.split() == parameters
    assert set(writes.replace("-", "").split()) == _verbs(function)


def _verbs(function: object) -> set[str]:
    """The ledger methods that a function calls directly."""
    tree = ast.parse(inspect.getsource(function))  # type: ignore[arg-type]  # it is a function
    return {
        node.func.attr
        for node in ast.walk(tree)
        if isinstance(node, ast.Call)
        and isinstance(node.func, ast.Attribute)
        and ast.unparse(node.func.value) == "into"
    }


def test_every_step_that_writes_is_in_the_table_or_part_of_a_listed_step() -> None:
    named = {here for _, here, _, _ in _rows()}
    writing = set()
    for module in ("cluster", "alloc_status", "surplus", "placements", "repair", "stopped", "node"):
        tree = ast.parse(inspect.getsource(importlib.import_module(f"orch.reconcile.{module}")))
        for node in tree.body:
            if isinstance(node, ast.FunctionDef) and any(arg.arg == "into" for arg in node.args.kwonlyargs):
                writing.add(f"{module}.{node.name}")
    own = {"alloc_status.classify_allocs", "alloc_status.await_client_stops"}
    own |= {"placements.start_canaries", "repair.repair_slots", "cluster.classify_group"}
    assert writing - named == own, "steps that Nomad has no name for"


def test_no_step_mutates_its_inputs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Wrap every step of the table at all its call sites, and run the reconciler on random states."""
    seen: set[str] = set()

    def watched(here: str, step: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(step)
        def call(*given: Any, **named: Any) -> Any:
            seen.add(here)
            with unchanged(*given, *(value for name, value in named.items() if name != "into")):
                return step(*given, **named)

        return call

    modules = [module for name, module in sys.modules.items() if name.startswith("orch.reconcile")]
    steps = {here for _, here, _, _ in _rows()}
    for here in steps:
        module_name, name = here.split(".")
        step = getattr(importlib.import_module(f"orch.reconcile.{module_name}"), name)
        for module in modules:
            if vars(module).get(name) is step:
                monkeypatch.setattr(module, name, watched(here, step))
    for seed in range(40):
        orch.reconcile.reconcile_cluster(cluster_view(Random(seed)))
        orch.reconcile.reconcile_nodes(nodes_view(Random(seed)))
    assert steps == seen
