"""What a run wrote outside its checkpoint and outputs: new files, and changes to its upload.

For a run that declares no outputs, these files are its outputs. Any other run keeps those that fit.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path
from types import MappingProxyType
from typing import Final, NamedTuple

from orch.common.run_data.packing import digest_of_file
from orch.core.run_data import tree
from orch.core.run_data.manifest import Entry, FileRole, Files, Kind
from orch.node.fs.task_overlay import TaskOverlay
from orch.node.run_data.host.scanner import Cursor, walk
from orch.task import layout
from orch.task.left_out import LeftOut

LOCAL: Final = layout.LOCAL.encode()
CODE: Final = layout.CODE.encode()
HOME: Final = layout.HOME.encode()
SET_ASIDE: Final = "earlier-attempts"
_OF_THE_NODE: Final = (layout.LOCAL, "alloc", "private", "secrets", "tmp", SET_ASIDE)
"""The directories of a task that the node makes."""
_ENTRY_BYTES: Final = 256
"""About what a file takes in a manifest, so that even empty files need room."""


class Undeclared(NamedTuple):
    """The files to store, and the names of those that are not stored."""

    edited: tree.Listing = MappingProxyType({})
    created: tree.Listing = MappingProxyType({})
    left: tuple[bytes, ...] = ()
    """The new files that are not stored."""
    unstored: tuple[bytes, ...] = ()
    """The changed uploads that are not stored."""
    deleted: tuple[bytes, ...] = ()
    """The uploads that are gone, or that a power loss may have cut short."""
    listing_error: str = ""
    """Why there may be further files."""
    beyond: tuple[bytes, ...] = ()
    """See `files_beyond_local`."""

    @property
    def kept(self) -> tree.Listing:
        """All files to store."""
        return {**self.edited, **self.created}

    @property
    def shortfall(self) -> str:
        """What the run wrote and the store lacks, for a message; empty if nothing."""
        if paths := sorted((*self.left, *self.unstored)):
            return f"the store lacks {tree.listed(paths)}"
        return self.listing_error

    def without(self, paths: Collection[bytes]) -> Undeclared:
        """With these files only named."""
        return self._replace(
            edited={path: status for path, status in self.edited.items() if path not in paths},
            created={path: status for path, status in self.created.items() if path not in paths},
            left=(*self.left, *sorted(self.created.keys() & paths)),
            unstored=(*self.unstored, *sorted(self.edited.keys() & paths)),
        )

    def within(self, room: int) -> Undeclared:
        """With the smallest files that fit into so many bytes."""
        kept = self.kept
        too_large = set()
        for path in sorted(kept, key=lambda path: kept[path].size):
            room -= kept[path].size + _ENTRY_BYTES
            if room < 0:
                too_large.add(path)
        return self.without(too_large)

    def halved(self) -> Undeclared:
        """What to try after the store has had no room. The store does not say how much would fit."""
        return self.within(sum(status.size + _ENTRY_BYTES for status in self.kept.values()) // 2)

    def names(self) -> Files:
        """The paths of what is not stored."""
        changed = sorted((*self.unstored, *self.deleted))
        new = (*self.left, *self.beyond)
        return {FileRole.LEFT_NEW: tuple(map(Entry, new)), FileRole.LEFT_CHANGED: tuple(map(Entry, changed))}


def written_roots(root: Path) -> tuple[bytes, ...]:
    """The directories in which a new file is the run's.

    The upload of 0.6.0 has no directory for orch's own files, so those cannot be told from others in `local`.
    """
    has_own_directory = os.path.lexists(root / layout.LOCAL / layout.OWN)
    return (LOCAL,) if has_own_directory else (HOME, CODE)


def watched_uploads(root: Path, entries: Iterable[Entry]) -> dict[bytes, tuple[bytes, tree.Status]]:
    """See `Baseline.watched`. Raises: OSError."""
    watched = {}
    by_products = LeftOut()
    prefixes = tuple(path + b"/" for path in written_roots(root))
    with Cursor(root) as cursor:
        for entry in entries:
            is_runs_file = entry.kind is not Kind.DIRECTORY and entry.path.startswith(prefixes)
            if not is_runs_file or by_products.has(os.fsdecode(entry.path), is_uploaded=True):
                continue
            if status := cursor.status(entry.path):
                watched[entry.path] = (entry.digest, status)
    return watched


def find_undeclared(
    root: Path,
    declared: Collection[bytes],
    baseline: tree.Baseline,
    scratch: Iterable[str] = (),
    *,
    has_rebooted: bool = False,
) -> Undeclared:
    """Compare the run's directories with the upload, as far as the upper layer has them. Raises: OSError."""
    is_touched = TaskOverlay(root).touched()
    no_results = LeftOut([*scratch, *map(os.fsdecode, declared)])

    def skips(path: bytes) -> bool:
        return not is_touched(path) or no_results.has(os.fsdecode(path))

    listing = {}
    listing_error = ""
    try:
        for path, found in walk(root, written_roots(root), skips):
            if found.kind is not Kind.DIRECTORY:
                listing[path] = found
    except OSError as error:  # an unreadable directory elsewhere must not cost the declared outputs
        listing_error = f"not all files can be listed: {error}"
    edited = {}
    unreadable = []
    deleted = []
    with Cursor(root) as cursor:
        for path, (digest, before) in baseline.watched.items():
            if path not in listing and (not is_touched(path) or no_results.has(os.fsdecode(path), is_uploaded=True)):
                continue
            try:
                status = listing.get(path) or cursor.status(path)
                if (
                    status is None
                    or status.kind is Kind.DIRECTORY
                    or (has_rebooted and _may_be_cut_short(status, before))
                ):
                    deleted.append(path)
                elif status != before and _differs(cursor, path, status, before, digest):
                    edited[path] = status
            except OSError:
                unreadable.append(path)
    for path in baseline.other_uploads:
        listing.pop(path, None)
    return Undeclared(edited, listing, (), tuple(unreadable), tuple(deleted), listing_error)


