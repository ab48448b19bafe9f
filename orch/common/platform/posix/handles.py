"""File access relative to an open directory, so that a symlink which a task puts in a path is never followed."""

# Plain `os` calls on purpose: pathlib would cost memory in every supervisor.
# ruff: noqa: E402, PTH208

from __future__ import annotations

import errno
import os
import socket
import stat
import sys
from typing import Final, Self

assert sys.platform != "win32"

from orch.common.platform.posix import sockets
from orch.common.platform.types import Owner

DIRECTORY: Final = os.O_RDONLY | os.O_DIRECTORY
HARMLESS: Final = os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY
"""Without O_NONBLOCK, opening a FIFO that a task created would block."""


class Handle:
    """A file of any kind that was looked up without side effects. Every method may raise OSError.

    A directory's entries are addressed as `os.unlink(handle.at(name), dir_fd=handle.fd)`. A directory is held by its
    descriptor. Any other file is held by its parent's descriptor and its name, and checked to be the same when opened.
    """

    def __init__(self, fd: int, root: str, entry: tuple[str, os.stat_result] | None = None) -> None:
        self.fd = fd
        self._root = root
        self._entry = entry

    @classmethod
    def directory(cls, path: str, *, follow: bool = True) -> Self:
        """A directory whose parents no task can replace. Without `follow`, a symlink at `path` itself is an error."""
        return cls(os.open(path, DIRECTORY | (0 if follow else os.O_NOFOLLOW)), path)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Release the file."""
        os.close(self.fd)

    # --- the file itself ---------------------------------------------------------------------------------------

    def stat(self) -> os.stat_result:
        """The status of the file; of a symlink itself."""
        return self._entry[1] if self._entry else os.fstat(self.fd)

    def link_target(self) -> str | None:
        """Where a symlink points, with `/` as separator; None for any other file."""
        if self._entry and stat.S_ISLNK(self._entry[1].st_mode):
            return os.readlink(self._entry[0], dir_fd=self.fd)
        return None

    def reopen(self, flags: int) -> int:
        """A descriptor for reading or writing this file; the caller closes the descriptor."""
        if self._entry is None:
            return os.open(".", flags, dir_fd=self.fd)
        name, found = self._entry
        descriptor = self.open(name, flags)
        if not os.path.samestat(found, os.fstat(descriptor)):
            os.close(descriptor)
            raise FileNotFoundError(errno.ENOENT, "the file was replaced", name)
        return descriptor

    def chmod(self, mode: int) -> None:
        """Change the file's permissions."""
        if self._entry is None:
            os.fchmod(self.fd, mode)
            return
        try:
            os.chmod(self._entry[0], mode, dir_fd=self.fd, follow_symlinks=False)
        except NotImplementedError, ValueError:  # a symlink has taken the file's place
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), self._entry[0]) from None

    def chown(self, owner: Owner) -> None:
        """Change a directory's owner, if this process is root."""
        if os.getuid() == 0:
            os.chown(".", *owner, dir_fd=self.fd)

    # --- the entries of a directory ----------------------------------------------------------------------------

    def at(self, name: str) -> str:
        """The path of an entry, for an `os` function that is also given `dir_fd=self.fd`."""
        return name

    def child(self, name: str) -> Self:
        """An entry, which is not followed if it is a symlink."""
        found = os.lstat(name, dir_fd=self.fd)
        if stat.S_ISDIR(found.st_mode):
            return self.subdirectory(name)
        return type(self)(os.dup(self.fd), self._root, (name, found))

    def subdirectory(self, name: str) -> Self:
        """An entry that is a directory. Raises: NotADirectoryError, also for a symlink."""
        try:
            return type(self)(os.open(name, DIRECTORY | os.O_NOFOLLOW, dir_fd=self.fd), self._root)
        except OSError as error:
            if error.errno == errno.ELOOP:
                raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), name) from None
            raise

    def status(self, name: str) -> os.stat_result:
        """The status of an entry, which is not followed if it is a link."""
        return os.lstat(name, dir_fd=self.fd)

    def names(self) -> list[str]:
        """The names of all entries."""
        descriptor = os.open(".", DIRECTORY, dir_fd=self.fd)
        try:
            return os.listdir(descriptor)
        finally:
            os.close(descriptor)

    def open(self, name: str, flags: int, mode: int = 0o600) -> int:
        """`os.open` of an entry, for binary data. A symlink is an error, and a FIFO does not block."""
        return os.open(name, flags | HARMLESS, mode, dir_fd=self.fd)

    def listen(self, name: str) -> socket.socket:
        """Listen on a local socket that replaces an entry.

        A socket can only be bound by path, so it is bound where the path is safe, and then moved here.
        """
        draft = f"{self._root}/.{os.urandom(8).hex()}"
        listener = sockets.listen(draft)
        try:
            os.rename(draft, name, dst_dir_fd=self.fd)
        except OSError:
            listener.close()
            os.unlink(draft)  # noqa: PTH108
            raise
        return listener
