"""Deadlines for the paths that an operator or a job names. Any such path may be on a mount that never responds.

A system call on such a mount cannot be interrupted, so the call runs in a thread that the caller can leave behind.
A path has one such thread at a time, however many callers there are.

A deadline counts only the time that the thread waits for the file system. On a host that is short of CPU time, or
that was suspended, a deadline passes later.
"""

from __future__ import annotations

import errno
import os
import shutil
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, final

from orch.common.limits.prepare_lock import give_way
from orch.common.limits.threads import release_seat
from orch.common.platform import LINUX

DEADLINE: Final = 5.0
TICK: Final = 0.1
"""Seconds between two checks of a thread. After the first, the caller releases what it shares with other work."""
RECENT: Final = 1.0
"""Seconds for which `probe_unless_recent` trusts a response."""


class PathHangs(OSError):
    """The file system of `filename` does not respond."""

    def __init__(self, path: str) -> None:
        super().__init__(errno.ETIMEDOUT, f"the file system of {path} does not respond", path)

    def __str__(self) -> str:
        return str(self.strerror)


@final
class _Call:
    def __init__(self, path: str, work: Callable[[], Any], progress: Callable[[], object]) -> None:
        self.result: Future[Any] = Future()
        self.thread = threading.Thread(target=self._execute, args=(work,), name="path", daemon=True)
        self._path = path
        self._progress = progress
        self._is_done = threading.Event()
        self._is_hung = False

    def _execute(self, work: Callable[[], Any]) -> None:
        try:
            self.result.set_result(work())
        except BaseException as error:
            self.result.set_exception(error)
        self.finish()

    def finish(self) -> None:
        del _calls[self._path]
        self._is_done.set()

    def wait(self, seconds: float) -> None:
        waited, seen = 0.0, None
        while not self._is_done.wait(0 if self._is_hung else TICK):
            give_way()
            release_seat()
            if self._is_hung or waited >= seconds:
                self._is_hung = True
                raise PathHangs(self._path)
            if (progress := self._progress()) != seen:
                waited, seen = 0.0, progress
            elif not _waits_for_cpu(self.thread):
                waited += TICK


_calls: Final[dict[str, _Call]] = {}
_responded: Final[dict[str, float]] = {}


def _waits_for_cpu(thread: threading.Thread) -> bool:
    """Only Linux tells. Elsewhere a busy CPU delays the caller's ticks as much as the thread."""
    if not LINUX:
        return thread.native_id is None
    try:
        status = Path(f"/proc/self/task/{thread.native_id}/stat").read_bytes()
    except OSError:
        return thread.native_id is None
    return status.rpartition(b") ")[2].startswith(b"R")


def within_deadline[T](
    path: str | Path, work: Callable[[], T], *, seconds: float = 0.0, progress: Callable[[], object] = lambda: None
) -> T:
    """Do `work`, which touches `path`. The deadline starts again whenever the value of `progress` changes.

    Raises: what `work` raises, or PathHangs. That comes at once while an earlier call for the path still hangs.
    """
    name = os.fspath(path)
    own = _Call(name, work, progress)
    while (earlier := _calls.setdefault(name, own)) is not own:
        earlier.wait(seconds or DEADLINE)
    try:
        own.thread.start()
    except RuntimeError:  # the host is out of process IDs, and the work may be what frees some
        own.finish()
        return work()
    own.wait(seconds or DEADLINE)
    result: T = own.result.result()
    return result


def probe(path: str | Path) -> None:
    """Check that a path's file system responds, whether or not the path exists. Raises: PathHangs."""

    def touch() -> None:
        with suppress(OSError, ValueError):
            Path(path).stat()
            shutil.disk_usage(path)  # a network file system may answer `stat` from its cache

    within_deadline(path, touch)


def probe_unless_recent(path: str) -> None:
    """`probe`, for a path that most task starts use."""
    now = time.monotonic()
    if now >= _responded.get(path, 0.0):
        probe(path)
        for other, until in _responded.copy().items():
            if until < now:
                _responded.pop(other, None)
        _responded[path] = now + RECENT


def responds(path: str | Path) -> bool:
    """The result of `probe_unless_recent`."""
    try:
        probe_unless_recent(os.fspath(path))
    except PathHangs:
        return False
    return True


def which(command: str, path: str | None = None) -> str | None:
    """`shutil.which`. Raises: PathHangs for a directory that comes before the program's directory."""
    if os.path.dirname(command):  # noqa: PTH120  # a Path drops the "./"
        probe_unless_recent(command)
        return shutil.which(command)
    for directory in os.get_exec_path() if path is None else filter(None, path.split(os.pathsep)):
        probe_unless_recent(directory)
        if found := shutil.which(command, path=directory or os.curdir):
            return found
    return None
