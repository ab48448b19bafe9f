"""Gives a task a private layer over each shared input, in which libraries can create their caches and locks.

The tree's directories are sticky and open to all users, and its files belong to the agent. So a task can add files,
but unless the task runs as root, it can neither change nor remove the version's files. Nothing reaches the shared tree.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Final

from orch.node.fs import mounts
from orch.node.fs.confined import Confined

SOURCE: Final = "orch-input"
"""Identifies the overlays, and their bind mounts, in the table of mounts."""
_OPEN_AND_STICKY: Final = 0o1777


def mount_view(tree: Path, directory: Path) -> Path:
    """Mount a view of the tree in a new `directory` that no task can change. Returns the view. Raises: OSError."""
    _open_directories(tree)
    directory.parent.mkdir(mode=0o700, exist_ok=True)
    upper, work, view = directory / "upper", directory / "work", directory / "view"
    for path in (directory, upper, work, view):
        path.mkdir()
    upper.chmod(_OPEN_AND_STICKY)
    mounts.mount_overlay(tree, upper, work, view, source=SOURCE)
    return view


def remove_views(directory: Path) -> None:
    """Discard all views below the directory, with what the task has written there. Idempotent."""
    mounts.unbind(directory, of=SOURCE)
    Confined(directory.parent).remove(directory.name)


def _open_directories(tree: Path) -> None:
    """No task reaches the tree itself. The top directory changes last, and so says that all directories are done."""
    if stat.S_IMODE(tree.stat().st_mode) != _OPEN_AND_STICKY:
        found = [tree]
        for directory in found:
            with os.scandir(directory) as entries:
                found += [Path(entry.path) for entry in entries if entry.is_dir(follow_symlinks=False)]
        for directory in reversed(found):
            directory.chmod(_OPEN_AND_STICKY)
