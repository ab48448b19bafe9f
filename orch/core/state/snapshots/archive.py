"""Serializes the whole state, for snapshots and for comparing servers.

The first part holds the format, the index and the tables' indexes; each further part is a chunk of one table. Data that
allocations share is written once per chunk, and shared again when read. Fields that later versions add must have
defaults, and an unknown table or field is rejected.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator
from operator import itemgetter
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from orch.core.state.snapshots.pieces import ROWS, Head, Piece, read_pieces, state_schema
from orch.core.state.store import StateStore
from orch.model.encoding.codec import pack
from orch.model.jobs.resources import AllocatedResources
from orch.model.levels import FIRST_LEVEL, FORMAT_VERSION

PIECE: Final = 250
"""Rows per snapshot part. Encoding a part blocks other threads for about half a millisecond."""
DOCUMENTS: Final = frozenset({"jobs", "job_version", "kept_version"})
"""Tables whose rows are nested documents, which take up to a hundred times as long to encode."""
DOCUMENT_PIECE: Final = 5


def dump(store: StateStore) -> Callable[[], Iterator[bytes]]:
    """Capture the current state without copying it, while the store keeps applying commands.

    The returned function produces the parts, on any thread and at any later time. The store keeps the old rows for as
    long as that function is referenced.
    """
    held = store.hold()
    level = store.snapshot().level

    def parts() -> Iterator[bytes]:
        head = Head(format=level, index=held.index, marks=held.marks, offset=held.offset, restored=held.restored)
        yield pack(replace(head, schema=state_schema()))
        for name, rows in held.tables.items():
            for piece in rows.pieces(DOCUMENT_PIECE if name in DOCUMENTS else PIECE):
                yield pack(_piece(name, piece))

    return parts


def _piece(name: str, rows: tuple[Any, ...]) -> Piece:
    if name != "allocs":
        return Piece(name, msgspec.Raw(pack(rows)))
    places: dict[int, int] = {}
    shared: list[AllocatedResources] = []
    uses = []
    for alloc in rows:
        held = alloc.allocated_resources
        if held is not None and id(held) not in places:
            places[id(held)] = len(shared)
            shared.append(held)
        uses.append(-1 if held is None else places[id(held)])
    bare = [replace(alloc, allocated_resources=None) for alloc in rows]
    return Piece(name, msgspec.Raw(pack(bare)), tuple(shared), tuple(uses))


def load(parts: Iterable[bytes], newest: int = FORMAT_VERSION) -> StateStore:
    """Load the state that `dump` captured, in a release whose newest level is `newest`.

    Raises: StorageError if a newer orch wrote it or it is incomplete.
    """
    head, tables = read_pieces(parts, newest)
    marks = {name: mark for name, mark in head.marks.items() if name in ROWS}  # the next release lists its empty tables
    level = max(head.format, FIRST_LEVEL)
    return StateStore.restore(head.index, marks, tables, offset=head.offset, restored=head.restored, level=level)


def before_log() -> StateStore:
    """The state to which a log without a snapshot is applied. Any release may have written that log."""
    return StateStore(FIRST_LEVEL)


def digest(store: StateStore) -> str:
    """A checksum of the whole state, independent of row insertion order: equal logs give equal checksums."""
    total = hashlib.blake2b(digest_size=16)
    view = store.snapshot()
    total.update(pack((view.index, [view.table_index(name) for name in view.table_names()])))
    for name in view.table_names():
        for _, row in sorted(view.rows(name).items(), key=itemgetter(0)):
            total.update(pack(row))
    return total.hexdigest()
