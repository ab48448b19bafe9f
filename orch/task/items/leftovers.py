"""What an item leaves behind besides its results: processes, System V shared memory, packages and stray files."""

from __future__ import annotations

import json
import os
import shutil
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
MAX_STRAY_FILES = 10_000
MAX_STRAY_BYTES = 256 << 20
"""The file that crosses this limit is still kept, so that a single large file is named too."""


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


class StrayFiles:
    """Hides the files that no output names from later items.

    The last version of each file returns when the worker ends, so that the node names these files as it does for a run.
    """

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._places: dict[str, str] = {}
        self._size = 0
        self._has_warned = False
        shutil.rmtree(directory, ignore_errors=True)
        os.makedirs(directory, exist_ok=True)

    def hide(self, path: str) -> None:
        """A file beyond the limits stays in place, and the reset deletes that file."""
        with suppress(OSError):
            if path in self._places:
                self._size -= os.lstat(self._places[path]).st_size
                os.unlink(self._places[path])  # ext4 would write a file to disk that replaces another file
            elif len(self._places) >= MAX_STRAY_FILES or self._size >= MAX_STRAY_BYTES:
                if not self._has_warned:
                    print(f"warning: {path!r} and further files that no output names are deleted", file=sys.stderr)
                    self._has_warned = True
                return
            self._size += os.lstat(path).st_size
            os.rename(path, self._places.setdefault(path, f"{self._directory}/{len(self._places)}"))

    def put_back(self) -> None:
        for path, place in self._places.items():
            parent = os.path.dirname(path)
            with suppress(OSError, RecursionError):
                if os.path.realpath(parent) == parent:
                    os.makedirs(parent, exist_ok=True)
                    os.replace(place, path)
