"""Removes the directories of terminal allocations that exceed a limit of count, age or disk usage.

The largest namespace loses its oldest allocation first: the largest by number for the limit of count, and by bytes for
the limits of disk usage. An allocation with files that could not be stored goes only by age. Only allocations that the
servers know to be terminal are collected; the servers would start the others again.

Example: at most 4 allocations may stay. Namespace A has 5, and B has 1, which is the oldest of all. A loses its two
oldest allocations, and B's allocation stays.
"""

from __future__ import annotations

import logging
import shutil
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import CancelledError, Executor
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple, final

from orch.common.limits.prepare_lock import hold_prepare_lock
from orch.common.platform import disk
from orch.common.workers import containing
from orch.model.options.node import GC_DISK_PERCENT, GC_INODE_PERCENT, GC_MAX_AGE, GC_MAX_ALLOCS, GC_MAX_DISK_MB
from orch.model.tenants.shares import eviction_order
from orch.model.util.sizes import MIB
from orch.model.values import SECOND
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.background.repeat import repeat
from orch.node.config import Shared
from orch.node.fs.disk_space import used_bytes
from orch.node.fs.spool import NEARLY_FULL, Spool
from orch.node.watchers.disk.scratch import has_unstored_files

log: Final = logging.getLogger("orch.runtime")


PERIOD: Final = 2 * SECOND
TIMER: Final = "host/collect"
NEWEST: Final = 50
"""The newest so many allocations are exempt from `max_disk_mb`, so a large result is not deleted as soon as written."""
MEASURED_AT_ONCE: Final = 64
"""How many allocations are measured between two checks of the count."""


class Limits(NamedTuple):
    """Garbage collection thresholds: a count, percentages, `max_age` in ns and `max_disk_mb` (0: no limit)."""

    max_allocs: int = GC_MAX_ALLOCS.default
    disk_percent: float = GC_DISK_PERCENT.default
    inode_percent: float = GC_INODE_PERCENT.default
    max_age: int = GC_MAX_AGE.default
    max_disk_mb: int = GC_MAX_DISK_MB.default

    @classmethod
    def of(cls, options: Mapping[str, str]) -> Limits:
        """From node options. An explicit `gc_max_allocs` turns the default disk budget off. Raises: ValueError."""
        has_budget = GC_MAX_DISK_MB.name in options or GC_MAX_ALLOCS.name not in options
        return cls(
            max_allocs=GC_MAX_ALLOCS.of(options),
            disk_percent=GC_DISK_PERCENT.of(options),
            inode_percent=GC_INODE_PERCENT.of(options),
            max_age=GC_MAX_AGE.of(options),
            max_disk_mb=GC_MAX_DISK_MB.of(options) if has_budget else 0,
        )


class DiskUse(NamedTuple):
    """File system usage, in percent of bytes and of inodes."""

    bytes: float
    inodes: float


_EMPTY_DISK: Final = DiskUse(0, 0)


def reason_to_go(limits: Limits, *, count: int = 0, age: int = 0, disk: DiskUse = _EMPTY_DISK, used: int = 0) -> str:
    """Why the oldest of `count` terminal allocations, which use `used` bytes, must be collected; else "".

    A measurement that is left out exceeds no limit. The budget `max_disk_mb` needs both `count` and `used`.
    """
    if count > limits.max_allocs:
        return f"{count} terminal allocations are kept, and {limits.max_allocs} are allowed"
    if count > NEWEST and 0 < limits.max_disk_mb * MIB < used:
        return f"terminal allocations use {used // MIB} MiB, and {limits.max_disk_mb} MiB are allowed"
    if disk.bytes > limits.disk_percent:
        return f"the disk is {disk.bytes:.0f} % full, and {limits.disk_percent:g} % are allowed"
    if disk.inodes > limits.inode_percent:
        return f"{disk.inodes:.0f} % of the disk's inodes are used, and {limits.inode_percent:g} % are allowed"
    if 0 < limits.max_age < age:
        return f"it has been terminal for {age / 1e9:.0f} s, and {limits.max_age / 1e9:g} s are allowed"
    return ""


def measure_disk(directory: Path) -> DiskUse:
    """The usage of a directory's file system, as seen by unprivileged users."""
    space = shutil.disk_usage(directory)
    inodes, free_inodes = disk.inodes(directory)
    usable = space.used + space.free  # without the blocks that are reserved for root
    bytes_percent = 100 * space.used / usable if usable else 0.0
    inodes_percent = 100 * (1 - free_inodes / inodes) if inodes else 0.0
    return DiskUse(bytes_percent, inodes_percent)


