"""The file API of an allocation: list, stat and read, confined to the allocation directory."""

from __future__ import annotations

import mimetypes
import os
import stat
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, final

from orch.common.platform import disk, handles
from orch.model.errors import NotFound, OrchError, UserError
from orch.model.record import Record
from orch.node.fs.confined import Confined, Opened
from orch.node.fs.confined import EscapesDirectory as EscapesDirectory
from orch.node.fs.task_overlay import SECRET_DIRECTORIES, TaskOverlay, is_whiteout

SNIFFED: Final = 512
READ_SIZE: Final = 256 * 1024
SHARED: Final = 0o644
"""Mode of the secrets of a task with its own root: its user is unknown, and its directory is closed to others."""
_TEXT_CONTROLS: Final = frozenset(b"\t\n\x0c\r\x1b")


class FileInfo(Record):
    """A file as the API shows it."""

    name: str
    is_dir: bool
    size: int
    file_mode: str
    mod_time: str
    content_type: str = ""


@final
class AllocFiles:
    """Files of one allocation, by paths relative to the allocation directory. The `tasks` may have overlays."""

    def __init__(self, root: Path, tasks: Collection[str] = ()) -> None:
        self._root = root.resolve()
        self._tasks = tasks

    def list(self, path: str = "/") -> list[FileInfo]:
        """The entries of a directory, sorted by name."""
        with self._opened(path, "open") as opened:
            if not stat.S_ISDIR(opened.handle.stat().st_mode):
                raise OrchError(f"{self._full(path)} is not a directory")
            found = []
            directory = opened.handle
            for name in sorted(directory.names()):
                with suppress(FileNotFoundError):  # tasks remove files during the listing
                    status = os.lstat(directory.at(name), dir_fd=directory.fd)
                    if not is_whiteout(status):
                        found.append(_describe(name, status))
            return found

    def stat(self, path: str) -> FileInfo:
        """One file or directory, with its content type."""
        with self._opened(path, "stat") as opened:
            found = opened.handle.stat()
            name = Path(path).name or "/"
            return _describe(name, found, _content_type(name, opened.handle, found.st_mode))

    @contextmanager
    def reading(self, path: str) -> Iterator[int]:
        """A regular file outside the secrets directories, opened for reading."""
        with self._opened(path, "stat") as opened:
            mode = opened.handle.stat().st_mode
            parts = opened.parts
            if stat.S_ISDIR(mode):
                raise UserError(f'"{path}" is a directory: list it instead')
            if len(parts) > 1 and parts[1].casefold() in SECRET_DIRECTORIES:
                raise UserError(f'"{path}" is in a task\'s secrets or private directory, which the API does not serve')
            if not stat.S_ISREG(mode):
                raise UserError(f'file "{path}" is not a regular file')
            readable = opened.handle.reopen(os.O_RDONLY)
        try:
            yield readable
        finally:
            os.close(readable)

    def read(self, path: str, offset: int = 0, limit: int | None = None) -> Iterator[bytes]:
        """The content of a file, or a range of the file, in chunks."""
        with self.reading(path) as handle:
            if offset < 0:
                raise UserError(f"the offset cannot be negative, but is {offset}")
            while limit is None or limit > 0:
                data = disk.read_at(handle, READ_SIZE if limit is None else min(limit, READ_SIZE), offset)
                if not data:
                    return
                yield data
                offset += len(data)
                limit = None if limit is None else limit - len(data)

    def _full(self, path: str) -> str:
        return str(self._root / path.lstrip("/"))

    @contextmanager
    def _opened(self, path: str, verb: str) -> Iterator[Opened]:
        if not path:
            raise UserError("pass the file's path as the parameter path")
        full = os.path.normpath(self._full(path))
        with ExitStack() as stack:
            try:
                opened = self._open(full, stack)
            except FileNotFoundError:
                raise NotFound(f"{verb} {full}: no such file or directory") from None
            except OSError as error:
                raise OrchError(f"{verb} {full}: {os.strerror(error.errno or 0).lower()}") from None
            yield opened

    def _open(self, full: str, stack: ExitStack) -> Opened:
        task, _, path = full.removeprefix(f"{self._root}/").partition("/")
        if task in self._tasks and (view := stack.enter_context(TaskOverlay(self._root / task).reading())):
            with suppress(EscapesDirectory):  # a link may lead to the rest of the allocation
                opened = stack.enter_context(view.open(path))
                return opened._replace(parts=(task, *opened.parts))
        return stack.enter_context(Confined(self._root).open(full))


def _describe(name: str, found: os.stat_result, content_type: str = "") -> FileInfo:
    changed = datetime.fromtimestamp(found.st_mtime_ns // 1_000_000_000, UTC)
    return FileInfo(
        name=name,
        is_dir=stat.S_ISDIR(found.st_mode),
        size=found.st_size,
        file_mode=go_mode(found.st_mode),
        mod_time=f"{changed:%Y-%m-%dT%H:%M:%S}.{found.st_mtime_ns % 1_000_000_000:09d}Z",
        content_type=content_type,
    )


def go_mode(mode: int) -> str:
    """A file's mode as Go prints it: `drwxr-xr-x`, `dtrwxrwxrwx`, `Lrwxrwxrwx`."""
    kinds: tuple[tuple[Any, str], ...] = (
        (stat.S_ISDIR(mode), "d"),
        (stat.S_ISLNK(mode), "L"),
        (stat.S_ISBLK(mode) or stat.S_ISCHR(mode), "D"),
        (stat.S_ISFIFO(mode), "p"),
        (stat.S_ISSOCK(mode), "S"),
        (mode & stat.S_ISUID, "u"),
        (mode & stat.S_ISGID, "g"),
        (stat.S_ISCHR(mode), "c"),
        (mode & stat.S_ISVTX, "t"),
    )
    letters = "".join(letter for applies, letter in kinds if applies) or "-"
    return letters + "".join(letter if mode & 1 << 8 - at else "-" for at, letter in enumerate("rwxrwxrwx"))


def _content_type(name: str, handle: handles.Handle, mode: int) -> str:
    """From the file name extension, or else from the first bytes."""
    known = mimetypes.guess_type(name)[0]
    if known is not None:
        return f"{known}; charset=utf-8" if known.startswith("text/") else known
    if not stat.S_ISREG(mode):
        return "application/octet-stream"
    with open(handle.reopen(os.O_RDONLY), "rb") as file:
        head = file.read(SNIFFED)
    is_text = all(byte >= 0x20 or byte in _TEXT_CONTROLS for byte in head)
    return "text/plain; charset=utf-8" if is_text else "application/octet-stream"
