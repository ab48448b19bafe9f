"""How much each allocation was seen to add to a shared directory. Linux only."""

# ruff: noqa: E402

from __future__ import annotations

import os
import sys
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple, final

assert sys.platform == "linux"

from orch.common.platform.linux.file_writes import MountWatch, WrittenFile, describe, mount_namespace, open_for_writing
from orch.node.fs.disk_space import MAX_FILES, Access, Use


class _File(NamedTuple):
    size: int
    writer: Access


@final
class ObservedWrites:
    """Measures how much each allocation adds to a shared directory.

    The evidence is a write through a task's own mount, or the growth of a file that only its allocation has open.

    The first kind needs fanotify, and so root. The second kind covers memory-mapped files, and tasks without mounts.
    """

    def __init__(self) -> None:
        self._watch = MountWatch()
        self._mounts: dict[int, Access] = {}
        self._added: dict[Access, Use] = {}
        self._files: dict[tuple[int, int], _File] = {}
        self._since = time.time_ns()

    def poll(self, processes: Mapping[Access, Sequence[int]]) -> Mapping[Access, Use]:
        """What each allocation has added since the first poll that named its processes."""
        if len(self._files) > MAX_FILES:
            self._files.clear()
            self._since = time.time_ns()
        for file in self._watch.take():
            if access := self._mounts.get(file.mount_id):
                self._charge(access, file)
        self._watch_mounts(processes)
        self._check_open_files(processes)
        self._added = {access: use for access, use in self._added.items() if access in processes}
        return self._added

    def _watch_mounts(self, processes: Mapping[Access, Sequence[int]]) -> None:
        self._mounts = {}
        for access, pids in processes.items():
            namespaces = {mount_namespace(os.getpid())}
            for pid in pids:
                with suppress(OSError):  # the process has exited
                    if (namespace := mount_namespace(pid)) not in namespaces:
                        self._mounts |= dict.fromkeys(self._watch.add(pid, access.directory), access)
                        namespaces.add(namespace)

    def _check_open_files(self, processes: Mapping[Access, Sequence[int]]) -> None:
        holders: defaultdict[tuple[int, int], dict[Access, WrittenFile]] = defaultdict(dict)
        for access, pids in processes.items():
            for link, mount_id in (found for pid in pids for found in open_for_writing(pid)):
                with suppress(OSError):
                    if self._mounts.get(mount_id) == access or link.readlink().is_relative_to(access.directory):
                        file = describe(link)
                        holders[_identity(file)][access] = file
        for identity, files in holders.items():
            access, file = files.popitem()
            if not files and self._files.setdefault(identity, _File(_size(file), access)).writer == access:
                self._charge(access, file)

    def _charge(self, access: Access, file: WrittenFile) -> None:
        """An older file's first sighting only gives its size. A deleted file adds nothing to the directory."""
        if not file.status.st_nlink:
            return
        total = self._added.get(access, Use())
        if known := self._files.get(_identity(file)):
            self._added[access] = Use(total.bytes + _size(file) - known.size, total.inodes)
        elif file.created >= self._since:
            self._added[access] = Use(total.bytes + _size(file), total.inodes + 1)
        self._files[_identity(file)] = _File(_size(file), access)


def _identity(file: WrittenFile) -> tuple[int, int]:
    return file.status.st_ino, file.created


def _size(file: WrittenFile) -> int:
    return file.status.st_blocks * 512
