"""Segment files of the log: preallocated, written once, and deleted whole."""

from __future__ import annotations

import itertools
import os
from pathlib import Path
from typing import Final, NamedTuple, final

from orch.common.platform import disk
from orch.common.storage.data_dir import disk_error
from orch.common.storage.frames import STEP, Damage, Frames, read_frames
from orch.model.errors import DiskFull, StorageError

MAGIC: Final = b"orch log 1\n\x00\x00\x00\x00\x00"
"""The header of each segment; the number is the format version."""
SPARE: Final = "spare"
LEAST_SHARE: Final = 4
"""On a nearly full disk segments shrink, down to this fraction of their usual size."""


class Segment(NamedTuple):
    """One file of the log. `last_index` is the highest entry index in the file."""

    path: Path
    number: int
    last_index: int = 0


def segment_path(directory: Path, number: int) -> Path:
    """File name of a segment; names sort by number."""
    return directory / f"{number:012d}.log"


def list_segments(directory: Path) -> list[Segment]:
    """The segments in a directory, oldest first. Raises: StorageError when there is a gap."""
    found = [Segment(path, int(path.stem)) for path in sorted(directory.glob("*.log")) if path.stem.isdigit()]
    for before, after in itertools.pairwise(found):
        if after.number != before.number + 1:
            raise StorageError(
                f"{segment_path(directory, before.number + 1)} is missing between {before.path.name} and "
                f"{after.path.name}: restore the file, or remove this server and let it rejoin"
            )
    return found


def read_segment(path: Path) -> Frames:
    """All frames of a segment.

    Raises: StorageError with file and offset when synced data is unreadable.
    """
    try:
        data = _read_written(path)
    except OSError as error:
        raise StorageError(f"cannot read {path}: {error.strerror}") from error
    if not data.startswith(MAGIC):
        if data.startswith(MAGIC[:9]):
            raise StorageError(f"{path} was written by another version of orch: run that version or a newer one")
        raise StorageError(f"{path} has no valid log header: {describe_repair()}")
    try:
        return read_frames(data, len(MAGIC))
    except Damage as damage:
        raise StorageError(f"{path} is damaged at offset {damage.offset}: {describe_repair()}") from damage


def _read_written(path: Path) -> bytes:
    """A segment without most of its unwritten zeros, which would take a server longer to load than its entries."""
    blank = bytes(STEP)
    end = 0
    with path.open("rb") as file:
        while step := file.read(STEP):  # forwards, so that the kernel reads ahead
            if not blank.startswith(step):
                end = file.tell()
        file.seek(0)
        return file.read(end)


def describe_repair() -> str:
    """Advice for an operator whose log is unreadable."""
    return (
        "the data on disk is corrupt. If the other servers are healthy, remove this server from the "
        "cluster, empty its data directory and let it rejoin; it then replicates the log from the leader"
    )


def allocate(path: Path, size: int) -> None:
    """Create an empty segment of this size under a temporary name, then rename it.

    Raises: DiskFull, or StorageError for any other failure.
    """
    beside = path.with_name(path.name + ".tmp")
    try:
        with beside.open("wb") as file:
            disk.preallocate(file.fileno(), size)
            file.write(MAGIC)
            file.flush()
            disk.sync(file.fileno())
        beside.replace(path)
        disk.sync_directory(path.parent)
    except OSError as error:
        beside.unlink(missing_ok=True)
        raise disk_error(f"cannot allocate another {size >> 20} MiB of log in {path.parent}", error) from error


def allocate_some(path: Path, size: int, *, least: int) -> None:
    """Like `allocate`, but smaller when the disk cannot fit `size`; at least the given number of bytes."""
    while True:
        try:
            return allocate(path, size)
        except DiskFull:
            if size == least:
                raise
            size = max(size // 2, least)


def clear_after(path: Path, end: int) -> None:
    """Durably zero everything after `end`."""
    descriptor = disk.open_file(path, os.O_RDWR)
    try:
        size = os.fstat(descriptor).st_size
        os.ftruncate(descriptor, end)
        disk.preallocate(descriptor, size)
        disk.sync(descriptor)
    finally:
        os.close(descriptor)


@final
class SegmentWriter:
    """Manages the current segment, the older segments, and the preallocated next segment."""

    def __init__(self, directory: Path, segments: list[Segment], end: int, segment_bytes: int) -> None:
        self._directory = directory
        self._segment_bytes, self._least_bytes = segment_bytes, segment_bytes // LEAST_SHARE
        self._file, self._offset, self._size = -1, 0, 0
        self.is_tight = False
        """Whether the last attempt to preallocate the next segment found the disk full."""
        self._current = segments[-1]
        self._closed = segments[:-1]
        self._open(segments[-1], end)

    def fits(self, size: int) -> bool:
        """Whether this many bytes fit in the current segment."""
        return self._offset + size <= self._size

    def write(self, data: bytes, last_index: int) -> None:
        """Write a frame and sync it. Raises: OSError, after which the state on disk is unknown."""
        view = memoryview(data)
        written = 0
        while written < len(view):
            written += disk.write_at(self._file, view[written:], self._offset + written)
        disk.sync_data(self._file)
        self._offset += len(data)
        self._current = self._current._replace(last_index=max(self._current.last_index, last_index))

    def roll(self, size: int) -> None:
        """Continue in a new segment that fits this many bytes.

        Raises: DiskFull, after which nothing has changed. OSError, after which the state on disk is unknown.
        """
        spare, number = self._directory / SPARE, self._current.number + 1
        needed = len(MAGIC) + size
        if not spare.exists() or spare.stat().st_size < needed:
            allocate_some(spare, max(self._segment_bytes, needed), least=max(self._least_bytes, needed))
        os.ftruncate(self._file, self._offset)
        disk.sync(self._file)
        spare.replace(segment_path(self._directory, number))
        disk.sync_directory(self._directory)
        os.close(self._file)
        self._closed.append(self._current)
        self._open(Segment(segment_path(self._directory, number), number), len(MAGIC))

    def _open(self, segment: Segment, offset: int) -> None:
        self._current = segment
        self._file = disk.open_file(segment.path, os.O_RDWR)
        self._offset = offset
        self._size = os.fstat(self._file).st_size
        self.has_spare()

    def has_spare(self) -> bool:
        """Whether the next segment fits on the disk; it is preallocated at once."""
        spare = self._directory / SPARE
        if not spare.exists():
            try:
                allocate_some(spare, self._segment_bytes, least=self._least_bytes)
            except StorageError:
                self.is_tight = True
                return False
        self.is_tight = False
        return True

    def drop(self, index: int) -> int:
        """Delete the segments that hold no entry after `index`, oldest first; returns how many."""
        gone = 0
        while self._closed and self._closed[0].last_index <= index:
            self._closed.pop(0).path.unlink(missing_ok=True)
            gone += 1
        if gone:
            disk.sync_directory(self._directory)
        return gone

    def close(self) -> None:
        """Close the current segment's file."""
        if self._file >= 0:
            os.close(self._file)
        self._file = -1
