"""Keeps a node's disks from filling up, by comparing each allocation's use with its request, `ephemeral_disk`.

While a disk has space, an allocation over its request only gets an event. On a low disk, these make way in turn:

1. the caches of uploads, inputs and drivers;
2. the files of finished allocations (`leftovers.py`);
3. the allocation that `core/lifecycle/disk_pressure.py` chooses. That module has an example. An allocation that has
   kept to its request is spared if the readers of a mounted input have taken its space.

An allocation's use has only what that allocation is known to have written to.
"""

from __future__ import annotations

import logging
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final, NamedTuple, Protocol, final

from orch.common.limits.deadlines import responds
from orch.common.workers import containing
from orch.core.lifecycle import disk_pressure, events
from orch.model.jobs.policies import EphemeralDisk
from orch.model.options.node import STOP_UNDER_PRESSURE
from orch.model.tenants.shares import Pool
from orch.model.util.sizes import MIB
from orch.model.values import MILLISECOND, MINUTE
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.background.repeat import repeat
from orch.node.config import Shared
from orch.node.fs.disk_space import (
    MAX_FILES,
    Access,
    Disk,
    Space,
    Use,
    deleted_bytes,
    free_bytes,
    free_inodes,
    is_same_disk,
    measure,
)
from orch.node.watchers import giving_way
from orch.node.watchers.disk.leftovers import Leftovers
from orch.node.watchers.disk.scratch import clear_scratch, has_unstored_files
from orch.node.watchers.disk.volume_growth import VolumeGrowth

log: Final = logging.getLogger("orch.runtime")

PERIOD: Final = MINUTE
"""How often all allocations are scanned while the disk has space."""
TIMER: Final = "host/disks"
CHECK_PERIOD: Final = 250 * MILLISECOND
"""How often the free space is read, which needs no scan."""
STEPS: Final = 16
"""A low disk is scanned again whenever one in this many parts of its margin has gone."""
NEARLY_LOW: Final = 2
"""With less than so many margins free, the node scans volumes and caches, and observes their writers."""
UNLIMITED: Final = sys.maxsize


class DriverFiles(Protocol):
    """What a driver keeps below `root`, outside the allocation directories. Such a driver has the attribute `files`."""

    root: Path

    def written(self) -> Mapping[str, Use]:
        """What tasks have written there, by allocation ID."""

    def shared(self) -> Mapping[Access, Use]:
        """The growth of directories whose writers the driver cannot tell. It counts only for an observed writer."""

    def abandon(self, directory: Path) -> None:
        """Give a directory of `shared` to no further task, so that the directory can go when its tasks have ended."""

    def free_space(self, is_low: Callable[[], bool]) -> None:
        """Remove what no task uses, while the disk `is_low`."""


class _Sample(NamedTuple):
    """One measurement of a disk: when it began, what was free, and each allocation's use by its ID."""

    time: int
    free: int
    use: Mapping[str, Use]


