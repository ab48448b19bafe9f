"""Selects the packages of a Poetry project with poetry-core. Runs in a child process.

A lock of Poetry 2 states the groups, markers, source and hashes of each package, so its entries are installed without
resolution. For any other project uv resolves the dependencies that poetry-core reads, within what the lock does state.
"""

from __future__ import annotations

import json
import sys
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from poetry.core.constraints.version import Version
from poetry.core.factory import Factory
from poetry.core.packages.dependency import Dependency
from poetry.core.packages.directory_dependency import DirectoryDependency
from poetry.core.packages.path_dependency import PathDependency
from poetry.core.packages.url_dependency import URLDependency
from poetry.core.packages.vcs_dependency import VCSDependency
from poetry.core.pyproject.toml import PyProjectTOML
from poetry.core.version.markers import BaseMarker, EmptyMarker, parse_marker

from orch.sdk.launch.pins.documents import Table, items, table, text, texts
from orch.sdk.launch.pins.poetry_versions import specifier_of
from orch.task.packages.pins import PoetryPackage, PoetryProject, PoetrySource
from orch.task.packages.requirements import normalized

PYPI: Final = "pypi"


class _Declared(NamedTuple):
    dependency: Dependency
    marker: BaseMarker
    """With the extras decided."""


class _LoadedToml(PyProjectTOML):
    """A document that the caller has read, whatever its encoding was."""

    def __init__(self, path: Path, document: Table) -> None:
        super().__init__(path)
        self._document = {**document, "tool": {"poetry": table(document, "tool", "poetry")}}

    @property
    def data(self) -> dict[str, Any]:
        return self._document


