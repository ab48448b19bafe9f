"""The user's own modules that a function needs, as files of the run's input.

A module is the user's own unless it is in the standard library or in a site directory. A package travels whole.
A module that the caller has imported travels as it was imported (`sources.py`), whatever has become of its file.
"""

from __future__ import annotations

import ast
import functools
import importlib.metadata
import importlib.util
import pkgutil
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import ModuleType
from typing import Any, Final, TypeAlias

from orch.common.imported_files import PROVIDED, SourceFile, is_installed, read_source
from orch.sdk.launch.functions.sources import source_of
from orch.sdk.launch.uploads.kept_surveys import from_survey
from orch.sdk.launch.uploads.project_files import paths_in, survey_package
from orch.sdk.launch.uploads.upload import size_of
from orch.task.calls.pickling import log_once

DYNAMIC_IMPORTS: Final = frozenset({"import_module", "__import__"})
ANY_MODULE: Final = "*"
"""Stands for the import of a name that is computed."""
LARGE_BYTES: Final = 16 << 20
"""A larger package is uploaded with a warning, and only if the code names it."""
ELSEWHERE: Final = "lib/own"
"""The entries of modules that are outside the working directory."""

Contents: TypeAlias = dict[Path, SourceFile | Path]
"""By path: the source of each module, and each other file, which is read at the upload."""


@dataclass
class FirstSeen:
    """The modules of a package that the caller has not imported, as a function's first submission has found them.

    A local call would import such a module once, and no later edit would reach the program.
    """

    locations: dict[Path, bool]
    """The result of `_locations`."""
    sources: dict[Path, dict[Path, SourceFile]] = field(default_factory=dict)
    """By location and path."""


FirstSources: TypeAlias = dict[str, FirstSeen]
"""By top-level name."""


@dataclass(frozen=True)
class Package:
    """A top-level module or package. `files` has the files of each location; a single module is its own location."""

    name: str
    files: Mapping[Path, Contents]
    loaded: Mapping[str, ModuleType]

    def sizes(self) -> Counter[Path]:
        """The size of each file."""
        contents = (pair for files in self.files.values() for pair in files.items())
        return Counter({path: size_of(content) for path, content in contents})

    def imports(self) -> Iterator[frozenset[str]]:
        """The imports of each module."""
        for files in self.files.values():
            yield from (_imports(content) for content in files.values() if isinstance(content, SourceFile))


@functools.lru_cache(maxsize=10_000)
def _imports(source: bytes) -> frozenset[str]:
    """A module's imports, by top-level name."""
    try:
        tree = ast.parse(source)
    except SyntaxError, ValueError, RecursionError:  # such as a template; importing it fails in the task as here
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


def _loaded(top: str) -> dict[str, ModuleType]:
    """A package's imported modules that have a file."""
    prefix = f"{top}."
    modules = {name: module for name, module in sys.modules.copy().items() if name == top or name.startswith(prefix)}
    return {name: module for name, module in modules.items() if isinstance(_file_of(module), str)}


def _file_of(module: object) -> Any:
    return getattr(module, "__dict__", {}).get("__file__")


def _spec_of(name: str) -> ModuleSpec | None:
    try:
        return importlib.util.find_spec(name)
    except ImportError, ValueError:
        return None


def _locations(name: str) -> dict[Path, bool]:
    """The file or the directories of an own module, each with whether it is a directory. Imports nothing."""
    if name in PROVIDED or not name.isidentifier():
        return {}
    if (spec := _spec_of(name)) is None:
        return {}
    directories = spec.submodule_search_locations
    places = directories or ([spec.origin] if spec.origin and spec.has_location else [])
    paths = [path for path in (Path(place).absolute() for place in places) if not is_installed(path)]
    if directories:
        return {path.resolve(): True for path in paths}
    return {path.parent.resolve() / path.name: False for path in paths}


def _package(name: str, first: FirstSources) -> Package | None:
    """Raises: BadRequest, OSError."""
    seen = first.get(name)
    locations = seen.locations if seen and name not in sys.modules else _locations(name)
    if not locations:
        return None
    seen = seen or FirstSeen(locations)
    loaded = _loaded(name)
    files: dict[Path, Contents] = {}
    for location, is_directory in locations.items():
        imported = _imported_files(location, loaded) if is_directory else _imported_file(location, loaded.get(name))
        if is_directory:  # any directory would pass for a namespace package
            paths = _files_in(location) if next(location.rglob("*.py"), None) else []
        else:
            paths = [] if imported else [location]
        others = [path for path in paths if path not in imported and path.is_file()]
        contents = _first_contents(others, seen.sources.setdefault(location, {}), imported) | imported
        if contents:
            files[location] = contents
    if not files:
        return None
    first[name] = seen
    return Package(name, files, loaded)


def _files_in(package: Path) -> list[Path]:
    return from_survey(("package", package, Path.cwd()), lambda: survey_package(package), paths_in)


def _imported_file(path: Path, module: ModuleType | None) -> Contents:
    """A compiled extension has no source, and is read at the upload."""
    source = None if module is None else source_of(module)
    if source is None:
        return {path: path} if module is not None and path.is_file() else {}
    return {path: source}


