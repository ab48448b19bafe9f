"""What makes settings durable: a copy in each server's directory, and a pointer to each host's data directory.

The pointer lives outside the data directory, in the home of Ray's user, so that `orch up` finds a custom `-data-dir`
after Ray itself was lost.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import msgspec

from orch.common.storage.data_dir import disk_error, write_file
from orch.config.files.layers import SERVER_OPTION, Setting
from orch.formats.settings.retired import RETIRED_SERVER_OPTIONS
from orch.model.errors import StorageError
from orch.model.record import Record
from orch.task.pasting import shell_word

SETTINGS_FILE: Final = "settings.json"
POINTERS: Final = ".local/state/orch"


class StoredSettings(Record):
    """The cluster's layer of settings. Of several copies, the highest `revision`, then the latest write, wins."""

    revision: int = 0
    written_at: int = 0
    values: dict[str, Setting] = {}  # noqa: RUF012  # msgspec copies the default

    def __post_init__(self) -> None:
        """A copy comes from a disk or from another host's report, and an unknown option would stop the start."""
        for name in RETIRED_SERVER_OPTIONS:
            self.values.pop(SERVER_OPTION + name, None)


def read_settings(server_dir: str) -> StoredSettings | None:
    """None if the server has no copy. Raises: StorageError, since defaults could turn security off."""
    file = Path(server_dir, SETTINGS_FILE)
    try:
        return msgspec.json.decode(file.read_bytes(), type=StoredSettings)
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError as error:
        raise StorageError(f"cannot read {file}: {error.strerror}") from error
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise StorageError(
            f"{file} is damaged ({error}): copy it from another server, or delete it and pass every setting again"
        ) from error


def write_settings(server_dir: str, settings: StoredSettings) -> None:
    """Replace a server's copy, which may contain tokens. Raises: StorageError."""
    file = Path(server_dir, SETTINGS_FILE)
    try:
        write_file(file, msgspec.json.format(msgspec.json.encode(settings)) + b"\n")
        file.chmod(0o600)
    except OSError as error:
        raise disk_error(f"cannot write {file}", error) from error


def remembered_data_dir(label: str) -> str:
    """The data directory that this host used last; empty if unknown. A renamed host finds its former pointer."""
    try:
        own = _pointer(label)
        others = list(own.parent.glob("*.data-dir"))
        return os.fsdecode((others[0] if len(others) == 1 else own).read_bytes()).removesuffix("\n")
    except OSError, RuntimeError:  # RuntimeError: the user has no home directory
        return ""


def remember_data_dir(label: str, data_dir: str) -> str:
    """Write this host's pointer. Returns a warning if that fails."""
    try:
        file = _pointer(label)
        file.parent.mkdir(parents=True, exist_ok=True)
        write_file(file, os.fsencode(data_dir) + b"\n")
    except (OSError, RuntimeError) as error:
        return (
            f"host {label} cannot remember its data directory ({error}); always pass -data-dir {shell_word(data_dir)}"
        )
    return ""


def _pointer(label: str) -> Path:
    return Path.home() / POINTERS / f"{label}.data-dir"
