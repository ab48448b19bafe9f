"""Remembers what the files of a program's own modules contained when the program imported them.

Python keeps no source, and a file may be edited long before a function is first submitted. So `import orch` installs a
hook that reads each such file as it is imported. `sdk/launch/functions/sources.py` decides what a call gets. Each
program loads this module, so it imports little.
"""

from __future__ import annotations

import itertools
import os
import sys
import weakref
from collections.abc import Mapping, Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Final, final

SITE_DIRECTORIES: Final = frozenset({"site-packages", "dist-packages"})
PROVIDED: Final = frozenset({"__main__", "__mp_main__", "orch", "cloudpickle"})
"""The top-level names that never travel as the user's modules."""
_LIBRARIES: Final = tuple(
    os.path.normcase(f"{sys.base_prefix.rstrip(os.sep)}/{name}/") for name in ("lib", "lib64", "Lib", "DLLs")
)


@final
class SourceFile(bytes):
    """A file's content, with the status that the file had when it was read."""

    mode = 0o644
    mtime_ns = 0


@final
class Load:
    """One import or reload of a module. `source` is None if the file could not be read."""

    def __init__(self, source: SourceFile | None, *, is_observed: bool) -> None:
        self.number = next(_numbers)
        self.source = source
        self.is_observed = is_observed
        """Whether the file was read during the import, and not at some later time."""
        self.earlier: SourceFile | None = None
        """The source before a reload, whose code stays if the reload fails."""
        self.leftovers: Mapping[str, int] = {}
        """The identity of each global before a reload, which keeps the names that the file no longer defines."""


_numbers: Final = itertools.count()
_loads: Final[dict[int, Load]] = {}


def is_installed(path: str | os.PathLike[str]) -> bool:
    """Whether a file belongs to the interpreter or to an installed package."""
    text = os.path.normcase(path) + os.sep
    return text.startswith(_LIBRARIES) or not SITE_DIRECTORIES.isdisjoint(text.split(os.sep))


def read_source(path: str | os.PathLike[str]) -> SourceFile:
    """Raises: OSError."""
    with open(path, "rb") as file:
        status = os.fstat(file.fileno())
        source = SourceFile(file.read())
    source.mode = status.st_mode
    source.mtime_ns = status.st_mtime_ns
    return source


def load_of(module: ModuleType) -> Load:
    """The module's newest load. A reload gives a module another spec, so the spec stands for the load."""
    owner = vars(module).get("__spec__") or module
    return _loads.get(id(owner)) or _note(owner, vars(module).get("__file__") or "", is_observed=False)


def _note(owner: ModuleSpec | ModuleType, path: str, *, is_observed: bool) -> Load:
    try:
        source = read_source(path)
    except OSError:  # the import reports the error, or else the submission does
        source = None
    load = _loads[id(owner)] = Load(source, is_observed=is_observed)
    weakref.finalize(owner, _loads.pop, id(owner), None).atexit = False
    return load


def _is_own_source(name: str, path: object) -> bool:
    is_source = isinstance(path, str) and path.endswith(".py")
    return is_source and name.partition(".")[0] not in PROVIDED and not is_installed(str(path))


class SourceRecorder:
    """The import hook. It returns the spec that the later finders give, unchanged."""

    @classmethod
    def install(cls) -> None:
        """Also reads the files of the modules that are already imported."""
        for name, module in tuple(sys.modules.items()):
            # Any attribute of a lazy module would import that module.
            if type(module) is ModuleType and _is_own_source(name, vars(module).get("__file__")):
                load_of(module)
        names = [getattr(finder, "__name__", "") for finder in sys.meta_path]
        if "PathFinder" in names and cls.__name__ not in names:
            sys.meta_path.insert(names.index("PathFinder"), cls)

    @classmethod
    def find_spec(cls, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """`target` is the module of a reload."""
        spec = cls._later_spec(name, path, target)
        if spec is not None and _is_own_source(name, spec.origin):
            load = _note(spec, str(spec.origin), is_observed=True)
            if target is not None:
                earlier = _loads.get(id(vars(target).get("__spec__")))
                load.earlier = earlier.source if earlier else None
                load.leftovers = {key: id(value) for key, value in vars(target).copy().items()}
        return spec

    @classmethod
    def _later_spec(cls, name: str, path: Sequence[str] | None, target: ModuleType | None) -> ModuleSpec | None:
        finders = list(sys.meta_path)
        if cls not in finders:  # another hook has wrapped this one
            return None
        for finder in finders[finders.index(cls) + 1 :]:
            if not hasattr(finder, "find_spec"):  # the import system skips such a finder too
                continue
            spec = finder.find_spec(name, path, target)
            if spec is not None:
                return spec
        return None
