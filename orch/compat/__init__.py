"""Keeps the import paths of earlier releases working. `moves.txt` lists what has moved; orch itself uses none."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any, Final

with open(f"{__path__[0]}/moves.txt", encoding="utf-8") as _file:
    MOVES: Final = {old: new for old, _, new in (line.split() for line in _file if not line.startswith("#"))}
_WITH_OLD_NAMES: Final = frozenset(old.partition(":")[0] for old in MOVES if ":" in old)
_WITH_OLD_MEMBERS: Final = {
    "orch.drivers.container": "ContainerDriver",
    "orch.lifecycle.alloc": "AllocMachine",
    "orch.runtime.alloc_runner": "AllocRunner",
    "orch.runtime.setup": "TaskSetup",
    "orch.runtime.templates.data": "TemplateData",
    "orch.scheduling.view": "ClusterView",
}


def present_path(module: str) -> str:
    """Where a module is today."""
    package, _, name = module.rpartition(".")
    return MOVES.get(module) or (f"{present_path(package)}.{name}" if package else name)


def _add_old_names(module: ModuleType, old_path: str) -> None:
    """Resolve the module's former names on first use: they may live in a module that imports this one."""
    fallback = vars(module).get("__getattr__")

    def old_name(name: str) -> Any:
        home, _, new_name = MOVES.get(f"{old_path}:{name}", "").partition(":")
        if home:
            return getattr(import_module(home), new_name)
        if fallback:
            return fallback(name)
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    if old_path in _WITH_OLD_NAMES:
        vars(module)["__getattr__"] = old_name


def _add_old_members(module: ModuleType) -> None:
    if class_name := _WITH_OLD_MEMBERS.get(module.__name__):
        from orch.compat.members import MEMBERS

        present = getattr(module, class_name)
        for name, member in MEMBERS[class_name](present).items():
            setattr(present, name, member)


class _Loader(SourceFileLoader):
    """Loads a module under the requested path. A moved module is one object under both paths."""

    def exec_module(self, module: ModuleType) -> None:
        if self.path:
            super().exec_module(module)
            _add_old_members(module)
        else:
            module = sys.modules[self.name] = import_module(present_path(self.name))
        _add_old_names(module, self.name)


class OldPaths:
    """The import hook for modules that have moved or have lost names or members."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """None leaves the module to Python's own finders."""
        if name.startswith("orch.") and present_path(name) != name:
            return ModuleSpec(name, _Loader(name, ""))
        has_changed = name in _WITH_OLD_NAMES or name in _WITH_OLD_MEMBERS
        if has_changed and (spec := PathFinder.find_spec(name, path)) and spec.origin:
            spec.loader = _Loader(name, spec.origin)
            return spec
        return None
