"""What an item leaves behind besides its results: processes, System V shared memory and packages."""

from __future__ import annotations

import json
import os
import signal
import stat
import sys
import time
from contextlib import suppress

from ..packages.package_reset import RECORD, PackageReset, list_tree
from ..processes import kernel
from ..processes.stopping import descendants

assert sys.platform != "win32"

POLL_SECONDS = 0.005
EXIT_SECONDS = 0.25
"""A helper such as the resource tracker of `multiprocessing` cleans up after its parent has exited."""


def end_descendants() -> None:
    """After `kernel.adopt_orphans`, a process without children has no descendants, in any session."""
    began = time.monotonic()
    while _has_children():
        time.sleep(POLL_SECONDS)
        if time.monotonic() - began < EXIT_SECONDS:
            continue
        has_killed = False
        for pid in descendants(os.getpid()):
            with suppress(OSError):
                os.kill(pid, signal.SIGKILL)
                has_killed = True
        if not has_killed:  # the rest belongs to another user
            return


def _has_children() -> bool:
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return False
    return True


class Segments:
    """The System V shared memory of the task's IPC namespace, unless that is `node_namespace`, or that is unknown."""

    def __init__(self, node_namespace: str) -> None:
        self._table = -1
        with suppress(OSError):
            if node_namespace not in ("", os.readlink("/proc/self/ns/ipc")):
                self._table = os.open("/proc/sysvipc/shm", os.O_RDONLY)

    def remove_all(self) -> None:
        if self._table < 0 or os.pread(self._table, 400, 0).count(b"\n") < 2:
            return
        with open("/proc/sysvipc/shm", "rb") as table:
            for row in table.readlines()[1:]:
                kernel.remove_segment(int(row.split()[1]))


class ChangedPackages:
    """In a copied environment `PackageReset` lists every file, so it runs only after an event from the kernel."""

    def __init__(self, local: str) -> None:
        self._reset = PackageReset(local)
        self._watcher: kernel.DirectoryWatcher | None = None
        with suppress(FileNotFoundError), open(f"{local}/{RECORD}", "rb") as file:
            record = json.load(file)
            self._root = record["environment"]
            if record["written"] == self._root:
                self._watcher = kernel.DirectoryWatcher()
                self._watch()

    def _watch(self) -> None:
        if self._watcher is not None:
            for path, (mode, *_) in list_tree(self._root).items():
                if stat.S_ISDIR(mode):
                    self._watcher.watch(self._root + path)
            self._watcher.take()

    def undo(self) -> None:
        is_untouched = self._watcher is not None and self._watcher.take() == set()
        if not is_untouched and self._reset.restore():
            self._watch()
