"""The submitter's settings that choose among the packages of an index, such as constraints and pre-releases.

Without them, a run installs other versions than the same command does on the submitter's machine. Settings that
describe that machine, such as its cache or its certificates, stay behind.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Final

from orch.model.errors import BadRequest
from orch.sdk.launch.pins.documents import Table
from orch.task.pasting import shell_word

_PIP_FILES: Final = ("PIP_CONSTRAINT", "PIP_BUILD_CONSTRAINT", "PIP_REQUIREMENT")
_PIP_VALUES: Final = (
    "PIP_PRE", "PIP_ALL_RELEASES", "PIP_ONLY_FINAL", "PIP_UPLOADED_PRIOR_TO", "PIP_NO_BINARY", "PIP_ONLY_BINARY",
    "PIP_PREFER_BINARY", "PIP_NO_DEPS", "PIP_REQUIRE_HASHES", "PIP_IGNORE_REQUIRES_PYTHON", "PIP_NO_BUILD_ISOLATION",
    "PIP_CONFIG_SETTINGS", "PIP_UPGRADE", "PIP_UPGRADE_STRATEGY", "PIP_USE_DEPRECATED",
)  # fmt: skip
_UV_VALUES: Final = {
    "UV_PRERELEASE": "prerelease",
    "UV_RESOLUTION": "resolution",
    "UV_FORK_STRATEGY": "fork-strategy",
    "UV_EXCLUDE_NEWER": "exclude-newer",
    "UV_NO_SOURCES": "no-sources",
    "UV_NO_BUILD": "no-build",
    "UV_NO_BUILD_PACKAGE": "no-build-package",
    "UV_NO_BINARY": "no-binary",
    "UV_NO_BINARY_PACKAGE": "no-binary-package",
    "UV_NO_BUILD_ISOLATION": "no-build-isolation",
}
"""Each with its key in `uv.toml`."""


def is_plain_choice(name: str, value: str) -> bool:
    """Whether a variable is one of these settings, and has no address, in which any part may be a token."""
    return name in (*_PIP_FILES, *_PIP_VALUES, *_UV_VALUES) and "://" not in value


def of_pip(variables: Mapping[str, str], root: Path, given: Collection[str]) -> dict[str, str]:
    """`variables` are all of the user's settings for pip, and `given` are the run's own. Raises: BadRequest."""
    found = {}
    for name in (*_PIP_FILES, *_PIP_VALUES):
        words = variables.get(name, "").split()
        if not words or name in given:
            continue
        if name in _PIP_FILES:
            words = [_in_upload(name, word, root) for word in words]
        found[name] = " ".join(words)
    return found


def _in_upload(name: str, location: str, root: Path) -> str:
    """How a task names a file that the user's setting names. Raises: BadRequest if the run cannot have that file."""
    if "://" in location and not location.startswith("file:"):
        return location
    path = Path(location.removeprefix("file://")).expanduser().resolve()
    if not path.is_relative_to(root):
        raise BadRequest(
            f"your pip setting {name} names {path}, which is outside the upload {root}: copy the file into the upload "
            f"and pass `-env {shell_word(name)}=FILE`, or pass `-env {shell_word(name)}=` to install without it"
        )
    return path.relative_to(root).as_posix()


def of_uv(shell: Mapping[str, str], of_user: Table, own: Sequence[Table], given: Collection[str]) -> dict[str, str]:
    """As in uv, the shell overrides the project's settings, `own`, which override the user's `uv.toml`."""
    found = {}
    for name, key in _UV_VALUES.items():
        if name in given:
            continue
        if shell.get(name):
            found[name] = shell[name]
        elif of_user.get(key) and not any(key in settings for settings in own):
            found[name] = _as_variable(of_user[key])
    return found


def _as_variable(value: object) -> str:
    if isinstance(value, list):
        return " ".join(map(str, value))
    return "1" if value is True else str(value)
