"""Copy-on-write views of a table, so that snapshots of any size do not block writes."""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from typing import final
from weakref import ref

FEW = 1_000
"""Deleted keys are not compacted below this number."""


@final
class Hold[K: Hashable, R]:
    """A table's rows at one moment, readable from another thread.

    Creating a hold copies nothing. Before a row's first change, the table saves the old row here. A reader that reads
    the row and then the saved rows therefore never sees a newer row.
    """

    __slots__ = ("__weakref__", "_count", "_keys", "_rows", "earlier")

    def __init__(self, rows: dict[K, R], keys: list[K]) -> None:
        self._rows = rows
        self._keys = keys
        self._count = len(keys)
        self.earlier: dict[K, R | None] = {}

    def pieces(self, size: int) -> Iterator[tuple[R, ...]]:
        """All rows in batches, in the insertion order of their keys."""
        rows, earlier = self._rows, self.earlier
        for start in range(0, self._count, size):
            piece = []
            for key in self._keys[start : min(start + size, self._count)]:
                now = rows.get(key)
                then = earlier.get(key, now)
                if then is not None:
                    piece.append(then)
            if piece:
                yield tuple(piece)


@final
class KeyLog[K: Hashable, R]:
    """A table's keys in insertion order, and its active holds."""

    __slots__ = ("_gone", "_holds", "_keys", "_rows")

    def __init__(self, rows: dict[K, R]) -> None:
        self._rows = rows
        self._keys: list[K] = []
        self._gone: dict[K, None] = {}
        self._holds: list[ref[Hold[K, R]]] = []

    def hold(self) -> Hold[K, R]:
        """Hold the current rows. The hold is released when it is no longer referenced."""
        held = Hold(self._rows, self._keys)
        self._holds.append(ref(held))
        return held

    def before(self, key: K, record: R | None) -> None:
        """Call before a row changes; `record` is its current value, or None if the row is new."""
        if self._holds:
            for place in self._holds:
                held = place()
                if held is not None:
                    held.earlier.setdefault(key, record)
            self._holds = [place for place in self._holds if place() is not None]
        if record is None:
            if key in self._gone:
                del self._gone[key]
            else:
                self._keys.append(key)

    def before_new(self, keys: Sequence[K]) -> None:
        """Prepare for a bulk insertion."""
        if self._holds or self._gone:
            for key in keys:
                self.before(key, None)
        else:
            self._keys.extend(keys)

    def after_gone(self, key: K) -> None:
        """A row was deleted. Its key stays for a while, because compaction visits every key."""
        self._gone[key] = None
        if len(self._gone) > FEW and len(self._gone) * 2 > len(self._keys):
            # A new list, because holds still read the old list.
            self._keys = [known for known in self._keys if known not in self._gone]
            self._gone = {}

    def fill(self) -> None:
        """Rebuild from the rows."""
        self._keys, self._gone = list(self._rows), {}

    def check(self) -> None:
        """Assert that the keys match the rows, except for deleted rows."""
        known = [key for key in self._keys if key not in self._gone]
        assert len(known) == len(self._rows), "the key log and the table have different keys"
        assert all(key in self._rows for key in known), "the key log and the table have different keys"
