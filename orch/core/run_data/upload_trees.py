"""Which files of an upload a task gets from a tree that the node has, and which files the node writes for the task.

A tree has the small files of one upload's working directory. It also serves later uploads that differ a little: their
differences are written into each task's own layer. A new tree of hard links would cost a system call for each file,
and a link changes the count of links and the ctime that the running tasks see.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple, TypeAlias

from orch.core.run_data.manifest import PACKED_BYTES, Entry, Kind
from orch.core.run_data.tree import ancestors, parent_of

MIN_PATHS = 500
"""A smaller upload is written in a tenth of a second."""
MAX_PATH_BYTES: Final = 255
"""A tree has no longer path, because an overlay cannot rename a directory with such a path."""
DIFFERING_PART: Final = 20
"""A tree serves an upload from which it differs in at most one of so many paths."""
_CODE: Final = b"local/code"

Version: TypeAlias = tuple[int, int, int, int, bytes]
"""The kind, the mode, the modification time, the size and the digest of what is at a path."""
Contents: TypeAlias = Mapping[bytes, Version]
_IMPLIED: Final[Version] = (Kind.DIRECTORY, -1, 0, 0, b"")


def contents_of(upload: Mapping[bytes, Entry]) -> dict[bytes, Version]:
    """What a tree of this upload has. Without large files, no task waits long for the copy of a file that it edits."""
    prefix = _CODE + b"/"
    contents: dict[bytes, Version] = {
        path: (entry.kind, entry.mode, entry.mtime_ns, entry.size, entry.digest)
        for path, entry in upload.items()
        if entry.size < PACKED_BYTES and not entry.target and entry.kind is not Kind.SYMLINK
        if len(path) <= MAX_PATH_BYTES and path.startswith(prefix)
    }
    for path in ancestors(path for path in upload if path.startswith(prefix)) - {parent_of(_CODE)}:
        if len(path) <= MAX_PATH_BYTES:
            entry = upload.get(path)
            is_listed = entry is not None and entry.kind is Kind.DIRECTORY
            contents[path] = (Kind.DIRECTORY, entry.mode, entry.mtime_ns, 0, b"") if entry and is_listed else _IMPLIED
    return contents


def equal_paths(wanted: Contents, held: Contents) -> set[bytes]:
    """The paths that a tree has as they are wanted."""
    return {path for path, version in wanted.items() if held.get(path) == version}


def is_close(wanted: Contents, held: Contents, equal: Collection[bytes]) -> bool:
    """Whether a tree is near enough to the wanted contents that the node builds no other tree."""
    differing = len(wanted) - len(equal) + len(held.keys() - wanted.keys())
    return differing * DIFFERING_PART <= len(wanted)


class Layer(NamedTuple):
    """What turns a tree into a task's files."""

    entries: dict[bytes, Entry]
    directories: set[bytes]
    """The directories to make, which need not have entries."""
    hidden: list[bytes]
    """The outermost paths of the tree that the task must not see."""


def layer_over(
    held: Collection[bytes], equal: Collection[bytes], entries: Mapping[bytes, Entry], roots: Collection[bytes]
) -> Layer:
    """The layer for a task that starts with `entries`. `equal` are the paths of the tree that are as in the upload.

    The layer has all that is below `roots`, so that the checkpoint and the outputs are complete without the tree.
    """
    prefixes = tuple(root + b"/" for root in roots)
    own = {
        path: entry
        for path, entry in entries.items()
        if path not in equal or path in roots or path.startswith(prefixes)
    }
    directories = ancestors(entries).union(path for path, entry in entries.items() if entry.kind is Kind.DIRECTORY)
    hidden = [path for path in held if path not in entries and path not in directories]
    hidden = [path for path in hidden if parent_of(path) in directories]
    differing = [path for path in directories if path not in equal]
    made = ancestors([*own, *hidden, *differing, *roots]).intersection(directories).union(differing)
    own.update((path, entries[path]) for path in made if path in entries)
    return Layer(own, made, hidden)
