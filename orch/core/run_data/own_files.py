"""Chooses the files that one rank of a gang restores.

With `restore_own_files`, the rank's next part lists only what the rank has restored or written. So every file of the
generation must go to some rank, or the next generation would lose that file. An entry's `creator` says to which rank:
1 more than the rank that wrote the file, or `_SHARED` for every rank that has the file.

Example: two ranks write `shard-0` and `shard-1`, and after a restart each rank gets its own shard. A run with three
ranks then resumes. Each of the three gets both shards, as shared files, so that the program can shard them again.
Once rank 2 overwrites `shard-0`, that file is its own, and the other ranks no longer get the file.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from orch.core.run_data.manifest import JOURNALS, Entry, FileRole, Kind, Manifest, contested

_SHARED: Final = 0
"""The `creator` of a file that belongs to no single rank."""


def with_own_versions(merged: Manifest, parts: Sequence[Manifest], rank: int) -> Manifest:
    """All files of a generation, but the rank's own version of each file that several ranks have created."""
    own = rank + 1
    entries = {entry.path: entry for entry in merged.entries}
    written = {entry.path: entry for entry in parts[rank].entries}
    for path in contested(parts):
        entry = written.get(path)
        if entry is None or path not in entries or path.endswith(JOURNALS):
            continue
        is_new = not entry.is_restored and entry.creator == _SHARED
        if not (is_new or entry.creator == own):
            continue
        # Another rank's journal would corrupt a database.
        for member in (path, *(path + suffix for suffix in JOURNALS)):
            if member in written:
                entries[member] = replace(written[member], creator=own)
            else:
                entries.pop(member, None)
    return merged.with_files({FileRole.WRITTEN: tuple(entries.values())})


def own_part(merged: Manifest, parts: Sequence[Manifest], rank: int, ranks: int) -> Manifest:
    """What one of `ranks` ranks restores of a generation, which has these `parts` and their `merged` tree."""
    if len(parts) != ranks:
        entries = tuple(replace(entry, creator=_SHARED) for entry in merged.entries)
    else:
        entries = tuple(_own_entries(merged, parts, own=rank + 1))
    return merged.with_files({FileRole.WRITTEN: entries})


def _own_entries(merged: Manifest, parts: Sequence[Manifest], own: int) -> Iterator[Entry]:
    """Decide for each entry of the rank's part what the rank gets back. `own` is the rank as a `creator`."""
    winners = {entry.path: entry for entry in merged.entries}
    deleted_own_paths = {entry.path for part in parts for entry in part.of(FileRole.DELETED) if entry.creator == own}
    kept_by_creator = _paths_kept_by_creator(parts)
    for entry in parts[own - 1].entries:
        winner = winners.get(entry.path)

        if not entry.is_restored:
            # The rank has written the file. If that changed another rank's file, and won, both ranks need the result.
            is_of_other_rank = entry.creator not in (_SHARED, own)
            has_won = winner is not None and winner.digest == entry.digest
            yield replace(entry, creator=_SHARED if is_of_other_rank and has_won else own)

        elif entry.creator == own:
            # The rank's own file, which the rank has not touched in the last attempt.
            if winner is not None and not winner.is_restored and winner.creator == own:
                yield replace(winner, creator=_SHARED)  # another rank has changed its copy of this file
            elif entry.path not in deleted_own_paths:
                yield entry

        elif winner is not None:
            # An untouched copy of a shared file, or of another rank's file. The copy is dropped if a rank has written
            # the file, or if the creator still has the file, because that rank then restores the file.
            if entry.kind is Kind.DIRECTORY:
                yield winner
            elif winner.is_restored and entry.path not in kept_by_creator:
                yield replace(winner, creator=_SHARED)


def _paths_kept_by_creator(parts: Sequence[Manifest]) -> set[bytes]:
    """The paths that the rank which once wrote them still has unchanged."""
    paths = set()
    for creator, part in enumerate(parts, 1):
        for entry in part.entries:
            if entry.is_restored and entry.creator == creator:
                paths.add(entry.path)
    return paths
