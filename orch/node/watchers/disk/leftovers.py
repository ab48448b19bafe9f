"""Frees the files of finished allocations on a low disk, before any running allocation has to give way."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Final, final

from orch.common.workers import containing
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.fs.disk_space import Disk, Use, is_same_disk, measure
from orch.node.watchers.disk.scratch import clear_scratch, has_sticky_disk, has_unstored_files

log: Final = logging.getLogger("orch.runtime")


@final
class Leftovers:
    """Frees the files of finished allocations on a low disk. `remove` takes a terminal allocation off the node."""

    def __init__(self, runners: Callable[[], Iterable[AllocRunner]], remove: Callable[[AllocRunner], None]) -> None:
        self._runners = runners
        self._remove = remove
        self._sizes: dict[str, Use] = {}

    def free_space(self, disk: Disk, is_low: Callable[[], bool], negligible: int) -> None:
        """While the disk `is_low`, remove first scratch files and then whole allocations, the largest first.

        The smallest allocations stay as far as their sum is `negligible`, because their removal would not help.
        """
        if not is_low():
            return
        finished = [
            runner
            for runner in self._runners()
            if runner.is_finished and is_same_disk(runner.folders.root, disk.directory)
        ]
        # A finished allocation does not grow, so it is measured once.
        self._sizes = {runner.alloc.id: self._sizes.get(runner.alloc.id) or _measure(runner) for runner in finished}

        def size(runner: AllocRunner) -> int:
            return disk.amount(self._sizes[runner.alloc.id])

        def is_partial(runner: AllocRunner) -> bool:
            return self._sizes[runner.alloc.id].is_partial

        def largest(runners: Iterable[AllocRunner]) -> Iterator[AllocRunner]:
            # An allocation that could not be measured in full may have any size, and goes first.
            waiting = sorted(runners, key=lambda runner: (is_partial(runner), size(runner)))
            remaining_size = sum(map(size, waiting))
            while waiting and is_low():
                runner = waiting.pop()
                if remaining_size <= negligible and not is_partial(runner):
                    return
                remaining_size -= size(runner)
                yield runner

        for runner in largest(finished):
            log.info("finished allocation %s loses its scratch files: low on %s", runner.alloc.id, disk.pool)
            clear_scratch(runner)
            self._sizes[runner.alloc.id] = _measure(runner)
        for runner in largest(filter(_is_removable, finished)):
            log.info("allocation %s is removed from the disk: low on %s", runner.alloc.id, disk.pool)
            with containing("worker", f"the removal of allocation {runner.alloc.id}"):
                self._remove(runner)


def _is_removable(runner: AllocRunner) -> bool:
    """Whether the servers know of the allocation's end, and nobody needs its files."""
    return runner.alloc.is_client_terminal and not has_unstored_files(runner) and not has_sticky_disk(runner)


def _measure(runner: AllocRunner) -> Use:
    return measure(str(runner.folders.root), sys.maxsize)
