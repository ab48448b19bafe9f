"""Compares the disk usage of allocations with their requests, the size of `ephemeral_disk`.

While a disk has space, an allocation over its request only gets an event. Before the disk is full, caches make way, and
then the allocation that is furthest over its request.
"""

from __future__ import annotations

import logging
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final, NamedTuple, Protocol, final

from orch.lifecycle import events
from orch.model.job_policies import EphemeralDisk
from orch.model.shares import Pool, furthest_over
from orch.model.sizes import MIB
from orch.model.values import MILLISECOND, MINUTE
from orch.options.node import STOP_UNDER_PRESSURE
from orch.runtime import cgroups, giving_way
from orch.runtime.alloc_runner import AllocRunner
from orch.runtime.config import Shared
from orch.runtime.fs.disk_space import (
    MAX_FILES,
    Space,
    Use,
    deleted_bytes,
    free_bytes,
    free_inodes,
    is_same_disk,
    measure,
)
from orch.runtime.fs.scratch import clear_scratch, has_unstored_files
from orch.runtime.repeat import repeat
from orch.runtime.run_state import task_id
from orch.runtime.workers import containing

log: Final = logging.getLogger("orch.runtime")

PERIOD: Final = MINUTE
TIMER: Final = "host/disks"
CHECK_PERIOD: Final = 250 * MILLISECOND
STEPS: Final = 16
"""A low disk is scanned again whenever one in this many parts of its margin has gone."""
UNLIMITED: Final = sys.maxsize


class DriverFiles(Protocol):
    """What a driver keeps below `root`, outside the allocation directories. Such a driver has the attribute `files`."""

    root: Path

    def written(self) -> Mapping[str, Use]:
        """What tasks have written there, by allocation ID."""

    def free_space(self, is_low: Callable[[], bool]) -> None:
        """Remove what no task uses, while the disk `is_low`."""


class _Disk(NamedTuple):
    """The bytes or the inodes of a directory's file system."""

    directory: Path
    pool: Pool

    def amount(self, use: Use) -> int:
        return use.bytes if self.pool is Pool.DISK else use.inodes


class _Sample(NamedTuple):
    time: int
    free: int
    use: Mapping[str, Use]


