"""Temporary directories ("homes") of dev clusters, removed even if their process was killed.

The owning process holds a home's lock. An unlocked home was left by a killed process, and its tasks may still be
running, because only orch stops them.
"""

from __future__ import annotations

import asyncio
import logging
import os
import shutil
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from orch.common.platform.event_loop import new_loop
from orch.common.rpc.transport import LocalPeers
from orch.common.storage.data_dir import LOCK_FILE, lock_directory
from orch.config.settings.records import NodeSettings
from orch.model.errors import OrchError, StorageError

log: Final = logging.getLogger("orch.home")

PREFIX: Final = "orch-dev-"  # short: Ray's socket paths have a limit of 107 bytes
DATA: Final = "data"
"""The data directory within a home."""


def _parent() -> Path:
    """The directory of all homes. The default on macOS is too long for Ray's socket paths."""
    return Path("/tmp" if sys.platform == "darwin" else tempfile.gettempdir())


@contextmanager
def temporary_home() -> Iterator[Path]:
    """A directory that this process owns, removed at the end."""
    home = Path(tempfile.mkdtemp(prefix=PREFIX, dir=_parent()))
    lock = lock_directory(home)
    try:
        home.chmod(0o711)  # tasks of other users must reach their directories
        yield home
    finally:
        shutil.rmtree(home, ignore_errors=True)
        os.close(lock)


def clear_homes(node_options: Mapping[str, str]) -> None:
    """Remove abandoned homes and stop their tasks."""
    for file in _parent().glob(f"{PREFIX}*/{LOCK_FILE}"):
        try:
            lock = lock_directory(file.parent)
        except StorageError:  # the directory is in use, or belongs to another user
            continue
        try:
            for directory in file.parent.glob(f"{DATA}/node-*"):
                with asyncio.Runner(loop_factory=new_loop) as runner:
                    runner.run(_end_tasks(directory, node_options))
            shutil.rmtree(file.parent, ignore_errors=True)
        except OrchError as error:  # its agent may need seconds to notice that Ray has stopped
            log.info("cannot remove %s yet: %s", file.parent, error)
        finally:
            os.close(lock)


async def _end_tasks(directory: Path, options: Mapping[str, str]) -> None:
    """Stop a node directory's tasks. Raises: StorageError while its agent is still running."""
    from orch.actors.wiring.node import open_node  # rarely needed, and large

    settings = NodeSettings(actor="nobody", servers=("nobody",), data_dir=str(directory), options=options)
    await open_node(settings, LocalPeers().seen_from("nobody")).close(stop_tasks=True)
