"""Emits a task event when an allocation uses more disk than its job requested.

The size of `ephemeral_disk` is used for placement and is not enforced.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable
from typing import Final, final

from orch.lifecycle import events
from orch.model.job_policies import EphemeralDisk
from orch.model.sizes import MIB
from orch.runtime.alloc_runner import AllocRunner
from orch.runtime.config import Shared
from orch.runtime.repeat import repeat

PERIOD: Final = 60_000_000_000
TIMER: Final = "host/disks"
MAX_FILES: Final = 200_000
"""Maximum files counted per allocation; a longer scan would keep the disk busy just for a message."""


@final
class DiskWatch:
    """Measures running allocations in turn, and remembers which have been warned."""

    def __init__(self, shared: Shared, runners: Callable[[], Iterable[AllocRunner]]) -> None:
        self._runners = runners
        self._reported: set[str] = set()
        repeat(shared, TIMER, PERIOD, self.look)

    def look(self) -> None:
        """Measure every allocation. An allocation is warned once, until its usage falls below the limit again."""
        too_large = set()
        for runner in self._runners():
            limit = (runner.context.group.ephemeral_disk or EphemeralDisk()).size_mb
            used = used_bytes(str(runner.folders.root)) // MIB if limit and runner.running_tasks() else 0
            if used <= limit:
                continue
            too_large.add(runner.alloc.id)
            if runner.alloc.id not in self._reported:
                text = f"This allocation uses {used} MB of its node's disk, but requested {limit} MB"
                for task in runner.running_tasks():
                    runner.state.note(task, events.driver_message(text))
        self._reported = too_large


def used_bytes(directory: str) -> int:
    """Disk usage below a directory, on its own file system. Sparse files count as allocated; hard links each time."""
    device = os.stat(directory).st_dev  # noqa: PTH116
    total, count, waiting = 0, 0, [directory]
    while waiting and count < MAX_FILES:
        try:
            with os.scandir(waiting.pop()) as entries:
                for entry in entries:
                    found = entry.stat(follow_symlinks=False)
                    count += 1
                    if sys.platform == "win32":  # its listings have no devices or blocks; a junction has a tag
                        size, is_inside = found.st_size, not found.st_reparse_tag
                    else:
                        size, is_inside = found.st_blocks * 512, found.st_dev == device
                    total += size
                    if is_inside and entry.is_dir(follow_symlinks=False):
                        waiting.append(entry.path)
        except OSError:  # removed during the scan
            continue
    return total
