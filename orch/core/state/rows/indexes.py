"""Secondary indexes: look up a table's records by values other than the primary key."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Sequence
from itertools import repeat
from typing import Any, Protocol, final


class Rows[K: Hashable, R]:
    """Records by key, in insertion order. `modified` is the log index of the last write."""

    __slots__ = ("modified", "name", "rows")

    def __init__(self, name: str) -> None:
        self.name = name
        self.rows: dict[K, R] = {}
        self.modified = 0


class Follower(Protocol):
    """An index that a table notifies of each write."""

    def follow(self, key: Any, before: Any, after: Any, index: int) -> None:
        """Update the index for one write."""

    def add(self, keys: Sequence[Any], records: Sequence[Any], index: int) -> None:
        """Update the index for a batch of inserted records."""

    def exchange(self, keys: Sequence[Any], before: Sequence[Any], after: Sequence[Any], index: int) -> None:
        """Update the index for a batch of replaced records."""

    def fill(self, modified: int) -> None:
        """Rebuild from the table's rows."""

    def check(self) -> None:
        """Assert that the index matches the table, row by row."""


@final
class Index[V: Hashable, K: Hashable, R]:
    """Indexes a table's records by a derived value; records with an empty value are left out."""

    __slots__ = ("_keys", "_modified", "_of", "_table")

    def __init__(self, table: Rows[K, R], of: Callable[[R], V | None]) -> None:
        self._table = table
        self._of = of
        self._keys: dict[V, dict[K, None]] = {}
        self._modified: dict[V, int] = {}

    def find(self, value: V) -> tuple[R, ...]:
        """All records with this value, in the order in which the index holds their keys."""
        rows = self._table.rows
        return tuple([rows[key] for key in self._keys.get(value, ())])

    def count(self, value: V) -> int:
        """How many records have that value."""
        return len(self._keys.get(value, ()))

    def values(self) -> Iterator[V]:
        """All distinct indexed values."""
        return iter(self._keys)

    def modified(self, value: V) -> int:
        """The log index of the last write to a record with this value; the table's index if there is no such record."""
        return self._modified.get(value, self._table.modified)

    def fill(self, modified: int) -> None:
        self._keys.clear()
        for key, record in self._table.rows.items():
            value = self._of(record)
            if value:
                self._keys.setdefault(value, {})[key] = None
        self._modified = dict.fromkeys(self._keys, modified)

    def follow(self, key: K, before: R | None, after: R | None, index: int) -> None:
        new = None if after is None else self._of(after)
        if before is not None:
            old = self._of(before)
            if old == new:
                if new:
                    self._modified[new] = index
                return
            if old:
                self._drop(old, key, index)
        if new:
            keys = self._keys.get(new)
            if keys is None:
                self._keys[new] = {key: None}
            else:
                keys[key] = None
            self._modified[new] = index

    def add(self, keys: Sequence[K], records: Sequence[R], index: int) -> None:
        known, values = self._keys, list(map(self._of, records))
        if values and values.count(values[0]) == len(values):  # as in most indexes of one plan's allocations
            if value := values[0]:
                known.setdefault(value, {}).update(dict.fromkeys(keys))
                self._modified[value] = index
            return
        for key, value in zip(keys, values, strict=True):
            if value:
                under = known.get(value)
                if under is None:
                    known[value] = {key: None}
                else:
                    under[key] = None
        self._modified.update(zip(filter(None, values), repeat(index)))

    def exchange(self, keys: Sequence[K], before: Sequence[R], after: Sequence[R], index: int) -> None:
        values = list(map(self._of, after))
        if values == list(map(self._of, before)):
            self._modified.update(zip(filter(None, values), repeat(index)))
            return
        for key, old, new in zip(keys, before, after, strict=True):
            self.follow(key, old, new, index)

    def _drop(self, value: V, key: K, index: int) -> None:
        keys = self._keys[value]
        del keys[key]
        if keys:
            self._modified[value] = index
        else:
            del self._keys[value], self._modified[value]

    def check(self) -> None:
        expected: dict[V, set[K]] = {}
        for key, record in self._table.rows.items():
            value = self._of(record)
            if value:
                expected.setdefault(value, set()).add(key)
        actual = {value: set(keys) for value, keys in self._keys.items()}
        assert actual == expected, f"an index of table {self._table.name} differs from its rows"
        assert self._modified.keys() == self._keys.keys(), f"marks of an index of {self._table.name} are stale"


