"""Remembers how much of a log was delivered, so that a new stream from the log's start repeats nothing."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from orch.model.errors import Unavailable
from orch.model.tenants.shares import INTERRUPTED_EVENT
from orch.sdk.client.log_frames import LogFrame

ARCHIVE_UNREADABLE: Final = b"[orch: earlier output is in the archive, which cannot be read now]\n"
"""The first line of a stored log whose start is missing for now."""
HEAD_BYTES: Final = 64
HISTORY_MARK: Final = ARCHIVE_UNREADABLE[: ARCHIVE_UNREADABLE.index(b" output")]
"""The start of each line that history puts in place of a log's start."""


class Rotation:
    """Finds what rotation has removed, from the numbers of a log's files. `on_gap` gets a description of each gap."""

    def __init__(self, on_gap: Callable[[str], None]) -> None:
        self._on_gap = on_gap
        self._expected = 0

    def see(self, file: str) -> None:
        """Note the file of the next bytes, in a log that is read from its start."""
        suffix = file.rpartition(".")[2]
        if not suffix.isdecimal():
            return
        if (count := int(suffix) - self._expected) > 0:
            place = "in the middle" if self._expected else "at the start"
            self._on_gap(f"log rotation has removed {count} {'file' if count == 1 else 'files'} {place}")
        self._expected = max(self._expected, int(suffix) + 1)


class LogPosition:
    """How much of each file of a log was delivered. An offset in the whole log would shift with each rotation."""

    def __init__(self, on_gap: Callable[[str], None] = lambda _: None, *, may_start_in_history: bool = False) -> None:
        """`may_start_in_history`: it is no gap if the first stream has only the end that history keeps."""
        self._on_gap = on_gap
        self._may_start_in_history = may_start_in_history
        self._rotation = Rotation(on_gap)
        self._newest = ""
        self._delivered: Counter[str] = Counter()
        self._heads: dict[str, bytes] = {}

    def new_bytes(self, frames: Iterable[LogFrame]) -> Iterator[bytes]:
        """The undelivered part of a stream that begins at the log's start. Raises: Unavailable."""
        received: Counter[str] = Counter()
        for frame in frames:
            if frame.get("FileEvent") == INTERRUPTED_EVENT:
                raise Unavailable("the task's node does not respond")
            if not frame.get("Data"):
                continue
            file = frame["File"]
            data = frame["Data"]
            if not received:
                self._check_start(file, data)
            if not received[file]:
                self._rotation.see(file)
                if not data.startswith(self._heads.get(file, b"")):  # history has only the log's end
                    self._delivered[file] = 0
                self._heads[file] = data[:HEAD_BYTES]
            rest = data[self._delivered[file] - received[file] :]
            received[file] += len(data)
            self._delivered[file] += len(rest)
            if rest:
                self._newest = file
                yield rest

    def _check_start(self, file: str, data: bytes) -> None:
        if data.startswith(HISTORY_MARK) and (self._newest or not self._may_start_in_history):
            self._on_gap("the node no longer has the log, and history has only its end")
        elif self._newest and file not in self._delivered:
            self._on_gap("log rotation has removed a file during an outage")
