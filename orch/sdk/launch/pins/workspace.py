"""The directories that a uv project depends on: its workspace's root and members, and its sources with a path."""

from __future__ import annotations

import glob
import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from orch.model.errors import BadRequest
from orch.sdk.launch.pins.documents import Table, items, load, table, text, texts
from orch.task.packages.requirements import normalized


class Workspace(NamedTuple):
    """A project that is in no workspace is its own root."""

    root: Path
    members: list[Path]

    def descriptions(self) -> list[Path]:
        """The files from which uv learns the workspace."""
        files = [self.root / name for name in ("uv.lock", "uv.toml")]
        files += [directory / "pyproject.toml" for directory in (self.root, *self.members)]
        return [path for path in files if path.is_file()]

    def settings(self) -> list[Table]:
        """The tables that configure uv."""
        return [table(_document(self.root), "tool", "uv"), load(self.root / "uv.toml")]

    def wheel_directories(self) -> list[Path]:
        """The local directories among uv's indexes and `find-links`."""
        links = []
        for settings in self.settings():
            links += texts(settings, "find-links")
            links += filter(None, (text(index, "url") for index in items(settings, "index")))
        paths = [Path(os.path.normpath(self.root / link)) for link in links if not Path(link).is_absolute()]
        return [path for path in paths if path.is_dir()]

    def local_packages(self, project: Path) -> list[Path]:
        """The directories and archives that the project may install, apart from the project itself."""
        by_name = {
            normalized(text(_document(member), "project", "name")): member for member in (self.root, *self.members)
        }
        reached = [project]
        for directory in reached:
            document = _document(directory)
            for name in map(normalized, _requirements(document)):
                paths = [by_name[name]] if name in by_name else _sources(directory, name) or _sources(self.root, name)
                reached += [path for path in paths if path not in reached and path.exists()]
        return reached[1:]


def workspace_of(project: Path) -> Workspace:
    for directory in (project, *project.parents):
        try:
            declared = table(_document(directory), "tool", "uv", "workspace")
        except BadRequest:  # a broken file further up may have nothing to do with the project
            continue
        excluded = _matches(directory, texts(declared, "exclude"))
        members = [path for path in _matches(directory, texts(declared, "members")) if path not in excluded]
        if project in members or (declared and directory == project):
            return Workspace(directory, members)
    return Workspace(project, [])


def _document(directory: Path) -> Table:
    return load(directory / "pyproject.toml")


def _matches(directory: Path, patterns: list[str]) -> list[Path]:
    names = []
    for pattern in patterns:
        names += glob.glob(pattern, root_dir=directory, recursive=True)  # noqa: PTH207 (Path.glob rejects ".")
    return sorted(Path(os.path.normpath(directory / name)) for name in names)


def _requirements(document: Table) -> Iterator[str]:
    yield from texts(document, "project", "dependencies")
    yield from texts(document, "build-system", "requires")
    yield from texts(document, "tool", "uv", "dev-dependencies")
    yield from (
        table(document, "tool", "uv", "sources") if "dependencies" in texts(document, "project", "dynamic") else ()
    )
    for lists in (table(document, "project", "optional-dependencies"), table(document, "dependency-groups")):
        for name in lists:
            yield from texts(lists, name)


def _sources(directory: Path, name: str) -> list[Path]:
    """An absolute path is a path of the node."""
    sources = {normalized(key): value for key, value in table(_document(directory), "tool", "uv", "sources").items()}
    paths = [text(source, "path") for source in items(sources, name)]
    return [Path(os.path.normpath(directory / path)) for path in paths if path and not Path(path).is_absolute()]
