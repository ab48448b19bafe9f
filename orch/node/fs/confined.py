"""File access inside a directory whose contents a task controls.

The agent runs as root, and a task can replace any component of a path with a symlink at any moment. `Confined`
therefore never gives the kernel a path of several components. It opens each component relative to the handle of
its parent without following a symlink, expands symlinks itself, and resolves `..` from its own stack of handles.
"""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import socket
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Final, NamedTuple, final

from orch.common.platform import WINDOWS, handles, users
from orch.common.platform.types import Owner as Owner
from orch.common.platform.types import StrPath as StrPath
from orch.model.errors import OrchError

MAX_LINKS: Final = 40
MAX_DEPTH: Final = 64
"""Directories that `remove` keeps open at once."""
MAX_READ: Final = 64 * 1024 * 1024
"""Default limit of `read_bytes`: a task can create a file that is larger than the node's memory."""
_NEW: Final = os.O_WRONLY | os.O_CREAT | os.O_EXCL
_CANNOT_REPLACE: Final = PermissionError if WINDOWS else IsADirectoryError

Entry = tuple[handles.Handle, str]
"""A directory, and a name in it."""


class EscapesDirectory(OrchError):
    """A path leads out of the allocation directory."""

    def __init__(self, message: str = "the path leads outside the allocation directory") -> None:
        super().__init__(message)


class Opened(NamedTuple):
    """A file's handle, and its real location as components relative to the root."""

    handle: handles.Handle
    parts: tuple[str, ...]


