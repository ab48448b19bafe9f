"""What a run installs: its requirements, its conda environment, its project, or its script's inline metadata."""

from __future__ import annotations

import json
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
from orch.sdk.launch.pins.documents import Table, inline_metadata, items, load, table, text, texts
from orch.sdk.launch.pins.local_indexes import UV_INDEXES, has_index_for_any_package
from orch.sdk.launch.pins.python import PythonPin
from orch.sdk.launch.pins.workspace import workspace_of
from orch.sdk.launch.settings.run_inputs import inside
from orch.sdk.launch.uploads.project_files import files_of
from orch.task.packages import pip_settings
from orch.task.packages.pins import SURROUNDINGS, Pins
from orch.task.packages.requirements import Sources, normalized
from orch.task.pasting import shell_word
from orch.task.redaction import without_url_credentials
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
_COUNTERPARTS: Final = {"PIP_INDEX_URL": UV_INDEXES, "PIP_EXTRA_INDEX_URL": ("UV_INDEX", "UV_EXTRA_INDEX_URL")}
"""For each of pip's variables with an index, the variables that can give that index to uv."""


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
    """The Python of a script's inline metadata."""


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
        _add_inline(script, env, into=packages)
    if "conda" in packages.pins:
        _add_conda_sources(env, directory, into=packages)
    _add_local_sources(env, directory, into=packages)
    return packages


def _names(given: Sequence[str]) -> list[str]:
    return sorted({normalized(name) for names in given for name in names.split(",") if name.strip()})


def _add_file(name: str, *, into: Packages) -> None:
    path = into.root / name
    if not path.is_file():
        raise BadRequest(f"there is no requirements file {path}")
    if path.name in ("uv.lock", poetry.LOCK, "pyproject.toml", "setup.py", "setup.cfg"):
        raise BadRequest(f"{name} belongs to a project: use -project {shell_word(Path(name).parent)} or project=")
    if path.name in UNREAD_LOCKS:
        raise BadRequest(f"a run cannot install {name}: {UNREAD_LOCKS[path.name]}")
    if path.suffix not in conda.SUFFIXES:
        into.requirements.append(name)
        return
    if "conda" in into.pins:
        raise BadRequest(f"a run has one conda environment: merge {name} into {into.pins['conda']['file']}")
    into.pins["conda"] = conda.read(path, into.root)


def _add_conda_sources(env: Mapping[str, str], start: str, *, into: Packages) -> None:
    environment = into.pins["conda"]
    if choice := pip_settings.uv_choice(env) if environment["pip"] or into.pip or into.requirements else "":
        raise BadRequest(f"pip installs into a conda environment, and does not read {choice}: use pip's variables")
    environment["variables"] = {name: value for name, value in environment["variables"].items() if name not in env}
    directory = into.root / environment["directory"]
    channels = [directory / name for name in environment["channels"] if name.startswith(".")]
    into.paths.append(into.root / environment["file"])
    into.paths += [into.root / inside(into.root, path, "the channel") for path in channels]
    _check_uploaded(into.root, _add_sources(directory, environment["pip"], env, into=into), start)


