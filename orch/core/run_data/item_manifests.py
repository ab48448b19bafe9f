"""A manifest that has the files of several items or calls, each below its index, and their names in one directory."""

from __future__ import annotations

import itertools
import posixpath
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest, Role
from orch.core.run_data.tree import ancestors
from orch.model.runs.item_records import INTERRUPTED

_INTERRUPTED: Final = INTERRUPTED + b"/"


def outputs_by_item(manifest: Manifest, declared: Sequence[str], prefix: bytes = b"") -> dict[int, list[Entry]]:
    """The entries below `prefix`, with paths from the working directory, and with relative links.

    All files of an item are its outputs, unless its run has `declared` some.
    """
    roots = _roots(declared)
    return _by_item(manifest, prefix, lambda path: not roots or (path + b"/").startswith(roots))


def changes_by_item(manifest: Manifest, declared: Sequence[str], prefix: bytes = b"") -> dict[int, list[Entry]]:
    """As `outputs_by_item`, but the other files and links of a run that has `declared` outputs."""
    roots = _roots(declared)
    files = manifest.where(lambda entry: entry.kind is not Kind.DIRECTORY, FileRole.WRITTEN)
    return _by_item(files, prefix, lambda path: bool(roots) and not (path + b"/").startswith(roots))


def interrupted_files(oldest_first: Iterable[Manifest], declared: Sequence[str], role: Role) -> dict[int, list[Entry]]:
    """By item, the outputs or the changes of the last attempt whose files are in one of these generations."""
    split = changes_by_item if role is Role.CHANGES else outputs_by_item
    newest: dict[int, list[Entry]] = {}
    for generation in oldest_first:
        in_role = split(generation, declared, _INTERRUPTED)
        newest |= {item: in_role.get(item, []) for item in outputs_by_item(generation, (), _INTERRUPTED)}
    return {item: entries for item, entries in newest.items() if entries}


def with_attempt_as_outputs(generation: Manifest) -> Manifest:
    """An item's generation as that of a run without declared outputs. Any other generation stays as it is."""
    entries = (entry for files in outputs_by_item(generation, (), _INTERRUPTED).values() for entry in files)
    if outputs := tuple(replace(entry, path=b"local/code/" + entry.path) for entry in entries):
        return replace(generation.with_files({FileRole.UNDECLARED: outputs}), outputs=())
    return generation


def unwritten(declared: Sequence[str], written: Iterable[bytes]) -> list[str]:
    """The declared outputs that neither are nor contain one of the written paths."""
    paths = set(written)
    present = paths | ancestors(paths)
    return [name for name in declared if name.encode("utf-8", "surrogateescape") not in present]


def _roots(declared: Sequence[str]) -> tuple[bytes, ...]:
    return tuple(f"{name}/".encode("utf-8", "surrogateescape") for name in declared)


def _by_item(manifest: Manifest, prefix: bytes, is_chosen: Callable[[bytes], bool]) -> dict[int, list[Entry]]:
    outputs: dict[int, list[Entry]] = {}
    for entry in manifest.entries:
        index, _, path = entry.path.removeprefix(prefix).partition(b"/")
        if not (index.isdigit() and len(index) < 20 and path and is_chosen(path)):
            continue
        target = entry.target
        if linked := manifest.linked_path(entry):
            target = posixpath.relpath(b"/" + linked, b"/local/code/" + posixpath.dirname(path))
        outputs.setdefault(int(index), []).append(replace(entry, path=path, target=target))
    return outputs


def with_worker_names(workers: Sequence[Manifest]) -> Sequence[Manifest]:
    """With a name of its own for each version of a file that several workers have written, by the worker's position."""
    undeclared = [manifest.of(FileRole.UNDECLARED) for manifest in workers]
    versions = {(entry.path, entry.digest, entry.target) for entries in undeclared for entry in entries}
    counts = Counter(path for path, _, _ in versions)
    if len(counts) == len(versions):
        return workers
    writers = enumerate(filter(None, undeclared))
    own = [(number, entry) for number, entries in writers for entry in entries if counts[entry.path] > 1]
    renamed = _renamed(own, b"worker", taken=counts)

    def rename(number: int, entry: Entry) -> Entry:
        path = renamed.get((number, entry.path))
        return entry if path is None else replace(entry, path=path, uploaded_digest=b"")

    numbers = itertools.count()
    named = (tuple(map(partial(rename, next(numbers)), entries)) if entries else () for entries in undeclared)
    return [files.with_files({FileRole.UNDECLARED: entries}) for files, entries in zip(workers, named, strict=True)]


def with_rank_names(ranks: Sequence[Manifest]) -> Sequence[Manifest]:
    """With a name of its own for each version of an undeclared file that differs from the lowest rank's version."""
    if len(ranks) == 1:
        return ranks
    first = {entry.path: entry for manifest in reversed(ranks) for entry in manifest.of(FileRole.UNDECLARED)}
    used = {*first, *ancestors(first)}

    def named(entry: Entry, rank: int) -> Entry:
        if (entry.digest, entry.target) == (first[entry.path].digest, first[entry.path].target):
            return entry
        path = next(free for free in _candidates(entry.path, b"rank-%d" % rank) if free not in used)
        used.add(path)
        return replace(entry, path=path, uploaded_digest=b"")

    return [
        manifest.with_files(
            {FileRole.UNDECLARED: tuple(named(entry, rank) for entry in manifest.of(FileRole.UNDECLARED))}
        )
        for rank, manifest in enumerate(ranks)
    ]


def with_item_names(outputs: Sequence[tuple[int, Entry]]) -> tuple[list[Entry], dict[tuple[int, bytes], bytes]]:
    """The items' entries for one directory, and by item and path the new name of each file that several items wrote.

    A link follows its item's file to the new name.
    """
    renamed = _renamed(outputs, b"item")
    entries = []
    for item, entry in outputs:
        target = entry.target
        if entry.kind is Kind.SYMLINK:
            linked = posixpath.normpath(posixpath.join(posixpath.dirname(entry.path), target))
            if (item, linked) in renamed:
                target = posixpath.join(posixpath.dirname(target), posixpath.basename(renamed[item, linked]))
        entries.append(replace(entry, path=renamed.get((item, entry.path), entry.path), target=target))
    return entries, renamed


def _renamed(
    outputs: Sequence[tuple[int, Entry]], writer: bytes, taken: Iterable[bytes] = ()
) -> dict[tuple[int, bytes], bytes]:
    writers = Counter(entry.path for _, entry in outputs)
    directories = ancestors(writers)
    used = {*writers, *directories, *taken}
    renamed = {}
    for index, entry in outputs:
        if entry.kind is not Kind.DIRECTORY and (writers[entry.path] > 1 or entry.path in directories):
            candidates = _candidates(entry.path, b"%s-%d" % (writer, index))
            renamed[index, entry.path] = next(free for free in candidates if free not in used)
            used.add(renamed[index, entry.path])
    return renamed


def _candidates(path: bytes, label: bytes) -> Iterator[bytes]:
    stem, extension = posixpath.splitext(path)
    yield b"%s.%s%s" % (stem, label, extension)
    yield from (b"%s.%s-%d%s" % (stem, label, number, extension) for number in itertools.count(2))
