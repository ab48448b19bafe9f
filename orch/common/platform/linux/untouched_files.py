"""Spares a program the `stat` of files that nobody can have changed.

inotify reports no write through a memory map, but each such write needs an earlier open. So a file counts as touched
from its next open, even for reading. A read lease, which the kernel denies while anybody has the file open or mapped
for writing, shows that no earlier open matters. The watch is on the file itself, so it covers new hard links too.
The kernel queues an event before the open returns, so no event is late.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import signal
import stat
import struct
import sys
import weakref
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, final

assert sys.platform == "linux"

LIBC: Final = ctypes.CDLL(None)
TOUCHES: Final = 0x2 | 0x4 | 0x20 | 0x400 | 0x800 | 0x8000_0000
"""IN_MODIFY, IN_ATTRIB, IN_OPEN, IN_DELETE_SELF and IN_MOVE_SELF, with IN_ONESHOT."""
EVENT: Final = struct.Struct("i12x")
"""The watch in `inotify_event`, which has no name for a watch on a file."""
OVERFLOW: Final = -1
LOCAL: Final = frozenset({0xEF53, 0x58465342, 0x9123683E, 0xF2F52010, 0x01021994})
"""ext4, XFS, Btrfs, F2FS and tmpfs. On others, such as NFS and overlays, a file can change without an open here."""
SHARE: Final = 4
"""This process takes at most one in so many of its user's watches, which editors need too."""

_open: Final[weakref.WeakSet[UntouchedFiles]] = weakref.WeakSet()


@final
class UntouchedFiles:
    """Watches those of the paths that it can, if their status `is_expected`. A forked process must not use it.

    The caller has to notice itself when a path leads to another file.
    """

    def __init__(self, paths: Iterable[str], is_expected: Callable[[str, os.stat_result], bool]) -> None:
        self._touched = set(paths)
        self._watched: dict[int, str] = {}
        self._is_local: dict[int, bool] = {}
        """By device."""
        self._is_reading = False
        self._queue: int = LIBC.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        if self._queue < 0:
            return
        weakref.finalize(self, os.close, self._queue)
        room = _watch_limit() // SHARE - sum(len(other._watched) for other in _open)
        _open.add(self)
        for path in tuple(self._touched)[: max(room, 0)]:
            with suppress(OSError):  # such as a link, another user's file, or a file that has a writer
                self._watch(path, is_expected)

    def _watch(self, path: str, is_expected: Callable[[str, os.stat_result], bool]) -> None:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        try:
            watch = LIBC.inotify_add_watch(self._queue, b"/proc/self/fd/%d" % descriptor, ctypes.c_uint32(TOUCHES))
            fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)  # a writer's SIGIO would end this process
            fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_RDLCK)
            fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
            status = os.fstat(descriptor)
            if status.st_dev not in self._is_local:
                self._is_local[status.st_dev] = _file_system(descriptor) in LOCAL
        finally:
            os.close(descriptor)
        is_plain = stat.S_ISREG(status.st_mode) and self._is_local[status.st_dev]
        if watch >= 0 and is_plain and is_expected(path, status):
            self._watched[watch] = path
            self._touched.remove(path)

    def touched(self) -> set[str]:
        """The paths whose status may differ from the expected."""
        has_lost_events, self._is_reading = self._is_reading, True  # an interrupt may have ended the last read
        with suppress(BlockingIOError):
            while self._watched:
                for (watch,) in EVENT.iter_unpack(os.read(self._queue, 4096 * EVENT.size)):
                    has_lost_events |= watch == OVERFLOW
                    if watch in self._watched:
                        self._touched.add(self._watched[watch])
                        del self._watched[watch]
        if has_lost_events:
            self._touched.update(self._watched.values())
            self._watched.clear()
        self._is_reading = False
        return self._touched


def _watch_limit() -> int:
    with suppress(OSError):
        return int(Path("/proc/sys/fs/inotify/max_user_watches").read_bytes())
    return 0


def _file_system(descriptor: int) -> int:
    """`f_type` of `struct statfs`; 0 after a failure."""
    result = (ctypes.c_ulong * 32)()
    LIBC.fstatfs(descriptor, result)
    return int(result[0])