@final
class Confined:
    """The files below `root`, a directory that tasks cannot replace: an allocation's or a task's directory.

    Paths are relative to the root, or absolute paths below the root. Symlinks that stay below the root are followed,
    unless `follow` is false: then any symlink is an error, which suits secrets.
    Methods raise EscapesDirectory or OSError.
    """

    def __init__(self, root: StrPath, *, follow: bool = True) -> None:
        self.root = _slashed(root).rstrip("/")
        self._follow = follow

    @contextlib.contextmanager
    def open(self, path: StrPath) -> Iterator[Opened]:
        """Any kind of file, opened without side effects: a FIFO does not block and a device is not touched."""
        found = self._walk(self._split(path), path, create=False)
        try:
            yield found
        finally:
            found.handle.close()

    def directory(self, path: StrPath, *, create: bool = False, owner: Owner | None = None) -> handles.Handle:
        """A directory; the caller closes the handle. `create` adds the missing directories, owned by `owner`."""
        return self._walk([*self._split(path), "."], path, create=create, owner=owner).handle

    @contextlib.contextmanager
    def parent(self, path: StrPath, *, create: bool = False, owner: Owner | None = None) -> Iterator[Entry]:
        """The directory that contains `path`, and the last component, which is not followed."""
        parts = [part for part in self._split(path) if part not in ("", ".")]
        if not parts or parts[-1] == "..":
            raise EscapesDirectory
        with self.directory("/".join(parts[:-1]), create=create, owner=owner) as directory:
            yield directory, parts[-1]

    def stat(self, path: StrPath) -> os.stat_result:
        """The status of the file that `path` leads to."""
        with self.open(path) as found:
            return found.handle.stat()

    def is_file(self, path: StrPath) -> bool:
        """Whether `path` leads to a regular file below the root. Never raises."""
        try:
            return stat.S_ISREG(self.stat(path).st_mode)
        except OSError, EscapesDirectory:
            return False

    def open_regular(self, path: StrPath) -> int:
        """A read-only descriptor of a regular file; the caller closes the descriptor."""
        with self.open(path) as found:
            if not stat.S_ISREG(found.handle.stat().st_mode):
                raise OSError(errno.EINVAL, "not a regular file", os.fspath(path))
            return found.handle.reopen(os.O_RDONLY)

    def read_bytes(self, path: StrPath, limit: int = MAX_READ) -> bytes:
        """The content of a regular file of at most `limit` bytes."""
        with open(self.open_regular(path), "rb") as file:
            size = os.fstat(file.fileno()).st_size
            if size > limit:
                raise OSError(errno.EFBIG, f"the file is larger than {limit >> 20} MiB", os.fspath(path))
            return file.read(size)

    def write(self, path: StrPath, data: str | bytes, *, mode: int = 0o644, owner: Owner | None = None) -> None:
        """Create or replace a file atomically, with its parent directories. A symlink at `path` is replaced."""
        with self.parent(path, create=True) as (directory, name), _draft(directory, name) as file:
            file.write(data.encode() if isinstance(data, str) else data)
            file.flush()
            users.give(file.fileno(), owner)
            users.set_mode(file.fileno(), mode)

    def chmod(self, path: StrPath, mode: int) -> None:
        """Change the mode of the file that `path` leads to."""
        with self.open(path) as found:
            found.handle.chmod(mode)

    def listen(self, path: StrPath) -> socket.socket:
        """Listen on a socket that replaces `path`. Whoever can enter its directory can connect."""
        with self.parent(path) as (directory, name):
            listener = directory.listen(name)
        try:
            self.chmod(path, 0o666)
        except OSError, EscapesDirectory:
            listener.close()
            raise
        return listener

    def move_in(self, source: StrPath, path: StrPath) -> None:
        """Move a file or tree that no task can reach to `path`; across file systems it is copied.

        A directory is merged into an existing directory; anything else at the destination is replaced.
        """
        is_directory = stat.S_ISDIR(os.lstat(source).st_mode)
        if is_directory and not any(part not in ("", ".") for part in self._split(path)):
            with self.directory("") as directory:
                _merge(os.fspath(source), directory)
            return
        with self.parent(path, create=True) as (directory, name):
            _move(os.fspath(source), directory, name)

    def remove(self, path: StrPath) -> None:
        """Remove a file, symlink or tree if there is one. Mount points, and whatever cannot be removed, stay."""
        with contextlib.suppress(FileNotFoundError, NotADirectoryError), self.parent(path) as (directory, name):
            _remove(directory, name)

    def _split(self, path: StrPath) -> list[str]:
        text = _slashed(path)
        if "\0" in text:
            raise OSError(errno.EINVAL, "the path contains a NUL character", text)
        if not _is_absolute(text):
            return text.split("/")
        if not f"{text}/".startswith(f"{self.root}/"):
            real = _slashed(os.path.realpath(self.root))
            if not f"{text}/".startswith(f"{real}/"):
                raise EscapesDirectory
            return text.removeprefix(real).split("/")
        return text.removeprefix(self.root).split("/")

    def _walk(self, parts: list[str], path: StrPath, *, create: bool, owner: Owner | None = None) -> Opened:
        stack = [handles.Handle.directory(self.root or "/")]
        names: list[str] = []
        waiting, links = parts[::-1], 0

        def go_up(levels: int) -> None:
            if levels > len(names):
                raise EscapesDirectory
            for _ in range(levels):
                stack.pop().close()
                names.pop()

        try:
            while waiting:
                name = waiting.pop()
                if name in ("", ".", ".."):
                    go_up(int(name == ".."))
                    continue
                stack.append(_step(stack[-1], name, create=create, owner=owner))
                names.append(name)
                if stat.S_ISDIR(stack[-1].stat().st_mode):
                    continue
                if (target := stack[-1].link_target()) is not None:
                    if not self._follow:
                        raise EscapesDirectory(f"{'/'.join(names)} is a symlink, which is not allowed in this path")
                    if (links := links + 1) > MAX_LINKS:
                        raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
                    go_up(len(names) if _is_absolute(target) else 1)
                    waiting += self._split(target)[::-1]
                elif waiting:
                    raise OSError(errno.ENOTDIR, os.strerror(errno.ENOTDIR))
            return Opened(stack.pop(), tuple(names))
        except OSError as error:
            raise OSError(error.errno, error.strerror, os.fspath(path)) from None
        finally:
            for handle in stack:
                handle.close()


def _slashed(path: StrPath) -> str:
    return os.fspath(path).replace(os.sep, "/")


def _is_absolute(path: str) -> bool:
    return path.startswith("/") or bool(os.path.splitdrive(path)[0])


def _step(directory: handles.Handle, name: str, *, create: bool, owner: Owner | None) -> handles.Handle:
    try:
        return directory.child(name)
    except FileNotFoundError:
        if not create:
            raise
    with contextlib.suppress(FileExistsError):
        os.mkdir(directory.at(name), 0o755, dir_fd=directory.fd)
        with directory.subdirectory(name) as made:
            made.chmod(0o755)  # whatever the agent's umask is
            if owner is not None:
                made.chown(owner)
    return directory.child(name)


