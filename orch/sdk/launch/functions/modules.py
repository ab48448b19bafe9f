"""The user's own modules that a function needs, as files of the run's input.

A module is the user's own unless it is in the standard library or in a site directory. A package travels whole.
"""

from __future__ import annotations

import ast
import functools
import importlib.metadata
import importlib.util
import logging
import pkgutil
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType
from typing import Final

from orch.sdk.launch.uploads.project_files import files_of

log: Final = logging.getLogger("orch.sdk")

SITE_DIRECTORIES: Final = frozenset({"site-packages", "dist-packages"})
PROVIDED: Final = frozenset({"__main__", "__mp_main__", "orch", "cloudpickle"})
DYNAMIC_IMPORTS: Final = frozenset({"import_module", "__import__"})
ANY_MODULE: Final = "*"
"""Stands for the import of a name that is computed."""
LARGE_BYTES: Final = 16 << 20
"""A larger package is uploaded with a warning, and only if the code names it."""
ELSEWHERE: Final = "lib/own"
"""The entries of modules that are outside the working directory."""


@dataclass(frozen=True)
class Package:
    """A top-level module or package. `files` lists the files of each location."""

    name: str
    files: Mapping[Path, tuple[Path, ...]]

    def sizes(self) -> Counter[Path]:
        """The size of each file."""
        return Counter({path: path.stat().st_size for paths in self.files.values() for path in paths})


def is_installed(path: Path) -> bool:
    """Whether a file belongs to the interpreter or to an installed package."""
    libraries = (Path(sys.base_prefix, one) for one in ("lib", "lib64", "Lib", "DLLs"))
    return not SITE_DIRECTORIES.isdisjoint(path.parts) or any(map(path.is_relative_to, libraries))


def _imports(path: Path) -> frozenset[str]:
    """A file's imports, by top-level name."""
    status = path.stat()
    return _scan(path, status.st_mtime_ns, status.st_size)


@functools.lru_cache(maxsize=10_000)
def _scan(path: Path, *version: int) -> frozenset[str]:
    try:
        tree = ast.parse(path.read_bytes())
    except (SyntaxError, ValueError, RecursionError):  # such as a template; importing it fails in the task as here
        return frozenset()
    imports: set[str] = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            imports.update(one.name for one in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            imports.add(node.module)
        elif isinstance(node, ast.Call) and getattr(node.func, "attr", getattr(node.func, "id", "")) in DYNAMIC_IMPORTS:
            named = node.args[0].value if node.args and isinstance(node.args[0], ast.Constant) else ANY_MODULE
            imports.add(str(named))
    return frozenset(one.partition(".")[0] for one in imports)


def _loaded(top: str) -> dict[str, Path]:
    """The files of a package's imported modules."""
    return {
        name: Path(file).absolute()
        for name, module in tuple(sys.modules.items())
        if name.partition(".")[0] == top and isinstance(file := getattr(module, "__dict__", {}).get("__file__"), str)
    }


def _locations(name: str) -> list[Path]:
    """The file or the directories of an own module; none for any other name. Imports nothing."""
    if name in PROVIDED or not name.isidentifier():
        return []
    try:
        spec = importlib.util.find_spec(name)
    except (ImportError, ValueError):
        return []
    if spec is None:
        return []
    places = spec.submodule_search_locations or ([spec.origin] if spec.origin and spec.has_location else [])
    paths = dict.fromkeys(Path(one).absolute() for one in places)
    return [path for path in paths if path.exists() and not is_installed(path)]


def _package(name: str) -> Package | None:
    files: dict[Path, tuple[Path, ...]] = {}
    for location in _locations(name):
        root = location.resolve()
        if root.is_file():
            files[location.parent.resolve() / location.name] = (location.parent.resolve() / location.name,)
        elif next(root.rglob("*.py"), None) is not None:  # any directory would pass for a namespace package
            imported = (path.resolve() for path in _loaded(name).values())  # also what is generated and ignored
            found = {*files_of(root), *(path for path in imported if path.is_relative_to(root))}
            files[root] = tuple(sorted(path for path in found if path.is_file()))
    return Package(name, files) if files else None


def _importable() -> Iterator[str]:
    """The own modules that a computed name could mean."""
    roots = [one or "." for one in sys.path if not is_installed(Path(one).absolute())]
    yield from (one.name for one in pkgutil.iter_modules(roots))
    yield from {name.partition(".")[0] for name in tuple(sys.modules)}


class OwnModules:
    """The own modules that some code imports, directly or through other own modules."""

    def __init__(self) -> None:
        self.packages: list[Package] = []
        self._seen: set[str] = set()

    def add(self, names: Iterable[str]) -> None:
        """Raises: OSError."""
        named, guessed = {one.partition(".")[0] for one in names}, set[str]()
        while named or guessed:
            is_named = bool(named)
            if (name := (named or guessed).pop()) in self._seen:
                continue
            self._seen.add(name)
            if name == ANY_MODULE:
                guessed.update(_importable())
            elif (package := _package(name) if is_named else _small_package(name)) is not None:
                self.packages.append(package)
                sources = (path for paths in package.files.values() for path in paths if path.suffix == ".py")
                (named if is_named else guessed).update(*(_imports(path) for path in sources))

    def loaded(self) -> dict[str, ModuleType]:
        """The modules of the packages that the caller has imported."""
        return {name: sys.modules[name] for package in self.packages for name in _loaded(package.name)}

    def entries(self, base: Path) -> tuple[dict[str, bytes | Path], list[str]]:
        """The input's files, and the directories to import from. A module below `base` keeps its place there."""
        entries, paths = dict[str, bytes | Path](), dict[str, None]()
        for package in sorted(self.packages, key=lambda one: one.name):
            _warn_if_large(package)
            entries.update(_metadata(package.name))
            for location, files in package.files.items():
                name = package.name if location.is_dir() else f"{package.name}.{location.name.partition('.')[2]}"
                is_inside = name == location.name and location.parent.is_relative_to(base)
                parent = Path("code", location.parent.relative_to(base)).as_posix() if is_inside else ELSEWHERE
                paths[parent] = None
                for path in files:
                    entries[Path(parent, name, path.relative_to(location)).as_posix()] = path
        return entries, sorted({*paths, *([ELSEWHERE] if entries else [])}, key=lambda one: (one == "code", one))


def _small_package(name: str) -> Package | None:
    if (package := _package(name)) is None or package.sizes().total() <= LARGE_BYTES:
        return package
    log.warning("package %s is large, so it is not uploaded; if calls need it, name it in an import statement", name)
    return None


def _warn_if_large(package: Package) -> None:
    if (sizes := package.sizes()).total() > LARGE_BYTES:
        largest = ", ".join(str(path) for path, _ in sizes.most_common(3))
        log.warning(
            "package %s is uploaded with %d MiB (largest: %s); list the files that calls do not need in .gitignore",
            package.name, sizes.total() >> 20, largest,
        )  # fmt: skip


def _metadata(name: str) -> dict[str, bytes]:
    """An editable package often reads its own version with `importlib.metadata`."""
    try:
        distribution = importlib.metadata.distribution(name)
    except importlib.metadata.PackageNotFoundError:
        return {}
    texts = {one: distribution.read_text(one) for one in ("METADATA", "entry_points.txt")}
    directory = f"{ELSEWHERE}/{name}-{distribution.version}.dist-info"
    return {f"{directory}/{one}": text.encode() for one, text in texts.items() if text}
