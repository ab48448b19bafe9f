"""Lays a run's own settings over a profile, and the profile over the project's defaults."""

from __future__ import annotations

import functools
import logging
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from orch.model.spec.python.run_settings import (
    ArraySettings,
    FunctionSettings,
    ProgramSettings,
    RunSettings,
    rejected_by,
)
from orch.model.spec.python.serve_settings import ServeSettings
from orch.sdk.launch.pins.documents import inline_metadata, texts
from orch.sdk.launch.project import trust
from orch.sdk.launch.project.exposure import actions_of, listed
from orch.sdk.launch.project.table import Project
from orch.sdk.launch.project.terms import Use
from orch.sdk.launch.uploads.project_files import is_bare_name

log: Final = logging.getLogger("orch.sdk")

_ADDED_UP: Final = ("secrets", "include", "exclude")
"""A flag that replaced one of these lists would silently lose a secret, or upload what the project excludes."""
_MERGED: Final = ("env", "meta")
_ALTERNATIVES: Final = (
    ({"pip", "requirements"}, {"project"}),
    ({"cpus"}, {"cpu"}, {"cores"}),
    ({"gpus"}, {"gpu_memory"}),
    ({"array"}, {"each"}),
)
"""Ways to say one thing. A setting of one way overrides the other ways."""
_PACKAGES: Final = ("pip", "requirements", "project", "extras", "groups")
_OF_DIRECTIVES: Final = ("nodes", "ray", "gpus", "gpu_memory", "cpus", "cpu", "cores", "array", "each")
"""A Slurm script's tasks and variables follow from these, so only its directives and the flags set them."""
_LOCAL_PATHS: Final = ("include", "requirements", "project", "env_file", "root")
_LOCAL_REQUIREMENT: Final = re.compile(r"(-[rec]\s*|)(\.[^@]*|[^@]+\.txt)")
_FUNCTIONS: Final = ("call", "map", "executor")


def completed(
    given: Mapping[str, Any], project: Project, profile: str | None, use: Use, here: Path, program: str
) -> dict[str, Any]:
    """Raises: BadRequest, also if the file asks for something that the user has not allowed."""
    written = of_profile(project, profile)
    names = _names_for(use, overlaid(written, given))
    if names.intersection(_PACKAGES, written) and _has_own_packages(Path(program)):
        names.difference_update(_PACKAGES)
    taken = _remaining({name: value for name, value in written.items() if name in names}, given)
    trust.check(project.path, actions_of(taken, project.directory))
    _announce(project.path, profile, os.getpid())
    if use in _FUNCTIONS and "working_dir" not in given:
        if "working_dir" in taken:
            here = taken["working_dir"] = (project.directory / taken["working_dir"]).resolve()
        elif _leaves(taken, project.directory, here) and given.keys().isdisjoint(_LOCAL_PATHS):
            here = taken["working_dir"] = project.directory  # a function has no way to upload a path above its own
    return overlaid(_seen_from(here, taken, project.directory, given), given)


def of_profile(project: Project, profile: str | None) -> dict[str, Any]:
    """Raises: BadRequest."""
    return overlaid(project.defaults, {} if profile is None else project.profile(profile))


def overlaid(lower: Mapping[str, Any], upper: Mapping[str, Any]) -> dict[str, Any]:
    """All settings of `upper`, and those of `lower` that they leave in force."""
    kept = _remaining(lower, upper)
    merged = {**kept, **upper}
    for name in kept.keys() & upper.keys():
        if name == "secrets" and isinstance(upper[name], Mapping):
            merged[name] = {**dict.fromkeys(kept[name]), **upper[name]}
        elif name in _MERGED and isinstance(upper[name], Mapping):
            merged[name] = {**kept[name], **upper[name]}
        elif name in _ADDED_UP and isinstance(upper[name], list | tuple):
            merged[name] = [*kept[name], *upper[name]]
    return merged