@contextlib.contextmanager
def _draft(directory: handles.Handle, name: str) -> Iterator[IO[bytes]]:
    """A new file that replaces the entry `name` once the block has succeeded."""
    draft = f".{name[:100]}.{os.urandom(4).hex()}"
    descriptor = directory.open(draft, _NEW)
    try:
        with open(descriptor, "wb") as file:
            yield file
        os.replace(directory.at(draft), directory.at(name), src_dir_fd=directory.fd, dst_dir_fd=directory.fd)
    except OSError:
        with contextlib.suppress(OSError):
            os.unlink(directory.at(draft), dir_fd=directory.fd)
        raise


def _move(source: str, directory: handles.Handle, name: str) -> None:
    found = os.lstat(source)
    if stat.S_ISDIR(found.st_mode):
        existing = None
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            existing = directory.subdirectory(name)
        if existing is not None:
            with existing:
                _merge(source, existing)
            return
        _remove(directory, name)
    try:
        os.replace(source, directory.at(name), dst_dir_fd=directory.fd)
    except _CANNOT_REPLACE:
        _remove(directory, name)
        os.replace(source, directory.at(name), dst_dir_fd=directory.fd)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        _copy(source, found, directory, name)


def _copy(source: str, found: os.stat_result, directory: handles.Handle, name: str) -> None:
    owner, mode = (found.st_uid, found.st_gid), stat.S_IMODE(found.st_mode)
    _remove(directory, name)
    if stat.S_ISLNK(found.st_mode):
        os.symlink(Path(source).readlink(), directory.at(name), dir_fd=directory.fd)
        return
    if stat.S_ISDIR(found.st_mode):
        os.mkdir(directory.at(name), 0o700, dir_fd=directory.fd)
        with directory.subdirectory(name) as made:
            _merge(source, made)
            made.chown(owner)
            made.chmod(mode)
    elif stat.S_ISREG(found.st_mode):
        with _draft(directory, name) as file, open(source, "rb") as original:
            shutil.copyfileobj(original, file)
            file.flush()
            users.give(file.fileno(), owner)
            users.set_mode(file.fileno(), mode)
    else:
        return
    set_times(directory, name, found.st_atime_ns, found.st_mtime_ns)


def set_times(directory: handles.Handle, name: str, accessed_ns: int, modified_ns: int) -> None:
    """Set the times of a directory's entry."""
    os.utime(directory.at(name), ns=(accessed_ns, modified_ns), dir_fd=directory.fd, follow_symlinks=WINDOWS)


def _merge(source: str, directory: handles.Handle) -> None:
    for name in os.listdir(source):  # noqa: PTH208
        _move(f"{source}/{name}", directory, name)


def _remove(directory: handles.Handle, name: str) -> None:
    """Subtrees deeper than MAX_DEPTH are first renamed to the top, so that depth costs no stack or descriptors."""
    waiting = [name]

    def remove(parent: handles.Handle, entry: str, depth: int) -> None:
        path = parent.at(entry)
        try:
            os.rmdir(path, dir_fd=parent.fd)  # fails with EBUSY on a mount point, which is then left alone
        except NotADirectoryError:
            if WINDOWS:  # it removes no read-only file
                with parent.child(entry) as file:
                    file.chmod(0o600)
            os.unlink(path, dir_fd=parent.fd)
        except OSError as error:
            if error.errno != errno.ENOTEMPTY:
                raise
            if depth == MAX_DEPTH:
                waiting.append(f".remove-{os.urandom(8).hex()}")
                os.rename(path, directory.at(waiting[-1]), src_dir_fd=parent.fd, dst_dir_fd=directory.fd)
                return
            with parent.subdirectory(entry) as inner:
                if not users.is_root():
                    inner.chmod(0o700)  # tools such as `go mod` leave read-only directories
                for child in inner.names():
                    with contextlib.suppress(OSError):
                        remove(inner, child, depth + 1)
            os.rmdir(path, dir_fd=parent.fd)

    while waiting:
        with contextlib.suppress(OSError):
            remove(directory, waiting.pop(), 0)
