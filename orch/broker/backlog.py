"""The waiting jobs as columns, so that marking, skipping and choosing jobs takes microseconds in a long queue.

Each row has two state indexes: `seen`, at which the job last failed or was known to fail, and `changed`, at which
something last happened that might help the job. A row is *due* while `changed` is above `seen`.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from typing import Final, Generic, TypeVar, final

import numpy as np
from numpy.typing import NDArray

from orch.broker.similarity import Profile
from orch.model.waiting import Free, Headroom

Mask = NDArray[np.bool_]
Rows = NDArray[np.int64]
K = TypeVar("K", bound=Hashable)

FIRST_ROWS: Final = 64
NEVER: Final = 1 << 62
"""`seen` of a free row, or of a job that is being evaluated: such a row is never due."""
ALONE: Final = -1
"""The kind of a job that no other job's failure can rule out."""
UNSEEN: Final = -1
"""`seen` of a job that must be evaluated whatever other jobs have found."""
MOST_REVISITED: Final = 16
"""Up to this many jobs that waited for another condition are evaluated all the same, which updates their reasons."""
COLUMNS: Final = 14
RANK, POOL, SPACE, ORDER, KIND, CONDITION, SEEN, CHANGED, LIMIT, CPU, MEMORY, DEVICES, DISK, TOGETHER = range(COLUMNS)


@final
class Codes(Generic[K]):
    """Numbers for hashable values, counted by reference so that unused values are dropped."""

    def __init__(self) -> None:
        self._codes: dict[K, int] = {}
        self._values: dict[int, K] = {}
        self._uses: list[int] = []
        self._free: list[int] = []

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
    """One row for each waiting job. Pools, namespaces, kinds and wake conditions are the caller's codes."""

    def __init__(self) -> None:
        self._table = np.zeros((COLUMNS, FIRST_ROWS), np.int64)
        self._size = 0
        self._free: list[int] = []

    def add(self, *, rank: int, pool: int, space: int, order: int, kind: int, condition: int, profile: Profile) -> int:
        """Add a job that is not due yet, and return its row."""
        if not self._free:
            if self._size == self._table.shape[1]:
                self._table = np.concatenate([self._table, np.zeros_like(self._table)], axis=1)
            self._free.append(self._size)
            self._size += 1
        row = self._free.pop()
        amounts = (min(amount, NEVER) for amount in profile.amounts)
        self._table[:, row] = (rank, pool, space, order, kind, condition, NEVER, 0, profile.time_limit, *amounts)
        return row

    def remove(self, row: int) -> int:
        """Free a row. Returns the row's condition."""
        condition = int(self._table[CONDITION, row])
        self._table[[KIND, CONDITION, SEEN], row] = (ALONE, 0, NEVER)
        self._free.append(row)
        if len(self._free) == self._size:
            self._size, self._free = 0, []
        return condition

    def set_indexes(self, row: int, *, seen: int, changed: int = 0) -> None:
        """Set when a job last failed, and when something last happened that might help the job."""
        self._table[SEEN, row], self._table[CHANGED, row] = seen, changed

    def set_apart(self, row: int, *, rank: int) -> None:
        """Give a job a new rank, and make sure that the job itself is evaluated when it is due."""
        self._table[RANK, row], self._table[KIND, row] = rank, ALONE

    def having(self, conditions: Iterable[int], bound: int) -> Mask:
        """The rows that have one of these conditions; all codes are below `bound`."""
        wanted = np.zeros(bound + 1, np.bool_)
        wanted[list(conditions)] = True
        return wanted.take(self._table[CONDITION, : self._size])

    def mark(self, rows: Mask, index: int) -> None:
        """Record a change that might help these jobs."""
        np.copyto(self._table[CHANGED, : self._size], index, where=rows)

    def rule_out_larger(self, rows: Mask, headroom: Headroom, *, seen: int, pool: int, rank: int) -> Mask:
        """Count a pool's jobs from `rank` on as failed at `seen` if they exceed the headroom. Returns those jobs."""
        table = self._table[:, : self._size]
        rows = rows & (table[POOL] == pool) & (table[RANK] >= rank) & (table[SEEN] < seen) & (table[SEEN] != UNSEEN)
        is_short = table[LIMIT] <= headroom.time_limit
        rows[_fitting(table, rows & is_short, headroom.backfill)] = False
        rows[_fitting(table, rows & ~is_short, headroom.other)] = False
        np.copyto(table[SEEN], seen, where=rows)
        return rows

    def rule_out(self, row: int, *, by_time_limit: bool, later_only: bool) -> list[tuple[int, int]]:
        """Copy a job's failure and condition to the jobs of its kind that ask for at least as much.

        Returns the conditions that were replaced, each with its number of jobs.
        """
        table = self._table[:, : self._size]
        own = table[:, row].tolist()
        if own[KIND] == ALONE:
            return []
        mask = (table[KIND] == own[KIND]) & (table[SEEN] < own[SEEN])
        if not mask.any():
            return []
        compared = (*range(CPU, COLUMNS), *(LIMIT,) * by_time_limit, *(ORDER,) * later_only)
        for column in compared:
            if own[column]:
                mask &= table[column] >= own[column]
        differing = mask & (table[CONDITION] != own[CONDITION])
        is_few = np.count_nonzero(differing) <= MOST_REVISITED
        if is_few:
            mask &= ~differing
        np.copyto(table[SEEN], own[SEEN], where=mask)
        np.copyto(table[CHANGED], own[CHANGED], where=mask)
        if is_few:
            return []
        numbers = np.bincount(table[CONDITION][differing])
        np.copyto(table[CONDITION], own[CONDITION], where=differing)
        return [(condition, int(numbers[condition])) for condition in np.flatnonzero(numbers).tolist()]

    def first_due(self, before: int, share: Callable[[int], float]) -> int | None:
        """The first due job that was last seen below an index: by rank, then by namespace share, then by order."""
        table = self._table[:, : self._size]
        due = table[SEEN] < np.minimum(table[CHANGED], before)
        if not due.any():
            return None
        rows = np.flatnonzero(due)
        ranks = table[RANK].take(rows)
        rows = rows[ranks == ranks.min()]
        spaces = table[SPACE].take(rows)
        numbers = np.bincount(spaces)
        present = np.flatnonzero(numbers).tolist()
        if len(present) > 1:
            shares = np.full(len(numbers), np.inf)
            shares[present] = [share(space) for space in present]
            rows = rows[(shares == shares.min()).take(spaces)]
        return int(rows[table[ORDER].take(rows).argmin()])


def _fitting(table: Rows, among: Mask, free: tuple[Free, ...]) -> Rows:
    """The rows whose amounts fit into the free capacity."""
    for place, column in enumerate((CPU, MEMORY, DEVICES)):
        among = among & (table[column] <= max((entry[place] for entry in free), default=-1))
    rows = np.flatnonzero(among)
    if not len(rows):
        return rows
    asked = table[CPU : DEVICES + 1].take(rows, axis=1)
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
