"""A Poetry project as requirements for uv, with the versions of `poetry.lock` as constraints."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from orch.model.errors import BadRequest
from orch.runs.pins.documents import Table, items, load, normalized, table, text, texts
from orch.runs.task.versions import numbers

LOCK: Final = "poetry.lock"
_CLAUSE: Final = re.compile(r"(\^|~=?|[<>!=]=?)?\s*(\d[\w.*+!-]*)")


class PoetryProject(NamedTuple):
    requirements: list[str]
    constraints: list[str]
    is_package: bool
    unpinned: list[str]
    """The packages whose versions the lock does not decide."""


def specifier(constraint: str) -> str:
    """Poetry's `^1.2` as `>=1.2,<2`. Empty for `*`, and for alternatives, which a specifier cannot express."""
    if "|" in constraint:
        return ""
    clauses = []
    for sign, version in _CLAUSE.findall(constraint):
        if sign in ("^", "~"):
            parts = numbers(re.split(r"[^\d.]", version)[0])
            last = min(len(parts), 2) - 1
            if sign == "^":
                last = next((index for index, part in enumerate(parts) if part), len(parts) - 1)
            clauses += [f">={version}", "<" + ".".join(map(str, (*parts[:last], parts[last] + 1)))]
        else:
            clauses.append(("==" if sign in ("", "=") else sign) + version)
    return ",".join(clauses)


def groups_of(document: Table) -> dict[str, Table]:
    poetry = table(document, "tool", "poetry")
    groups = {normalized(name): table(group, "dependencies") for name, group in table(poetry, "group").items()}
    if old := table(poetry, "dev-dependencies"):
        groups["dev"] = {**old, **groups.get("dev", {})}
    return groups


def read(directory: Path, root: Path, extras: Sequence[str], groups: Sequence[str]) -> PoetryProject:
    """What `poetry install` selects with these extras and optional groups. Raises: BadRequest."""
    document = load(directory / "pyproject.toml")
    locked = items(load(directory / LOCK), "package")
    by_name: dict[str, list[object]] = {}
    for package in locked:
        by_name.setdefault(normalized(text(package, "name")), []).append(package)
    own_name = normalized(text(document, "project", "name"))
    requirements = list(_requirements(document, extras, groups, os.path.relpath(directory, root)))
    requirements = [_at_locked_commit(line, by_name.get(normalized(line), ())) for line in requirements]
    direct = {normalized(line) for line in requirements if not line.startswith("-")} - {own_name}
    unpinned = sorted(direct - by_name.keys()) if locked else []
    constraints = []
    for name, packages in by_name.items():
        kind = text(packages[0], "source", "type")
        if kind in ("", "legacy"):
            lines = _constraints(name, packages)
            constraints += lines
            unpinned += [name] * (not lines)
        elif kind == "git" and name not in direct:
            unpinned.append(name)
    indexes = [text(package, "source", "url") for package in locked if text(package, "source", "type") == "legacy"]
    if not locked:
        indexes = [text(source, "url") for source in items(document, "tool", "poetry", "source")]
    requirements += [f"--extra-index-url {url}" for url in dict.fromkeys(indexes) if url]
    is_package = table(document, "tool", "poetry").get("package-mode") is not False
    return PoetryProject(requirements, constraints, is_package, unpinned)