def files_beyond_local(root: Path, declared: Collection[bytes]) -> tuple[bytes, ...]:
    """What the run has written in the task directory itself, which is `../..`, and the root of an isolated task.

    These files are only named, because tools keep their state and credentials in such places as `/var` and `/root`.
    A driver leaves nothing there but directories, links and empty mount points.
    """
    no_results = LeftOut([*_OF_THE_NODE, *map(os.fsdecode, declared)])
    paths = []
    with suppress(OSError):  # an unreadable directory costs only further names
        tops = [os.fsencode(top.name) for top in root.iterdir()]
        for path, status in walk(root, tops, lambda path: no_results.has(os.fsdecode(path))):
            if status.kind is Kind.FILE and status.size:
                paths.append(path)
    return tuple(sorted(paths))


def unreadable_files(root: Path, files: tree.Listing) -> set[bytes]:
    """Raises: OSError."""
    unreadable = set()
    with Cursor(root) as cursor:
        for path in sorted(path for path, status in files.items() if status.kind is Kind.FILE):
            try:
                cursor.open(path).close()
            except OSError:
                unreadable.add(path)
    return unreadable


def _may_be_cut_short(status: tree.Status, before: tree.Status) -> bool:
    """A power loss leaves such a file, which must not replace the user's original."""
    return status.mtime_ns == before.mtime_ns and status.size < before.size


def _differs(cursor: Cursor, path: bytes, status: tree.Status, before: tree.Status, digest: bytes) -> bool:
    if (status.kind, status.size, status.target) != (before.kind, before.size, before.target):
        return True
    if status.kind is Kind.SYMLINK:
        return False
    with cursor.open(path) as file:
        return digest_of_file(file.read, status.size) != digest
