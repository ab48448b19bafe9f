"""Lists a tree of any depth, on its own file system, while tasks change that tree."""

from __future__ import annotations

import os
import stat
import sys
from collections.abc import Generator, Iterator
from contextlib import suppress
from typing import NamedTuple, final

Statuses = Generator[os.stat_result | None]


def statuses(root: str) -> Statuses:
    """The status of each file below `root`, and None for each part that exists but cannot be read.

    Read-only mounts, such as a task's inputs, are not a part of a writable tree.
    """
    try:
        yield from _by_paths(root) if sys.platform == "win32" else _by_descriptors(root)
    except FileNotFoundError, NotADirectoryError:
        return
    except OSError:
        yield None


def _entries(directory: str | int) -> Iterator[tuple[str, os.stat_result]]:
    with os.scandir(directory) as entries:
        for entry in entries:
            with suppress(FileNotFoundError):
                yield entry.path, entry.stat(follow_symlinks=False)


def _by_paths(root: str) -> Statuses:
    waiting = [root]
    while waiting:
        try:
            for path, status in _entries(waiting.pop()):
                yield status
                if stat.S_ISDIR(status.st_mode) and not getattr(status, "st_reparse_tag", 0):  # a junction has a tag
                    waiting.append(path)
        except FileNotFoundError, NotADirectoryError:
            continue
        except OSError:
            yield None


def _by_descriptors(root: str) -> Statuses:
    cursor = _Cursor(root)
    try:
        is_writable = _is_writable(cursor.descriptor)
        while True:
            level = cursor.levels[-1]
            try:
                is_foreign = is_writable and not _is_writable(cursor.descriptor)
                for name, status in () if is_foreign else _entries(cursor.descriptor):
                    yield status
                    if stat.S_ISDIR(status.st_mode) and status.st_dev == level.status.st_dev:
                        level.waiting.append(name)
            except OSError:
                cursor.has_skipped = True
            if not cursor.advance():
                break
        if cursor.has_skipped:
            yield None
    finally:
        os.close(cursor.descriptor)


def _is_writable(descriptor: int) -> bool:
    if sys.platform == "win32":
        raise NotImplementedError
    return not os.fstatvfs(descriptor).f_flag & os.ST_RDONLY


class _Level(NamedTuple):
    name: str
    status: os.stat_result
    waiting: list[str]


@final
class _Cursor:
    """One descriptor that moves through the tree, so that neither path length nor open files limit the depth."""

    def __init__(self, root: str) -> None:
        self._root = f"{os.path.abspath(root)}/."  # noqa: PTH100
        self.descriptor = _open(self._root, None)
        self.levels = [_Level("", os.fstat(self.descriptor), [])]
        self.has_skipped = False

    def advance(self) -> bool:
        """Move to the next directory; False after the last directory."""
        while self.levels[-1].waiting or len(self.levels) > 1:
            if not self.levels[-1].waiting:
                self._ascend()
                continue
            name = self.levels[-1].waiting.pop()
            try:
                self._enter(name)
            except FileNotFoundError, NotADirectoryError:
                continue
            except OSError:
                self.has_skipped = True
                continue
            self.levels.append(_Level(name, os.fstat(self.descriptor), []))
            return True
        return False

    def _ascend(self) -> None:
        self.levels.pop()
        with suppress(OSError):
            self._enter("..")
        if os.path.samestat(os.fstat(self.descriptor), self.levels[-1].status):
            return
        self._enter(self._root)  # a task has moved the directory
        for depth in range(1, len(self.levels)):
            try:
                self._enter(self.levels[depth].name)
            except OSError:
                del self.levels[depth:]
                self.has_skipped = True
                return

    def _enter(self, name: str) -> None:
        entered = _open(name, self.descriptor)
        os.close(self.descriptor)
        self.descriptor = entered


def _open(name: str, parent: int | None) -> int:
    if sys.platform == "win32":
        raise NotImplementedError
    return os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
