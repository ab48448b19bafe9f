"""Lets a program start in a subdirectory of its upload, so that it finds `../data` as it does locally."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from orch.model.errors import BadRequest
from orch.model.run_data.data_refs import Input, Publish
from orch.model.spec.python.run_settings import ProgramSettings
from orch.sdk.launch.settings.run_checks import check_settings
from orch.sdk.launch.settings.run_inputs import is_in_home
from orch.sdk.launch.uploads.project_files import is_bare_name

_PATHS: Final = ("include", "outputs", "requirements", "checkpoint", "project", "env_file")
_LOCAL_REQUIREMENT: Final = re.compile(r"(-[re]\s*|)(\.[^@]*|[^@]+\.txt)")


class Rooted(NamedTuple):
    """Settings whose `working_dir` is the top of the upload, and whose paths start there."""

    settings: ProgramSettings
    directory: str = ""
    """Where the program starts, from that top; empty for the top itself."""
    is_whole: bool = True
    """If not, the upload has only that directory and the paths that the settings name."""


def rooted(settings: ProgramSettings) -> Rooted:
    """The top is `root`, or else the top of the paths with `..` that are to be uploaded.

    Raises: BadRequest, TypeError.
    """
    check_settings(settings, ProgramSettings)
    given: dict[str, Any] = {name: value for name, value in settings.items() if name != "root"}
    here = Path(settings.get("working_dir") or ".").resolve()
    top, is_whole = _top(settings, here)
    if top == here:
        return Rooted(cast(ProgramSettings, given))
    directory = here.relative_to(top).as_posix()

    def moved(path: str | Path) -> str:
        return os.fspath(path) if Path(path).is_absolute() or not path else os.path.normpath(f"{directory}/{path}")

    def moved_exclude(pattern: str | Path) -> str:
        if is_bare_name(pattern):
            return str(pattern)
        return f"./{moved(pattern)}" if is_bare_name(moved(pattern)) else moved(pattern)

    def moved_requirement(line: str) -> str:
        local = _LOCAL_REQUIREMENT.fullmatch(line)
        return f"{local[1]}./{moved(local[2])}" if local and not Path(local[2]).is_absolute() else line

    for name in _PATHS:
        if (value := given.get(name)) is not None:
            given[name] = moved(value) if isinstance(value, str | Path) else list(map(moved, value))
    if scratch := given.get("scratch"):
        given["scratch"] = [path if is_in_home(path) else moved(path) for path in scratch]
    if excluded := given.get("exclude"):
        given["exclude"] = list(map(moved_exclude, excluded))
    given["pip"] = list(map(moved_requirement, given.get("pip", ())))
    given["inputs"] = [str(one._replace(path=moved(one.path))) for one in map(Input.parse, given.get("inputs", ()))]
    given["publish"] = [str(one._replace(path=moved(one.path))) for one in map(Publish.parse, given.get("publish", ()))]
    return Rooted(cast(ProgramSettings, {**given, "working_dir": top}), directory, is_whole)


def _top(settings: ProgramSettings, here: Path) -> tuple[Path, bool]:
    """The top of the upload, and whether all below that top is uploaded."""
    if (root := settings.get("root")) is not None:
        top = (here / root).resolve()
        if not here.is_relative_to(top):
            raise BadRequest(
                f"the root {root} does not contain the working directory {here}: name a directory such as .."
            )
        return top, True
    values = [cast(Any, settings).get(name) or () for name in ("include", "requirements", "project")]
    paths = [path for value in values for path in ([value] if isinstance(value, str | Path) else value)]
    outside = [os.path.normpath(here / path) for path in paths if Path(os.path.normpath(path)).parts[:1] == ("..",)]
    outside = [path for path in outside if not Path(path).resolve().is_relative_to(here)]
    return Path(os.path.commonpath([here, *outside])), not outside


def top_for_download(directory: str, here: Path) -> Path:
    """Where a run's files belong, from `here`: above, if `here` is the subdirectory in which the run started."""
    parts = Path(directory).parts
    return Path(*[".."] * len(parts)) if parts and here.parts[-len(parts) :] == parts else Path()
