"""What a run installs: its requirements, its conda environment, its project, or its script's inline metadata."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from orch.model.errors import BadRequest
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk.launch.pins import conda, poetry
from orch.sdk.launch.pins.documents import Table, inline_metadata, items, load, normalized, table, text, texts
from orch.sdk.launch.pins.python import PythonPin
from orch.sdk.launch.pins.workspace import workspace_of
from orch.sdk.launch.settings.run_inputs import inside
from orch.sdk.launch.transfers import listed
from orch.sdk.launch.uploads.project_files import files_of
from orch.task.packages.pins import SURROUNDINGS, Pins
from orch.task.packages.requirements import Sources
from orch.task.pasting import shell_word
from orch.task.user_text import NotText

LOCK_SECONDS: Final = 60
_USE_IMAGE: Final = "install it into an image, and use -image"
UNREAD_LOCKS: Final = {
    "Pipfile.lock": "run `pipenv requirements --hash > locked.txt`, and use `-requirements locked.txt`",
    "pdm.lock": "run `pdm export -o locked.txt`, and use `-requirements locked.txt`",
    "pixi.lock": _USE_IMAGE,
    "conda-lock.yml": _USE_IMAGE,
}
"""The locks that a run cannot install, each with the way to get its packages."""
PYLOCKS: Final = "pylock*.toml"
_OTHER_TOOLS: Final = ("poetry.source", "poetry.dependencies", "pdm.source", "pdm.resolution", "pixi")
"""The tables below `tool` that choose packages, and that uv does not read."""


@dataclass
class Packages:
    """What a task installs. Names are relative to the working directory."""

    root: Path
    pip: list[str] = field(default_factory=list)
    requirements: list[str] = field(default_factory=list)
    project: str = ""
    pins: Pins = field(default_factory=Pins)
    paths: list[Path] = field(default_factory=list)
    """What the installation reads, which is uploaded even if it is ignored."""
    outside: dict[str, Path] = field(default_factory=dict)
    """What the installation reads outside the working directory, by path below the task's `local`."""
    directory: Path | None = None
    """The project's directory, whatever tool the project uses."""
    python: PythonPin | None = None
    """The Python of a conda environment or of inline metadata."""
    warnings: list[str] = field(default_factory=list)


def packages_of(
    root: Path, settings: RunSettings, script: Path | None, env: Mapping[str, str], directory: str = ""
) -> Packages:
    """A `pip` entry such as `-r FILE` or `FILE.txt` is a requirements file.

    `directory` is where the program starts, from `root`. Raises: BadRequest.
    """
    packages = Packages(root)
    given = settings.get("requirements", ())
    files = [given] if isinstance(given, str | Path) else list(given)
    for line in settings.get("pip", ()):
        if named := re.fullmatch(r"-r\s*(.+)|([^@]+\.txt)", line):
            files.append(named[1] or named[2])
        else:
            packages.pip.append(line)
    project = settings.get("project")
    extras = _names(settings.get("extras", ()))
    groups = _names(settings.get("groups", ()))
    if project is not None:
        if packages.pip or files:
            raise BadRequest("a project names its own packages: add them with `uv add`, without pip or requirements")
        _add_project(str(project), extras, groups, env, into=packages)
    elif extras or groups:
        raise BadRequest("extras and groups select dependencies of a project: add -project . or project='.'")
    for file in files:
        _add_file(inside(root, file, "the requirements file"), into=packages)
    if script is not None:
        _add_inline(script, into=packages)
    _add_local_sources(env, directory, into=packages)
    return packages


def _names(given: Sequence[str]) -> list[str]:
    return sorted({normalized(name) for names in given for name in names.split(",") if name.strip()})


def _add_file(name: str, *, into: Packages) -> None:
    path = into.root / name
    if not path.is_file():
        raise BadRequest(f"there is no requirements file {path}")
    if path.name in ("uv.lock", poetry.LOCK):
        raise BadRequest(f"{name} belongs to a project: use -project {shell_word(Path(name).parent)} or project=")
    if path.name in UNREAD_LOCKS:
        raise BadRequest(f"a run cannot install {name}: {UNREAD_LOCKS[path.name]}")
    if path.suffix not in conda.SUFFIXES:
        into.requirements.append(name)
        return
    environment = conda.read(path, into.root)
    into.pip += environment.requirements
    if environment.python:
        into.python = PythonPin(environment.python, name)
    if environment.builds:
        into.warnings.append(
            f"a run has no conda, and ignores the build or channel in these entries of {name}: "
            f"{listed(environment.builds)}. The default build may differ, as in its CUDA support: choose the build in "
            "the pip section, or use -image"
        )
    if environment.skipped:
        into.warnings.append(
            f"a run has no conda, and omits these entries of {name}: {listed(environment.skipped)}. Move those "
            "that are on PyPI to the pip section, or use -image"
        )