@final
class DiskWatch:
    """Measures a node's disks, and makes space on a low disk. `remove` takes a terminal allocation off the node."""

    def __init__(
        self, shared: Shared, runners: Callable[[], Iterable[AllocRunner]], remove: Callable[[AllocRunner], None]
    ) -> None:
        self._shared = shared
        self._data_dir = shared.config.data_dir
        self._runners = runners
        self._remove = remove
        self._leftovers = Leftovers(runners, remove)
        self._reported: set[str] = set()
        """The IDs of the allocations that were over their requests at the last scan."""
        self._samples = {disk: _Sample(time.time_ns(), self._space(disk).free, {}) for disk in self._disks()}
        """The last measurement of each disk, which tells who has filled the disk since."""
        self._with_space = dict(self._samples)
        """The last measurement of each disk before that disk was low."""
        self._volumes: dict[Disk, VolumeGrowth] = {}
        self._evicted: dict[AllocRunner, Disk] = {}
        """The evicted allocations whose files are not yet reclaimed."""
        self._cleared: set[AllocRunner] = set()
        """Those of them that have lost their scratch files."""
        repeat(shared, TIMER, PERIOD, self.look)
        repeat(shared, "host/disk-pressure", CHECK_PERIOD, self.check, is_idle=self._is_idle)

    def _is_idle(self) -> bool:
        return not self._evicted and all(runner.is_finished for runner in self._runners())

    def look(self) -> None:
        """Measure every allocation. An allocation is warned once, until its usage falls below the limit again."""
        runners = [runner for runner in self._runners() if not runner.is_finished]
        too_large = set()
        for directory in self._directories():
            now = time.time_ns()
            use = self._measure(directory, runners, MAX_FILES)
            # After the scan, or a write during the scan would later look like another program's write.
            spaces = {disk: self._space(disk) for disk in self._disks() if disk.directory == directory}
            for runner in runners:
                used_mb = use[runner.alloc.id].bytes // MIB
                if 0 < _requested_mb(runner) < used_mb:
                    too_large.add(runner.alloc.id)
                    self._warn(runner, used_mb)
                if use[runner.alloc.id].is_partial:  # the files that were left out must not pass for growth
                    use[runner.alloc.id] = Use(UNLIMITED, UNLIMITED)
            for disk, space in spaces.items():
                if not space.is_low:
                    self._samples[disk] = _Sample(now, space.free, use)
                    self._with_space[disk] = self._samples[disk]
                    self._volumes.pop(disk, None)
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
            is_filling = _has_lost_a_step(before, space)
            if space.free > before.free:  # a later loss counts from the most that was free
                self._samples[disk] = before._replace(free=space.free)
            if space.free >= NEARLY_LOW * space.margin:
                self._volumes.pop(disk, None)
                continue
            if space.is_low or is_filling or disk in self._volumes:
                self._volumes_on(disk).follow(self._active())
            if space.is_low and is_filling:  # a disk that only stays low is not scanned again and again
                self._make_space(disk, space, before)

    def _make_space(self, disk: Disk, space: Space, before: _Sample) -> None:
        """Free what no running allocation needs, and evict an allocation only if that is not enough."""
        self._drop_caches(disk)
        self._leftovers.free_space(disk, lambda: self._space(disk).is_low, space.margin // STEPS)
        after = self._space(disk)
        if after.is_low:
            # What was just freed must not hide how much the disk has lost.
            freed = max(after.free - space.free, 0)
            self._relieve(disk, before._replace(free=before.free + freed))

    def _volumes_on(self, disk: Disk) -> VolumeGrowth:
        def caches() -> dict[Access, Use]:
            drivers = self._drivers_on(disk.directory).values()
            return {access: growth for driver in drivers for access, growth in driver.shared().items()}

        if disk not in self._volumes:
            self._volumes[disk] = VolumeGrowth(self._shared, disk, caches)
        return self._volumes[disk]

    def _active(self) -> list[AllocRunner]:
        return [runner for runner in self._runners() if runner not in self._evicted and giving_way.active_tasks(runner)]

    def _drop_caches(self, disk: Disk) -> None:
        def is_low() -> bool:
            return self._space(disk).is_low

        if disk.directory == self._data_dir:
            self._shared.uploads.free_space(is_low)
            self._shared.inputs.free_space(is_low)
        for name, driver in self._drivers_on(disk.directory).items():
            with containing("worker", f"the caches of driver {name}"):
                driver.free_space(is_low)

    def _relieve(self, disk: Disk, before: _Sample) -> None:
        """Measure a low disk, and evict an allocation if allocations are the cause."""
        space = self._space(disk)
        runners = [runner for runner in self._runners() if self._may_have_written(runner, before.time)]
        sample = _Sample(time.time_ns(), space.free, self._measure(disk.directory, runners, UNLIMITED))
        self._samples[disk] = sample
        unmeasured = [alloc_id for alloc_id, measured in sample.use.items() if measured.is_partial]
        if unmeasured:
            log.warning("cannot measure all files of these allocations on a low disk: %s", ", ".join(unmeasured))

        recently = _change(disk, before, sample)
        unexplained = max(recently.lost - recently.growth, 0)
        volumes = self._volumes_on(disk)
        growing = volumes.growing(min(recently.lost, space.margin), unexplained)
        use = {runner: disk.amount(sample.use[runner.alloc.id]) for runner in runners}
        for directory in growing:
            for runner, amount in directory.writers.items():
                use[runner] = use.get(runner, 0) + amount
        # A share of the inodes is the same part of the disk as the requested bytes.
        total_bytes = free_bytes(disk.directory, self._data_dir).total
        requests = {runner: _requested_mb(runner) * MIB * space.total // total_bytes for runner in use}

        pressure = disk_pressure.Pressure(
            free=space.free,
            margin=space.margin,
            recently=recently,
            since_low=_change(disk, self._with_space.get(disk, before), sample),
            shared_growth=sum(directory.added for directory in growing),
            has_growing_volume=any(directory.volume for directory in growing),
            has_unmeasured=bool(unmeasured),
        )
        choice = disk_pressure.choose_victim(pressure, use, requests, volumes.has_larger)
        if choice is None:
            log.warning("%s is low on %s, and no allocation over its request is the cause", disk.directory, disk.pool)
            # The scan may have seen a write that `sample.free` lacks. The next check must count both as new.
            if _has_lost_a_step(sample, self._space(disk)):
                self._samples[disk] = before
            return

        victim, share = choice
        filled = [(grown.volume, grown.size) for grown in growing if grown.volume and victim in grown.writers]
        # The files of the last victim are still to go. A volume's files never go, so its writer gets no such delay.
        last_may_suffice = disk in self._evicted.values() and space.free > space.margin // 2 and not filled
        if not STOP_UNDER_PRESSURE.of(self._shared.config.options) or last_may_suffice:
            return
        unused = {runner.alloc.id: requests[runner] - use[runner] for runner in use}
        inputs = self._inputs_on(disk) if unused[victim.alloc.id] >= 0 else []  # else a scan would only delay the kill
        mounted = disk_pressure.choose_input(pressure, victim.alloc.id, inputs, unused)
        if mounted is None:
            message = disk_pressure.eviction_message(disk.pool, use[victim], requests[victim], share, filled)
            self._evict(victim, disk, message)
            return
        for reader in self._active():  # none while the readers of an earlier check are still stopping
            if reader.alloc.id in mounted.readers:
                self._evict(reader, disk, disk_pressure.reader_message(disk.pool, mounted.size))

    def _inputs_on(self, disk: Disk) -> list[disk_pressure.MountedInput]:
        mounted = self._shared.inputs.measure_mounted() if disk.directory == self._data_dir else ()
        return [disk_pressure.MountedInput(disk.amount(use), readers) for use, readers in mounted]

    def _may_have_written(self, runner: AllocRunner, since: int) -> bool:
        """Whether an allocation may explain a loss since this time, and has not been evicted for that already."""
        if giving_way.active_tasks(runner):
            return True
        had_finished = runner.is_finished and runner.state.finished_at < since
        return runner not in self._evicted and not had_finished

    def _evict(self, victim: AllocRunner, disk: Disk, text: str) -> None:
        """Kill an allocation, and retire the shared caches that it has filled. `_reclaim` removes its files."""
        log.warning("allocation %s is evicted: %s", victim.alloc.id, text)
        self._evicted[victim] = disk
        victim.context.fills_disk = True
        giving_way.kill(victim, events.disk_pressure(text))
        for driver in self._drivers_on(disk.directory).values():
            for access, growth in driver.shared().items():
                if access.alloc_id == victim.alloc.id and disk.amount(growth) > self._space(disk).margin // 2:
                    driver.abandon(access.directory)

    def _reclaim(self, runner: AllocRunner, disk: Disk) -> None:
        """Free the files of an evicted allocation, as far as its tasks have ended. Each check calls this again."""
        if giving_way.active_tasks(runner):
            return
        if runner not in self._cleared:
            # Scratch files go first, because the store may need their space to take the checkpoint and the outputs.
            self._cleared.add(runner)
            clear_scratch(runner)
        # The servers would start an allocation again if it vanished before they know of its end.
        do_servers_know = runner.is_finished and (runner.alloc.is_client_terminal or runner not in self._runners())
        if do_servers_know:
            del self._evicted[runner]
            self._cleared.remove(runner)
            self._drop_caches(disk)
            if self._space(disk).is_low and not has_unstored_files(runner):
                self._remove(runner)

    def _measure(self, directory: Path, runners: list[AllocRunner], max_files: int) -> dict[str, Use]:
        """Each allocation's use of the directory's disk, by its ID: deleted open files, drivers' files, and its own."""
        in_use = {task.driver for runner in runners for task in runner.context.group.tasks}
        written = [driver.written() for name, driver in self._drivers_on(directory).items() if name in in_use]
        use = {}
        for runner in runners:
            is_on_disk = is_same_disk(runner.folders.root, directory)
            overlays = map(runner.folders.task, runner.tasks if is_on_disk else ())
            parts = [Use(bytes=deleted_bytes(giving_way.processes(runner), directory, overlays))]
            parts += [by_alloc.get(runner.alloc.id, Use()) for by_alloc in written]
            if is_on_disk:
                parts.append(measure(str(runner.folders.root), max_files))
            use[runner.alloc.id] = Use(
                sum(part.bytes for part in parts),
                sum(part.inodes for part in parts),
                is_partial=any(part.is_partial for part in parts),
            )
        return use

    def _directories(self) -> list[Path]:
        """One directory on each disk."""
        directories = [self._data_dir]
        for path in (self._data_dir / "alloc", *(files.root for files in self._driver_files().values())):
            if path.exists() and not any(is_same_disk(path, known) for known in directories):
                directories.append(path)
        return directories

    def _disks(self) -> list[Disk]:
        return [Disk(directory, pool) for directory in self._directories() for pool in (Pool.DISK, Pool.INODES)]

    def _driver_files(self) -> dict[str, DriverFiles]:
        """By the driver's name. A root on a mount that hangs is left out."""
        found = {}
        for name, driver in self._shared.drivers.items():
            files = getattr(driver, "files", None)
            if files is not None and (self._data_dir in files.root.parents or responds(files.root)):
                found[name] = files
        return found

    def _drivers_on(self, directory: Path) -> dict[str, DriverFiles]:
        return {name: files for name, files in self._driver_files().items() if is_same_disk(files.root, directory)}

    def _space(self, disk: Disk) -> Space:
        try:
            return free_bytes(disk.directory, self._data_dir) if disk.pool is Pool.DISK else free_inodes(disk.directory)
        except OSError:  # no eviction helps a disk that fails
            return Space(0, 0, 0)


def _requested_mb(runner: AllocRunner) -> int:
    return (runner.context.group.ephemeral_disk or EphemeralDisk()).size_mb


def _has_lost_a_step(since: _Sample, space: Space) -> bool:
    return since.free - space.free > space.margin // STEPS


def _change(disk: Disk, before: _Sample, after: _Sample) -> disk_pressure.Change:
    growth = 0
    for alloc_id, use in after.use.items():
        earlier = before.use.get(alloc_id, Use())
        # One allocation's deletions must not hide the growth of another.
        growth += max(disk.amount(use) - disk.amount(earlier), 0)
    return disk_pressure.Change(lost=before.free - after.free, growth=growth)
