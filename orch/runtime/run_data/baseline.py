"""A task's baseline on disk. Its existence says that the task directory is completely restored."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from orch.platform import WINDOWS, disk
from orch.rundata.core.manifest import Kind
from orch.rundata.core.tree import Baseline, Status
from orch.runtime.context import TaskContext
from orch.runtime.run_data.declared import part_of, paths_of, state_file, works_of
from orch.runtime.run_data.scanner import GONE, Cursor, walk
from orch.runtime.run_data.transfers import Transfer

NAME: Final = "baseline"


def has_baseline(context: TaskContext) -> bool:
    if state_file(context, NAME).exists():
        return True
    listings = _earlier_listings(context)
    return bool(listings) and len(listings) == len(works_of(context))


def save_baseline(context: TaskContext, baseline: Baseline, transfer: Transfer) -> None:
    """Raises: OSError, and what cancels the transfer.

    A gang's baseline and its files must outlast a power loss. Otherwise the shards of other ranks would count as this
    rank's writes, and replace newer shards. A single rank's files can be repaired from the newest generation.
    """
    must_last = bool(baseline.listing) and part_of(context).ranks > 1
    if must_last:
        _sync_files(context, baseline, transfer)
    draft = state_file(context, f"{NAME}.draft")
    with open(disk.open_file(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), "wb") as file:
        file.write(msgspec.msgpack.encode(baseline))
        if must_last:
            file.flush()
            disk.sync(file.fileno())
    draft.replace(state_file(context, NAME))  # if a power loss undoes this, the node restores the task again


def _sync_files(context: TaskContext, baseline: Baseline, transfer: Transfer) -> None:
    flags = os.O_RDWR if WINDOWS else os.O_RDONLY
    sizes = {path: status.size for path, status in baseline.listing.items() if status.kind is Kind.FILE}
    transfer.begin("Writing the run's files to the disk", sum(sizes.values()))
    with Cursor(context.directory) as cursor:
        for path, size in sizes.items():
            with suppress(*GONE, PermissionError), cursor.open(path, flags) as file:
                disk.sync(file.fileno())
            transfer.advance(size)


def load_baseline(context: TaskContext) -> Baseline:
    """If a power loss has damaged the baseline, all files count as written by the run. Raises: OSError."""
    try:
        if state_file(context, NAME).exists():
            return msgspec.msgpack.decode(state_file(context, NAME).read_bytes(), type=Baseline)
        return _converted(context)
    except msgspec.DecodeError:
        return Baseline()


def _earlier_listings(context: TaskContext) -> list[Path]:
    """The baseline files of a task that release 0.3.0 started."""
    return [path for kind in ("checkpoint", "output") if (path := state_file(context, f"{kind}.json")).exists()]


def _converted(context: TaskContext) -> Baseline:
    present = dict(walk(context.directory, paths_of(context.task).roots))
    listing = {}
    for file in _earlier_listings(context):
        for path, size, mtime, _ in msgspec.json.decode(file.read_bytes(), type=list[tuple[bytes, int, float, str]]):
            status = present.get(path, Status())
            has_size = status.size == size or status.links > 1  # further names of a file were listed without a size
            is_same = status.kind is Kind.DIRECTORY or (has_size and abs(status.mtime_ns / 1e9 - mtime) < 1e-6)
            listing[path] = status if is_same else Status()
    return Baseline(listing=listing)