def _requirements(document: Table, extras: Collection[str], groups: Collection[str], directory: str) -> Iterator[str]:
    poetry = table(document, "tool", "poetry")
    optional = {normalized(name) for name, group in table(poetry, "group").items() if table(group).get("optional")}
    standard_groups = {normalized(name): group for name, group in table(document, "dependency-groups").items()}
    selected = [name for name in {**standard_groups, **groups_of(document)} if name in groups or name not in optional]
    standard = texts(document, "project", "dependencies")
    yield from standard
    yield from _extras(document, extras)
    for name in selected:  # the list grows by the groups that a group includes
        yield from texts(standard_groups, name)
        included = [text(entry, "include-group") for entry in items(standard_groups, name)]
        included += texts(poetry, "group", name, "include-groups")
        selected += [group for group in map(normalized, included) if group and group not in selected]
    wanted: set[str] = set()
    for extra in table(poetry, "extras"):
        if normalized(extra) in extras:
            wanted.update(map(normalized, texts(poetry, "extras", extra)))
    # Beside `project.dependencies`, Poetry's own table only adds details, which the lock has too.
    tables = [
        {} if standard else table(poetry, "dependencies"),
        *(groups_of(document).get(name, {}) for name in selected),
    ]
    for dependencies in tables:
        for name in dependencies:
            for entry in items(dependencies, name):
                if name != "python" and (normalized(name) in wanted or not table(entry).get("optional")):
                    yield _requirement(name, {"version": entry} if isinstance(entry, str) else table(entry), directory)


def _extras(document: Table, extras: Collection[str]) -> Iterator[str]:
    """An extra may name other extras, as in `all = ["mine[cpu,plots]"]`."""
    declared = {normalized(name): lines for name, lines in table(document, "project", "optional-dependencies").items()}
    selected = list(extras)
    for extra in selected:
        for line in texts(declared, extra):
            if normalized(line) == normalized(text(document, "project", "name")):
                names = map(normalized, line.partition("[")[2].split(","))
                selected += [name for name in names if name not in selected]
            else:
                yield line


def _requirement(name: str, entry: Table, directory: str) -> str:
    extras = f"[{','.join(texts(entry, 'extras'))}]" if texts(entry, "extras") else ""
    if path := text(entry, "path") or text(entry, "file"):
        return "-e " * bool(entry.get("develop")) + f"./{Path(directory, path).as_posix()}{extras}"
    source = specifier(text(entry, "version"))
    if url := text(entry, "git"):
        revision = text(entry, "rev") or text(entry, "tag") or text(entry, "branch")
        source = _git_source(url, revision, text(entry, "subdirectory"))
    elif url := text(entry, "url"):
        source = f" @ {url}"
    markers = _python_markers(text(entry, "python"))
    if platform := text(entry, "platform"):
        markers.append(f"sys_platform == '{platform}'")
    if marker := text(entry, "markers"):
        markers.append(f"({marker})")
    return f"{name}{extras}{source}" + (f" ; {' and '.join(markers)}" if markers else "")


def _python_markers(constraint: str) -> list[str]:
    markers = []
    for sign, version in _CLAUSE.findall(specifier(constraint)):
        variable = "python_full_version" if version.count(".") > 1 else "python_version"
        markers.append(f"{variable} {sign} '{version}'")
    return markers


def _git_source(url: str, revision: str, subdirectory: str) -> str:
    if "://" not in url:
        url = "ssh://" + url.replace(":", "/", 1)
    source = f" @ git+{url.removeprefix('git+')}" + f"@{revision}" * bool(revision)
    return source + f"#subdirectory={subdirectory}" * bool(subdirectory)


def _at_locked_commit(line: str, packages: Sequence[object]) -> str:
    source = table(packages[0], "source") if packages else {}
    if text(source, "type") != "git":
        return line
    head, separator, marker = line.partition(";")
    name = re.split(r"[@<>=!~(]", head)[0].strip()
    pinned = _git_source(text(source, "url"), text(source, "resolved_reference"), text(source, "subdirectory"))
    return f"{name}{pinned} {separator}{marker}".strip()


def _constraints(name: str, packages: Sequence[object]) -> list[str]:
    """Empty if the lock has several versions, and does not say where each applies."""
    if not all(text(package, "version") for package in packages):
        raise BadRequest(f"{LOCK} has no version for {name}: run `poetry lock`, and try again")
    if len(packages) == 1:
        return [f"{name}=={text(packages[0], 'version')}"]
    lines = []
    for package in packages:
        markers = [*texts(package, "markers"), *(str(marker) for marker in table(package, "markers").values())]
        if not markers or any("extra" in marker for marker in markers):
            return []
        lines.append(f"{name}=={text(package, 'version')} ; " + " or ".join(f"({marker})" for marker in markers))
    return lines
