"""Imports a module with a context manager around some statements of its top level and of its classes."""

from __future__ import annotations

import ast
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader

TYPE_CHECKING = False
if TYPE_CHECKING:
    import types
    from collections.abc import Callable, Collection, Mapping, Sequence
    from typing import Any


class GuardingFinder:
    """`lines` has the statements' first lines, by module. `guard` gets a statement's module, lines and namespace."""

    def __init__(self, lines: Mapping[str, Collection[int]], guard: Callable[[str, int, int, Any], object]) -> None:
        self.lines = lines
        self.guard = guard

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name in self.lines else None
        if spec is None or not isinstance(spec.loader, SourceFileLoader):
            return None
        spec.loader = _Loader(name, spec.loader.path, self)
        return spec


class _Loader(SourceFileLoader):
    def __init__(self, name: str, path: str, finder: GuardingFinder) -> None:
        super().__init__(name, path)
        self.guard = finder.guard
        self._lines = finder.lines[name]

    def exec_module(self, module: types.ModuleType) -> None:
        tree = ast.parse(self.get_data(self.path), self.path)
        self._add_guards(tree.body)
        exec(compile(tree, self.path, "exec", dont_inherit=True), vars(module))

    def _add_guards(self, body: list[ast.stmt]) -> None:
        for position, statement in enumerate(body):
            if isinstance(statement, ast.ClassDef):
                self._add_guards(statement.body)
            elif statement.lineno in self._lines:
                arguments = f"{self.name!r}, {statement.lineno}, {statement.end_lineno}, locals()"
                guarded: Any = ast.parse(f"with __loader__.guard({arguments}): pass").body[0]
                for node in ast.walk(guarded):
                    ast.copy_location(node, statement)
                guarded.body = [statement]
                if isinstance(statement, ast.AnnAssign) and statement.simple:  # a field outlasts its value's failure
                    declaration = ast.AnnAssign(statement.target, statement.annotation, None, statement.simple)
                    guarded.body.insert(0, ast.copy_location(declaration, statement))
                body[position] = guarded
