"""Fills a new input tree from the node's other trees of the same name, which are its *donors*.

A file with equal content, mode and modification time becomes a hard link: no task can change a tree, so trees can share
an inode. A large file that differs only in its mode or time is copied, because an inode has one mode and one time.
A donor may be evicted or damaged at any moment, so whatever cannot be taken from a donor is left to the fetch.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from io import FileIO
from pathlib import Path
from typing import NamedTuple, final

from orch.common.platform import handles, users
from orch.common.run_data.packing import digest_of_file
from orch.core.run_data import manifest as manifests
from orch.core.run_data.chunks import CHUNK_BYTES
from orch.core.run_data.manifest import PACKED_BYTES, Entry, Kind, Manifest
from orch.core.run_data.manifest_pages import read_pages
from orch.model.errors import BadRequest
from orch.node.fs.clones import clone
from orch.node.fs.confined import set_times
from orch.node.run_data.host.scanner import GONE, Cursor


class Donor(NamedTuple):
    """A complete tree, and the file that lists the tree's files. A tree from before a reboot is not verified."""

    directory: Path
    listing: Path
    is_verified: bool


def write_listing(path: Path, files: Iterable[Entry]) -> None:
    """Record a tree's files, so that the tree can be a donor. Raises: OSError."""
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(manifests.encode(Manifest.plain(file for file in files if file.size)))


@final
class Donations:
    """Takes `files` from donors into a draft, whose directories exist. `check` is called often, and may raise."""

    def __init__(self, draft: Cursor, files: Sequence[Entry], check: Callable[[], None]) -> None:
        self._draft = draft
        self._check = check
        self._missing = {file.path: file for file in files}
        self._sources: dict[bytes, tuple[Path, bytes]] = {}
        """For each path that can only be copied, the donor's directory and the file's path there."""

    def missing(self) -> list[Entry]:
        """The files that are not in place yet."""
        return list(self._missing.values())

    def link(self, donors: Sequence[Donor]) -> None:
        """Make the hard links, which take no space."""
        movable = _unique_contents(self._missing.values()) if donors else {}
        for donor in donors:
            if not self._missing:
                return
            with suppress(OSError), Cursor(donor.directory) as cursor:
                for held in _listed(donor):
                    self._check()
                    wanted = self._missing.get(held.path)
                    if wanted is None or wanted.digest != held.digest:
                        wanted = movable.get(held.digest)
                    if wanted is not None and wanted.path in self._missing and wanted.kind is Kind.FILE:
                        with suppress(OSError):
                            self._take(donor, cursor, held, wanted)

    def _take(self, donor: Donor, cursor: Cursor, held: Entry, wanted: Entry) -> None:
        is_linkable = (held.mode, held.mtime_ns) == (wanted.mode, wanted.mtime_ns)
        if not is_linkable and (wanted.size < PACKED_BYTES or wanted.path in self._sources):
            return  # a small file is fetched as quickly as it is copied
        if held.size != wanted.size or not self._is_intact(donor, cursor, held):
            return
        if not is_linkable:
            self._sources[wanted.path] = donor.directory, held.path
            return
        source, source_name = cursor.parent(held.path)
        parent, name = self._cleared(wanted.path)
        os.link(
            source.at(source_name), parent.at(name), src_dir_fd=source.fd, dst_dir_fd=parent.fd, follow_symlinks=False
        )
        del self._missing[wanted.path]

    def _is_intact(self, donor: Donor, cursor: Cursor, held: Entry) -> bool:
        """Another time can mean that the file system rounds times, or that a task with root's rights has written."""
        status = cursor.status(held.path)
        if status is None or (status.kind, status.size) != (Kind.FILE, held.size):
            return False
        if donor.is_verified and status.mtime_ns == held.mtime_ns:
            return True

        def read(size: int) -> bytes:
            self._check()
            return file.read(size)

        with cursor.open(held.path) as file:
            return digest_of_file(read, held.size) == held.digest

    def copy(self, advance: Callable[[int], None]) -> None:
        """After `link`, make the copies. `advance` receives the bytes that are done. Raises: OSError."""
        for path, (directory, source) in self._sources.items():
            if path in self._missing:
                with suppress(*GONE), Cursor(directory) as cursor, cursor.open(source) as original:
                    self._write(self._missing[path], original, advance)
                    del self._missing[path]

    def _write(self, file: Entry, original: FileIO, advance: Callable[[int], None]) -> None:
        parent, name = self._cleared(file.path)
        with os.fdopen(parent.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL), "wb") as copy:
            clone(original, copy, file.size, advance)
            users.set_mode(copy.fileno(), file.mode)
        set_times(parent, name, file.mtime_ns, file.mtime_ns)

    def _cleared(self, path: bytes) -> tuple[handles.Handle, str]:
        """The directory and the name of a path that is now free. An earlier fetch may have left a file there."""
        parent, name = self._draft.parent(path)
        with suppress(FileNotFoundError):
            os.unlink(parent.at(name), dir_fd=parent.fd)
        return parent, name


def _unique_contents(files: Iterable[Entry]) -> dict[bytes, Entry | None]:
    """By digest, the files that may have had any path. Equal files of one tree are None, and keep separate inodes."""
    by_digest: dict[bytes, Entry | None] = {}
    for file in files:
        by_digest[file.digest] = None if file.digest in by_digest else file
    return by_digest


def _listed(donor: Donor) -> Iterator[Entry]:
    """A listing is not synced, so it may end early."""
    with suppress(BadRequest), donor.listing.open("rb") as listing:
        for page in read_pages(iter(partial(listing.read, CHUNK_BYTES), b"")):
            yield from page.entries
