"""The data directories that dev clusters keep between their starts."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final
from urllib.parse import quote
from uuid import uuid4

from orch.common.owner import read_token
from orch.common.platform.private_files import write_private
from orch.common.storage.data_dir import lock_directory, own_directory
from orch.config.settings.records import ClusterSettings
from orch.config.settings.stored import read_settings
from orch.model.errors import UserError

SECRET_FILE: Final = ".secret"
"""In the data directory. Uploads omit a file of this name."""


def kept_directory(settings: ClusterSettings, *, has_fake_nodes: bool = False) -> Path:
    """A directory below the user's state directory. Raises: UserError.

    Clusters that run at once differ in their ports, a cluster cannot change its region, and fake nodes must not stay
    among real jobs. So each of the three selects another directory.
    """
    suffix = "-fake" if has_fake_nodes else ""
    return _parent() / f"{quote(settings.region, safe='')}-{settings.http_port}{suffix}"


def _parent() -> Path:
    state = Path(os.environ.get("XDG_STATE_HOME", ""))
    if state.is_absolute():  # the XDG specification ignores a relative path
        return state / "orch" / "dev"
    try:
        home = Path.home()
    except RuntimeError:
        raise UserError("this user has no home directory for the data: pass -data-dir or -temporary") from None
    if sys.platform == "linux" and os.geteuid() == 0 and home == Path("/root"):
        return Path("/var/lib/orch-dev")  # root runs tasks as other users, who cannot enter /root
    usual = {"darwin": "Library/Application Support", "win32": "AppData/Local"}.get(sys.platform, ".local/state")
    return home / usual / "orch" / "dev"


@contextmanager
def claimed(directory: Path) -> Iterator[Path]:
    """The directory, locked before a second cluster could store its settings there. Raises: StorageError."""
    lock = lock_directory(directory)
    try:
        yield own_directory(directory, mode=0o711)
    finally:
        os.close(lock)


def kept_secret(directory: Path) -> str:
    """The owner's secret of a claimed directory, so that a client's token outlasts a restart. Raises: UserError."""
    path = directory / SECRET_FILE
    try:
        with suppress(FileNotFoundError):
            if secret := read_token(path):
                return secret
        write_private(path, secret := str(uuid4()))
    except OSError as error:
        raise UserError(f"cannot keep the owner's token in {path}: {error.strerror}") from None
    return secret


def stored_names(directory: Path) -> set[str]:
    """The names of the settings that the last start has stored. Raises: StorageError."""
    copies = (read_settings(str(server)) for server in directory.glob("server-*"))
    return {name for copy in copies if copy is not None for name in copy.values}
