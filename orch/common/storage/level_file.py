"""A copy of the feature level in a server's data directory, for `orch agent`, which decides before any server runs."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from orch.common.storage.data_dir import IDENTITY_FILE, write_file

LEVEL_FILE: Final = "level"


def store_level(directory: Path, level: int) -> None:
    """0 stands for a server that has no cluster yet. Raises: OSError."""
    write_file(directory / LEVEL_FILE, str(level).encode())


def is_below(directory: Path, level: int) -> bool:
    """Whether the server's cluster may be below a level. Releases before level 7 stored no copy."""
    try:
        return 0 < int((directory / LEVEL_FILE).read_bytes()) < level
    except OSError, ValueError:
        return (directory / IDENTITY_FILE).exists()