def _add_inline(script: Path, env: Mapping[str, str], *, into: Packages) -> None:
    metadata = inline_metadata(script)
    dependencies = texts(metadata, "dependencies")
    if dependencies != metadata.get("dependencies", []):
        raise BadRequest(f"`dependencies` in the inline metadata of {script.name} must be a list of strings")
    if specifier := text(metadata, "requires-python"):
        into.python = PythonPin(specifier, script.name)
    has_others = into.directory or into.pip or into.requirements or "conda" in into.pins
    if not metadata or (has_others and not dependencies):
        return
    _check_syntax(dependencies, f"the inline metadata of {script.name}")
    if has_others:
        raise BadRequest(
            f"{script.name} names its own packages in its inline metadata: add others with `uv add --script`, or run "
            f"`python {shell_word(script.name)}` as a command, which ignores the metadata"
        )
    lock = script.with_name(f"{script.name}.lock")
    settings = table(metadata, "tool", "uv")
    directories = [directory for directory in script.parents if directory.is_relative_to(into.root)]
    configuration = [directory / "uv.toml" for directory in directories if (directory / "uv.toml").is_file()]
    if dependencies and not lock.is_file():
        _check_index_of_uv(env, script.name, [settings, *map(load, configuration)])
    sources = [source for name in table(settings, "sources") for source in items(settings, "sources", name)]
    named = [*(text(source, "path") for source in sources), *texts(settings, "find-links")]
    named += [text(index, "url") for index in items(settings, "index")]
    local = [name for name in named if name and ":" not in name and not name.startswith("/")]
    files = [inside(into.root, script.parent / name, "the source") for name in local]
    files += [inside(into.root, lock, "the lock")] if lock.is_file() else []
    if missing := [name for name in files if not (into.root / name).exists() and not _has_markers(sources)]:
        raise BadRequest(f"the inline metadata of {script.name} names {missing[0]}, which does not exist")
    direct = Sources(into.root, dependencies, env)
    is_editable = any(table(source).get("editable") for source in sources)
    is_remote = direct.can_change or any(text(source, "git") or text(source, "url") for source in sources)
    into.paths += [*(into.root / name for name in files), *configuration]
    into.pins["inline"] = {
        "path": Path(os.path.relpath(script, into.root)).as_posix(),
        "metadata": json.dumps(metadata, default=str),
        "files": files,
        "can_change": is_editable or bool(direct.paths) or (is_remote and not lock.is_file()),
    }


def _has_markers(sources: Sequence[object]) -> bool:
    return any(text(source, "marker") for source in sources)


def _check_syntax(requirements: Sequence[str], where: str) -> None:
    """Installers differ about odd versions, such as `>=1.*`, so the node decides those. Raises: BadRequest."""
    for line in Sources(Path(), requirements, {}).unusual if requirements else ():
        from packaging.requirements import InvalidRequirement, Requirement

        try:
            Requirement(re.split(r"\s--", line)[0].rstrip("; "))
        except InvalidRequirement as error:
            advice = "pip writes a version as NAME==1.0" if re.match(r"[\w.-]+\s*=[^=]", line) else ""
            reason = advice or str(error).partition("\n")[0]
            raise BadRequest(f"cannot read {without_url_credentials(line)!r:.80} in {where}: {reason}") from None


def _check_index_of_uv(env: Mapping[str, str], subject: str, settings: Sequence[Table] = ()) -> None:
    """uv would ask the public index for a private name. `settings` are uv's tables. Raises: BadRequest."""
    if any(map(has_index_for_any_package, settings)):
        return
    named = [*map(env.get, UV_INDEXES), *(text(index, "url") for own in settings for index in items(own, "index"))]
    for name, counterparts in _COUNTERPARTS.items():
        if env.get(name) and env[name] not in named and not any(map(env.get, counterparts)):
            raise BadRequest(f"uv installs {subject}, and does not read {name}: set {counterparts[0]} too")


def _check_index_of_pip(root: Path, env: Mapping[str, str], sources: Sources) -> None:
    """pip would ask the public index for a private name. Raises: BadRequest."""
    has_own = sources.has_pylock or not sources.options.isdisjoint(["-i", "--index-url", "--no-index"])
    if has_own or pip_settings.uv_choice(env) or any(map(env.get, (*_COUNTERPARTS, *UV_INDEXES, "UV_NO_CONFIG"))):
        return
    documents = {
        "uv.toml": load(root / "uv.toml"),
        "pyproject.toml": table(load(root / "pyproject.toml"), "tool", "uv"),
    }
    for name, settings in documents.items():
        if has_index_for_any_package(settings) or has_index_for_any_package(table(settings, "pip")):
            raise BadRequest(
                f"requirements get pip's result, and pip does not read uv's index in {root / name}: name the index in "
                "PIP_INDEX_URL or PIP_EXTRA_INDEX_URL, or set UV_NO_CONFIG=1 to install without it"
            )


def _add_local_sources(env: Mapping[str, str], directory: str, *, into: Packages) -> None:
    if into.project:
        return
    lines = [*into.pip, *(f"-r {name}" for name in into.requirements)]
    sources = _add_sources(into.root, lines, env, into=into)
    if lines:
        _check_uploaded(into.root, sources, directory)
        settings = pip_settings.from_variables(env)
        if reason := pip_settings.conflict(env, settings, sources.options) or pip_settings.misdirection(settings):
            raise BadRequest(reason)
        _check_index_of_pip(into.root, env, sources)


