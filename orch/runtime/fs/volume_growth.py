"""Finds the dynamic host volumes that are filling a disk, and the allocations that write to them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final, NamedTuple, final

from orch.model.volume import ClientHostVolume
from orch.runtime import giving_way
from orch.runtime.alloc_runner import AllocRunner
from orch.runtime.config import Shared
from orch.runtime.fs.disk_space import MAX_FILES, Disk, is_same_disk, measure, written_bytes
from orch.runtime.task_hooks.volume_mounts import source_of

MINOR_PART: Final = 16
"""Less than one in this many parts of a change is not its cause: a log line does not make a volume grow."""


class Growth(NamedTuple):
    """`size` and `added` are bytes or inodes."""

    volume: str
    size: int
    added: int
    writers: list[AllocRunner]


class _Scan(NamedTuple):
    size: int
    is_partial: bool
    written: Mapping[AllocRunner, int]
    """The bytes that each allocation with a writable mount has written so far, to any file."""


@final
class VolumeGrowth:
    """The volumes of one disk, from the time when that disk is nearly low."""

    def __init__(self, shared: Shared, disk: Disk) -> None:
        self._shared = shared
        self._disk = disk
        self._scans: dict[ClientHostVolume, _Scan] = {}

    def follow(self, runners: Iterable[AllocRunner]) -> None:
        """Take the first measurement of each volume that these allocations can write to."""
        self._scans = {
            volume: self._scans.get(volume) or self._scan(volume, mounters)
            for volume, mounters in self._mounted(runners).items()
        }

    def growing(self, runners: Iterable[AllocRunner], lost: int, unexplained: int) -> list[Growth]:
        """Measure again. The disk has `lost` so much, of which `unexplained` is not in the allocations' own files."""
        growing = []
        for volume, mounters in self._mounted(runners).items():
            before = self._scans.get(volume)
            if before is None:
                self._scans[volume] = self._scan(volume, mounters)
                continue
            scan = before._replace(written=_written(mounters)) if before.is_partial else self._scan(volume, mounters)
            written = {runner: max(scan.written[runner] - before.written.get(runner, 0), 0) for runner in mounters}
            if scan.is_partial:  # the disk would be full before a complete scan ends
                scan = scan._replace(size=before.size + min(sum(written.values()), unexplained))
            self._scans[volume] = scan
            added = scan.size - before.size
            writers = [runner for runner in mounters if written[runner] > added // MINOR_PART // len(mounters)]
            if not writers and before.written.keys() <= written.keys():  # no counter has containers or `fallocate`
                writers = mounters
            if writers and added > lost // MINOR_PART:
                growing.append(Growth(volume.name, scan.size, added, writers))
        return growing

    def has_larger(self, size: int) -> bool:
        """Whether a volume, mounted or not, takes more than `size`."""
        return any((self._scans.get(volume) or self._scan(volume, [])).size > size for volume in self._volumes())

    def _volumes(self) -> list[ClientHostVolume]:
        volumes = self._shared.node().host_volumes.values()
        return [volume for volume in volumes if volume.id and is_same_disk(Path(volume.path), self._disk.directory)]

    def _mounted(self, runners: Iterable[AllocRunner]) -> dict[ClientHostVolume, list[AllocRunner]]:
        mounters: dict[str, list[AllocRunner]] = {}
        for runner in runners:
            for name in _writable_volumes(runner):
                mounters.setdefault(name, []).append(runner)
        if not mounters:
            return {}
        return {volume: mounters[volume.name] for volume in self._volumes() if volume.name in mounters}

    def _scan(self, volume: ClientHostVolume, mounters: list[AllocRunner]) -> _Scan:
        use = measure(volume.path, MAX_FILES)
        return _Scan(self._disk.amount(use), use.inodes >= MAX_FILES, _written(mounters))


def _written(runners: list[AllocRunner]) -> dict[AllocRunner, int]:
    return {runner: written_bytes(giving_way.processes(runner)) for runner in runners}


def _writable_volumes(runner: AllocRunner) -> set[str]:
    group = runner.context.group
    mounts = [mount for task in group.tasks for mount in task.volume_mounts if not mount.read_only]
    labels = {mount.volume for mount in mounts}
    if not labels <= group.volumes.keys():  # an interpolated label can name any volume of the group
        labels = set(group.volumes)
    requests = [group.volumes[label] for label in labels if label not in runner.context.volumes]
    return {source_of(request, runner.alloc.name) for request in requests if not request.read_only}