def _remaining(lower: Mapping[str, Any], upper: Mapping[str, Any]) -> dict[str, Any]:
    """What `upper` leaves of `lower`."""
    dropped = {name for name, value in upper.items() if name not in (*_ADDED_UP, *_MERGED) or value is None}
    for ways in _ALTERNATIVES:
        if chosen := [way for way in ways if any(map(upper.get, way))]:
            dropped.update(name for way in ways if way not in chosen for name in way)
    if "project" in dropped and not upper.get("project"):
        dropped.update(("extras", "groups"))
    if "gpus" in upper and not (upper["gpus"] or upper.get("gpu_memory")):
        dropped.update(("gpu_model", "gpu_memory", "idle_gpu"))
    kept = {name: value for name, value in lower.items() if name not in dropped}
    variables = {*(upper.get("env") or ()), *(upper.get("secrets") or ())}
    if "secrets" in kept:
        kept["secrets"] = [name for name in kept["secrets"] if name not in variables]
    if "env" in kept:
        kept["env"] = {name: value for name, value in kept["env"].items() if name not in variables}
    if "include" in kept:
        kept["include"] = [path for path in kept["include"] if path not in (upper.get("include") or ())]
    if "exclude" in kept:
        kept["exclude"] = [path for path in kept["exclude"] if path not in (upper.get("include") or ())]
    return kept


def _names_for(use: Use, merged: Mapping[str, Any]) -> set[str]:
    """One table serves all kinds of run, so a run skips the defaults that its kind does not take."""
    if use in _FUNCTIONS:
        names = set(FunctionSettings.__annotations__)
        if use == "executor" or merged.get("keep_warm") is not None:
            names -= rejected_by("kept worker").keys()
        if use == "map":
            names -= {*rejected_by("array"), "outputs", "checkpoint", "publish"}
        return names
    if use == "endpoint":
        names = ServeSettings.__annotations__.keys() - rejected_by("endpoint").keys()
    elif use == "shell":
        names = RunSettings.__annotations__.keys() - rejected_by("shell").keys()
    elif merged.get("array") is None and merged.get("each") is None:
        names = ProgramSettings.__annotations__.keys() - ArraySettings.__annotations__.keys()
    else:
        names = ProgramSettings.__annotations__.keys() - rejected_by("array").keys()
    if use == "Slurm script":
        names.difference_update(_OF_DIRECTIVES)
    return names - {"working_dir"}  # a program starts where its user is


def _has_own_packages(script: Path) -> bool:
    """As with `uv run`, a script's inline metadata takes the place of its project's packages."""
    return script.suffix.lower() == ".py" and script.is_file() and bool(texts(inline_metadata(script), "dependencies"))


@functools.cache
def _announce(path: Path, profile: str | None, process: int) -> None:
    """Once in each process, because a program may submit thousands of calls."""
    log.warning("Settings from %s%s", path, "" if profile is None else f", profile {profile}")


def _leaves(settings: Mapping[str, Any], directory: Path, here: Path) -> bool:
    """Whether the settings upload a path that is not below `here`."""
    paths = [path for name in ("include", "requirements", "project") for path in listed(settings.get(name, ()))]
    paths += [local[2] for line in settings.get("pip", ()) if (local := _LOCAL_REQUIREMENT.fullmatch(line))]
    return not all(Path(os.path.normpath(directory / path)).is_relative_to(here) for path in paths)


def _seen_from(here: Path, settings: Mapping[str, Any], directory: Path, given: Mapping[str, Any]) -> dict[str, Any]:
    """The file's local paths start at its `directory`, and those of a run start `here`."""

    def moved(path: str) -> str:
        return Path(os.path.relpath(directory / path, here)).as_posix()

    def moved_requirement(line: str) -> str:
        local = _LOCAL_REQUIREMENT.fullmatch(line)
        return f"{local[1]}./{moved(local[2])}" if local else line

    seen = dict(settings)
    if isinstance(each := seen.get("each"), str):
        seen["each"] = directory / each
    if here == directory:
        return seen
    for name in seen.keys() & _LOCAL_PATHS:
        seen[name] = moved(seen[name]) if isinstance(seen[name], str) else list(map(moved, seen[name]))
    if "pip" in seen:
        seen["pip"] = list(map(moved_requirement, seen["pip"]))
    if "exclude" in seen:
        top = (here / (given.get("root") or seen.get("root") or ".")).resolve()
        paths = [f"./{moved(path)}" for path in seen["exclude"] if not is_bare_name(path)]
        anywhere = [path for path in seen["exclude"] if is_bare_name(path) or path.startswith("**/")]
        is_above = _leaves(settings, directory, here)
        seen["exclude"] = anywhere + [
            path for path in paths if is_above or Path(os.path.normpath(here / path)).is_relative_to(top)
        ]
    return seen
