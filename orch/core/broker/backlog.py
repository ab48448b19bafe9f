"""The waiting jobs as columns, so that marking, skipping and choosing jobs stays cheap in a long queue.

Each row has two state indexes: `seen`, at which the job last failed or was known to fail, and `changed`, at which
something last happened that might help the job. A row is *due* while `changed` is above `seen`.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, insort
from collections.abc import Callable, Hashable, Iterable
from typing import Any, Final, final

import numpy as np
from numpy.typing import NDArray

from orch.core.broker.similarity import Profile
from orch.model.scheduling.waiting import Free, Headroom

Mask = NDArray[np.bool_]
Rows = NDArray[np.int64]
Column = NDArray[np.signedinteger[Any]]

FIRST_ROWS: Final = 64
NEVER: Final = 1 << 62
"""`seen` of a free row, or of a job that is being evaluated: such a row is never due."""
ALONE: Final = -1
"""The kind of a job that no other job's failure can rule out."""
UNSEEN: Final = -1
"""`seen` of a job that must be evaluated whatever other jobs have found."""
MOST_REVISITED: Final = 16
"""Up to this many jobs that waited for another condition are evaluated all the same, which updates their reasons."""
FIRST_SCAN: Final = 256
"""Rows at the front of a lane that are searched for a due job before the rest."""
COLUMNS: Final = 14
RANK, POOL, SPACE, ORDER, KIND, CONDITION, SEEN, CHANGED, LIMIT, CPU, MEMORY, DEVICES, DISK, TOGETHER = range(COLUMNS)
WIDE: Final = (SEEN, CHANGED)
"""These columns have 64 bits. The others are as narrow as their values allow, because memory traffic bounds a scan."""


@final
class Codes[K: Hashable]:
    """Numbers for hashable values, counted by reference so that unused values are dropped."""

    def __init__(self) -> None:
        self._codes: dict[K, int] = {}
        self._values: dict[int, K] = {}
        self._uses: list[int] = []
        self._free: list[int] = []

    def __len__(self) -> int:
        return len(self._values)

    def __getitem__(self, code: int) -> K:
        return self._values[code]

    @property
    def bound(self) -> int:
        """A number above every code."""
        return len(self._uses)

    def take(self, value: K, uses: int = 1) -> int:
        """The value's code, which gains that many references."""
        code = self._codes.get(value)
        if code is None:
            if not self._free:
                self._free.append(len(self._uses))
                self._uses.append(0)
            code = self._codes[value] = self._free.pop()
            self._values[code] = value
        self._uses[code] += uses
        return code

    def drop(self, code: int, uses: int = 1) -> K | None:
        """Remove references. Returns the value if those were the last references."""
        self._uses[code] -= uses
        if self._uses[code]:
            return None
        value = self._values.pop(code)
        del self._codes[value]
        self._free.append(code)
        return value


