"""The directory in which the files of finished items wait until the node stores them, each below its item's index."""

# Importing pathlib would delay the worker of every map.
# ruff: noqa: PTH103, PTH104, PTH112, PTH120

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Callable, Mapping

from ..left_out import home_name

STORED_KINDS = (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK)
"""Sockets, pipes and devices have no content that a download could restore."""


def size_of(written: Mapping[str, os.stat_result]) -> int:
    return sum(status.st_size for status in written.values() if stat.S_ISREG(status.st_mode))


class Spool:
    """`store` has the node store the directory, and returns the name of the manifest's blob."""

    def __init__(self, directory: str, store: Callable[[], str]) -> None:
        self._directory = directory
        self._store = store
        shutil.rmtree(directory, ignore_errors=True)  # the items whose files a killed worker has left there run again

    def add(self, index: int, written: Mapping[str, os.stat_result]) -> bool:
        """Move an item's files here, and return whether it has any. Raises: OSError.

        The names start at the working directory. `../home/a` becomes `home/a`; see `home_name`.
        """
        names = [name for name in sorted(written) if stat.S_IFMT(written[name].st_mode) in STORED_KINDS]
        home = home_name({name.partition("/")[0] for name in names})
        for name in names:
            mode = written[name].st_mode
            stored = home + name.removeprefix("../home") if name.startswith("../home/") else name.removeprefix("../")
            target = f"{self._directory}/{index}/{stored}"
            directory = target if stat.S_ISDIR(mode) else os.path.dirname(target)
            if not os.path.isdir(directory):
                os.makedirs(directory)
            if stat.S_ISREG(mode):
                os.close(os.open(name, os.O_RDONLY))  # an unreadable file must fail only its own item
            if not stat.S_ISDIR(mode):  # a directory stays, because it may hold uploaded files too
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
