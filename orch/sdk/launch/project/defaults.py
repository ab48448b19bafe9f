"""Completes a run's settings with those of its project."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, cast

from orch.model.errors import BadRequest
from orch.sdk.launch.project.terms import FILE_NAME, NO_PROFILE, Use

_MENTION: Final = re.compile(rb"\borch\b")


def with_defaults[Settings: Mapping[str, Any]](settings: Settings, use: Use, program: str = "") -> Settings:
    """The settings without `profile`, and with the project's defaults. `program` is a run's first word.

    Raises: BadRequest, TypeError.
    """
    given = dict(settings)
    profile = given.pop("profile", None)
    if not isinstance(profile, str | None):
        raise TypeError(f'profile is a name such as "gpu", not {profile!r:.60}')
    if profile == NO_PROFILE:
        return cast(Settings, given)
    here = Path(given.get("working_dir") or ".").resolve()
    for path in candidates(here):
        from orch.sdk.launch.project import merging, table

        if project := table.read(path):
            return cast(Settings, merging.completed(given, project, profile, use, here, program))
    if profile is not None:
        raise BadRequest(
            f'there is no profile "{profile}", because no {FILE_NAME} in {here} or above has a table [tool.orch]'
        )
    return cast(Settings, given)


def candidates(here: Path) -> list[Path]:
    """The files that may have the table, from the nearest to the top of the git checkout. Raises: BadRequest."""
    found = []
    for directory in (here, *here.parents):
        path = directory / FILE_NAME
        if os.path.isfile(path) and (directory == here or not _is_public(directory)) and _mentions_orch(path):  # noqa: PTH113
            found.append(path)
        if os.path.lexists(directory / ".git"):
            break
    return found


def _is_public(directory: Path) -> bool:
    """Any account can leave a file in a directory such as /tmp."""
    return os.name == "posix" and bool(directory.stat().st_mode & stat.S_IWOTH)


def _mentions_orch(path: Path) -> bool:
    """Spares other projects the parser. Without its NUL bytes, UTF-16 reads as ASCII."""
    try:
        return _MENTION.search(path.read_bytes().replace(b"\0", b"")) is not None
    except OSError as error:
        raise BadRequest(f"cannot read {path}: {error.strerror}; -profile {NO_PROFILE} runs without it") from None
