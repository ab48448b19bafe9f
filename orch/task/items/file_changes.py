"""Compares a worker's directories with their baseline. No link is followed, and no mount is entered.

Paths are absolute and free of links. Except for `advance`, no item's process may be alive during a method.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from ..processes import kernel

BYTECODE = "__pycache__"


class Stamp(NamedTuple):
    """Equal stamps mean equal content, because no program can set `ctime_ns`."""

    mode: int
    inode: int
    size: int = 0
    mtime_ns: int = 0
    ctime_ns: int = 0

    @classmethod
    def of(cls, status: os.stat_result) -> Stamp:
        if stat.S_ISDIR(status.st_mode):
            return cls(status.st_mode, status.st_ino)
        return cls(status.st_mode, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)

    @property
    def is_directory(self) -> bool:
        return stat.S_ISDIR(self.mode)


class Changes(NamedTuple):
    """In each field, a directory comes before its content."""

    written: dict[str, os.stat_result]
    """What is new or changed."""
    lost: list[str]
    """The paths of the baseline that are changed or gone."""
    opened: list[str]
    """The directories of the baseline that were listed. Their modes may have changed."""

    @property
    def paths(self) -> set[str]:
        """All that is new, changed or gone."""
        return {*self.written, *self.lost}


def is_within(path: str, roots: Iterable[str]) -> bool:
    return any(path == root or path.startswith(root + "/") for root in roots)


class Baseline:
    """The stamps of all that is below `roots`, except `excluded`. Methods raise OSError."""

    def __init__(self, roots: Sequence[str], excluded: Iterable[str]) -> None:
        self.stamps: dict[str, Stamp] = {}
        self.excluded = set(excluded)
        self._roots = roots
        self._children: dict[str, set[str]] = {}
        self._devices = {os.lstat(root).st_dev for root in roots}
        self._watcher = kernel.DirectoryWatcher()
        self._touched: set[str] | None = None
        """The directories with events since `settle`; None stands for all directories."""

    def record(self, path: str, stamp: Stamp) -> None:
        self.stamps[path] = stamp
        self._children.setdefault(os.path.dirname(path), set()).add(path)
        if stat.S_ISREG(stamp.mode):
            self._watcher.watch_links(path)

    def accept(self, path: str) -> None:
        """Make the path's present state its baseline."""
        self.record(path, Stamp.of(os.lstat(path)))
        if self.stamps[path].is_directory:
            self._watcher.watch(path)

    def settle(self) -> None:
        """All paths are as the baseline has them."""
        self._watcher.take()
        self._touched = set()

    def advance(self) -> Changes:
        """Return the changes, and make the present state the baseline."""
        changes = self.changes() or Changes({}, [], [])
        for path in changes.lost:
            self.stamps.pop(path, None)
            self._children.get(os.path.dirname(path), set()).discard(path)
        for path in (*changes.opened, *changes.written):
            with suppress(FileNotFoundError, NotADirectoryError):
                self.accept(path)
        # A running process may have written into a new directory before that was watched.
        self._touched = {path for path, status in changes.written.items() if stat.S_ISDIR(status.st_mode)}
        return changes

    def changes(self) -> Changes | None:
        """None if nothing has been touched. The owner gets full access to the directories that are listed."""
        events = self._watcher.take()
        self._touched = None if events is None or self._touched is None else self._touched | events
        if self._touched is None:
            return self._compare(None)
        self._touched.update(filter(self._is_replaced, self._roots))
        if not self._touched:
            return None
        changes = self._compare(self._touched)
        if any(status.st_nlink > 1 and stat.S_ISREG(status.st_mode) for status in changes.written.values()):
            self._touched = None  # a write through a hard link is no event in the directory of the file's other name
            return self._compare(None)
        return changes

    def _is_replaced(self, root: str) -> bool:
        """Whether a root was deleted, and perhaps created again.

        inotify reports the removal of a directory only when no process uses that directory any more, and the worker's
        working directory is a root. Below a root, the parent's watch reports a removal at once.
        """
        if root not in self.stamps:
            return False
        try:
            return Stamp.of(os.lstat(root)) != self.stamps[root]
        except FileNotFoundError:
            return True

    def _compare(self, touched: set[str] | None) -> Changes:
        changes = Changes({}, [], [])
        foreign = self.excluded | kernel.mount_points().difference(self._roots)
        on_the_way = _with_ancestors(touched or ())
        for parent in {os.path.dirname(root) for root in self._roots}:
            if os.path.realpath(parent) != parent:
                raise OSError(f"{parent} was replaced by a link")
        waiting = [(root, touched is None) for root in self._roots]
        while waiting:
            path, is_deep = waiting.pop()
            if path in foreign:
                continue
            try:
                status = os.lstat(path)
            except (FileNotFoundError, NotADirectoryError):
                changes.lost.extend(self._tree(path))
                continue
            before = self.stamps.get(path)
            is_directory = stat.S_ISDIR(status.st_mode)
            if is_directory and status.st_dev not in self._devices:
                continue
            if is_directory and before is not None and before.is_directory:
                is_deep = is_deep or before.inode != status.st_ino
                children = self._children.get(path, set())
                if is_deep or path in (touched or ()):
                    changes.opened.append(path)
                    waiting += [(child, is_deep) for child in children.union(_list(path, status))]
                else:
                    waiting += [(child, False) for child in children & on_the_way]
            elif before != Stamp.of(status):
                changes.written[path] = status
                changes.lost.extend(self._tree(path))
                if is_directory:
                    waiting += [(child, True) for child in _list(path, status)]
        return changes

    def _tree(self, top: str) -> list[str]:
        paths = [top] if top in self.stamps else []
        for path in paths:  # grows meanwhile
            paths.extend(self._children.get(path, ()))
        return paths

    def valid_bytecode(self, changes: Changes) -> set[str]:
        """The new files in which Python has cached unchanged modules. Without those, each item would compile again."""
        lost = set(changes.lost)
        valid = set()
        for path, status in changes.written.items():
            package, is_cached, name = path.rpartition(f"/{BYTECODE}/")
            if is_cached and name.endswith(".pyc") and stat.S_ISREG(status.st_mode):
                source = f"{package}/{name.partition('.')[0]}.py"
                if source in self.stamps and lost.isdisjoint((source, path, f"{package}/{BYTECODE}")):
                    valid.add(path)
        return valid


def _with_ancestors(paths: Iterable[str]) -> set[str]:
    found: set[str] = set()
    for path in paths:
        while path not in found:
            found.add(path)
            path = os.path.dirname(path)
    return found


def _list(directory: str, status: os.stat_result) -> list[str]:
    """Empty for a directory that another user has closed to this task, or that is gone."""
    if status.st_mode & stat.S_IRWXU != stat.S_IRWXU:
        with suppress(PermissionError, FileNotFoundError):
            os.chmod(directory, status.st_mode | stat.S_IRWXU)
    with suppress(PermissionError, FileNotFoundError, NotADirectoryError):
        return [f"{directory}/{name}" for name in os.listdir(directory)]
    return []
