"""How much of a disk is free, and how much a directory or a process takes."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from orch.model.shares import Pool
from orch.platform import disk
from orch.rundata import disk as store

MAX_FILES: Final = 200_000
"""Maximum files in a routine scan, which must not keep the disk busy."""
MARGIN_PART: Final = 10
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
    bytes: int = 0
    inodes: int = 0
    apparent_bytes: int = 0
    """The sum of the files' lengths, which is what a namespace's limit counts."""


class Disk(NamedTuple):
    """The bytes or the inodes of a directory's file system."""

    directory: Path
    pool: Pool

    def amount(self, use: Use) -> int:
        return use.bytes if self.pool is Pool.DISK else use.inodes


def free_bytes(directory: Path, data_dir: Path) -> Space:
    """On a disk that the node in `data_dir` shares with a server, what run data must leave is not free.

    Raises: OSError.
    """
    usage = shutil.disk_usage(directory)
    has_server = any(is_same_disk(server, directory) for server in data_dir.parent.glob("server-*"))
    floor = store.RESERVED_BYTES if has_server and usage.total > store.RESERVED_BYTES else 0
    margin = min(usage.total // MARGIN_PART, (usage.total - floor) // 2, MAX_MARGIN_BYTES)
    return Space(usage.total, usage.free - floor, margin)


def free_inodes(directory: Path) -> Space:
    """Raises: OSError."""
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


def measure(directory: str, max_files: int = MAX_FILES) -> Use:
    """Disk usage below a directory, on its own file system. Sparse files count as allocated, and hard links once."""
    try:
        device = os.stat(directory).st_dev  # noqa: PTH116
    except OSError:
        return Use()
    total = 0
    apparent = 0
    count = 0
    linked: set[int] = set()
    waiting = [directory]
    while waiting and count < max_files:
        with suppress(OSError), os.scandir(waiting.pop()) as entries:
            for entry in entries:
                try:
                    status = entry.stat(follow_symlinks=False)
                except OSError:  # removed during the scan
                    continue
                count += 1
                if sys.platform == "win32":  # its listings have no devices or blocks; a junction has a tag
                    size = status.st_size
                    is_inside = not status.st_reparse_tag
                else:
                    size = status.st_blocks * 512
                    is_inside = status.st_dev == device
                if status.st_ino not in linked:
                    total += size
                    apparent += status.st_size
                if is_inside and entry.is_dir(follow_symlinks=False):
                    waiting.append(entry.path)
                elif is_inside and status.st_nlink > 1:
                    linked.add(status.st_ino)
    return Use(total, count, apparent)


def written_bytes(pids: Iterable[str]) -> int:
    """What these Linux processes, and the children that they have waited for, have passed to `write`."""
    total = 0
    for pid in pids:
        with suppress(OSError):
            lines = Path("/proc", pid, "io").read_text().splitlines()
            total += sum(int(line.split()[1]) for line in lines if line.startswith("wchar:"))
    return total


def deleted_bytes(pids: Iterable[str], directory: Path) -> int:
    """The files on a directory's disk that have no name, and that these Linux processes keep open."""
    device = directory.stat().st_dev
    sizes = {}
    for pid in pids:
        with suppress(OSError):
            for descriptor in Path("/proc", pid, "fd").iterdir():
                with suppress(OSError):
                    # The name is checked first, because `stat` hangs on a network file system that is down.
                    if str(descriptor.readlink()).endswith(" (deleted)"):
                        status = descriptor.stat()
                        if status.st_dev == device and not status.st_nlink:
                            sizes[status.st_ino] = getattr(status, "st_blocks", 0) * 512
    return sum(sizes.values())