@final
class Backlog:
    """One row for each waiting job. Pools, namespaces, kinds and wake conditions are the caller's codes.

    A *lane* has the rows of one rank and namespace in order, so the first due job is found without sorting.
    """

    def __init__(self) -> None:
        self._table: list[Column] = [np.zeros(FIRST_ROWS, np.int64 if at in WIDE else np.int8) for at in range(COLUMNS)]
        self._size = 0
        self._free: list[int] = []
        self._lanes: dict[int, dict[int, array[int]]] = {}

    def add(self, *, rank: int, pool: int, space: int, order: int, kind: int, condition: int, profile: Profile) -> int:
        """Add a job that is not due yet, and return its row."""
        if not self._free:
            if self._size == len(self._table[SEEN]):
                self._table = [np.concatenate([column, np.zeros_like(column)]) for column in self._table]
            self._free.append(self._size)
            self._size += 1
        row = self._free.pop()
        amounts = (min(amount, NEVER) for amount in profile.amounts)
        values = (rank, pool, space, order, kind, condition, NEVER, 0, profile.time_limit, *amounts)
        for column, value in enumerate(values):
            self._put(column, row, value)
        self._join_lane(row)
        return row

    def _put(self, column: int, row: int, value: int) -> None:
        while value.bit_length() >= 8 * (size := self._table[column].itemsize):
            self._table[column] = self._table[column].astype(f"i{2 * size}")
        self._table[column][row] = value

    def _in_use(self) -> list[Column]:
        return [column[: self._size] for column in self._table]

    def remove(self, row: int) -> int:
        """Free a row. Returns the row's condition."""
        condition = int(self._table[CONDITION][row])
        self._leave_lane(row)
        self._table[KIND][row], self._table[CONDITION][row], self._table[SEEN][row] = ALONE, 0, NEVER
        self._free.append(row)
        if len(self._free) == self._size:
            self._size, self._free = 0, []
        return condition

    def set_indexes(self, row: int, *, seen: int, changed: int = 0) -> None:
        """Set when a job last failed, and when something last happened that might help the job."""
        self._table[SEEN][row], self._table[CHANGED][row] = seen, changed

    def set_apart(self, row: int, *, rank: int) -> None:
        """Give a job a new rank, and make sure that the job itself is evaluated when it is due."""
        self._leave_lane(row)
        self._put(RANK, row, rank)
        self._put(KIND, row, ALONE)
        self._join_lane(row)

    def _join_lane(self, row: int) -> None:
        lanes = self._lanes.setdefault(self._table[RANK].item(row), {})
        insort(lanes.setdefault(self._table[SPACE].item(row), array("q")), row, key=self._place)

    def _leave_lane(self, row: int) -> None:
        rank, space = self._table[RANK].item(row), self._table[SPACE].item(row)
        lanes = self._lanes[rank]
        del lanes[space][bisect_left(lanes[space], self._place(row), key=self._place)]
        if not lanes[space]:
            del lanes[space]
        if not lanes:
            del self._lanes[rank]

    def _place(self, row: int) -> tuple[int, int]:
        return self._table[ORDER].item(row), row

    def everything(self) -> Mask:
        """All rows. Like any mask, this may include free rows, which are never due."""
        return np.ones(self._size, np.bool_)

    def having(self, conditions: Iterable[int], bound: int) -> Mask:
        """The rows that have one of these conditions; all codes are below `bound`."""
        wanted = np.zeros(bound + 1, np.bool_)
        wanted[list(conditions)] = True
        return wanted.take(self._table[CONDITION][: self._size])

    def mark(self, rows: Mask, index: int) -> None:
        """Record a change that might help these jobs. No earlier change has a higher index."""
        _fill(index, rows, into=self._table[CHANGED][: self._size])

    def from_rank(self, rank: int, *, pool: int) -> Mask:
        """A pool's rows from this rank on."""
        rows: Mask = (self._table[POOL][: self._size] == pool) & (self._table[RANK][: self._size] >= rank)
        return rows

    def narrow(self, free: tuple[int, int, int], index: int, *, into: Mask) -> bool:
        """Keep the rows last seen below `index` that have an allocation within `free`. Returns whether any is left."""
        for column, most in zip((CPU, MEMORY, DEVICES, SEEN), (*free, index - 1), strict=True):
            into &= self._table[column][: len(into)] <= most
            if not np.count_nonzero(into):
                return False
        return True

    def rule_out_larger(self, rows: Mask, headroom: Headroom, *, seen: int) -> Mask:
        """Count these jobs as failed at `seen` if they exceed the headroom. Returns those jobs."""
        table = self._in_use()
        rows = rows & (table[SEEN] < seen) & (table[SEEN] != UNSEEN)
        is_short = table[LIMIT] <= headroom.time_limit
        rows[_fitting(table, rows & is_short, headroom.backfill)] = False
        rows[_fitting(table, rows & ~is_short, headroom.other)] = False
        _fill(seen, rows, into=table[SEEN])
        return rows

    def rule_out(self, row: int, *, by_time_limit: bool, later_only: bool) -> list[tuple[int, int]]:
        """Copy a job's failure and condition to the jobs of its kind that ask for at least as much.

        Returns the conditions that were replaced, each with its number of jobs.
        """
        table = self._in_use()
        own = [column.item(row) for column in table]
        if own[KIND] == ALONE:
            return []
        mask = (table[KIND] == own[KIND]) & (table[SEEN] < own[SEEN])
        if not mask.any():
            return []
        compared = tuple(range(CPU, COLUMNS))
        if by_time_limit:
            compared += (LIMIT,)
        if later_only:
            compared += (ORDER,)
        for column in compared:
            if own[column]:
                mask &= table[column] >= own[column]
        differing = mask & (table[CONDITION] != own[CONDITION])
        is_few = np.count_nonzero(differing) <= MOST_REVISITED
        if is_few:
            mask &= ~differing
        np.putmask(table[SEEN], mask, own[SEEN])
        np.putmask(table[CHANGED], mask, own[CHANGED])
        if is_few:
            return []
        numbers = np.bincount(table[CONDITION][differing])
        np.copyto(table[CONDITION], own[CONDITION], where=differing)
        return [(condition, int(numbers[condition])) for condition in np.flatnonzero(numbers).tolist()]

    def due(self, others: Iterable[Mask]) -> Mask:
        """The due rows, together with other rows."""
        due = self._table[SEEN][: self._size] < self._table[CHANGED][: self._size]
        for more in others:
            due[: len(more)] |= more[: self._size]
        return due

    def first_of(self, due: Mask, before: int, share: Callable[[int], float]) -> int | None:
        """The first due job that was last seen below an index: by rank, then by namespace share, then by order."""
        if not np.count_nonzero(due):
            return None
        for rank in sorted(self._lanes):
            found = ((space, self._first_in(lane, due, before)) for space, lane in self._lanes[rank].items())
            firsts = {row: space for space, row in found if row is not None}
            if len(firsts) == 1:
                return next(iter(firsts))
            if firsts:
                return min((share(space), *self._place(row)) for row, space in firsts.items())[-1]
        return None

    def _first_in(self, lane: array[int], due: Mask, before: int) -> int | None:
        if due[lane[0]] and self._table[SEEN][lane[0]] < before:
            return lane[0]
        start, end = 1, FIRST_SCAN
        while start < len(lane):
            rows = np.frombuffer(lane[start:end], np.int64)
            rows = rows[due[rows]]
            if len(rows) and len(rows := rows[self._table[SEEN][rows] < before]):
                return int(rows[0])
            start, end = end, end * 4
        return None


def _fill(index: int, rows: Mask, *, into: Column) -> None:
    if np.count_nonzero(rows):
        np.putmask(into, rows, index)


def _fitting(table: list[Column], among: Mask, free: tuple[Free, ...]) -> Rows:
    """The rows whose amounts fit into the free capacity."""
    for place, column in enumerate((CPU, MEMORY, DEVICES)):
        among = among & (table[column] <= max((entry[place] for entry in free), default=-1))
        if not np.count_nonzero(among):
            return np.empty(0, np.int64)
    rows = np.flatnonzero(among)
    asked = np.array([column.take(rows) for column in table[CPU : DEVICES + 1]])
    together = table[TOGETHER].take(rows)
    places = np.zeros(len(rows), np.int64)
    is_any_gang = together.max() > 1
    for *amounts, nodes in free:
        if not amounts[0] and asked[0].all():
            continue
        offered = np.array(amounts)[:, None]
        if is_any_gang:
            places += nodes * np.where(asked > 0, offered // np.maximum(asked, 1), together).min(axis=0)
        else:
            places += (asked <= offered).all(axis=0)
    return rows.compress(places >= together)