def _imported_files(directory: Path, loaded: Mapping[str, ModuleType]) -> Contents:
    """The files of the loaded modules in a package's directory, also those that are generated and ignored."""
    contents: Contents = {}
    for module in loaded.values():
        path = Path(_file_of(module))
        places = (path.parent.resolve() / path.name, path.resolve()) if path.is_symlink() else (path.resolve(),)
        for place in places:
            if place.is_relative_to(directory):
                contents |= _imported_file(place, module)
    return contents


def _first_contents(paths: Iterable[Path], sources: dict[Path, SourceFile], imported: Contents) -> Contents:
    """The files that the caller has not imported. `sources` has the modules among them, and gains the new ones."""
    contents: Contents = {}
    for path in paths:
        if path.suffix != ".py":
            contents[path] = path
        elif path not in sources:
            sources[path] = read_source(path)
        elif path.stat().st_mtime_ns != sources[path].mtime_ns and path.read_bytes() != sources[path]:
            log_once(
                f"{path} has changed, but calls keep the version of their function's first submission. To use the "
                "change, define the function again, or import the module in this program"
            )
    for path, source in sources.copy().items():
        # A package would hide the module `NAME.py` that the caller has imported.
        if not (path.name == "__init__.py" and path.parent.with_suffix(".py") in imported):
            contents[path] = source
    return contents


def _importable() -> Iterator[str]:
    """The own modules that a computed name could mean."""
    roots = [one or "." for one in sys.path if not is_installed(Path(one).absolute())]
    yield from (one.name for one in pkgutil.iter_modules(roots))
    yield from {name.partition(".")[0] for name in tuple(sys.modules)}


class OwnModules:
    """The own modules that some code imports, directly or through other own modules."""

    def __init__(self, first: FirstSources) -> None:
        self._first = first
        self.packages: list[Package] = []
        self._seen: set[str] = set()

    def add(self, names: Iterable[str]) -> None:
        """Raises: BadRequest, OSError."""
        named, guessed = {one.partition(".")[0] for one in names}, set[str]()
        while named or guessed:
            is_named = bool(named)
            if (name := (named or guessed).pop()) in self._seen:
                continue
            self._seen.add(name)
            if name == ANY_MODULE:
                guessed.update(_importable())
            elif (package := (_package if is_named else _small_package)(name, self._first)) is not None:
                _warn_if_large(package)  # before the long reading of its modules
                self.packages.append(package)
                (named if is_named else guessed).update(*package.imports())

    @property
    def needs_no_files(self) -> bool:
        """Whether the code imports only what is installed, so that no new or edited file can concern it."""
        if self.packages or ANY_MODULE in self._seen:
            return False
        return all(name in sys.modules or not name or _spec_of(name) is not None for name in self._seen)

    def loaded(self) -> dict[str, ModuleType]:
        """The modules of the packages that the caller has imported."""
        return {name: module for package in self.packages for name, module in package.loaded.items()}

    def entries(self, base: Path) -> tuple[dict[str, bytes | Path], list[str]]:
        """The input's files, and the directories to import from. A module below `base` keeps its place there."""
        entries, paths = dict[str, bytes | Path](), dict[str, None]()
        for package in sorted(self.packages, key=lambda one: one.name):
            entries.update(_metadata(package.name))
            for location, files in package.files.items():
                name = f"{package.name}.{location.name.partition('.')[2]}" if location in files else package.name
                is_inside = name == location.name and location.parent.is_relative_to(base)
                parent = Path("code", location.parent.relative_to(base)).as_posix() if is_inside else ELSEWHERE
                paths[parent] = None
                for path, content in files.items():
                    entries[Path(parent, name, path.relative_to(location)).as_posix()] = content
        return entries, sorted({*paths, *([ELSEWHERE] if entries else [])}, key=lambda one: (one == "code", one))


def _small_package(name: str, first: FirstSources) -> Package | None:
    if (package := _package(name, first)) is None or package.sizes().total() <= LARGE_BYTES:
        return package
    log_once(f"package {name} is large, so it is not uploaded; if calls need it, name it in an import statement")
    return None


def _warn_if_large(package: Package) -> None:
    if (sizes := package.sizes()).total() > LARGE_BYTES:
        largest = ", ".join(str(path) for path, _ in sizes.most_common(3))
        log_once(
            f"package {package.name} is uploaded with {sizes.total() >> 20} MiB (largest: {largest}); list the files "
            "that calls do not need in .gitignore"
        )


def _metadata(name: str) -> dict[str, bytes]:
    """An editable package often reads its own version with `importlib.metadata`."""
    try:
        distribution = importlib.metadata.distribution(name)
    except importlib.metadata.PackageNotFoundError:
        return {}
    texts = {one: distribution.read_text(one) for one in ("METADATA", "entry_points.txt")}
    directory = f"{ELSEWHERE}/{name}-{distribution.version}.dist-info"
    return {f"{directory}/{one}": text.encode() for one, text in texts.items() if text}
