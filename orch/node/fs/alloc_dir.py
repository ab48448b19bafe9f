"""The directories of an allocation.

    <data>/alloc/<id>/alloc/{data,logs,tmp}               shared by the allocation's tasks
    <data>/alloc/<id>/<task>/{local,secrets,private,tmp}  one task's; <task> is the working directory

A task may run as any user, so the directories that tasks write to belong to `nobody` and are world-writable. `secrets`
and `private` are closed to other users.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Iterable, Sequence
from functools import cache
from pathlib import Path
from typing import Final, final

from orch.common.platform import handles, users
from orch.node.fs import mounts
from orch.node.fs.confined import Confined, EscapesDirectory
from orch.node.fs.task_overlay import TaskOverlay

OPEN: Final = 0o777
PRIVATE: Final = 0o700
SHARED_DIRECTORIES: Final = ("data", "logs", "tmp")


@cache
def _nobody() -> tuple[int, int]:
    found = users.find("nobody")
    return (found.uid, found.gid) if found else users.current()


@final
class AllocDir:
    """Creates and removes the directories of one allocation. `files` is the safe way to their contents."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.shared = root / "alloc"
        self.logs = self.shared / "logs"
        self.files = Confined(root)
        self._tasks: dict[str, Path] = {}

    def task(self, name: str) -> Path:
        """A task's directory."""
        if name not in self._tasks:
            self._tasks[name] = self.root / name
        return self._tasks[name]

    def build(self, *, closed: bool = False) -> None:
        """Create the shared directories. Idempotent. `closed`: only the agent's user may enter them on the host."""
        if not self.root.parent.exists():
            self.root.parent.mkdir(parents=True, exist_ok=True)
            self.root.parent.chmod(0o711)  # whatever the agent's umask is
        self.root.mkdir(exist_ok=True)
        self.root.chmod(PRIVATE if closed else 0o755)
        for directory in ("", *SHARED_DIRECTORIES):
            _make(f"{self.shared}/{directory}".rstrip("/"), OPEN, _nobody())

    def build_task(self, name: str, owner: tuple[int, int] | None) -> None:
        """Create a task's directories. Idempotent.

        `owner` is the task's user, who alone may enter `secrets` and `private`. None means that the task has its own
        root and its users are unknown; then only the agent's user may enter the task directory on the host,
        until the exec driver opens it to the task's group.
        """
        directory = str(self.task(name))
        _make(directory, OPEN if owner else PRIVATE, _nobody() if owner else users.current())
        _make(f"{directory}/local", OPEN, _nobody())
        _make(f"{directory}/tmp", 0o1777, _nobody())
        for secret in ("secrets", "private"):
            _make(f"{directory}/{secret}", PRIVATE if owner else OPEN, owner or _nobody())

    def inherit(self, predecessor: AllocDir, tasks: Sequence[str]) -> None:
        """Take over the sticky disk of a terminal allocation: the shared `data`, and each task's `local`."""
        for path in ("alloc/data", *(f"{name}/local" for name in tasks)):
            with contextlib.suppress(FileNotFoundError), predecessor.files.parent(path) as (source, name):
                if stat.S_ISDIR(os.lstat(source.at(name), dir_fd=source.fd).st_mode):
                    self.files.remove(path)
                    with self.files.parent(path, create=True) as (target, _):
                        os.rename(source.at(name), target.at(name), src_dir_fd=source.fd, dst_dir_fd=target.fd)

    def keep_secrets_in_memory(self, name: str, size_mb: int) -> None:
        """Mount a tmpfs on a task's `secrets` and `private`, as root on Linux. Idempotent. Raises: OSError."""
        if users.is_root():
            device = self.task(name).stat().st_dev
            for directory in ("secrets", "private"):
                mounts.cover_with_memory(f"{self.task(name)}/{directory}", size_mb, device)

    def forget_secrets(self, tasks: Iterable[str]) -> None:
        """Unmount the tmpfs of each task's `secrets` and `private`, or empty those directories on disk. Idempotent."""
        files = Confined(self.root, follow=False)
        for name in tasks:
            for directory in (f"{name}/secrets", f"{name}/private"):
                mounts.unmount(f"{self.root}/{directory}")
                # The directory may be gone, or replaced by the task. What stays goes with the allocation's directory.
                with contextlib.suppress(OSError, EscapesDirectory), files.directory(directory) as opened:
                    for entry in opened.names():
                        files.remove(f"{directory}/{entry}")

    def destroy(self) -> None:
        """Remove the allocation directory. A volume that is still mounted inside keeps its data."""
        with contextlib.suppress(FileNotFoundError):  # removed concurrently
            names = os.listdir(self.root)  # noqa: PTH208
            for name in names:
                TaskOverlay(self.root / name).remove()
            self.forget_secrets(names)
        Confined(self.root.parent).remove(self.root.name)


def _make(path: str, mode: int, owner: tuple[int, int]) -> None:
    """Create a directory whose parent tasks cannot replace. Plain `os` calls: a task start needs nine directories.

    A task may replace the directory itself with a symlink, so owner and mode are set through a handle.
    """
    with contextlib.suppress(FileExistsError):
        os.mkdir(path, mode)  # noqa: PTH102
    with handles.Handle.directory(path, follow=False) as directory:
        directory.chown(owner)
        directory.chmod(mode)
