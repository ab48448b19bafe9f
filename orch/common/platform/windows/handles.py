"""File access inside a directory, without following a symlink or junction that a task puts in a path.

Python cannot address a file relative to a descriptor on Windows, so entries are addressed by path. The path stays
valid because a directory is held open without permission to delete it, which stops others from renaming or replacing
the directory and its parents. An empty directory can still be turned into a junction in place, so the real location of
every opened file is checked as well.
"""

# Plain `os` calls on purpose: pathlib would cost memory in every supervisor.
# ruff: noqa: E402, PTH100, PTH101, PTH115, PTH208

from __future__ import annotations

import ctypes
import errno
import msvcrt
import os
import socket
import stat
import sys
from typing import Final, Self

assert sys.platform == "win32"

from orch.common.platform.types import Owner
from orch.common.platform.windows import api
from orch.common.platform.windows.disk import DIRECTORIES_TOO, SHARE_READ_WRITE, open_with

LITERAL: Final = "\\\\?\\"
"""With this prefix a path may be long, and a name such as `nul` is no device."""
LITERAL_SHARE: Final = f"{LITERAL}UNC\\"
NO_FOLLOW: Final = 0x00200000
"""FILE_FLAG_OPEN_REPARSE_POINT."""
NAME_SURROGATE: Final = 0x20000000
"""Set in the tag of every reparse point that stands for another file; not in those of deduplicated or cloud files."""
NO_ATTRIBUTES: Final = 0xFFFFFFFF
DEVICE_PATH: Final = 0x2
MAX_PATH: Final = 32768
FORBIDDEN: Final = frozenset('\\/:*?"<>|')
"""A backslash would start another component, and a colon names a drive or an alternate data stream."""


