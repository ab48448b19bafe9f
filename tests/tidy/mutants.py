"""Mutation testing of the safety rules, with the repository's own tests and no recorded vectors.

    nice -n 19 python -m tests.tidy.mutants acl|verify|reconcile [--count N] [--seed N] [--only FILE[:LINE] ...]

Each mutant changes one operator, constant, condition or call, and runs the target's tests in a forked process. The
command prints the mutants that survive. It takes minutes, so no test tier runs it.
"""

from __future__ import annotations

import argparse
import ast
import importlib
import importlib.abc
import importlib.machinery
import importlib.util
import io
import os
import signal
import sys
from collections.abc import Callable, Iterator
from itertools import product
from pathlib import Path
from random import Random
from types import ModuleType
from typing import Final, NamedTuple

from hypothesis import Phase, settings

ROOT: Final = Path(__file__).parents[2]
CPU_SECONDS: Final = 60


class Target(NamedTuple):
    """Source files to mutate, test modules (the fastest first), and the packages to import again for each mutant."""

    sources: str
    suites: tuple[str, ...]
    reloaded: tuple[str, ...]


TARGETS: Final = {
    "acl": Target(
        "orch/acl/*.py",
        tuple(f"tests.acl.test_{name}" for name in (
            "rules", "policy", "submitting", "principals", "redaction", "visible", "grants", "hardening", "identities",
        )),
        ("orch.acl", "tests.acl"),
    ),
    "verify": Target(
        "orch/broker/verify.py",
        ("tests.broker.test_verify_rules", "tests.broker.test_verify"),
        ("orch.broker.verify", "tests.broker.test_verify"),
    ),
    "reconcile": Target(
        "orch/reconcile/*.py",
        tuple(f"tests.reconcile.test_{name}" for name in (
            "safety", "group_safety", "system_safety", "cluster", "node", "view", "names", "updates",
            "histories", "properties",
        )),
        ("orch.reconcile", "tests.reconcile"),
    ),
}  # fmt: skip
_SWAPS: Final[dict[type[ast.AST], type[ast.AST]]] = {
    ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE, ast.GtE: ast.Gt, ast.Eq: ast.NotEq, ast.NotEq: ast.Eq,
    ast.In: ast.NotIn, ast.NotIn: ast.In, ast.Is: ast.IsNot, ast.IsNot: ast.Is, ast.And: ast.Or, ast.Or: ast.And,
    ast.Add: ast.Sub, ast.Sub: ast.Add, ast.BitOr: ast.BitAnd,
}  # fmt: skip


def mutations(tree: ast.Module) -> Iterator[tuple[int, str, Callable[[], None]]]:
    """Every possible single mutation: its line, its description, and a function that applies it."""
    inert = _inert(tree)
    for node in (node for node in ast.walk(tree) if id(node) not in inert):
        line = getattr(node, "lineno", 0)
        if isinstance(node, ast.Compare) and type(node.ops[0]) in _SWAPS:
            yield line, f"{ast.unparse(node)}: other comparison", _setter(node.ops, 0, _SWAPS[type(node.ops[0])]())
        elif isinstance(node, ast.BoolOp | ast.BinOp) and type(node.op) in _SWAPS and not _is_type(node):
            yield line, f"{ast.unparse(node)}: other operator", _assigner(node, "op", _SWAPS[type(node.op)]())
        elif isinstance(node, ast.Constant) and isinstance(node.value, bool):
            yield line, f"{node.value} negated", _assigner(node, "value", not node.value)
        elif isinstance(node, ast.Constant) and isinstance(node.value, int):
            yield line, f"{node.value} plus 1", _assigner(node, "value", node.value + 1)
        elif isinstance(node, ast.If | ast.IfExp):
            negated = ast.UnaryOp(op=ast.Not(), operand=node.test)
            yield line, f"if {ast.unparse(node.test)}: negated", _assigner(node, "test", negated)
        elif isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
            yield line, f"{ast.unparse(node)[:60]}: left out", _assigner(node, "value", ast.Constant(value=None))


def _inert(tree: ast.Module) -> set[int]:
    """The nodes that decide nothing: annotations, decorators, class options such as `gc=False`, and error messages."""
    roots: list[ast.AST | None] = []
    for node in ast.walk(tree):
        roots += [
            getattr(node, "annotation", None),
            getattr(node, "returns", None),
            *getattr(node, "decorator_list", ()),
        ]
        if isinstance(node, ast.ClassDef):
            roots += node.keywords
        elif isinstance(node, ast.Raise | ast.Assert):
            roots.append(node)
    return {id(node) for root in roots if root is not None for node in ast.walk(root)}


