"""The disk space that a node offers: what is free, and what its tasks and caches would give back."""

from __future__ import annotations

import shutil
import sys
import time
from pathlib import Path
from typing import Final, final

from orch.model.util.sizes import MIB
from orch.node.fs.disk_space import MAX_FILES, is_same_disk, measure

RECLAIMABLE: Final = ("alloc", "inputs", "uploads", "python")
"""The directories of tasks and caches. Allocations count by their requests, so their files must not count again."""
TOLERANCE: Final = 64 * MIB
"""A smaller change is not worth a scan, or a write to the Raft log."""
BUSY_SECONDS: Final = 600.0
"""How often a node with running tasks is scanned."""


@final
class DiskCapacity:
    """Follows what other programs and volumes take of the data directory's disk. The methods block on that disk."""

    def __init__(self, data_dir: Path) -> None:
        self._data_dir = data_dir
        self._bytes: int | None = None
        self._free_at_scan: int | None = None
        """The free bytes at the last exact scan."""
        self._scanned_at = time.monotonic()

    def megabytes(self) -> int:
        """The capacity as last measured. Raises: OSError."""
        if self._bytes is None:
            self._bytes, _ = self._scan(MAX_FILES)  # the node's registration waits for this scan
        return self._bytes // MIB

    def refresh(self, *, is_idle: bool) -> bool:
        """Measure again if the free space has changed. Returns whether the capacity has changed. Raises: OSError.

        Only an idle node lowers its capacity, because no scan sees the deleted files that tasks keep open.
        """
        is_due = is_idle or time.monotonic() - self._scanned_at >= BUSY_SECONDS
        if self._bytes is None or not is_due:
            return False
        free = shutil.disk_usage(self._data_dir).free
        if self._free_at_scan is not None and abs(free - self._free_at_scan) < TOLERANCE:
            return False
        found, is_exact = self._scan(sys.maxsize)
        is_exact = is_exact and is_idle
        self._free_at_scan = free if is_exact else None
        has_grown = found - self._bytes >= TOLERANCE
        has_shrunk = is_exact and self._bytes - found >= TOLERANCE
        if has_grown or has_shrunk:
            self._bytes = found
            return True
        return False

    def _scan(self, max_files: int) -> tuple[int, bool]:
        """The capacity in bytes, and whether that is exact. Otherwise the figure is a lower bound."""
        before = shutil.disk_usage(self._data_dir)
        directories = (self._data_dir / name for name in RECLAIMABLE)
        uses = [measure(str(path), max_files) for path in directories if is_same_disk(path, self._data_dir)]
        after = shutil.disk_usage(self._data_dir)
        self._scanned_at = time.monotonic()
        is_exact = abs(after.free - before.free) < TOLERANCE and not any(use.is_partial for use in uses)
        capacity = min(before.free, after.free) + sum(use.bytes for use in uses)
        return min(capacity, after.total), is_exact
