"""Spares the calls of a kept worker a new survey of a directory in which nothing has changed.

A survey lasts while the stamps of its files, its directories and git's rules do. In a large tree on a local disk of
Linux, inotify says when the stamps need no look. The kernel queues an event before the write returns, so no edit is
late.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Hashable, Iterable, Iterator
from pathlib import Path
from typing import Any, Final, final

from orch.sdk.launch.uploads.git_state import checkout_of, git_text
from orch.sdk.launch.uploads.ignored import IGNORE_FILE
from orch.sdk.launch.uploads.project_files import Stamp, Tree, stamp_of
from orch.sdk.launch.uploads.upload_index import is_settled
from orch.task.processes.kernel import DirectoryWatcher

MAX_KEPT: Final = 64
WATCHED_FROM: Final = 500
"""Fewer files are quicker to look at than they are worth a user's limited watches."""
MAPPED_BYTES: Final = 64 << 10
"""A larger file is always looked at, because inotify does not report a write to a memory map."""
_LOCAL: Final = frozenset({"ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "tmpfs", "overlay"})
"""On another file system, another host may write without an event here."""

Stamps = dict[str, Stamp | None]
"""By path. None stands for a path that does not exist."""


@final
class _Kept:
    """What was derived from a tree, with the stamps that show whether it still holds."""

    def __init__(self, value: Any, always: Stamps, watched: Stamps, watcher: DirectoryWatcher | None) -> None:
        self.value = value
        self._always = always
        self._watched = watched
        self._watcher = watcher
        self._has_looked = False

    def holds(self) -> bool:
        is_quiet = self._watcher is not None and self._watcher.take() == set() and self._has_looked
        self._has_looked = False  # an interrupt must not lose the events that were just taken
        self._has_looked = _are_current(self._always) and (is_quiet or _are_current(self._watched))
        return self._has_looked

    def close(self) -> None:
        if self._watcher is not None:
            self._watcher.close()


_kept: Final[dict[Hashable, _Kept]] = {}
"""The least recently used come first."""
_lock = threading.Lock()


def from_survey[T](key: Hashable, survey: Callable[[], Tree], derive: Callable[[Tree], T]) -> T:
    """`derive(survey())`, or its earlier value if the tree has not changed. `key` stands for both functions.

    Raises: BadRequest, OSError.
    """
    with _lock:
        kept = _kept.get(key)
        if kept is not None:
            if kept.holds():
                _kept[key] = _kept.pop(key)
                value: T = kept.value
                return value
            _kept.pop(key).close()
        begun = time.time_ns()
        tree = survey()
        value = derive(tree)
        if (kept := _keep(value, tree, begun)) is not None:
            _kept[key] = kept
        if len(_kept) > MAX_KEPT:
            _kept.pop(next(iter(_kept))).close()
        return value


def _keep(value: Any, tree: Tree, begun: int) -> _Kept | None:
    """None if something has changed so recently that the survey may lack the change."""
    directories = [str(tree.root), *(f"{tree.root}/{name}" for name in tree.directories)]
    watched = _stamps([*directories, *_ignore_files(directories)])
    always = _stamps([str(tree.root), *(f"{tree.root}/{name}" for name in tree.named)])
    for name in tree.files:
        path = f"{tree.root}/{name}"
        status = _status(path)
        if status is None:
            return None
        is_seen_by_watch = status.st_nlink == 1 and status.st_size < MAPPED_BYTES
        (watched if is_seen_by_watch else always)[path] = stamp_of(status)
    if not _are_settled((*always.values(), *watched.values()), begun):
        return None
    rules = _stamps(_git_rules(tree.root, directories))
    if not _are_settled(rules.values(), begun):
        return None
    watcher = None
    if len(watched) >= WATCHED_FROM and _is_on_local_disk(tree.root):
        watcher = DirectoryWatcher()
        for directory in directories:
            watcher.watch(directory)
    return _Kept(value, always | rules, watched, watcher)


def _status(path: str) -> os.stat_result | None:
    """Raises: OSError."""
    try:
        return os.stat(path)  # noqa: PTH116
    except FileNotFoundError, NotADirectoryError:
        return None


def _stamp(path: str) -> Stamp | None:
    status = _status(path)
    return None if status is None else stamp_of(status)


def _stamps(paths: Iterable[str]) -> Stamps:
    return {path: _stamp(path) for path in paths}


def _are_current(stamps: Stamps) -> bool:
    return all(_stamp(path) == stamp for path, stamp in stamps.items())


def _are_settled(stamps: Iterable[Stamp | None], now: int) -> bool:
    return all(stamp is None or is_settled(stamp, now) for stamp in stamps)


def _ignore_files(directories: Iterable[str]) -> Iterator[str]:
    """Such a file applies even if it is not uploaded. A new one changes its directory's stamp."""
    return filter(os.path.exists, (f"{directory}/{IGNORE_FILE}" for directory in directories))


def _git_rules(root: Path, directories: Iterable[str]) -> Iterator[str]:
    """The files outside the tree that decide what git ignores in it, and the places where such files may appear."""
    for parent in root.parents:
        yield str(parent / IGNORE_FILE)
        if not os.path.exists(parent / ".git"):  # noqa: PTH110
            yield str(parent / ".git")
    home = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config")
    yield from map(str, (Path.home() / ".gitconfig", home / "git/config", home / "git/ignore"))
    inner = (Path(directory) for directory in directories if os.path.exists(f"{directory}/.git"))  # noqa: PTH110
    for checkout in {*inner, *filter(None, [checkout_of(root)])}:
        places = [word for name in ("index", "config", "info/exclude") for word in ("--git-path", name)]
        names = git_text(checkout, "rev-parse", *places).splitlines()
        names += git_text(checkout, "config", "--path", "core.excludesFile").splitlines()
        yield from (str(checkout / name) for name in names)


def _is_on_local_disk(root: Path) -> bool:
    """Whether the tree and all that is mounted in it are."""
    import psutil  # slow, and small projects do without

    kinds = {Path(mount.mountpoint): mount.fstype for mount in psutil.disk_partitions(all=True)}
    own = next((kinds[place] for place in (root, *root.parents) if place in kinds), "")
    return _LOCAL.issuperset([own, *(kind for place, kind in kinds.items() if place.is_relative_to(root))])


def _start_afresh() -> None:
    """A child would take the parent's events."""
    global _lock
    _lock = threading.Lock()
    while _kept:
        _kept.popitem()[1].close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_start_afresh)