def _is_type(node: ast.AST) -> bool:
    """Whether a `|` forms a type union, which has no effect at run time."""
    return isinstance(node, ast.BinOp) and "None" in (ast.unparse(node.left), ast.unparse(node.right))


def _assigner(node: ast.AST, field: str, value: object) -> Callable[[], None]:
    return lambda: setattr(node, field, value)


def _setter(items: list[ast.cmpop], position: int, value: ast.AST) -> Callable[[], None]:
    return lambda: items.__setitem__(position, value)  # type: ignore[call-overload]  # a swap keeps the kind


class _Broken(importlib.abc.MetaPathFinder, importlib.abc.InspectLoader):
    """Imports one module from a mutated AST."""

    def __init__(self, name: str, tree: ast.Module) -> None:
        self.name, self.tree = name, ast.fix_missing_locations(tree)

    def find_spec(
        self, fullname: str, path: object = None, target: ModuleType | None = None
    ) -> importlib.machinery.ModuleSpec | None:
        return importlib.util.spec_from_loader(fullname, self) if fullname == self.name else None

    def get_source(self, fullname: str) -> str:
        return ast.unparse(self.tree)

    def get_code(self, fullname: str) -> object:  # type: ignore[override]  # compile is typed loosely
        return compile(self.tree, fullname, "exec")


def _cases(test: Callable[..., object]) -> Iterator[dict[str, object]]:
    """The arguments of each case of a test, from its `parametrize` marks."""
    axes = []
    for mark in (mark for mark in getattr(test, "pytestmark", ()) if mark.name == "parametrize"):
        names, values = mark.args
        axes.append([{names: one} if isinstance(names, str) else dict(zip(names, one, strict=True)) for one in values])
    for combination in product(*axes):
        yield {name: value for part in combination for name, value in part.items()}


def _run_suites(target: Target, name: str, tree: ast.Module) -> None:
    """Import the target again with the mutated module, and run its tests. For a forked process only."""
    for module in [module for module in sys.modules if module.startswith(target.reloaded)]:
        del sys.modules[module]
        parent, _, child = module.rpartition(".")
        vars(sys.modules.get(parent, ModuleType(""))).pop(child, None)
    sys.meta_path.insert(0, _Broken(name, tree))
    for suite in target.suites:
        for label, test in list(vars(importlib.import_module(suite)).items()):
            if label.startswith("test_") and "hash_seed" not in label:
                for arguments in _cases(test):
                    test(**arguments)


def is_killed(target: Target, path: Path, tree: ast.Module) -> bool:
    """Whether any test fails or runs out of CPU time."""
    child = os.fork()
    if child == 0:
        signal.setitimer(signal.ITIMER_PROF, CPU_SECONDS)  # CPU time, so that a busy machine kills no mutant
        sys.stdout = sys.stderr = io.StringIO()
        try:
            _run_suites(target, ".".join(path.relative_to(ROOT).with_suffix("").parts), tree)
        except BaseException:
            os._exit(1)
        os._exit(0)
    return os.waitpid(child, 0)[1] != 0


def main() -> None:
    """Run a random sample of a target's mutants, and print the survivors."""
    parser = argparse.ArgumentParser()
    parser.add_argument("target", choices=TARGETS)
    parser.add_argument("--count", type=int, default=1000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", nargs="*", default=())
    options = parser.parse_args()
    target = TARGETS[options.target]
    os.environ.update(ORCH_VECTORS="/nonexistent", ORCH_EXAMPLES="60", ORCH_HISTORIES="3")
    settings.register_profile("mutants", phases=(Phase.generate,), database=None, derandomize=True, deadline=None)
    settings.load_profile("mutants")
    for suite in target.suites:
        importlib.import_module(suite)  # the forked processes inherit all that is not reloaded
    sources = {path: path.read_text() for path in sorted(ROOT.glob(target.sources)) if path.stem != "__init__"}
    everything = [
        (path, at)
        for path, text in sources.items()
        for at, (line, _, _) in enumerate(mutations(ast.parse(text)))
        if not options.only or {path.name, f"{path.name}:{line}"} & set(options.only)
    ]
    chosen = Random(options.seed).sample(everything, min(options.count, len(everything)))
    first = chosen[0][0]
    assert not is_killed(target, first, ast.parse(sources[first])), "the tests must pass without a mutation"
    survivors = 0
    for number, (path, at) in enumerate(chosen, 1):
        tree = ast.parse(sources[path])
        line, what, change = list(mutations(tree))[at]
        change()
        if not is_killed(target, path, tree):
            survivors += 1
            print(f"[{number}/{len(chosen)}] {path.name}:{line}: {what}", flush=True)
    print(f"{len(chosen) - survivors} of {len(chosen)} killed; {len(everything)} mutants are possible")


if __name__ == "__main__":
    main()
