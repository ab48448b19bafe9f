"""Returns a worker's directories to their state before the first item.

The node writes an uploaded file again, so an upload that no item changes is never copied. The worker has a copy of
every other file. The baseline is also on disk, because a restarted worker could not tell it from an item's files.
"""

from __future__ import annotations

import errno
import json
import os
import shutil
import stat
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress

from .file_changes import Baseline, Changes, Stamp

COPIED_BYTES = 1 << 20
"""Once the node has restored a file of at most this size, the worker keeps a copy for the next time."""


class FileReset:
    """`state` is a directory that the baseline does not cover. Methods raise OSError.

    `uploaded` has the size and the modification time of each file that `fetch` can write again.
    """

    def __init__(
        self,
        roots: Sequence[str],
        excluded: Iterable[str],
        state: str,
        uploaded: Mapping[str, Sequence[int]],
        fetch: Callable[[Sequence[str]], object],
    ) -> None:
        self._baseline = Baseline(roots, excluded)
        self._state = state
        self._fetch = fetch
        self._copies: dict[str, str] = {}
        self._links: dict[str, str] = {}
        os.makedirs(state, exist_ok=True)
        try:
            self._load()
        except (FileNotFoundError, ValueError):
            self._begin(uploaded)

    def _load(self) -> None:
        with open(f"{self._state}/baseline.json", "rb") as file:
            stamps, excluded, self._copies, self._links = json.load(file)
        self._baseline.excluded.update(excluded)
        for path, stamp in stamps.items():
            self._baseline.record(path, Stamp(*stamp))

    def _begin(self, uploaded: Mapping[str, Sequence[int]]) -> None:
        baseline = self._baseline
        everything = baseline.changes()
        assert everything is not None
        for path, status in everything.written.items():
            if stat.S_ISLNK(status.st_mode):
                self._links[path] = os.readlink(path)
            elif not (stat.S_IFMT(status.st_mode) in (stat.S_IFDIR, stat.S_IFREG) and os.access(path, os.R_OK)):
                baseline.excluded.add(path)
                continue
            elif stat.S_ISDIR(status.st_mode):
                _set_mode(path, status.st_mode)
            elif tuple(uploaded.get(path, ())) != (status.st_size, status.st_mtime_ns):
                self._copy(path)
            baseline.accept(path)
        with open(f"{self._state}/baseline.json", "w") as file:
            file.write(json.dumps([baseline.stamps, list(baseline.excluded), self._copies, self._links]))
        baseline.settle()

    def _copy(self, path: str) -> None:
        self._copies[path] = shutil.copyfile(path, f"{self._state}/{len(self._copies)}")

    def changes(self) -> Changes | None:
        """See `Baseline.changes`."""
        return self._baseline.changes()

    def stamp_before(self, path: str) -> Stamp | None:
        """None for a path that an item has created."""
        return self._baseline.stamps.get(path)

    def undo(self, changes: Changes) -> None:
        """The caller may have moved written files away."""
        self.undo_part(changes, lambda _: True)
        self._baseline.settle()

    def undo_part(self, changes: Changes, is_chosen: Callable[[str], bool]) -> None:
        baseline = self._baseline
        bytecode = baseline.valid_bytecode(changes)
        for path in reversed(changes.written):
            if is_chosen(path) and path not in bytecode:
                _remove(path, changes.written[path])
        lost = []
        absent = set()
        for path in changes.lost:
            if is_chosen(path) and os.path.dirname(path) not in absent:
                lost.append(path)
            else:
                absent.add(path)  # a link may be in its place
        self._restore(lost)
        for path in (*reversed(lost), *filter(is_chosen, reversed(changes.opened))):
            if path not in self._links:
                _set_mode(path, baseline.stamps[path].mode)
            baseline.accept(path)

    def _restore(self, paths: Sequence[str]) -> None:
        uploaded = []
        for path in paths:
            stamp = self._baseline.stamps[path]
            if stamp.is_directory:
                os.mkdir(path)
            elif path in self._links:
                os.symlink(self._links[path], path)
            elif path in self._copies:
                with open(self._copies[path], "rb") as copy, open(path, "xb") as file:
                    shutil.copyfileobj(copy, file)
                os.utime(path, ns=(stamp.mtime_ns, stamp.mtime_ns))
            else:
                uploaded.append(path)
        if uploaded:
            self._fetch(uploaded)
        for path in uploaded:
            if self._baseline.stamps[path].size <= COPIED_BYTES:
                self._copy(path)


def _set_mode(path: str, mode: int) -> None:
    if os.lstat(path).st_mode != mode:
        os.chmod(path, stat.S_IMODE(mode))


def _remove(path: str, status: os.stat_result) -> None:
    """A directory stays if something in it does, such as a mount."""
    if not stat.S_ISDIR(status.st_mode):
        with suppress(FileNotFoundError):
            os.unlink(path)
        return
    try:
        os.rmdir(path)
    except OSError as error:
        if error.errno not in (errno.ENOTEMPTY, errno.ENOENT):
            raise
