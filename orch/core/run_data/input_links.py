"""Replaces the links that lead from a published path into an input with the input's files, as `put` would."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest, entries_below
from orch.core.run_data.tree import is_within, parent_of

MAX_LINKS: Final = 40
"""Followed for one path, as on Linux."""


def linked_files(
    manifest: Manifest, root: bytes, inputs: Sequence[bytes], files_of: Callable[[bytes], Mapping[bytes, Entry]]
) -> dict[bytes, list[Entry]]:
    """By the path of an input, the entries that take the place of the links below `root`.

    `files_of` gives an input's entries by their paths inside the input. A link to nothing is left for `subtree`.
    """
    found: dict[bytes, list[Entry]] = {}
    for link in (entry for entry in manifest.tree_below([root]) if entry.kind is Kind.SYMLINK):
        target = posixpath.normpath(manifest.linked_path(link) or posixpath.join(parent_of(link.path), link.target))
        for top in (top for top in inputs if is_within(target, [top])):
            found.setdefault(top, []).extend(_copy(files_of(top), target[len(top) + 1 :], link.path, ()))
    return found


def with_files(manifest: Manifest, files: Sequence[Entry]) -> Manifest:
    """The manifest with these entries in the place of its links."""
    paths = {entry.path for entry in files}
    others = manifest.where(lambda entry: entry.path not in paths, FileRole.WRITTEN, FileRole.UNCHANGED)
    return others.with_files({FileRole.WRITTEN: (*others.entries, *files)})


def with_item_files(
    batch: Manifest, working_directory: bytes, files_for: Callable[[Manifest], list[Entry]]
) -> Manifest:
    """As `with_files`, for the outputs of several items, each below the item's index.

    `files_for` gets each link alone, at the path where the item made the link, and returns what takes its place.
    """
    files: list[Entry] = []
    for link in (entry for entry in batch.entries if entry.kind is Kind.SYMLINK):
        index, _, path = link.path.partition(b"/")
        original = batch.with_files({FileRole.WRITTEN: (replace(link, path=working_directory + b"/" + path),)})
        for entry in files_for(original):
            files.append(replace(entry, path=index + entry.path.removeprefix(working_directory)))
    return with_files(batch, files)


def _copy(files: Mapping[bytes, Entry], source: bytes, path: bytes, above: tuple[bytes, ...]) -> Iterator[Entry]:
    """`above` are the directories that are being copied already. A link back to those stays a link."""
    real = _resolved(files, source)
    if real is None or real in above:
        return
    if real in files and files[real].kind is Kind.FILE:
        yield _moved(files[real], path)
        return
    inside = entries_below(files.values(), [real]) if real else list(files.values())
    if inside:
        yield Entry(path, Kind.DIRECTORY, 0o755)
    for entry in (entry for entry in inside if entry.path != real):
        moved = _moved(entry, path + b"/" + (entry.path[len(real) + 1 :] if real else entry.path))
        target = posixpath.normpath(posixpath.join(parent_of(entry.path), entry.target))
        if entry.kind is Kind.SYMLINK and real and not is_within(target, [real]):
            yield from list(_copy(files, entry.path, moved.path, (*above, real))) or [moved]
        else:
            yield moved


def _moved(entry: Entry, path: bytes) -> Entry:
    target = entry.target if entry.kind is Kind.SYMLINK else b""
    return replace(entry, path=path, target=target, uploaded_digest=b"", is_restored=False, creator=0)


def _resolved(files: Mapping[bytes, Entry], path: bytes) -> bytes | None:
    """The path without links; None for a loop."""
    real, waiting, links = b"", path.split(b"/")[::-1], 0
    while waiting and links <= MAX_LINKS:
        name = waiting.pop()
        if name in (b"", b".", b".."):
            real = parent_of(real) if name == b".." else real
        elif (entry := files.get(posixpath.join(real, name))) is not None and entry.kind is Kind.SYMLINK:
            waiting += entry.target.split(b"/")[::-1]
            links += 1
        else:
            real = posixpath.join(real, name)
    return None if waiting else real
