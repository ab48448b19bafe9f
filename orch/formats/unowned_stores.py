"""Remembers that a cluster comes from feature level 4, whose run data store and archive name no owner.

Such a cluster may claim a store without an owner, and any other cluster may not. The level cannot tell them apart,
because it rises at the cluster's start, when the store may be unreachable. So each server notes the fact in its data
directory. No snapshot carries the fact into another cluster.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final, final

from orch.common.storage.data_dir import disk_error, write_file
from orch.core.state.snapshot import Snapshot

FILE: Final = "from-level-4"
LEVEL_WITHOUT_OWNERS: Final = 4
OPENED_LEVEL: Final = 6
"""The level of such a cluster from its start to its `finalize`, which is the last occasion for a claim."""


@final
class UnownedStores:
    """The fact as one server has it."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE
        self._is_noted = self._path.exists()

    def note_raise(self, before: int, after: int) -> None:
        """The level has risen, and no snapshot has the new level yet. Raises: StorageError."""
        if (before, after) != (LEVEL_WITHOUT_OWNERS, OPENED_LEVEL):
            return
        try:
            write_file(self._path, b"")
        except OSError as error:
            raise disk_error(f"cannot write {self._path}", error) from error
        self._is_noted = True

    def may_claim(self, state: Snapshot) -> bool:
        """Whether a store without an owner is this cluster's."""
        return self._is_noted and state.level == OPENED_LEVEL
