"""Spares the calls of a kept worker a new survey of a directory in which nothing has changed.

A survey lasts while the stamps of its files, its directories and git's rules do. In a large tree on Linux, a call
skips the files that nobody has opened since (`common/platform/linux/untouched_files.py`).
"""

from __future__ import annotations

import os
import sys
import threading
import time
from collections.abc import Callable, Hashable, Iterable, Iterator
from pathlib import Path
from typing import Any, Final, final

from orch.sdk.launch.uploads.git_state import checkout_of, git_text
from orch.sdk.launch.uploads.ignored import IGNORE_FILE
from orch.sdk.launch.uploads.project_files import Stamp, Tree, stamp_of
from orch.sdk.launch.uploads.upload_index import is_settled

MAX_KEPT: Final = 64
WATCHED_FILES: Final = 500
"""Fewer files are not worth a user's limited watches."""
WATCHED_AT_CHECK: Final = 5
"""The watches cost about as much as this many checks, so a tree that changes often gets none."""

Stamps = dict[str, Stamp | None]
"""By path. None stands for a path that does not exist."""


@final
class _Kept:
    """What was derived from a tree, with the stamps that show whether it still holds.

    A directory of `others` has each of the `files`, so its stamp shows when that path leads to another file.
    """

    def __init__(self, value: Any, files: Stamps, others: Stamps) -> None:
        self.value = value
        self._files = files
        self._others = others
        self._checks = 0
        self._touched: Callable[[], Iterable[str]] = files.keys

    def holds(self) -> bool:
        files = self._files
        self._checks += 1
        if sys.platform == "linux" and self._checks == WATCHED_AT_CHECK and len(files) >= WATCHED_FILES:
            from orch.common.platform.linux.untouched_files import UntouchedFiles

            self._touched = UntouchedFiles(files, lambda path, status: stamp_of(status) == files[path]).touched
        return _are_current(self._others, self._others) and _are_current(files, self._touched())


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
            del _kept[key]
        begun = time.time_ns()
        tree = survey()
        value = derive(tree)
        if (kept := _keep(value, tree, begun)) is not None:
            _kept[key] = kept
        if len(_kept) > MAX_KEPT:
            del _kept[next(iter(_kept))]
        return value


def _keep(value: Any, tree: Tree, begun: int) -> _Kept | None:
    """None if something has changed so recently that the survey may lack the change."""
    directories = [str(tree.root), *(f"{tree.root}/{name}" for name in tree.directories)]
    files = _stamps(f"{tree.root}/{name}" for name in tree.files)
    stamps = files | _stamps([*directories, *_ignore_files(directories)])
    if None in files.values() or not _are_settled(stamps.values(), begun):
        return None
    rules = _stamps(_git_rules(tree.root, directories))
    if not _are_settled(rules.values(), begun):
        return None
    parents = set(directories)
    inner = {path: stamp for path, stamp in files.items() if path.rpartition("/")[0] in parents}
    return _Kept(value, inner, {path: stamp for path, stamp in stamps.items() if path not in inner} | rules)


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


def _are_current(stamps: Stamps, paths: Iterable[str]) -> bool:
    return all(_stamp(path) == stamps[path] for path in paths)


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


def _start_afresh() -> None:
    """Another thread of the parent may hold the lock, and a child would take the parent's events."""
    global _lock
    _lock = threading.Lock()
    _kept.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_start_afresh)