def _add_inline(script: Path, *, into: Packages) -> None:
    try:
        metadata = inline_metadata(script)
    except BadRequest as error:
        into.warnings.append(f"{error}; the run ignores the metadata")
        return
    if metadata and into.directory is not None:
        into.warnings.append(f"the run uses the project, and ignores the inline metadata of {script.name}")
        return
    if dependencies := texts(metadata, "dependencies"):
        into.pins["inline"] = dependencies
    if specifier := text(metadata, "requires-python"):
        into.python = PythonPin(specifier, script.name)
    if table(metadata, "tool", "uv") or (metadata and Path(f"{script}.lock").exists()):
        into.warnings.append(
            f"the run ignores [tool.uv] in {script.name} and {script.name}.lock; to honour both, write a file with "
            f"`uv export --script {shell_word(script.name)}`, and pass the file with -requirements"
        )


def _add_local_sources(env: Mapping[str, str], directory: str, *, into: Packages) -> None:
    if into.project:
        return
    root = into.root
    try:
        paths = Sources(root, [*into.pip, *(f"-r {name}" for name in into.requirements)], env).paths
    except NotText as error:
        raise BadRequest(str(error)) from None
    for path in paths:
        if path.is_relative_to(root) and not path.exists():
            raise BadRequest(f"the requirements name {path}, which does not exist")
    for line in into.pip:
        if (path_text := line.removeprefix("-e ").removeprefix("./")).startswith(".."):
            _check_uploaded(root, path_text, directory)
    into.paths += [path for path in paths if path.is_relative_to(root)]


def _check_uploaded(root: Path, package: str, directory: str) -> None:
    """`directory` is where the program starts, from `root`. Raises: BadRequest."""
    try:
        inside(root, package, "the package")
    except BadRequest as error:
        top = os.path.commonpath([root, os.path.normpath(root / package.partition("[")[0])])
        raise BadRequest(
            f"{error}. To upload the package too, "
            f"put `-root {shell_word(os.path.relpath(top, root / directory))}` before the "
            "program, or pass root= in Python"
        ) from None


def _add_project(given: str, extras: list[str], groups: list[str], env: Mapping[str, str], *, into: Packages) -> None:
    if not (into.root / given).exists() and (parts := re.fullmatch(r"(.+)\[(.*)\]", given)):
        given = parts[1]
        extras = _names([*extras, parts[2]])
    name = inside(into.root, given, "the project")
    directory = into.root / name
    into.directory = directory
    document = load(directory / "pyproject.toml")
    has_uv_lock = (directory / "uv.lock").is_file()
    is_uv = has_uv_lock or "project" in document or bool(table(document, "tool", "uv"))
    has_poetry_lock = (directory / poetry.LOCK).is_file()
    needs_poetry = not is_uv or _needs_poetry(document, groups)
    environments = [file for file in conda.FILES if (directory / file).is_file()]
    unread = [poetry.LOCK, *environments, *UNREAD_LOCKS, *sorted(path.name for path in directory.glob(PYLOCKS))]
    if not has_uv_lock and document and (has_poetry_lock or (needs_poetry and table(document, "tool", "poetry"))):
        _check_selection(document, extras, groups)
        _add_poetry(name, extras, groups, into=into)
        unread.remove(poetry.LOCK)
    elif not is_uv and any((directory / file).is_file() for file in ("setup.py", "setup.cfg")) and _builds(directory):
        _check_selection(document, [], groups)
        into.pip.append(f"-e ./{name}" + f"[{','.join(extras)}]" * bool(extras))
        into.pip += [f"--group {name}/pyproject.toml:{group}" for group in groups]
    elif not is_uv and environments:
        _check_selection({}, extras, groups)
        _add_file(f"{name}/{environments[0]}".removeprefix("./"), into=into)
        unread.remove(environments[0])
    elif (directory / "pyproject.toml").is_file():
        _check_selection(document, extras, groups)
        into.pins.update({"extras": extras, "groups": groups})
        _add_uv_project(name, env, into=into)
        unread += [f"[tool.{key}]" for key in _OTHER_TOOLS if items(document, "tool", *key.split("."))]
        if "project" not in document:
            unread.append("requirements.txt")
    else:
        raise BadRequest(
            f"the project {directory} has no pyproject.toml, setup.py or environment.yml; for a list of packages use "
            "requirements"
        )
    if present := [file for file in unread if file.startswith("[") or (directory / file).is_file()]:
        into.warnings.append(f"the project is installed without the pins in {listed(present)}")