def _add_sources(directory: Path, lines: Sequence[str], env: Mapping[str, str], *, into: Packages) -> Sources:
    """Upload what the lines name, which are relative to `directory`. Raises: BadRequest."""
    try:
        sources = Sources(directory, lines, env)
    except NotText as error:
        raise BadRequest(str(error)) from None
    for path in sources.paths:
        if path.is_relative_to(into.root) and path.exists():
            into.paths.append(path)
        elif path.is_relative_to(into.root) and lines and path not in sources.conditional:
            raise BadRequest(f"the requirements name {path}, which does not exist")
    _check_syntax(sources.unusual if lines else (), "the requirements")
    for path in sources.packages:
        is_package = not path.is_dir() or any((path / name).is_file() for name in ("pyproject.toml", "setup.py"))
        if not is_package and path.is_relative_to(into.root) and path not in sources.conditional:
            raise BadRequest(f"the requirements name the directory {path}, which has no pyproject.toml or setup.py")
    return sources


def _check_uploaded(root: Path, sources: Sources, directory: str) -> None:
    """`directory` is where the program starts, from `root`. Raises: BadRequest."""
    for path in (path for path in sources.relative if path not in sources.conditional):
        try:
            inside(root, os.path.relpath(path, root), "the package")
        except BadRequest as error:
            top = os.path.relpath(os.path.commonpath([root, path]), root / directory)
            raise BadRequest(
                f"{error}. To upload the package too, put `-root {shell_word(top)}` before the program, or pass root= "
                "in Python"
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
    is_uv = has_uv_lock or "project" in document or bool(table(document, "tool", "uv", "workspace"))
    has_poetry_lock = (directory / poetry.LOCK).is_file()
    needs_poetry = not is_uv or _needs_poetry(document, groups)
    lists = [file for file in (*conda.FILES, "requirements.txt") if (directory / file).is_file()]
    is_locked = has_poetry_lock or (workspace_of(directory).root / "uv.lock").is_file()
    if not is_locked:
        _reject_other_locks(directory)
    if not has_uv_lock and document and (has_poetry_lock or (needs_poetry and table(document, "tool", "poetry"))):
        _check_selection(document, extras, groups)
        if not has_poetry_lock and not items(document, "tool", "poetry", "source"):
            _check_index_of_uv(env, f"the project {directory}")
        _add_poetry(name, extras, groups, into=into)
    elif not is_uv and _builds(directory):
        _check_selection(document, [], groups)
        into.pip.append(f"-e ./{name}[{','.join(extras)}]" if extras else f"-e ./{name}")
        into.pip += [f"--group {name}/pyproject.toml:{group}" for group in groups]
    elif not is_uv and lists and not groups:
        _check_selection({}, extras, groups)
        _add_file(f"{name}/{lists[0]}".removeprefix("./"), into=into)
    elif is_uv or _default_groups(document) or groups:
        _check_selection(document, extras, groups)
        if not is_locked:
            _check_unlocked(document, directory, lists)
        is_package = table(document, "tool", "uv").get("package", "build-system" in document)
        into.pins.update({"extras": extras, "groups": groups, "default_groups": _default_groups(document)})
        into.pins["is_package"] = bool(is_package) and "project" in document
        _add_uv_project(name, env, into=into)
    else:
        raise BadRequest(
            f"the project {directory} declares no packages: it has no pyproject.toml with [project], and no setup.py, "
            "environment.yml or requirements.txt. Name the packages with -pip or -requirements"
        )


def _reject_other_locks(directory: Path) -> None:
    advice = {
        path.name: f"use `-requirements {shell_word(path.name)}`" for path in sorted(directory.glob(PYLOCKS))
    } | UNREAD_LOCKS
    if name := next((name for name in advice if (directory / name).is_file()), ""):
        raise BadRequest(
            f"the project would not get the versions in {directory / name}: {advice[name]}. `-pip .` installs the "
            "project without the lock"
        )


def _check_unlocked(document: Table, directory: Path, lists: Sequence[str]) -> None:
    """`lists` are the directory's other files with packages. Raises: BadRequest if uv would miss the packages."""
    unread = [f"[tool.{key}]" for key in _OTHER_TOOLS if items(document, "tool", *key.split("."))]
    if unread:
        raise BadRequest(
            f"uv installs the project {directory}, and does not read {', '.join(unread)}: export that tool's lock for "
            "-requirements, or run `uv lock` to accept uv's versions"
        )
    project = table(document, "project")
    has_packages = items(project, "dependencies") or "dependencies" in texts(project, "dynamic")
    if lists and project and not has_packages and not table(project, "optional-dependencies"):
        raise BadRequest(
            f"pyproject.toml in {directory} declares no dependencies: use `-requirements {shell_word(lists[0])}`, "
            "and `-pip .` for the project itself"
        )


def _default_groups(document: Table) -> list[str]:
    declared = list(table(document, "dependency-groups"))
    if texts(document, "tool", "uv", "dev-dependencies"):
        declared.append("dev")
    wanted = table(document, "tool", "uv").get("default-groups", ["dev"])
    return _names([name for name in declared if wanted == "all" or (isinstance(wanted, list) and name in wanted)])


def _needs_poetry(document: Table, groups: Sequence[str]) -> bool:
    """Whether Poetry's table adds something to the standard tables."""
    has_details = any(items(document, "tool", "poetry", key) for key in ("dependencies", "source", "group"))
    is_selected = not set(_names(poetry.group_names(document))).isdisjoint(groups)
    return is_selected or (has_details and not table(document, "tool", "uv"))


def _builds(directory: Path) -> bool:
    """Many a setup.cfg only configures linters."""
    configuration = directory / "setup.cfg"
    return (directory / "setup.py").is_file() or (
        configuration.is_file() and b"[metadata]" in configuration.read_bytes()
    )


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
    project = poetry.read(into.root / name, extras, groups)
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


def _add_uv_project(name: str, env: Mapping[str, str], *, into: Packages) -> None:
    root = into.root
    project = root / name
    workspace = workspace_of(project)
    lock = workspace.root / "uv.lock"
    if lock.is_file() and _is_stale(project, env):
        raise BadRequest(f"{lock} does not match pyproject.toml: run `uv lock` in {project}, and try again")
    if not lock.is_file():
        _check_index_of_uv(env, f"the project {project}", workspace.settings())
        _check_syntax(texts(load(project / "pyproject.toml"), "project", "dependencies"), f"{project}/pyproject.toml")
        _add_dynamic_dependencies([project, *workspace.local_packages(project)], workspace.root, into=into)
    into.project = name
    into.pins["workspace"] = Path(os.path.relpath(workspace.root, root)).as_posix()
    if wheels := workspace.wheel_directories():
        into.pins["wheels"] = [Path(os.path.relpath(path, workspace.root)).as_posix() for path in wheels]
    needed = [*workspace.descriptions(), *wheels, *workspace.local_packages(project)]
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


def _add_dynamic_dependencies(directories: Sequence[Path], top: Path, *, into: Packages) -> None:
    """A build backend that computes dependencies may read any file or variable, unless it is told the files."""
    for directory in filter(Path.is_dir, directories):
        document = load(directory / "pyproject.toml")
        fields = {"dependencies", "optional-dependencies"}.intersection(texts(document, "project", "dynamic"))
        declared = table(document, "tool", "setuptools", "dynamic")
        if not fields <= declared.keys() or ("project" not in document and _builds(directory)):
            into.pins["can_change"] = True
        for entry in (table(declared, "dependencies"), *table(declared, "optional-dependencies").values()):
            for name in texts(entry, "file"):
                into.pins.setdefault("lists", []).append(Path(os.path.relpath(directory / name, top)).as_posix())


def _is_stale(project: Path, env: Mapping[str, str]) -> bool:
    """False also if that cannot be decided here, as without the index: then the node decides."""
    from uv import find_uv_bin

    with suppress(OSError, subprocess.TimeoutExpired):
        command = [find_uv_bin(), "lock", "--check", "--no-python-downloads", "--project", str(project)]
        variables = {"UV_SYSTEM_CERTS": "1", **os.environ, **{k: v for k, v in env.items() if k.startswith("UV_")}}
        done = subprocess.run(command, env=variables, capture_output=True, timeout=LOCK_SECONDS, check=False)
        return done.returncode != 0 and b"needs to be updated" in done.stderr
    return False
