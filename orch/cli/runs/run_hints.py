"""Advice for a failed run, from the end of its stderr and the files around its directory."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from orch.task.pasting import shell_word

TAIL_BYTES: Final = 16 << 10
"""How much of stderr is searched. A launcher such as torchrun prints a long report after the program's error."""
_MISSING_MODULE: Final = re.compile(r"No module named '?([\w.]*\w)")
_MISSING_PATH: Final = re.compile(r"""(?m)(?:^|[\s'"])((?:\.\./)+[^\s'":]+)""")
_PACKAGE_SETTINGS: Final = ("requirements", "project")


def hint_for(stderr: str, settings: Mapping[str, object], directory: Path) -> str:
    """Empty if there is no advice. `directory` is where the run was submitted."""
    has_root = bool(settings.get("root"))
    if module := _MISSING_MODULE.search(stderr):
        name = module[1].partition(".")[0]
        places = [directory, *_above(directory)]
        for place in () if has_root else places[1:]:
            if _has_module(place, name):
                return _root_hint(f"The module {name}", place, directory)
        return _own_package_hint(module[1], settings, places) or _packages_hint(name, settings, places)
    if not has_root and re.search("No such file|not exist|[Nn]ot found", stderr):
        for path in _MISSING_PATH.findall(stderr):
            if os.path.lexists(directory / path):
                top = Path(os.path.commonpath([directory, os.path.normpath(directory / path)]))
                return _root_hint(path, top, directory)
    return ""


def _above(directory: Path) -> list[Path]:
    """The directories above, up to the top of the repository; none outside a repository."""
    places = [directory, *directory.parents]
    top = next((at for at, place in enumerate(places) if (place / ".git").exists()), 0)
    return places[1 : top + 1]


def _has_module(place: Path, name: str) -> bool:
    return (place / name).is_dir() or (place / f"{name}.py").is_file()


def _own_package_hint(name: str, settings: Mapping[str, object], places: list[Path]) -> str:
    """An upload does not put the project's package on Python's path; the user has usually installed that package."""
    top = (places[0] / str(settings.get("root") or ".")).resolve()
    pip = settings.get("pip")
    for place in places[1:]:
        path = os.path.relpath(place, places[0])
        is_package = (place / "pyproject.toml").is_file() or (place / "setup.py").is_file()
        is_installed = settings.get("project") or (isinstance(pip, tuple | list) and path in pip)
        has_module = _has_module(place, name) or _has_module(place / "src", name)
        if is_package and has_module and not is_installed and place.is_relative_to(top):
            return (
                f"The module {name} is uploaded, but not installed. "
                f"To install the project, put `-pip {shell_word(path)}` before the program"
            )
    return ""


def _root_hint(subject: str, top: Path, directory: Path) -> str:
    return (
        f"{subject} is outside this directory, and was not uploaded. "
        f"To upload the project, put `-root {shell_word(os.path.relpath(top, directory))}` before the program"
    )


def _packages_hint(name: str, settings: Mapping[str, object], places: list[Path]) -> str:
    pip = settings.get("pip")
    names_file = isinstance(pip, tuple | list) and any(re.match(r"-r|.*\.txt$", line) for line in pip)
    if names_file or any(map(settings.get, _PACKAGE_SETTINGS)):
        return ""
    for place in places:
        for file in (place / "requirements.txt", place / "pyproject.toml"):
            if file.is_file():
                flag, path = ("-requirements", file) if file.suffix == ".txt" else ("-project", place)
                return (
                    f"The run has no module {name}. To install the packages of {file.name}, "
                    f"put `{flag} {os.path.relpath(path, places[0])}` before the program"
                )
    return f"The run has no module {name}. To install its package, put `-pip PACKAGE` before the program"
