"""Removes the directories of terminal allocations that exceed a limit of count, age or disk usage.

The largest namespace loses its oldest allocation first. Files that could not be stored go only by age.
Only allocations that the servers know to be terminal are collected; the servers would start the others again.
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
from typing import Final, NamedTuple, TypeVar, final

from orch.common.limits.prepare_lock import hold_prepare_lock
from orch.common.platform import disk
from orch.common.workers import containing
from orch.model.options.node import GC_DISK_PERCENT, GC_INODE_PERCENT, GC_MAX_AGE, GC_MAX_ALLOCS, GC_MAX_DISK_MB
from orch.model.tenants.shares import eviction_order
from orch.model.util.sizes import MIB
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.background.repeat import repeat
from orch.node.config import Shared
from orch.node.fs.disk_space import used_bytes
from orch.node.fs.spool import NEARLY_FULL, Spool
from orch.node.watchers.disk.scratch import has_unstored_files

log: Final = logging.getLogger("orch.runtime")

T = TypeVar("T")

PERIOD: Final = 2_000_000_000
TIMER: Final = "host/collect"
NEWEST: Final = 50
"""This many allocations are exempt from the disk budget, so that a large result is not deleted as soon as written."""
MEASURED_AT_ONCE: Final = 64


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


def reason_to_go(limits: Limits, *, count: int, age: int, disk: DiskUse, used: int = 0) -> str:
    """Why the oldest of `count` terminal allocations, which use `used` bytes, must be collected; else ""."""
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
    space, (inodes, free) = shutil.disk_usage(directory), disk.inodes(directory)
    usable = space.used + space.free
    return DiskUse(
        bytes=100 * space.used / usable if usable else 0.0, inodes=100 * (1 - free / inodes) if inodes else 0.0
    )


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
        self._discard = forget
        self._pool = pool
        self._limits = Limits.of(shared.config.options)
        self._sizes: dict[str, int] = {}
        self._excess: deque[tuple[AllocRunner, str]] = deque()
        """The allocations beyond `max_allocs` that no thread has begun to remove, each with the reason."""
        repeat(shared, TIMER, PERIOD, self.collect)

    def collect(self) -> None:
        """Remove allocations until every threshold is met. The caches of uploads and inputs make way first."""
        self._shared.uploads.free_space(self._is_disk_low)
        self._shared.inputs.free_space(self._is_disk_low)
        known = self._remove_excess()
        new = self._unmeasured(known)
        while new:  # measuring thousands takes many seconds, in which the count must not run away
            self._sizes.update(self._in_pool(_size, new[:MEASURED_AT_ONCE]))
            known = self._remove_excess()
            remaining = set(known)
            new = [runner for runner in new[MEASURED_AT_ONCE:] if runner in remaining]
        self._remove_by_size(known)
        if self._limits.max_age:
            self._remove_by_age()
        Spool(self._shared.config.data_dir).free_space(self._is_nearly_full)

    def _remove_by_age(self) -> None:
        """Only this limit also takes the allocations whose files could not be stored."""
        for runner in self._terminal():
            age = time.time_ns() - runner.state.finished_at
            reason = reason_to_go(self._limits, count=0, age=age, disk=DiskUse(0, 0))
            if reason:
                self._remove(runner, reason)

    def _remove_by_size(self, known: list[AllocRunner]) -> None:
        def size_of(runner: AllocRunner) -> int:
            return self._sizes.get(runner.alloc.id, 0)

        used = sum(map(size_of, known))
        newest = set(known[-NEWEST:])
        for at, runner in enumerate(eviction_order(known, _namespace, size_of)):
            disk = measure_disk(self._shared.config.data_dir)
            # With a count of 0, only a full disk is a reason, and not the budget.
            count = 0 if runner in newest else len(known) - at
            reason = reason_to_go(self._limits, count=count, age=0, disk=disk, used=used)
            if not reason:
                break
            self._remove(runner, reason)
            used -= size_of(runner)

    def _terminal(self) -> list[AllocRunner]:
        return [runner for runner in self._runners() if runner.alloc.is_client_terminal and runner.is_finished]

    def _is_disk_low(self) -> bool:
        return bool(reason_to_go(self._limits, count=0, age=0, disk=measure_disk(self._shared.config.data_dir)))

    def _is_nearly_full(self) -> bool:
        disk, limits = measure_disk(self._shared.config.data_dir), self._limits
        most = DiskUse(max(NEARLY_FULL, limits.disk_percent), max(NEARLY_FULL, limits.inode_percent))
        return disk.bytes > most.bytes or disk.inodes > most.inodes

    def _remove_excess(self) -> list[AllocRunner]:
        """Remove the terminal allocations beyond `max_allocs`, and return the others, oldest first."""
        known = [runner for runner in self._terminal() if not has_unstored_files(runner)]
        known.sort(key=lambda runner: runner.state.finished_at)
        excess = len(known) - self._limits.max_allocs
        if excess > 0:
            reason = reason_to_go(self._limits, count=len(known), age=0, disk=DiskUse(0, 0))
            going = dict.fromkeys(islice(eviction_order(known, _namespace, lambda _: 1), excess), reason)
            self._excess.extend(going.items())
            self._in_pool(lambda _: self._remove_next(), list(going))
            known = [runner for runner in known if runner not in going]
        return known

    def _unmeasured(self, known: list[AllocRunner]) -> list[AllocRunner]:
        """The allocations whose size is needed and unknown. A finished allocation does not grow."""
        # Sizes decide which namespace is the largest, and whether the budget is exceeded.
        has_rivals = len(set(map(_namespace, known))) > 1
        has_budget = len(known) > NEWEST and bool(self._limits.max_disk_mb)
        needed = known if has_rivals or has_budget else []
        needed_ids = {runner.alloc.id for runner in needed}
        self._sizes = {alloc_id: size for alloc_id, size in self._sizes.items() if alloc_id in needed_ids}
        return [runner for runner in needed if runner.alloc.id not in self._sizes]

    def free_space(self) -> None:
        """Call for each new allocation. While removals are waiting, a removal is queued before each start."""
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
            self._discard(runner)

    def _in_pool(self, work: Callable[[AllocRunner], T], runners: list[AllocRunner]) -> list[T]:
        try:
            return list(self._pool.map(work, runners))
        except (CancelledError, RuntimeError):  # the agent is shutting down
            return []


def _namespace(runner: AllocRunner) -> str:
    return runner.alloc.namespace


def _size(runner: AllocRunner) -> tuple[str, int]:
    """An allocation's ID and disk usage."""
    with hold_prepare_lock():
        return runner.alloc.id, used_bytes(str(runner.folders.root))
