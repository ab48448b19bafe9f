"""The directory in which the files of finished items wait until the node stores them, each below its item's index."""

# Importing pathlib would delay the worker of every map.
# ruff: noqa: PTH103, PTH104, PTH112, PTH115, PTH118, PTH120, PTH211

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Callable, Mapping, Sequence

from ..left_out import HOME_PLACE, PARENT_PLACE, free_name

STORED_KINDS = (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK)
"""Sockets, pipes and devices have no content that a download could restore."""


def size_of(written: Mapping[str, os.stat_result]) -> int:
    return sum(status.st_size for status in written.values() if stat.S_ISREG(status.st_mode))


class _Places:
    """The names of one item's files in its outputs. Paths start at the working directory."""

    def __init__(self, paths: Sequence[str]) -> None:
        self._above = {path.split("/")[1] for path in paths if path.startswith("../")}
        taken = {path.partition("/")[0] for path in paths}
        self._home = free_name(HOME_PLACE, taken)
        self._parent = free_name(PARENT_PLACE, taken)

    def name(self, path: str) -> str:
        if f"{path}/".startswith("../home/"):
            return self._home + path.removeprefix("../home")
        if path.startswith("../"):
            return self._parent + path.removeprefix("..")
        return path

    def link_target(self, link: str) -> str:
        """A link into or out of the home or the parent leads to the same file under the new names."""
        target = os.readlink(link)
        linked = os.path.relpath(os.path.join(os.path.dirname(link), target))
        top, _, rest = linked.partition("/")
        is_stored = top != ".." or rest.partition("/")[0] in self._above
        if not is_stored or (self.name(link), self.name(linked)) == (link, linked):
            return target
        return os.path.relpath(self.name(linked), os.path.dirname(self.name(link)) or ".")


class Spool:
    """`store` has the node store the directory, and returns the name of the manifest's blob."""

    def __init__(self, directory: str, store: Callable[[], str]) -> None:
        self._directory = directory
        self._store = store
        shutil.rmtree(directory, ignore_errors=True)  # the items whose files a killed worker has left there run again

    def add(self, index: int, written: Mapping[str, os.stat_result]) -> bool:
        """Move an item's files here, and return whether it has any. Raises: OSError.

        The names start at the working directory. `../home/a` becomes `home/a`, and `../a` becomes `parent/a`.
        """
        names = [name for name in sorted(written) if stat.S_IFMT(written[name].st_mode) in STORED_KINDS]
        places = _Places(names)
        for name in names:
            mode = written[name].st_mode
            target = f"{self._directory}/{index}/{places.name(name)}"
            directory = target if stat.S_ISDIR(mode) else os.path.dirname(target)
            if not os.path.isdir(directory):
                os.makedirs(directory)
            if stat.S_ISREG(mode):
                os.close(os.open(name, os.O_RDONLY))  # an unreadable file must fail only its own item
            if stat.S_ISLNK(mode):
                os.symlink(places.link_target(name), target)
            elif not stat.S_ISDIR(mode):  # a directory stays, because it may hold uploaded files too
                os.rename(name, target)
        return bool(names)

    def discard(self, index: int) -> None:
        shutil.rmtree(f"{self._directory}/{index}", ignore_errors=True)

    def store(self) -> str:
        """Store and remove all files. At a limit, this waits for room. Raises: Rejected."""
        try:
            return self._store()
        finally:
            shutil.rmtree(self._directory, ignore_errors=True)