@final
class Selection:
    """Raises whatever poetry-core raises for a damaged project."""

    def __init__(
        self, directory: str, document: Table, lock: Table, extras: Collection[str], groups: Collection[str]
    ) -> None:
        self.differences: list[str] = []
        """Why uv would install something else than Poetry does."""
        self._directory = Path(directory)
        self._settings = table(document, "tool", "poetry")
        self._lock = lock
        self._entries = [table(entry) for entry in items(lock, "package")]
        self._by_name: dict[str, list[Table]] = defaultdict(list)
        for entry in self._entries:
            if not text(entry, "name") or not text(entry, "version"):
                raise ValueError("a package in poetry.lock has no name or no version")
            self._by_name[normalized(entry["name"])].append(entry)
        name = text(document, "project", "name") or text(self._settings, "name") or "non-package-mode"
        self._root = Factory.get_package(name, "0")
        Factory.configure_package(
            self._root, _LoadedToml(self._directory / "pyproject.toml", document), self._directory
        )
        self._groups = {*self._root.dependency_group_names(), *groups}
        self._extras = set(extras)
        self._sources: dict[str, PoetrySource] = {}
        for source in items(self._settings, "source"):
            priority = text(source, "priority") or ("secondary" if table(source).get("secondary") else "primary")
            self._sources[text(source, "name").lower()] = {"url": text(source, "url"), "priority": priority}

    def project(self) -> PoetryProject:
        declared = self._declared()
        stale = {dependency.name for dependency, _ in declared if self._lock and not self._entries_for(dependency)}
        absent = {name for dependency, _ in declared for name in self._absent_for_extras(dependency)}
        is_complete = bool(self._lock) and not (stale or absent) and all("groups" in entry for entry in self._entries)
        if is_complete:
            packages = list(self._locked_packages(self._entries))
            constraints = [package for package in packages if package.get("hashes")]
        else:
            packages = [self._declared_package(*pair) for pair in declared]
            constraints = self._constraints(packages, stale | absent)
        return {
            "directory": str(self._directory),
            "is_package": self._settings.get("package-mode") is not False,
            "is_complete": is_complete,
            "packages": packages,
            "constraints": constraints,
            "sources": self._sources,
        }

    def _declared(self) -> list[_Declared]:
        """An extra may name other extras, as in `all = ["mine[cpu,plots]"]`."""
        groups = [self._root.dependency_group(name) for name in sorted(self._groups)]
        dependencies = [dependency for group in groups for dependency in group.dependencies_for_locking]
        extras = set(self._extras)
        while True:
            selected = [
                _Declared(dependency, marker)
                for dependency in dependencies
                if _is_wanted(dependency, extras)
                if dependency.python_constraint.allows_any(self._root.python_constraint)
                if not (marker := dependency.marker.apply({"extra": extras})).is_empty()
            ]
            own = [pair for pair in selected if pair.dependency.name == self._root.name]
            included = {extra for pair in own for extra in pair.dependency.extras}
            if included <= extras:
                return [pair for pair in selected if pair not in own]
            extras |= included

    def _entries_for(self, dependency: Dependency) -> list[Table]:
        return [entry for entry in self._by_name.get(dependency.name, ()) if self._satisfies(entry, dependency)]

    def _absent_for_extras(self, dependency: Dependency) -> Iterator[str]:
        """What the dependency's extras name and the lock lacks. Older locks omit the markers of these lines."""
        for entry in self._entries_for(dependency):
            for extra in table(entry, "extras"):
                if normalized(extra) in dependency.extras:
                    needed = [normalized(line) for line in texts(entry, "extras", extra) if ";" not in line]
                    yield from (name for name in needed if name not in self._by_name)

    def _satisfies(self, entry: Table, dependency: Dependency) -> bool:
        source = table(entry, "source")
        if self._marker(entry).is_empty():
            return False
        if dependency.is_direct_origin() and text(source, "subdirectory") != (dependency.source_subdirectory or ""):
            return False
        if isinstance(dependency, PathDependency):
            return (self._directory / text(source, "url")).resolve() == dependency.full_path.resolve()
        if isinstance(dependency, VCSDependency):
            if text(source, "type") != "git" or source.get("reference", "HEAD") != dependency.source_reference:
                return False
            return _repository(text(source, "url")) == _repository(dependency.source)
        if isinstance(dependency, URLDependency):
            return text(source, "url") == dependency.url
        if dependency.source_name and dependency.source_name.lower() != (text(source, "reference").lower() or PYPI):
            return False
        return dependency.constraint.allows(Version.parse(entry["version"]))

    def _marker(self, entry: Table) -> BaseMarker:
        """Where the selected groups and extras need an entry of the lock."""
        marker: BaseMarker = EmptyMarker()
        for group in texts(entry, "groups") or sorted(self._groups):
            if normalized(group) in self._groups:
                written = text(entry, "markers") or text(entry, "markers", group)
                marker = marker.union(parse_marker(written).apply({"extra": self._extras}))
        return marker

    def _locked_packages(self, entries: Sequence[Table]) -> Iterator[PoetryPackage]:
        for entry in entries:
            if not (marker := self._marker(entry)).is_empty():
                yield self._locked_package(entry, marker)

    def _locked_package(self, entry: Table, marker: BaseMarker) -> PoetryPackage:
        name = entry["name"]
        files = items(entry, "files") or items(self._lock, "metadata", "files", name)
        package: PoetryPackage = {"name": normalized(name), "marker": str(marker)}
        package["hashes"] = [text(file, "hash") for file in files if text(file, "hash")]
        kind, url, subdirectory = (text(entry, "source", key) for key in ("type", "url", "subdirectory"))
        if kind in ("", "legacy"):
            package["version"] = f"==={entry['version']}"  # `==1.0` would allow 1.0+cpu
            if kind:
                package["source"] = text(entry, "source", "reference").lower()
                self._sources.setdefault(package["source"], {"url": url, "priority": "explicit"})
        elif kind == "git":
            commit = text(entry, "source", "resolved_reference") or text(entry, "source", "reference")
            package["url"] = _url(VCSDependency(name, kind, url, rev=commit, directory=subdirectory))
        elif kind == "url":
            package["url"] = _url(URLDependency(name, url, directory=subdirectory))
        elif kind in ("file", "directory"):
            package["path"] = str(self._directory / url)
            package["subdirectory"] = subdirectory
            package["is_editable"] = bool(entry.get("develop"))
        else:
            raise ValueError(f"poetry.lock has the unknown source type {kind!r} for {name}")
        return package

    def _declared_package(self, dependency: Dependency, marker: BaseMarker) -> PoetryPackage:
        name = dependency.name
        entries = self._entries_for(dependency)
        package: PoetryPackage = {"name": name, "marker": str(marker)}
        if len(entries) == 1:
            package = self._locked_package(entries[0], marker)
        elif isinstance(dependency, PathDependency):
            package["path"] = str(dependency.full_path)
            package["subdirectory"] = dependency.source_subdirectory or ""
            package["is_editable"] = isinstance(dependency, DirectoryDependency) and dependency.develop
        elif dependency.is_direct_origin():
            package["url"] = _url(dependency)
        else:
            package["version"], is_exact = specifier_of(dependency.constraint)
            if not is_exact:
                self._needs_lock(f"the gaps in {name}'s versions {dependency.pretty_constraint}")
            if dependency.allows_prereleases():
                self._needs_lock(f"allow-prereleases of {name}")
            self._choose_source(dependency, into=package)
        package["extras"] = sorted(dependency.extras)
        return package

    def _choose_source(self, dependency: Dependency, *, into: PoetryPackage) -> None:
        name = (dependency.source_name or "").lower()
        if name == PYPI:
            if any(source["url"] and source["priority"] != "explicit" for source in self._sources.values()):
                self._needs_lock(f"the source PyPI of {dependency.name}")
        elif name in self._sources:
            into["source"] = name
        elif name:
            raise ValueError(f'{dependency.name} names the source "{name}", which pyproject.toml does not declare')

    def _constraints(self, declared: Sequence[PoetryPackage], stale: Collection[str]) -> list[PoetryPackage]:
        """What a lock of Poetry 1 says about the packages. A `stale` package is a difference."""
        constraints = []
        undecided = set(stale)
        for name, entries in self._by_name.items():
            packages = list(self._locked_packages(entries))
            direct = [package for package in declared if package["name"] == name]
            if len(packages) > 1 and direct and all("hashes" in package for package in direct):
                packages = [{**package, "extras": []} for package in direct]  # pyproject.toml has chosen the entries
            is_ambiguous = len(packages) > 1 and not all(package["marker"] for package in packages)
            if is_ambiguous or (text(entries[0], "source", "type") == "git" and not direct):
                undecided.add(name)
            else:
                constraints += [package for package in packages if "version" in package or package["hashes"]]
        if undecided:
            self.differences.append(
                f"poetry.lock does not decide the version of {', '.join(sorted(undecided))}: "
                "run `poetry lock` of Poetry 2"
            )
        return constraints

    def _needs_lock(self, what: str) -> None:
        self.differences.append(f"only a lock can honour {what}: run `poetry lock` of Poetry 2")


def _is_wanted(dependency: Dependency, extras: set[str]) -> bool:
    """poetry-core also calls a dependency optional whose marker only excludes an extra."""
    if dependency.in_extras and dependency.is_optional():
        return not extras.isdisjoint(dependency.in_extras)
    return not dependency.is_optional() or dependency.marker != dependency.marker.without_extras()


def _url(dependency: Dependency) -> str:
    return dependency.base_pep_508_name.partition(" @ ")[2]


def _repository(address: str) -> str:
    """One form for the spellings of a git repository's address."""
    return _url(VCSDependency("any", "git", address)).rstrip("/").removesuffix(".git")


def main() -> None:
    try:
        selection = Selection(**json.load(sys.stdin))
        print(json.dumps([selection.project(), selection.differences]))
    except Exception as error:  # poetry-core has no common base class for its errors
        sys.exit(" ".join(f"{type(error).__name__}: {error}".split()))


if __name__ == "__main__":
    main()
