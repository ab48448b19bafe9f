"""Keeps the import paths of earlier releases working. `moves.txt` lists what has moved.

orch's own code imports only the present paths. The old paths serve users' programs, stored pickles, and the hosts that
still run the previous release during an upgrade.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, FunctionType, ModuleType
from typing import Any, Final

with open(f"{__path__[0]}/moves.txt", encoding="utf-8") as _file:
    MOVES: Final = dict(line.split(" -> ") for line in _file.read().splitlines() if not line.startswith("#"))
_WITH_OLD_NAMES: Final = frozenset(old.partition(":")[0] for old in MOVES if ":" in old)
_WITH_OLD_MEMBERS: Final = {
    "orch.core.lifecycle.alloc": "AllocMachine",
    "orch.core.scheduling.views.view": "ClusterView",
    "orch.drivers.containers.driver": "ContainerDriver",
    "orch.node.allocs.alloc_runner": "AllocRunner",
    "orch.node.allocs.setup": "TaskSetup",
    "orch.node.templates.data": "TemplateData",
}


def present_path(module: str) -> str:
    """Where a module is today."""
    package, _, name = module.rpartition(".")
    return MOVES.get(module) or (f"{present_path(package)}.{name}" if package else name)


_PICKLED_UNDER_OLD_PATHS: Final = (
    # What `host_calls` runs on other hosts, with the arguments and the results.
    "orch.agent.config.layers", "orch.agent.dedicated", "orch.agent.disks", "orch.agent.host.handover",
    "orch.agent.host_certificates", "orch.agent.host_checks", "orch.agent.ledger.scaling", "orch.agent.legacy",
    "orch.agent.settings", "orch.agent.stored", "orch.model.node", "orch.model.volume", "orch.raft.messages",
    "orch.storage.data_dir",
    # The public names, which a user's function may take to a node.
    "orch.client.async_client", "orch.client.base", "orch.client.sync_client", "orch.runs.task.saving",
    "orch.spec.builders",
)  # fmt: skip
"""Modules whose classes and functions reach hosts of release 0.5.0 in pickles. Those hosts know only the old paths."""
_PICKLED_AS: Final = {present_path(old): old for old in _PICKLED_UNDER_OLD_PATHS}


def _add_old_names(module: ModuleType, old_path: str) -> None:
    """Resolve the module's former names on first use: they may live in a module that imports this one."""
    fallback = vars(module).get("__getattr__")

    def all_names() -> list[str]:
        """What `dir` and `from MODULE import *` find."""
        names = {*vars(module), *(old.partition(":")[2] for old in MOVES if old.startswith(f"{old_path}:"))}
        if home := MOVES.get(f"{old_path}:*"):
            names |= vars(import_module(home)).keys()
        return sorted(names - {"*"})

    def old_name(name: str) -> Any:
        if name == "__all__":
            return [one for one in all_names() if not one.startswith("_")]
        if moved_name := MOVES.get(f"{old_path}:{name}"):
            home, _, new_name = moved_name.partition(":")
            return getattr(import_module(home), new_name)
        if f"{old_path}.{name}" in MOVES:  # `from PACKAGE import MODULE` would look below the package's present path
            return import_module(f"{old_path}.{name}")
        if (home := MOVES.get(f"{old_path}:*", "")) and not name.startswith("__"):
            return getattr(import_module(home), name)
        if fallback:
            return fallback(name)
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    if old_path in _WITH_OLD_NAMES or (old_path in MOVES and "__path__" in vars(module)):
        vars(module).update(__getattr__=old_name, __dir__=all_names)


def _keep_hidden_modules_hidden(package: ModuleType, old_path: str) -> None:
    """A package may bind a module's name to a function. The module's first import under an old path would undo that."""
    for name, value in vars(package).items():
        module = sys.modules.get(f"{package.__name__}.{name}")
        if module and module is not value and present_path(f"{old_path}.{name}") == module.__name__:
            sys.modules[f"{old_path}.{name}"] = module


def _add_old_members(module: ModuleType) -> None:
    if class_name := _WITH_OLD_MEMBERS.get(module.__name__):
        from orch.compat.members import MEMBERS

        present = getattr(module, class_name)
        for name, member in MEMBERS[class_name](present).items():
            setattr(present, name, member)


def _pickle_under_old_path(module: ModuleType) -> None:
    """A pickle names a class or a function by its `__module__`, which must be the name of a loaded module."""
    if not (old_path := _PICKLED_AS.get(module.__name__)):
        return
    old_package, _, old_name = old_path.rpartition(".")
    setattr(import_module(old_package), old_name, module)
    sys.modules[old_path] = module
    _add_old_names(module, old_path)
    for value in vars(module).values():
        if isinstance(value, type | FunctionType) and value.__module__ == module.__name__:
            first_line = vars(value).get("__firstlineno__")
            value.__module__ = old_path
            if first_line is not None:  # since Python 3.13 a new module deletes the line, which `inspect` needs
                type.__setattr__(value, "__firstlineno__", first_line)


class _ChangedModule(SourceFileLoader):
    """Loads a present module, and adds what earlier releases expect of the module."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        _add_old_names(module, self.name)
        _add_old_members(module)
        _pickle_under_old_path(module)


class _MovedModule(SourceFileLoader):
    """Loads a module under an old path. The module is one object under both paths."""

    def create_module(self, spec: ModuleSpec) -> None:
        import_module(present_path(self.name))  # first, or other threads would find an empty module for that long

    def exec_module(self, module: ModuleType) -> None:
        module = sys.modules[self.name] = import_module(present_path(self.name))
        _add_old_names(module, self.name)
        _keep_hidden_modules_hidden(module, self.name)

    def get_code(self, fullname: str) -> CodeType:
        """What `python -m OLD_PATH` runs."""
        source = f"import runpy; runpy.run_module({present_path(fullname)!r}, run_name='__main__', alter_sys=True)"
        return compile(source, fullname, "exec")


class _FormerPackage(SourceFileLoader):
    """Loads an empty package, which only holds the old paths of its former modules."""

    def exec_module(self, module: ModuleType) -> None:
        _add_old_names(module, self.name)


def _moved_spec(old_path: str) -> ModuleSpec | None:
    """None if the module does not exist today either."""
    from importlib.util import find_spec

    present = find_spec(present_path(old_path))
    if present is None:
        return None
    spec = ModuleSpec(old_path, _MovedModule(old_path, ""), origin=present.origin)
    spec.submodule_search_locations = present.submodule_search_locations
    return spec


class OldPaths:
    """The import hook for modules that have moved or have lost names or members."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """None leaves the module to Python's own finders."""
        if not name.startswith("orch."):
            return None
        if present_path(name) != name:
            return _moved_spec(name)
        if name not in _WITH_OLD_NAMES and name not in _WITH_OLD_MEMBERS and name not in _PICKLED_AS:
            return None
        spec = PathFinder.find_spec(name, path)
        if spec is None or spec.origin is None:  # without an origin: a checkout's leftover directory of bytecode
            return ModuleSpec(name, _FormerPackage(name, ""), is_package=True)
        spec.loader = _ChangedModule(name, spec.origin)
        return spec
