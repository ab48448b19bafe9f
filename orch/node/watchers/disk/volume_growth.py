"""Finds the dynamic host volumes and caches that fill a disk, and the allocations that are seen to write there.

Example: A and B mount one volume, which grows by 1 GiB to 40 GiB on a low disk. A was seen to write 1 GiB, and B a few
log lines. All 40 GiB then count as A's use, and none as B's. In a cache, only A's own growth would count.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, final

from orch.common.limits.deadlines import responds
from orch.common.platform import LINUX
from orch.core.lifecycle.disk_pressure import MINOR_PART, main_writers
from orch.model.errors import OrchError
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.config import Shared
from orch.node.fs.disk_space import MAX_FILES, Access, Disk, Use, is_same_disk, measure
from orch.node.processes.task_processes import TaskProcesses
from orch.node.task_hooks.volume_mounts import source_of
from orch.node.watchers import giving_way


class Growth(NamedTuple):
    """How much one volume or cache has grown, and who wrote there.

    In bytes or inodes. `volume` is empty for a cache. `writers` has what counts as each writer's use.
    """

    volume: str
    size: int
    added: int
    writers: Mapping[AllocRunner, int]


class _Scan(NamedTuple):
    """The last measurement of one shared directory."""

    size: int
    is_partial: bool
    written: Mapping[AllocRunner, int]
    """What each allocation has been seen to add so far."""


@final
class VolumeGrowth:
    """Follows the growth of one disk's shared directories, from the time when that disk is nearly low."""

    def __init__(self, shared: Shared, disk: Disk, caches: Callable[[], Mapping[Access, Use]]) -> None:
        self._shared = shared
        self._disk = disk
        self._caches = caches
        self._scans: dict[Path, _Scan] = {}
        self._written: dict[Path, dict[AllocRunner, int]] = {}
        self._tasks: dict[tuple[str, int], TaskProcesses] = {}
        self._poll: Callable[[Mapping[Access, Sequence[int]]], Mapping[Access, Use]] = lambda _: {}
        if sys.platform == "linux" and LINUX:
            from orch.node.fs.observed_writes import ObservedWrites

            self._poll = ObservedWrites().poll

    def follow(self, runners: Iterable[AllocRunner]) -> None:
        """Observe these allocations' writes, and take the first measurement of each directory that they share."""
        by_id = {runner.alloc.id: runner for runner in runners}
        accesses = [access for access in self._caches() if access.alloc_id in by_id]
        mounts = [(name, alloc_id) for alloc_id, runner in by_id.items() for name in _writable_volumes(runner)]
        paths = {name: path for path, name in self._volumes().items()} if mounts else {}
        accesses += [Access(paths[name], alloc_id) for name, alloc_id in mounts if name in paths]
        pids = self._processes({by_id[access.alloc_id] for access in accesses})
        added = self._poll({access: pids[access.alloc_id] for access in accesses})
        self._written = {access.directory: {} for access in accesses}
        for access, use in added.items():
            self._written[access.directory][by_id[access.alloc_id]] = self._disk.amount(use)
        self._scans = {directory: self._scans.get(directory) or self._scan(directory) for directory in self._written}

    def growing(self, lost: int, unexplained: int) -> list[Growth]:
        """Measure again, and return the directories whose observed writers explain more than a minor part of `lost`.

        `unexplained` is the part of the disk's loss that is not in the allocations' own files.
        """
        growing = []
        volumes = self._volumes()
        caches = self._caches()
        for directory, totals in self._written.items():
            before = self._scans[directory]
            written = {runner: max(total - before.written.get(runner, 0), 0) for runner, total in totals.items()}
            scan = before._replace(written=totals) if before.is_partial else self._scan(directory)
            if scan.is_partial:
                # The disk would be full before a complete scan ends, so the observed writes must do.
                estimated_growth = min(sum(written.values()), unexplained)
                scan = scan._replace(size=before.size + estimated_growth)
            self._scans[directory] = scan
            added = scan.size - before.size

            charges = {}
            for runner in main_writers(written, added):
                if directory in volumes:
                    charges[runner] = scan.size
                else:
                    own_growth = caches.get(Access(directory, runner.alloc.id), Use())
                    charges[runner] = self._disk.amount(own_growth)
            if any(charges.values()) and added > lost // MINOR_PART:
                growing.append(Growth(volumes.get(directory, ""), scan.size, added, charges))
        return growing

    def has_larger(self, size: int) -> bool:
        """Whether a volume, mounted or not, or the growth of a shared cache, may take more than `size`."""
        if any(self._disk.amount(growth) > size for growth in self._caches().values()):
            return True
        scans = (self._scans.get(path) or self._scan(path) for path in self._volumes())
        return any(scan.is_partial or scan.size > size for scan in scans)

    def _volumes(self) -> dict[Path, str]:
        """The names of the dynamic host volumes on this disk, by their real paths."""
        return {
            Path(volume.path).resolve(): volume.name
            for volume in self._shared.node().host_volumes.values()
            if volume.id and responds(volume.path) and is_same_disk(Path(volume.path), self._disk.directory)
        }

    def _scan(self, directory: Path) -> _Scan:
        use = measure(str(directory), MAX_FILES)
        return _Scan(self._disk.amount(use), use.is_partial, self._written.get(directory, {}))

    def _processes(self, runners: Iterable[AllocRunner]) -> dict[str, list[int]]:
        """The process IDs of each allocation, by its ID. A driver is asked once for each start of a task."""
        known, self._tasks = self._tasks, {}
        pids = {}
        for runner in runners:
            found = set(map(int, giving_way.processes(runner)))
            for task in runner.running_tasks():
                with suppress(OrchError, OSError):  # the task has just exited
                    driver, handle = runner.running(task)
                    start = (handle.id, runner.state.tasks[task].started_at)
                    self._tasks[start] = known.get(start) or TaskProcesses.of(driver, handle)
                    found.update(self._tasks[start].tree())
            pids[runner.alloc.id] = sorted(found)
        return pids


def _writable_volumes(runner: AllocRunner) -> set[str]:
    """The names of the host volumes that the allocation's tasks can write to."""
    group = runner.context.group
    mounts = [mount for task in group.tasks for mount in task.volume_mounts if not mount.read_only]
    labels = {mount.volume for mount in mounts}
    if not labels <= group.volumes.keys():  # an interpolated label can name any volume of the group
        labels = set(group.volumes)
    requests = [group.volumes[label] for label in labels if label not in runner.context.volumes]
    return {source_of(request, runner.alloc.name) for request in requests if not request.read_only}