@final
class MultiIndex[V: Hashable, K: Hashable, R]:
    """Indexes a table's records by each of several derived values."""

    __slots__ = ("_keys", "_of", "_table")

    def __init__(self, table: Rows[K, R], of: Callable[[R], Sequence[V]]) -> None:
        self._table = table
        self._of = of
        self._keys: dict[V, set[K]] = {}

    def find(self, value: V) -> list[R]:
        """All records with this value, in no fixed order."""
        return [self._table.rows[key] for key in self._keys.get(value, ())]

    def count(self, value: V) -> int:
        """How many records have that value."""
        return len(self._keys.get(value, ()))

    def fill(self, modified: int) -> None:
        self._keys = self._from_rows()

    def follow(self, key: K, before: R | None, after: R | None, index: int) -> None:
        old = () if before is None else self._of(before)
        new = () if after is None else self._of(after)
        if old == new:
            return
        for value in set(old):
            self._keys[value].remove(key)
            if not self._keys[value]:
                del self._keys[value]
        for value in new:
            self._keys.setdefault(value, set()).add(key)

    def add(self, keys: Sequence[K], records: Sequence[R], index: int) -> None:
        for key, record in zip(keys, records, strict=True):
            self.follow(key, None, record, index)

    def exchange(self, keys: Sequence[K], before: Sequence[R], after: Sequence[R], index: int) -> None:
        for key, old, new in zip(keys, before, after, strict=True):
            self.follow(key, old, new, index)

    def check(self) -> None:
        assert self._keys == self._from_rows(), f"an index of table {self._table.name} differs from its rows"

    def _from_rows(self) -> dict[V, set[K]]:
        keys: dict[V, set[K]] = {}
        for key, record in self._table.rows.items():
            for value in self._of(record):
                keys.setdefault(value, set()).add(key)
        return keys


@final
class ValueCounter[V: Hashable, K: Hashable, R]:
    """Counts a table's matching records by value."""

    __slots__ = ("_counts", "_counts_in", "_of", "_table")

    def __init__(self, table: Rows[K, R], of: Callable[[R], V], counts_in: Callable[[R], bool]) -> None:
        self._table = table
        self._of = of
        self._counts_in = counts_in
        self._counts: dict[V, int] = {}

    def count(self, value: V) -> int:
        """The number of records."""
        return self._counts.get(value, 0)

    def fill(self, modified: int) -> None:
        self._counts = self._recount()

    def follow(self, key: K | None, before: R | None, after: R | None, index: int) -> None:
        old = None if before is None or not self._counts_in(before) else self._of(before)
        new = None if after is None or not self._counts_in(after) else self._of(after)
        if old != new:
            if old is not None:
                self._move(old, -1)
            if new is not None:
                self._move(new, 1)

    def add(self, keys: Sequence[K], records: Sequence[R], index: int) -> None:
        for value, count in Counter(map(self._of, filter(self._counts_in, records))).items():
            self._move(value, count)

    def exchange(self, keys: Sequence[K], before: Sequence[R], after: Sequence[R], index: int) -> None:
        of, counts_in = self._of, self._counts_in
        old, new = (list(map(of, filter(counts_in, records))) for records in (before, after))
        if old != new:
            changes = Counter(new)
            changes.subtract(old)
            for value, count in changes.items():
                if count:
                    self._move(value, count)

    def _move(self, value: V, by: int) -> None:
        count = self._counts.get(value, 0) + by
        if count:
            self._counts[value] = count
        else:
            del self._counts[value]

    def _recount(self) -> dict[V, int]:
        counts: dict[V, int] = {}
        for record in self._table.rows.values():
            if self._counts_in(record):
                value = self._of(record)
                counts[value] = counts.get(value, 0) + 1
        return counts

    def check(self) -> None:
        assert self._counts == self._recount(), f"a counter of table {self._table.name} differs from its rows"


class ValueSum[V: Hashable, K: Hashable, R]:
    """Adds up an amount of a table's records by value. A record whose value is None is left out."""

    __slots__ = ("_amount", "_of", "_sums", "_table")

    def __init__(self, table: Rows[K, R], of: Callable[[R], V | None], amount: Callable[[R], int]) -> None:
        self._table = table
        self._of = of
        self._amount = amount
        self._sums: Counter[V] = Counter()

    def total(self, value: V) -> int:
        return self._sums[value]

    def fill(self, modified: int) -> None:
        self._sums = self._added_up()

    def follow(self, key: K | None, before: R | None, after: R | None, index: int) -> None:
        for record, sign in ((before, -1), (after, 1)):
            if record is not None and (value := self._of(record)) is not None:
                self._sums[value] += sign * self._amount(record)
                if not self._sums[value]:
                    del self._sums[value]

    def add(self, keys: Sequence[K], records: Sequence[R], index: int) -> None:
        for record in records:
            self.follow(None, None, record, index)

    def exchange(self, keys: Sequence[K], before: Sequence[R], after: Sequence[R], index: int) -> None:
        for old, new in zip(before, after, strict=True):
            self.follow(None, old, new, index)

    def _added_up(self) -> Counter[V]:
        sums: Counter[V] = Counter()
        for record in self._table.rows.values():
            if (value := self._of(record)) is not None:
                sums[value] += self._amount(record)
        return sums

    def check(self) -> None:
        assert self._sums == self._added_up(), f"a sum of table {self._table.name} differs from its rows"