class Handle:
    """A file of any kind that was looked up without side effects. Every method may raise OSError.

    A directory is held open. Any other file is held by its open parent, and checked to be the same when opened.
    """

    fd: Final[int | None] = None

    def __init__(self, held: int, path: str, entry: tuple[str, os.stat_result] | None = None) -> None:
        self._held = held
        self._path = path
        self._entry = entry

    @classmethod
    def directory(cls, path: str, *, follow: bool = True) -> Self:
        """A directory whose parents no task can replace. Without `follow`, a link at `path` itself is an error."""
        path = os.path.abspath(path)
        if not path.startswith(LITERAL):
            path = LITERAL_SHARE + path[2:] if path.startswith("\\\\") else LITERAL + path
        options = DIRECTORIES_TOO | (0 if follow else NO_FOLLOW)
        held = open_with(path, os.O_RDONLY, options=options, share=SHARE_READ_WRITE)
        try:
            if not stat.S_ISDIR((os.fstat(held) if follow else _status(path)).st_mode):
                raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), path)
        except OSError:
            os.close(held)
            raise
        return cls(held, path.rstrip("\\"))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Release the file."""
        os.close(self._held)

    # --- the file itself ---------------------------------------------------------------------------------------

    def stat(self) -> os.stat_result:
        """The status of the file; of a link itself. A junction counts as a symlink."""
        return self._entry[1] if self._entry else os.fstat(self._held)

    def link_target(self) -> str | None:
        """Where a symlink or junction points, with `/` as separator; None for any other file."""
        if not self._entry or not stat.S_ISLNK(self._entry[1].st_mode):
            return None
        try:
            target = os.readlink(self.at(self._entry[0]))
        except OSError, ValueError:
            raise OSError(errno.ELOOP, "a kind of link that cannot be followed", self._entry[0]) from None
        return target.replace(LITERAL_SHARE, "\\\\").removeprefix(LITERAL).replace("\\", "/")

    def reopen(self, flags: int) -> int:
        """A descriptor for reading or writing this file; the caller closes the descriptor."""
        if self._entry is None:
            return os.dup(self._held)
        name, found = self._entry
        descriptor = self.open(name, flags)
        if not os.path.samestat(found, os.fstat(descriptor)):
            os.close(descriptor)
            raise FileNotFoundError(errno.ENOENT, "the file was replaced", name)
        return descriptor

    def chmod(self, mode: int) -> None:
        """Clear the read-only attribute if `mode` lets the owner write. Permissions come from the directory."""
        found = self.stat().st_mode
        if mode & ~found & stat.S_IWUSR and not stat.S_ISLNK(found):
            os.chmod(self.at(self._entry[0]) if self._entry else self._path, stat.S_IWRITE)

    def chown(self, owner: Owner) -> None:
        """Nothing to do: the agent and its tasks are one user."""

    # --- the entries of a directory ----------------------------------------------------------------------------

    def at(self, name: str) -> str:
        """The path of an entry. Windows drops a final dot or space, so `secrets.` could pass for another name."""
        if not name or name.endswith((".", " ")) or FORBIDDEN.intersection(name):
            raise OSError(errno.EINVAL, "not a valid file name on Windows", name)
        return f"{self._path}\\{name}"

    def child(self, name: str) -> Self:
        """An entry, which is not followed if it is a link."""
        found = _status(self.at(name))
        if stat.S_ISDIR(found.st_mode):
            return self.subdirectory(name)
        return type(self)(os.dup(self._held), self._path, (name, found))

    def subdirectory(self, name: str) -> Self:
        """An entry that is a directory. Raises: NotADirectoryError, also for a link."""
        found = self.directory(self.at(name), follow=False)
        self._check_inside(found._held, name)
        return found

    def status(self, name: str) -> os.stat_result:
        """The status of an entry, which is not followed if it is a link."""
        return _status(self.at(name))

    def names(self) -> list[str]:
        """The names of all entries."""
        return os.listdir(f"{self._path}\\")

    def open(self, name: str, flags: int, mode: int = 0o600) -> int:
        """`os.open` of an entry, for binary data. A link is an error."""
        path = self.at(name)
        descriptor = open_with(path, flags & ~os.O_TRUNC, options=NO_FOLLOW)
        if os.fstat(descriptor).st_file_attributes & stat.FILE_ATTRIBUTE_REPARSE_POINT:
            os.close(descriptor)
            if stat.S_ISLNK(_status(path).st_mode):
                raise OSError(errno.ELOOP, "the file is a link", name)
            descriptor = open_with(path, flags & ~(os.O_TRUNC | os.O_CREAT))  # a filter driver has the data
        self._check_inside(descriptor, name)
        if flags & os.O_TRUNC:
            os.ftruncate(descriptor, 0)
        return descriptor

    def listen(self, name: str) -> socket.socket:
        """Raises: OSError, because no program of a task could connect."""
        raise OSError(errno.ENOTSUP, "Unix sockets are not supported on Windows", name)

    def _check_inside(self, descriptor: int, name: str) -> None:
        """Raises: OSError, and closes the descriptor, unless the open file is an entry of this directory."""
        location = _location(descriptor)
        if not location or location.rpartition("\\")[0] != _location(self._held).rstrip("\\"):
            os.close(descriptor)
            raise FileNotFoundError(errno.ENOENT, "the file was moved or replaced", name)


def _status(path: str) -> os.stat_result:
    """`os.lstat`, with every kind of link reported as a symlink."""
    found = os.lstat(path)
    attributes = api.GetFileAttributes(path)
    is_reparse_point = attributes != NO_ATTRIBUTES and attributes & stat.FILE_ATTRIBUTE_REPARSE_POINT
    if found.st_reparse_tag & NAME_SURROGATE or (is_reparse_point and not found.st_reparse_tag):
        times = {name: getattr(found, name) for name in ("st_atime_ns", "st_mtime_ns", "st_ctime_ns")}
        return os.stat_result((stat.S_IFLNK | 0o777, *found[1:]), times)
    return found


def _location(descriptor: int) -> str:
    """The real path of an open file; empty if it has none."""
    buffer = ctypes.create_unicode_buffer(MAX_PATH)
    api.GetFinalPathNameByHandle(msvcrt.get_osfhandle(descriptor), buffer, MAX_PATH, DEVICE_PATH)
    return buffer.value.casefold()
