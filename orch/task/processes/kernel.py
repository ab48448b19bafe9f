"""The calls of Linux that the standard library lacks. Each call fails on other systems, and without `ctypes`."""

from __future__ import annotations

import os
import struct
import sys
from contextlib import suppress

from ..readiness import is_ready

PR_SET_CHILD_SUBREAPER = 36
IPC_RMID = 0
IN_CHANGES = 0xFCE
"""Every event of inotify but an open, a read, and a close without write access."""
IN_ATTRIB = 0x4
IN_IGNORED = 0x8000
IN_ONLYDIR = 0x1000000
IN_DONT_FOLLOW = 0x2000000
MAX_FILE_WATCHES = 500
"""All processes of a user share a limit of watches."""
EVENT = struct.Struct("iIII")
"""The watch, the mask, a cookie, and the length of the name that follows."""

_libc: object = None
if sys.platform == "linux":
    with suppress(ImportError, OSError):
        import ctypes

        _libc = ctypes.CDLL(None)


def _call(name: str, *arguments: int | bytes | None) -> int:
    """Negative after a failure."""
    return -1 if _libc is None else int(getattr(_libc, name)(*arguments))


def adopt_orphans() -> None:
    """From now on, a descendant whose parent exits becomes a child of this process."""
    _call("prctl", PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def remove_segment(segment: int) -> None:
    """Of System V shared memory."""
    _call("shmctl", segment, IPC_RMID, None)


def mount_points() -> set[str]:
    """Unlike a comparison of devices, this also finds a bind mount within a file system."""
    with suppress(FileNotFoundError), open("/proc/self/mountinfo", "rb") as file:
        return {os.fsdecode(line.split(b" ")[4].decode("unicode_escape").encode("latin-1")) for line in file}
    return set()


class DirectoryWatcher:
    """Learns from inotify which directories have changed."""

    def __init__(self) -> None:
        self._descriptor = _call("inotify_init")
        self._paths: dict[int, str] = {}
        if self._descriptor >= 0:
            os.set_inheritable(self._descriptor, False)

    def watch(self, directory: str) -> None:
        if self._descriptor < 0:
            return
        mask = IN_CHANGES | IN_ONLYDIR | IN_DONT_FOLLOW
        watch = _call("inotify_add_watch", self._descriptor, os.fsencode(directory), mask)
        if watch >= 0:
            self._paths[watch] = directory
            return
        os.close(self._descriptor)  # the user's limit is reached
        self._descriptor = -1

    def watch_links(self, file: str) -> None:
        """Count a new hard link to the file as an event in the file's directory, while there are few watches."""
        if self._descriptor >= 0 and len(self._paths) < MAX_FILE_WATCHES:
            watch = _call("inotify_add_watch", self._descriptor, os.fsencode(file), IN_ATTRIB | IN_DONT_FOLLOW)
            if watch >= 0:
                self._paths[watch] = file.rpartition("/")[0]

    def wait(self, seconds: float) -> None:
        """Return when there is an event to take or the time has passed; without inotify, at once."""
        if self._descriptor >= 0:
            is_ready(self._descriptor, seconds)

    def close(self) -> None:
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def take(self) -> set[str] | None:
        """The directories with events since the last call; None if any directory may have changed."""
        if self._descriptor < 0:
            return None
        changed = set()
        has_overflowed = False
        while is_ready(self._descriptor, 0):
            events = os.read(self._descriptor, 1 << 16)
            offset = 0
            while offset < len(events):
                watch, mask, _, length = EVENT.unpack_from(events, offset)
                offset += EVENT.size + length
                if watch not in self._paths:
                    has_overflowed = True
                elif mask & IN_IGNORED:
                    changed.add(self._paths.pop(watch))
                else:
                    changed.add(self._paths[watch])
        return None if has_overflowed else changed