def _needs_poetry(document: Table, groups: Sequence[str]) -> bool:
    """Whether Poetry's table adds something to the standard tables."""
    has_details = any(items(document, "tool", "poetry", key) for key in ("dependencies", "source", "group"))
    is_selected = not set(_names(poetry.group_names(document))).isdisjoint(groups)
    return is_selected or (has_details and not table(document, "tool", "uv"))


def _builds(directory: Path) -> bool:
    """Many a setup.cfg only configures linters."""
    return (directory / "setup.py").is_file() or b"[metadata]" in (directory / "setup.cfg").read_bytes()


def _check_selection(document: Table, extras: Sequence[str], groups: Sequence[str]) -> None:
    known_extras = [*table(document, "project", "optional-dependencies"), *table(document, "tool", "poetry", "extras")]
    if "optional-dependencies" in texts(document, "project", "dynamic"):
        known_extras += extras
    known_groups = [*table(document, "dependency-groups"), *poetry.group_names(document)]
    if texts(document, "tool", "uv", "dev-dependencies"):
        known_groups.append("dev")
    for kind, wanted, declared in (("extra", extras, known_extras), ("group", groups, known_groups)):
        known = _names(declared)
        for name in wanted:
            if name not in known:
                from orch.model.lang.hcl.suggest import did_you_mean  # imports all of HCL

                raise BadRequest(
                    f'the project has no {kind} "{name}".{did_you_mean(name, known)} '
                    f"Its {kind}s: {', '.join(known) or 'none'}"
                )


def _add_poetry(name: str, extras: list[str], groups: list[str], *, into: Packages) -> None:
    project, warnings = poetry.read(into.root / name, extras, groups)
    project["directory"] = name
    for package in (*project["packages"], *project["constraints"]):
        if "path" in package:
            package["path"] = inside(into.root, package["path"], "the package")
            path = into.root / package["path"]
            if path.exists():
                into.paths.append(path)
            elif package in project["packages"] and not package["marker"]:
                raise BadRequest(f"the requirements name {path}, which does not exist")
    into.pins["poetry"] = project
    into.paths.append(into.root / name / "pyproject.toml")
    into.warnings += warnings
    uv_settings = load(into.root / "uv.toml") or table(load(into.root / "pyproject.toml"), "tool", "uv")
    if uv_settings and (into.root / name / poetry.LOCK).is_file():
        into.warnings.append(
            f"uv installs poetry.lock, and also reads the project's uv settings: {listed([*uv_settings])}"
        )


def _add_uv_project(name: str, env: Mapping[str, str], *, into: Packages) -> None:
    root = into.root
    project = root / name
    workspace = workspace_of(project)
    lock = workspace.root / "uv.lock"
    if lock.is_file() and _is_stale(project, env):
        raise BadRequest(f"{lock} does not match pyproject.toml: run `uv lock` in {project}, and try again")
    into.project = name
    into.pins["workspace"] = Path(os.path.relpath(workspace.root, root)).as_posix()
    needed = [*workspace.descriptions(), *workspace.wheel_directories(), *workspace.local_packages(project)]
    into.paths += [path for path in needed if path.is_relative_to(root)]
    outside = [path for path in needed if not path.is_relative_to(root)]
    if not outside:
        return
    top = Path(os.path.commonpath([root, *outside]))
    into.pins["place"] = root.relative_to(top).as_posix()
    try:
        files = [file for path in outside for file in (files_of(path) if path.is_dir() else [path])]
    except OSError as error:
        raise BadRequest(f"cannot upload the project's local dependencies: {error}") from error
    for file in files:
        if not file.is_relative_to(root):
            into.outside[f"{SURROUNDINGS}/{file.relative_to(top).as_posix()}"] = file


def _is_stale(project: Path, env: Mapping[str, str]) -> bool:
    """False also if that cannot be decided here, as without the index: then the node decides."""
    from uv import find_uv_bin

    with suppress(OSError, subprocess.TimeoutExpired):
        command = [find_uv_bin(), "lock", "--check", "--no-python-downloads", "--project", str(project)]
        variables = {"UV_SYSTEM_CERTS": "1", **os.environ, **{k: v for k, v in env.items() if k.startswith("UV_")}}
        done = subprocess.run(command, env=variables, capture_output=True, timeout=LOCK_SECONDS, check=False)
        return done.returncode != 0 and b"needs to be updated" in done.stderr
    return False