@final
class DiskWatch:
    """`remove` takes a terminal allocation off the node."""

    def __init__(
        self, shared: Shared, runners: Callable[[], Iterable[AllocRunner]], remove: Callable[[AllocRunner], None]
    ) -> None:
        self._shared = shared
        self._data_dir = shared.config.data_dir
        self._runners = runners
        self._remove = remove
        self._reported: set[str] = set()
        self._samples = {disk: _Sample(time.time_ns(), self._space(disk).free, {}) for disk in self._disks()}
        """The last measurement of each disk, which tells who has filled the disk since."""
        self._evicted: dict[AllocRunner, _Disk] = {}
        self._cleared: set[AllocRunner] = set()
        repeat(shared, TIMER, PERIOD, self.look)
        repeat(shared, "host/disk-pressure", CHECK_PERIOD, self.check)

    def look(self) -> None:
        """Measure every allocation. An allocation is warned once, until its usage falls below the limit again."""
        runners = [runner for runner in self._runners() if not runner.is_finished]
        too_large = set()
        for directory in self._directories():
            now = time.time_ns()
            spaces = {disk: self._space(disk) for disk in self._disks() if disk.directory == directory}
            use = self._measure(directory, runners, MAX_FILES)
            for runner in runners:
                if 0 < _requested_mb(runner) < (used := use[runner.alloc.id].bytes // MIB):
                    too_large.add(runner.alloc.id)
                    self._warn(runner, used)
                if use[runner.alloc.id].inodes >= MAX_FILES:  # the files that were left out must not pass for growth
                    use[runner.alloc.id] = Use(UNLIMITED, UNLIMITED)
            self._samples |= {disk: _Sample(now, space.free, use) for disk, space in spaces.items() if not space.is_low}
        self._reported = too_large

    def _warn(self, runner: AllocRunner, used: int) -> None:
        if runner.alloc.id not in self._reported:
            text = f"This allocation uses {used} MB of its node's disk, but requested {_requested_mb(runner)} MB"
            for task in runner.running_tasks():
                runner.state.note(task, events.driver_message(text))

    def check(self) -> None:
        """Make space on each disk that is about to be full."""
        for runner, disk in list(self._evicted.items()):
            with containing("worker", f"the eviction of allocation {runner.alloc.id}"):
                self._reclaim(runner, disk)
        for disk in self._disks():
            space = self._space(disk)
            before = self._samples.setdefault(disk, _Sample(time.time_ns(), space.free, {}))
            if space.free > before.free:
                self._samples[disk] = before._replace(free=space.free)
            elif space.is_low and before.free - space.free > space.margin // STEPS:
                self._drop_caches(disk)
                if self._space(disk).is_low:
                    self._evict(disk, before)

    def _drop_caches(self, disk: _Disk) -> None:
        def is_low() -> bool:
            return self._space(disk).is_low

        if disk.directory == self._data_dir:
            self._shared.uploads.free_space(is_low)
        for name, driver in self._drivers_on(disk.directory).items():
            with containing("worker", f"the caches of driver {name}"):
                driver.free_space(is_low)

    def _evict(self, disk: _Disk, before: _Sample) -> None:
        space = self._space(disk)
        runners = [
            runner
            for runner in self._runners()
            if giving_way.active_tasks(runner)
            or (runner not in self._evicted and not (runner.is_finished and runner.state.finished_at < before.time))
        ]
        sample = _Sample(time.time_ns(), space.free, self._measure(disk.directory, runners, UNLIMITED))
        self._samples[disk] = sample
        use = {runner: disk.amount(sample.use[runner.alloc.id]) for runner in runners}
        total_bytes = free_bytes(disk.directory, self._data_dir).total
        requests = {runner: _requested_mb(runner) * MIB * space.total // total_bytes for runner in runners}
        growth = sum(max(use[runner] - disk.amount(before.use.get(runner.alloc.id, Use())), 0) for runner in runners)
        excess = sum(max(use[runner] - requests[runner], 0) for runner in runners)
        if growth < min((before.free - space.free) // 2, space.margin) or excess <= space.margin // 2:
            log.warning("%s is low on %s, and no allocation over its request is the cause", disk.directory, disk.pool)
            return
        if not STOP_UNDER_PRESSURE.of(self._shared.config.options):
            return
        if disk in self._evicted.values() and space.free > space.margin // 2:  # the last eviction may yet be enough
            return
        victim = furthest_over(use, requests)
        text = _reason(disk.pool, use[victim], requests[victim])
        log.warning("allocation %s is evicted: %s", victim.alloc.id, text)
        self._evicted[victim] = disk
        victim.context.fills_disk = True
        giving_way.kill(victim, events.disk_pressure(text))

    def _reclaim(self, runner: AllocRunner, disk: _Disk) -> None:
        """Scratch files go first, because the store may need their space to take the checkpoint and the outputs."""
        if giving_way.active_tasks(runner):
            return
        if runner not in self._cleared:
            self._cleared.add(runner)
            clear_scratch(runner)
        if runner.is_finished and (runner.alloc.is_client_terminal or runner not in self._runners()):
            del self._evicted[runner]
            self._cleared.remove(runner)
            self._drop_caches(disk)
            if self._space(disk).is_low and not has_unstored_files(runner):
                self._remove(runner)

    def _measure(self, directory: Path, runners: list[AllocRunner], max_files: int) -> dict[str, Use]:
        in_use = {task.driver for runner in runners for task in runner.context.group.tasks}
        written = [driver.written() for name, driver in self._drivers_on(directory).items() if name in in_use]
        use = {}
        for runner in runners:
            pids = [pid for task in runner.running_tasks() for pid in cgroups.members(task_id(runner.alloc.id, task))]
            parts = [Use(bytes=deleted_bytes(pids, directory))]
            parts += [by_alloc.get(runner.alloc.id, Use()) for by_alloc in written]
            if is_same_disk(runner.folders.root, directory):
                parts.append(measure(str(runner.folders.root), max_files))
            use[runner.alloc.id] = Use(sum(part.bytes for part in parts), sum(part.inodes for part in parts))
        return use

    def _directories(self) -> list[Path]:
        """One directory on each disk."""
        directories = [self._data_dir]
        for path in (self._data_dir / "alloc", *(files.root for files in self._driver_files().values())):
            if path.exists() and not any(is_same_disk(path, known) for known in directories):
                directories.append(path)
        return directories

    def _disks(self) -> list[_Disk]:
        return [_Disk(directory, pool) for directory in self._directories() for pool in (Pool.DISK, Pool.INODES)]

    def _driver_files(self) -> dict[str, DriverFiles]:
        drivers = self._shared.drivers.items()
        return {name: files for name, driver in drivers if (files := getattr(driver, "files", None)) is not None}

    def _drivers_on(self, directory: Path) -> dict[str, DriverFiles]:
        return {name: files for name, files in self._driver_files().items() if is_same_disk(files.root, directory)}

    def _space(self, disk: _Disk) -> Space:
        try:
            return free_bytes(disk.directory, self._data_dir) if disk.pool is Pool.DISK else free_inodes(disk.directory)
        except OSError:  # no eviction helps a disk that fails
            return Space(0, 0, 0)


def _requested_mb(runner: AllocRunner) -> int:
    return (runner.context.group.ephemeral_disk or EphemeralDisk()).size_mb


def _reason(pool: Pool, used: int, requested: int) -> str:
    amounts = f"{used // MIB} MiB used, {requested // MIB} MiB requested"
    if pool is Pool.INODES:
        amounts = f"{used} files, and the request covers {requested}"
    return (
        f"The node was running out of {pool}, and this allocation was furthest over its disk request ({amounts}). "
        "Request more with -disk, disk= or ephemeral_disk, or write to a volume"
    )
