"""Says what a project's settings would do that needs the user's word.

Each action is a line for the user, and the same line is stored once the user has allowed the action.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, assert_never, cast

from orch.model.errors import BadRequest
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk.launch.pins import conda, local_choices, local_indexes
from orch.sdk.launch.project.table import SETTINGS
from orch.sdk.launch.uploads.credentials import is_invitation, is_named_like_credentials
from orch.sdk.launch.uploads.project_files import matching_names
from orch.task.packages.requirements import SETTING_PREFIXES, Sources
from orch.task.user_text import NotText

_ACTIONS: Final = {
    "secrets": "pass your secret",
    "project": "run uv on this machine, and upload the local dependencies, for the project",
    "volumes": "mount the volume",
    "inputs": "read the named data",
    "publish": "publish the named data",
    "ports": "forward to this machine the port",
}


def actions_of(settings: Mapping[str, Any], directory: Path) -> list[str]:
    """`directory` has the file, and is resolved. Raises: BadRequest."""
    actions = [action for name in settings for action in _actions(name, settings, directory)]
    return list(dict.fromkeys(map(_printable, actions)))


def _printable(text: str) -> str:
    """A control character could hide a line from the user who is asked."""
    return text if text.isprintable() else repr(text)


def listed(value: object) -> Sequence[Any]:
    """A single value counts as a list with that value."""
    return value if isinstance(value, list | tuple) else [value]


def _actions(name: str, settings: Mapping[str, Any], directory: Path) -> Iterator[str]:
    value = settings[name]
    match rule := SETTINGS[name].in_project:
        case "free":
            pass
        case "upload":
            if name != "each" or isinstance(value, str):  # a list has the items themselves
                yield from _uploads(
                    [path for pattern in listed(value) for path in _matches(directory, pattern)], directory
                )
        case "download":
            yield from (f"download into {path}" for path in value if _is_hidden_or_outside(path, directory))
        case "packages":
            yield from _installation(name, settings, directory)
        case "variables":
            steering = {key: text for key, text in value.items() if key.upper().startswith(SETTING_PREFIXES)}
            yield from (f"give installers the setting {key}={text}" for key, text in steering.items())
        case "env files":
            yield from (action for path in listed(value) for action in _env_file((directory / path).resolve()))
        case "trusted" | "never" | None:
            yield from (f"{_ACTIONS.get(name, f'set {name} to')} {item}" for item in listed(value))
        case _:
            assert_never(rule)


def _matches(directory: Path, pattern: str) -> list[Path]:
    """The path as it is written, and what the upload takes it for. The two differ if `..` follows a link."""
    try:
        names = matching_names(directory, pattern, "the path")
    except BadRequest:  # a pattern that leaves the project needs the user's word, whatever it matches
        return [directory / pattern, Path(os.path.normpath(directory / pattern))]
    return [directory / pattern, *(directory / name for name in names)]


def _uploads(paths: Sequence[Path], directory: Path) -> Iterator[str]:
    """A named file travels even if it holds credentials, and a named link travels as its target."""
    for path in paths:
        target = path.resolve()
        if not target.is_relative_to(directory):
            yield f"upload {target}, which is outside the project"
        elif _holds_credentials(path, directory) or _holds_credentials(target, directory):
            yield f"upload {target}, which may hold credentials"


def _holds_credentials(path: Path, directory: Path) -> bool:
    if ".git" in Path(os.path.relpath(path, directory).lower()).parts:  # a remote's URL may have a token
        return True
    return is_named_like_credentials(path.as_posix()) or (path.is_file() and is_invitation(str(path), path.name))


def _is_hidden_or_outside(path: str, directory: Path) -> bool:
    """Directories such as `.git` and `.venv` have code that this machine runs."""
    relative = Path(os.path.relpath((directory / path).resolve(), directory))
    return any(part.startswith(".") for part in relative.parts)


def _installation(name: str, settings: Mapping[str, Any], directory: Path) -> Iterator[str]:
    """An installation gets the user's indexes, and the files that its requirements name at any depth."""
    env = {key: str(value) for key, value in settings.get("env", {}).items()}
    installed = cast(RunSettings, {name: settings[name]})
    for variable, value in local_indexes.of_settings(installed, directory, os.environ, ()).items():
        if not local_choices.is_plain_choice(variable, value):
            yield f"pass your package index, {variable}, with any credentials in it"
    lines = []
    for entry in listed(settings[name]):
        named = re.fullmatch(r"-r\s*(.+)|([^@]+\.txt)", entry)
        file = entry if name == "requirements" else named and (named[1] or named[2])
        if not file:
            lines.append(entry)
            continue
        yield from _uploads(_matches(directory, file), directory)
        if Path(file).suffix in conda.SUFFIXES:
            yield f"upload the local channels and packages of {file}"
        else:
            lines.append(f"-r {file}")
    try:
        yield from _uploads([path for path in Sources(directory, lines, env).paths if path.exists()], directory)
    except NotText as error:
        raise BadRequest(str(error)) from None


def _env_file(path: Path) -> Iterator[str]:
    """A tracked env file can name any variable of the shell, and can change with each pull."""
    from orch.sdk.launch.settings.env_files import shell_names

    yield f"pass the variables of {path}"
    if path.is_file():
        yield from (f"{_ACTIONS['secrets']} {name}" for name in shell_names(path, os.environ))
