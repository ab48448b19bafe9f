"""How much of a disk is free, and how much a directory or a process takes."""

from __future__ import annotations

import shutil
import stat
import sys
from collections.abc import Iterable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from orch.common.limits.deadlines import PathHangs, within_deadline
from orch.common.platform import disk
from orch.common.run_data import disk as store
from orch.model.tenants.shares import Pool
from orch.node.fs.tree_walk import statuses

MAX_FILES: Final = 200_000
"""Maximum files in a routine scan, which must not keep the disk busy."""
MARGIN_PART: Final = 10
"""A disk's margin is one in so many parts of the disk, up to the maximums below."""
MAX_MARGIN_BYTES: Final = 2 << 30
MAX_MARGIN_INODES: Final = 100_000


class Space(NamedTuple):
    """A disk's bytes or inodes. With less than `margin` free, the disk is about to be full."""

    total: int
    free: int
    margin: int

    @property
    def is_low(self) -> bool:
        return self.free < self.margin


class Use(NamedTuple):
    """What some files take of a disk."""

    bytes: int = 0
    inodes: int = 0
    apparent_bytes: int = 0
    """The sum of the files' lengths, which is what a namespace's limit counts."""
    is_partial: bool = False
    """Some files were not measured, so the figures are lower bounds."""

    def growth_since(self, before: Use) -> Use:
        return Use(max(self.bytes - before.bytes, 0), max(self.inodes - before.inodes, 0))


class Access(NamedTuple):
    """A shared directory, by its real path, and an allocation that can write there."""

    directory: Path
    alloc_id: str


class Disk(NamedTuple):
    """The bytes or the inodes of a directory's file system."""

    directory: Path
    pool: Pool

    def amount(self, use: Use) -> int:
        return use.bytes if self.pool is Pool.DISK else use.inodes


def free_bytes(directory: Path, data_dir: Path) -> Space:
    """The bytes of a directory's disk, for the node in `data_dir`. Raises: OSError."""
    usage = shutil.disk_usage(directory)
    # What a server on the same disk keeps for itself is not free for allocations.
    has_server = any(is_same_disk(server, directory) for server in data_dir.parent.glob("server-*"))
    reserved = store.RESERVED_BYTES if has_server and usage.total > store.RESERVED_BYTES else 0
    usable = usage.total - reserved
    margin = min(usage.total // MARGIN_PART, usable // 2, MAX_MARGIN_BYTES)
    return Space(usage.total, usage.free - reserved, margin)


def free_inodes(directory: Path) -> Space:
    """The inodes of a directory's disk. Raises: OSError."""
    total, free = disk.inodes(directory)
    return Space(total, free, min(total // MARGIN_PART, MAX_MARGIN_INODES))


def is_same_disk(first: Path, second: Path) -> bool:
    try:
        return first.stat().st_dev == second.stat().st_dev
    except OSError:
        return False


def used_bytes(directory: str) -> int:
    """The bytes of `measure`."""
    return measure(directory).bytes


def measure(directory: str, max_files: int = MAX_FILES, *, into: set[int] | None = None) -> Use:
    """Disk usage below a directory, on its own file system. Sparse files count as allocated, and hard links once.

    A mount that hangs below the directory leaves the directory unmeasured. `into` collects the inodes with several
    links, so that a series of calls counts each inode once.
    """
    steps = [0]
    add_up = partial(_add_up, directory, max_files, steps, set() if into is None else into)
    try:
        return within_deadline(directory, add_up, progress=lambda: steps[0])
    except PathHangs:
        return Use(is_partial=True)


def _add_up(directory: str, max_files: int, steps: list[int], linked: set[int]) -> Use:
    """Scan a directory. `steps[0]` counts the files, so that a watcher can tell a long scan from a hang."""
    total = 0
    apparent = 0
    count = 0
    is_partial = False
    with closing(statuses(directory)) as files:
        for status in files:
            steps[0] += 1
            if count >= max_files:
                return Use(total, count, apparent, is_partial=True)
            if status is None:
                is_partial = True
                continue
            count += 1
            if status.st_ino in linked:
                continue
            if sys.platform == "win32":
                total += status.st_size
            else:
                total += status.st_blocks * 512
            apparent += status.st_size
            if status.st_nlink > 1 and not stat.S_ISDIR(status.st_mode):
                linked.add(status.st_ino)
    return Use(total, count, apparent, is_partial)


def deleted_bytes(pids: Iterable[str], directory: Path, overlays: Iterable[Path] = ()) -> int:
    """The files on a directory's disk that have no name, and that these Linux processes keep open.

    `overlays` may be mounts whose upper layers are on that disk. Each is a device of its own.
    """
    devices = {directory.stat().st_dev}
    for overlay in overlays:
        with suppress(OSError):
            devices.add(overlay.stat().st_dev)
    sizes = {}
    for pid in pids:
        with suppress(OSError):
            for descriptor in Path("/proc", pid, "fd").iterdir():
                with suppress(OSError):
                    # The name is checked first, because `stat` hangs on a network file system that is down.
                    if str(descriptor.readlink()).endswith(" (deleted)"):
                        status = descriptor.stat()
                        if status.st_dev in devices and not status.st_nlink:
                            sizes[status.st_ino] = getattr(status, "st_blocks", 0) * 512
    return sum(sizes.values())
