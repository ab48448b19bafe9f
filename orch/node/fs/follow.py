"""Streams a file, or all log files of a task as one stream, and follows them as they grow."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from typing import Final, Literal, NamedTuple

from orch.common.platform import disk
from orch.model.errors import NotFound, UserError
from orch.model.values import MILLISECOND
from orch.node.fs.files import AllocFiles
from orch.node.fs.frames import FRAME_SIZE, Frame, Framer

LOGS: Final = "alloc/logs"
READ_SIZE: Final = 64 * 1024
POLL: Final = 0.02
"""Seconds between polls of a followed file."""
WINDOW: Final = 20 * MILLISECOND

Origin = Literal["start", "end"]


class Piece(NamedTuple):
    """Bytes of a file, or an event on the file. An empty piece means that there is no new data."""

    file: str
    offset: int
    data: bytes = b""
    event: str = ""


def follow_file(
    files: AllocFiles, path: str, *, offset: int = 0, origin: Origin = "start", follow: bool = True
) -> Iterator[Piece]:
    """Read a file from `offset`, relative to `origin`; with `follow`, continue until the file is deleted."""
    with files.reading(path) as handle:
        at = _begin(os.fstat(handle).st_size, offset, origin)
        while True:
            data = disk.read_at(handle, READ_SIZE, at)
            if data:
                yield Piece(path, at, data)
                at += len(data)
                continue
            if not follow:
                return
            found = os.fstat(handle)
            if found.st_nlink == 0:
                yield Piece(path, at, event="file deleted")
                return
            if found.st_size < at:
                at = 0
                yield Piece(path, at, event="file truncated")
                continue
            yield Piece(path, at)
            time.sleep(POLL)


def follow_logs(
    files: AllocFiles,
    name: str,
    *,
    offset: int = 0,
    origin: Origin = "start",
    follow: bool = True,
    is_over: Callable[[], bool] = lambda: False,
) -> Iterator[Piece]:
    """A task's remaining output, file after file; with `follow`, until `is_over`.

    `name` is `TASK.stdout` or `TASK.stderr`. `offset` counts across all files. Only regular files inside the allocation
    are read, because a task may be able to write to the log directory.
    """
    number, at = _find(file_sizes(files, name), offset, origin)
    while True:
        path = f"{LOGS}/{name}.{number}"
        with ExitStack() as stack:
            handle = None  # stays open, because rotation may remove the file before a slow reader has its end
            while True:
                is_last_read = not follow or is_over()
                newer = [other for other in file_sizes(files, name) if other > number]
                if handle is None:
                    with suppress(NotFound):  # not there yet, or rotated away
                        handle = stack.enter_context(files.reading(path))
                while handle is not None and (data := disk.read_at(handle, READ_SIZE, at)):
                    yield Piece(path, at, data)
                    at += len(data)
                if newer:
                    break
                if is_last_read:
                    return
                yield Piece(path, at)
                time.sleep(POLL)
        number, at = newer[0], 0


def written_logs(files: AllocFiles) -> frozenset[str]:
    """The names of the logs that have output, as `follow_logs` takes them."""
    try:
        return frozenset(one.name.rpartition(".")[0] for one in files.list(LOGS) if one.size)
    except NotFound:
        return frozenset()


def has_lost_start(files: AllocFiles, name: str) -> bool:
    """Whether rotation has removed the first file of a log."""
    return min(file_sizes(files, name), default=0) > 0


def file_sizes(files: AllocFiles, name: str) -> dict[int, int]:
    """The sizes of a stream's log files by file number, oldest first."""
    try:
        found = files.list(LOGS)
    except NotFound:
        return {}
    plain = [(one.name.rpartition("."), one.size) for one in found if one.file_mode.startswith("-")]
    return dict(sorted((int(end), size) for (start, _, end), size in plain if start == name and end.isdecimal()))


def _find(sizes: dict[int, int], offset: int, origin: Origin) -> tuple[int, int]:
    """The file and the offset at which to start."""
    if not sizes:
        return 0, 0
    if origin == "end" and offset == 0:
        return max(sizes), 0  # start with the whole newest file, as Nomad does
    rest = _begin(sum(sizes.values()), offset, origin)
    for number, size in sizes.items():
        if rest < size or number == max(sizes):
            return number, rest
        rest -= size
    raise AssertionError("the last file ends the search")


def _begin(size: int, offset: int, origin: Origin) -> int:
    return max(size - offset, 0) if origin == "end" else offset


def to_frames(pieces: Iterator[Piece], size: int = FRAME_SIZE) -> Iterator[Frame]:
    """Pieces as API frames, with a heartbeat for each idle second. A frame's offset is that of its end."""
    framer = Framer(now=time.monotonic_ns(), frame_size=size, window=WINDOW)
    for piece in pieces:
        if piece.data or piece.event:
            yield from framer.send(piece.file, piece.offset + len(piece.data), piece.data, piece.event)
        yield from (frame for frame in framer.tick(time.monotonic_ns()) if frame.data or frame.event or not frame.file)
    yield from framer.close()


def check_log_request(tasks: tuple[str, ...], task: str, kind: str, origin: str) -> None:
    """Validate a log request. Raises: UserError."""
    if not task:
        raise UserError("pass the task's name as the parameter task")
    if kind not in ("stdout", "stderr"):
        raise UserError('set the parameter type to "stdout" or "stderr"')
    if origin not in ("start", "end"):
        raise UserError('the parameter origin takes "start" or "end"')
    if task not in tasks:
        raise UserError(f'the allocation has no task "{task}"')
