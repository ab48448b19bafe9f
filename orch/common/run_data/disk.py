"""Chunks as files on a server's own disk, or in a backup."""

from __future__ import annotations

import errno
import os
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import Final, Protocol, final

from orch.common.platform import disk, users
from orch.core.run_data.protocol import Listed
from orch.model.errors import DiskFull, StorageError
from orch.model.run_data.segments import INDEX_SPACE

RESERVED_BYTES = 1 << 30
"""Free space that chunks leave for the Raft log and snapshots. Index objects may take half of that space."""
DRAFT: Final = ".draft"
DRAFT_SECONDS: Final = 3600.0
MISWRITTEN: Final = "reading back gave other bytes than were written"
_CHUNK_DIRECTORY: Final = re.compile(r"[0-9]+-[^/]+/([0-9a-f]{2}/)?")


class Objects(Protocol):
    """Stored forms by name. An object appears whole or not at all. Methods block, and raise SystemFailure."""

    def put(self, name: str, stored: bytes) -> None:
        """Write an object durably, and verify it by reading it back."""

    def get(self, name: str) -> bytes:
        """An object; empty if it does not exist."""

    def has(self, name: str) -> bool: ...

    def delete(self, name: str) -> None: ...

    def page(self, after: str, count: int) -> list[Listed]:
        """The objects whose names follow `after`, in order."""


@final
class ChunkDirectory:
    """Implements `Objects`. Thread-safe."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def put(self, name: str, stored: bytes) -> None:
        with self.storing(name, len(stored)):
            write_durably(self._root / name, stored)

    @contextmanager
    def storing(self, name: str, size: int) -> Iterator[None]:
        """Enclose a write of `size` bytes to this directory. Raises: DiskFull, StorageError."""
        is_index = name.startswith(f"{INDEX_SPACE}/")  # after a restore, deletions may wait for a new index object
        if self.room() + (RESERVED_BYTES // 2 if is_index else 0) < size:
            raise DiskFull(
                f"the disk of {self._root} has less than {RESERVED_BYTES >> 30} GiB of disk space left: free some, or "
                "delete finished jobs with `orch job stop -purge JOB` or data with `orch data delete NAME@VERSION`"
            )
        try:
            yield
        except OSError as error:
            kind = DiskFull if error.errno in (errno.ENOSPC, errno.EDQUOT) else StorageError
            raise kind(f"cannot store run data in {self._root}: {error.strerror}") from None

    def get(self, name: str, *, skips_bad_sectors: bool = False) -> bytes:
        """With `skips_bad_sectors`, an object that the device cannot read counts as absent."""
        try:
            return (self._root / name).read_bytes()
        except FileNotFoundError:
            return b""
        except OSError as error:
            if skips_bad_sectors and error.errno == errno.EIO:
                return b""
            raise StorageError(f"cannot read run data in {self._root}: {error.strerror}") from None

    def has(self, name: str) -> bool:
        try:
            return (self._root / name).stat().st_size > 0
        except OSError:
            return False

    def delete(self, name: str) -> None:
        try:
            (self._root / name).unlink(missing_ok=True)
        except OSError as error:
            raise StorageError(f"cannot delete run data in {self._root}: {error.strerror}") from None

    def page(self, after: str, count: int) -> list[Listed]:
        listed = (self._listed(name) for name in self.names(after))
        return list(islice(filter(None, listed), count))

    def _listed(self, name: str) -> Listed | None:
        with self._listing():
            status = (self._root / name).stat()
            return Listed(name=name, size=status.st_size, time=status.st_mtime)
        return None

    def names(self, after: str = "", prefix: str = "") -> Iterator[str]:
        """The names that follow `after`, in order. Also removes the drafts that a crash has left among the chunks."""
        names = []
        with self._listing(), os.scandir(self._root / prefix) as entries:
            names = [prefix + entry.name + ("/" if entry.is_dir(follow_symlinks=False) else "") for entry in entries]
        for name in sorted(name for name in names if name > after or (name.endswith("/") and after.startswith(name))):
            if name.endswith("/"):
                yield from self.names(after, name) if _CHUNK_DIRECTORY.fullmatch(name) else ()
            elif not name.endswith(DRAFT):
                yield name
            elif prefix:
                _remove_if_old(self._root / name)

    @contextmanager
    def _listing(self) -> Iterator[None]:
        try:
            with suppress(FileNotFoundError, NotADirectoryError):
                yield
        except OSError as error:
            raise StorageError(f"cannot read run data in {self._root}: {error.strerror}") from None

    def room(self) -> int:
        """The bytes that may still be written; negative below the reserve."""
        try:
            existing = next(path for path in (self._root, *self._root.parents) if path.exists())
            return shutil.disk_usage(existing).free - RESERVED_BYTES
        except OSError as error:
            raise StorageError(f"cannot store run data in {self._root}: {error.strerror}") from None


def write_durably(path: Path, data: bytes, *, overwrites: bool = True) -> None:
    """Write a file whole or not at all. Only the owner can read the file and its new directories. Raises: OSError."""
    draft = path.with_name(os.urandom(8).hex() + DRAFT)
    try:
        make_private_directory(path.parent)
        with open(disk.open_file(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL), "wb") as file:
            file.write(data)
            file.flush()
            disk.sync_data(file.fileno())
        verify_draft(draft, data)
        if overwrites:
            draft.replace(path)
        else:
            rename_unless_present(draft, path)
        disk.sync_directory(path.parent)
    except OSError:
        with suppress(OSError):
            draft.unlink()
        raise


def rename_unless_present(draft: Path, path: Path) -> None:
    """Give a draft its name, or discard the draft if the name exists. Raises: OSError."""
    try:
        os.link(draft, path)
    except OSError:
        if not path.exists():  # the file system has no hard links
            draft.replace(path)
    draft.unlink(missing_ok=True)


def verify_draft(draft: Path, data: bytes) -> None:
    """Call before a synced draft gets its name, which may be that of an intact file. Raises: OSError."""
    if not _has_content(draft, data):
        raise OSError(errno.EIO, MISWRITTEN)


def _has_content(path: Path, data: bytes) -> bool:
    return read_back(path) == data


def read_back(path: Path) -> bytes:
    """What the device has of a synced file. Raises: OSError."""
    with path.open("rb", buffering=0) as file:
        with suppress(OSError):  # not every file system takes the advice
            disk.drop_cache(file.fileno())
        return file.readall()


def make_private_directory(path: Path, owner: tuple[int, int] | None = None) -> None:
    """Durably create a directory and its missing parents, for the owner only. Raises: OSError."""
    if not path.is_dir():
        make_private_directory(path.parent, owner)
        path.mkdir(mode=0o700, exist_ok=True)
        with suppress(OSError):  # a file server may decide the owner itself
            users.give(path, owner)
        disk.sync_directory(path.parent)


def _remove_if_old(draft: Path) -> None:
    with suppress(OSError):
        if draft.stat().st_mtime < time.time() - DRAFT_SECONDS:
            draft.unlink()
