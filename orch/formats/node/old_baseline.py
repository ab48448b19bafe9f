"""Which files a task of release 0.3.0 or earlier had before it started, and so has not written."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from orch.core.run_data.manifest import Kind
from orch.core.run_data.tree import Baseline, Listing, Status
from orch.node.run_data.host.scanner import Cursor, walk
from orch.node.run_data.tasks.declared import paths_of, state_file, works_of
from orch.node.state.context import TaskContext

UPLOAD_MARKER: Final = b"local/input.zip"
"""The files that a zip runner has unpacked from its upload have the modification time of this file."""


def exists(context: TaskContext) -> bool:
    """Whether the task has a listing for each kind of its declared paths."""
    listings = _listings(context)
    return bool(listings) and len(listings) == len(works_of(context))


def _listings(context: TaskContext) -> list[Path]:
    return [path for kind in ("checkpoint", "output") if (path := state_file(context, f"{kind}.json")).exists()]


def load(context: TaskContext) -> Baseline:
    """The listings as a baseline. Raises: OSError, msgspec.DecodeError."""
    present = dict(walk(context.directory, paths_of(context.task).roots))
    listing = {}
    for file in _listings(context):
        for path, size, mtime, _ in msgspec.json.decode(file.read_bytes(), type=list[tuple[bytes, int, float, str]]):
            status = present.get(path, Status())
            has_size = status.size == size or status.links > 1  # further names of a file were listed without a size
            is_same = status.kind is Kind.DIRECTORY or (has_size and abs(status.mtime_ns / 1e9 - mtime) < 1e-6)
            listing[path] = status if is_same else Status()
    return Baseline(listing=listing)


def without_unpacked(context: TaskContext, written: Listing) -> Listing:
    """A zip runner unpacks the upload itself, after the baseline. Those copies must not replace what rank 0 wrote."""
    with Cursor(context.directory) as cursor:
        marker = cursor.status(UPLOAD_MARKER)
    return {path: status for path, status in written.items() if not marker or status.mtime_ns != marker.mtime_ns}