@final
class Collector:
    """Enforces a node's `Limits` every few seconds. `forget` removes one allocation from the disk and from memory.

    Allocations are measured and removed by the threads of `pool`: a single thread would get too small a share of the
    GIL to keep up with the threads that start tasks. If the pool falls behind too, `free_space` slows the starts.
    """

    def __init__(
        self,
        shared: Shared,
        runners: Callable[[], Iterable[AllocRunner]],
        forget: Callable[[AllocRunner], None],
        pool: Executor,
    ) -> None:
        self._shared = shared
        self._runners = runners
        self._forget = forget
        self._pool = pool
        self._limits = Limits.of(shared.config.options)
        self._sizes: dict[str, int] = {}
        """The bytes of each measured allocation, by its ID."""
        self._excess: deque[tuple[AllocRunner, str]] = deque()
        """The allocations beyond `max_allocs` that no thread has begun to remove, each with the reason."""
        repeat(shared, TIMER, PERIOD, self.collect)

    def collect(self) -> None:
        """Remove allocations until every threshold is met. The caches of uploads and inputs make way first."""
        self._shared.uploads.free_space(self._is_disk_low)
        self._shared.inputs.free_space(self._is_disk_low)
        candidates = self._remove_excess()
        unmeasured = self._unmeasured(candidates)
        while unmeasured:  # measuring thousands takes many seconds, in which the count must not run away
            self._sizes.update(self._in_pool(_size, unmeasured[:MEASURED_AT_ONCE]))
            candidates = self._remove_excess()
            remaining = set(candidates)
            unmeasured = [runner for runner in unmeasured[MEASURED_AT_ONCE:] if runner in remaining]
        self._remove_by_size(candidates)
        if self._limits.max_age:
            self._remove_by_age()
        # Spooled logs wait for the archive, and may be the only copy. So those logs go last, and only on a fuller disk.
        Spool(self._shared.config.data_dir).free_space(self._is_nearly_full)

    def _remove_by_age(self) -> None:
        """Remove the allocations beyond `max_age`, including those whose files could not be stored."""
        for runner in self._terminal():
            age = time.time_ns() - runner.state.finished_at
            reason = reason_to_go(self._limits, age=age)
            if reason:
                self._remove(runner, reason)

    def _remove_by_size(self, candidates: list[AllocRunner]) -> None:
        """Remove allocations while the disk is too full, or while the allocations exceed the budget `max_disk_mb`."""

        def size_of(runner: AllocRunner) -> int:
            return self._sizes.get(runner.alloc.id, 0)

        used = sum(map(size_of, candidates))
        newest = set(candidates[-NEWEST:])
        for removed, runner in enumerate(eviction_order(candidates, _namespace, size_of)):
            disk_use = measure_disk(self._shared.config.data_dir)
            if runner in newest:
                reason = reason_to_go(self._limits, disk=disk_use)
            else:
                reason = reason_to_go(self._limits, disk=disk_use, count=len(candidates) - removed, used=used)
            if not reason:
                break  # also at an exempt allocation: smaller namespaces lose nothing in its place
            self._remove(runner, reason)
            used -= size_of(runner)

    def _terminal(self) -> list[AllocRunner]:
        """The allocations that have finished, and that are terminal in the servers' copy, `runner.alloc`, too."""
        return [runner for runner in self._runners() if runner.alloc.is_client_terminal and runner.is_finished]

    def _is_disk_low(self) -> bool:
        """Whether the disk's usage exceeds a threshold of `Limits`."""
        return bool(reason_to_go(self._limits, disk=measure_disk(self._shared.config.data_dir)))

    def _is_nearly_full(self) -> bool:
        """Whether the disk's usage exceeds both a threshold of `Limits` and `NEARLY_FULL`."""
        disk_use = measure_disk(self._shared.config.data_dir)
        lacks_bytes = disk_use.bytes > max(NEARLY_FULL, self._limits.disk_percent)
        lacks_inodes = disk_use.inodes > max(NEARLY_FULL, self._limits.inode_percent)
        return lacks_bytes or lacks_inodes

    def _remove_excess(self) -> list[AllocRunner]:
        """Remove the terminal allocations beyond `max_allocs`, and return the other candidates, oldest first."""
        candidates = [runner for runner in self._terminal() if not has_unstored_files(runner)]
        candidates.sort(key=lambda runner: runner.state.finished_at)
        excess = len(candidates) - self._limits.max_allocs
        if excess > 0:
            reason = reason_to_go(self._limits, count=len(candidates))
            by_count = eviction_order(candidates, _namespace, size_of=lambda _: 1)
            going = dict.fromkeys(islice(by_count, excess), reason)
            # The pool takes the removals from a queue, so that the threads of `free_space` can take some too.
            self._excess.extend(going.items())
            self._in_pool(lambda _: self._remove_next(), list(going))
            candidates = [runner for runner in candidates if runner not in going]
        return candidates

    def _unmeasured(self, candidates: list[AllocRunner]) -> list[AllocRunner]:
        """The allocations whose size is needed and unknown. A finished allocation does not grow."""
        # Sizes decide which namespace is the largest, and whether the budget is exceeded.
        has_rivals = len(set(map(_namespace, candidates))) > 1
        has_budget = len(candidates) > NEWEST and bool(self._limits.max_disk_mb)
        needed = candidates if has_rivals or has_budget else []
        needed_ids = {runner.alloc.id for runner in needed}
        self._sizes = {alloc_id: size for alloc_id, size in self._sizes.items() if alloc_id in needed_ids}
        return [runner for runner in needed if runner.alloc.id not in self._sizes]

    def free_space(self) -> None:
        """Make a new allocation pay for one waiting removal. Call before each allocation's start.

        The removal occupies a thread that starts tasks, so starts cannot outrun the removals.
        """
        if self._excess:
            self._shared.starters.submit(self._remove_next)

    def _remove_next(self) -> None:
        try:
            runner, reason = self._excess.popleft()
        except IndexError:  # another thread was faster
            return
        self._remove(runner, reason)

    def _remove(self, runner: AllocRunner, reason: str) -> None:
        log.info("allocation %s is removed from the disk: %s", runner.alloc.id, reason)
        with containing("worker", f"the removal of allocation {runner.alloc.id}"):
            self._forget(runner)

    def _in_pool[T](self, work: Callable[[AllocRunner], T], runners: list[AllocRunner]) -> list[T]:
        try:
            return list(self._pool.map(work, runners))
        except CancelledError, RuntimeError:  # the agent is shutting down
            return []


def _namespace(runner: AllocRunner) -> str:
    return runner.alloc.namespace


def _size(runner: AllocRunner) -> tuple[str, int]:
    """An allocation's ID and disk usage."""
    with hold_prepare_lock():  # a scan's many system calls would compete for the GIL with the starts of tasks
        return runner.alloc.id, used_bytes(str(runner.folders.root))
