"""Finds out whether the node's own disk takes writes.

A full disk needs no quarantine, because `disk_watch` makes space there. But a run that fails on a disk which something
else has filled is not at fault (`cause_of_full_disk`).
"""

from __future__ import annotations

import errno
import os
import shutil
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from orch.common.limits.deadlines import PathHangs, within_deadline
from orch.common.platform import LINUX, disk
from orch.core.lifecycle import full_disk
from orch.model.nodes.node import NodeFault
from orch.node.fs.disk_space import Use, is_same_disk, measure

SOURCE: Final = "disk"
STALL_SECONDS: Final = 30.0
"""How long a write may wait while its device completes no other write. Twice that if the device is unknown."""
FAULTS: Final = (errno.EROFS, errno.EIO, errno.ESTALE, errno.ENOTCONN)
"""The errors that mean a broken disk, and not a full disk or a lack of permission."""
WRITES_COMPLETED: Final = 4
"""The field of a block device's `stat` file."""


@final
class DiskHealth:
    """Checks that the node's own disk takes writes. `fault` is the result of the last check.

    A disk that rejects writes needs a repair, so the pool's limit does not apply, and tasks run as long as they can.
    A stall may end, and may hit all hosts of a storage network at once.
    """

    def __init__(self) -> None:
        self.fault: NodeFault | None = None

    def check(self, data_dir: Path) -> None:
        """Test the disk with a durable write, and set `fault`. Blocks while the disk is busy."""
        self.fault = _first_fault(data_dir, is_durable=True)

    def cause_of_failure(self, data_dir: Path) -> str:
        """The disk's fault at the time of a task's failure; empty if there is none."""
        fault = self.fault or _first_fault(data_dir, is_durable=False)
        if fault is None:
            return ""
        self.fault = fault
        return fault.message


def cause_of_full_disk(data_dir: Path, alloc_id: str, *, requested: int, requeues: int) -> str:
    """Names a full disk that is to blame for a run's failure; empty if there is none. May block.

    `requested` is the allocation's `ephemeral_disk` in bytes.
    """
    own = data_dir / "alloc" / alloc_id
    for directory in (data_dir, data_dir / "alloc"):
        try:
            total, _, free = shutil.disk_usage(directory)
            space, inodes = full_disk.Capacity(total, free), full_disk.Capacity(*disk.inodes(directory))
        except OSError:  # the test write finds a broken disk
            continue
        if not full_disk.is_full(space, inodes):
            continue
        use = measure(str(own), sys.maxsize) if is_same_disk(own, directory) else Use()
        claim = full_disk.Claim(use.bytes, use.inodes, requested, requeues)
        if not use.is_partial and full_disk.is_filled_by_others(space, inodes, claim):
            return f"{directory} is full, and other programs have filled it"
    return ""


def _first_fault(data_dir: Path, *, is_durable: bool) -> NodeFault | None:
    for directory in (data_dir, data_dir / "alloc"):  # each may be a disk of its own
        try:
            _write(directory, is_durable=is_durable)
        except PathHangs:
            message = f"writes to {directory} are stalled"
            return NodeFault(source=SOURCE, message=message, evicts=True, time=time.time_ns())
        except OSError as error:
            if error.errno in FAULTS:
                message = f"cannot write to {directory}: {error.strerror}"
                return NodeFault(source=SOURCE, message=message, exempt=True, time=time.time_ns())
    return None


def _write(directory: Path, *, is_durable: bool) -> None:
    """Write a temporary file into the directory. Raises: OSError, and PathHangs if the disk stalls."""

    def write() -> None:
        with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
            file.write(b"orch")
            if is_durable:
                os.fsync(file.fileno())

    name = directory / ("synced" if is_durable else "cached")  # a failure does not wait for the periodic sync
    device = within_deadline(name, directory.stat, seconds=2 * STALL_SECONDS).st_dev
    seconds = STALL_SECONDS if _completed_writes(device) else 2 * STALL_SECONDS
    within_deadline(name, write, seconds=seconds, progress=lambda: _completed_writes(device))


def _completed_writes(device: int) -> str:
    """A counter that tells a busy disk from a stalled disk; empty without a block device of Linux."""
    if sys.platform == "linux" and LINUX:
        with suppress(OSError, IndexError):
            counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
            return counters.split()[WRITES_COMPLETED]
    return ""
