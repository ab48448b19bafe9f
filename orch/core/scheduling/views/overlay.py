"""The cluster with one evaluation's plan so far applied.

An overlay lives for one attempt at an evaluation. It starts equal to the view and records stops, evictions and new
allocations, each of which can be undone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final, TypeAlias, final
from weakref import WeakMethod

import numpy as np

from orch.core.scheduling.assignment.node_use import NodeUse
from orch.core.scheduling.ranking.fit_column import Size, score_capacity
from orch.core.scheduling.views.arrays import Floats, Ints
from orch.core.scheduling.views.view import ClusterView
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.nodes.fit import amounts_of, is_plain

Change: TypeAlias = tuple[int, int, int, int, int]
"""A row's difference from the view: CPU, memory, disk, allocations, and allocations with ports, devices or cores."""
Follower: TypeAlias = Callable[[Allocation, Sequence[int], int], None]
"""Is notified that such allocations are added (1) or removed (-1), one on each of the rows."""


NO_CHANGE: Final[Change] = (0, 0, 0, 0, 0)


@final
class Overlay:
    """A view with changes. The view itself is never modified.

    `followers` are notified of every added or removed allocation.
    """

    def __init__(self, view: ClusterView, job: Job) -> None:
        self.view, self.job = view, job
        self.followers: list[Follower] = []
        self._changes: dict[int, Change] = {}
        self.is_special = False
        """Whether any allocation with ports, devices or cores was added or removed."""
        self.removed: dict[int, dict[str, Allocation]] = {}
        self._placed: dict[int, dict[str, Allocation]] = {}
        self._unsorted: list[tuple[Sequence[Allocation], Sequence[int]]] = []
        self._use: dict[int, NodeUse] = {}
        self._scored: tuple[Size, int, Floats] | None = None  # the last `fit`, with the view's change count
        self._unscored: set[int] = set()  # the rows that have changed since

    def follow_weakly(self, method: Follower) -> None:
        """Add a follower that refers to this overlay. A cycle would keep its arrays until a garbage collection."""
        reference = WeakMethod(method)

        def notify(alloc: Allocation, rows: Sequence[int], sign: int) -> None:
            if (follower := reference()) is not None:
                follower(alloc, rows, sign)

        self.followers.append(notify)

    @property
    def placed(self) -> dict[int, dict[str, Allocation]]:
        """New and changed allocations by row and ID. New allocations are indexed lazily, since this is rarely read."""
        for allocs, rows in self._unsorted:
            for alloc, row in zip(allocs, rows, strict=True):
                self._placed.setdefault(row, {})[alloc.id] = alloc
        self._unsorted.clear()
        return self._placed

    @property
    def changed_rows(self) -> list[int]:
        """Rows that differ from the view."""
        return list(self._changes)

    def used(self) -> Ints:
        """CPU, memory and disk in use on all rows, as a new array."""
        used = self.view.used[:, : self.view.size].copy()
        for row, change in self._changes.items():
            used[:, row] += change[:3]
        return used

    def counts(self) -> Ints:
        """The number of allocations on all rows, as a new array."""
        counts = self.view.counts[: self.view.size].copy()
        for row, change in self._changes.items():
            counts[row] += change[3]
        return counts

    def used_in(self, rows: Ints) -> Ints:
        """CPU, memory and disk in use on these rows."""
        used = self.view.used[:, rows]
        if self._changes:
            for place, row in enumerate(rows.tolist()):
                if change := self._changes.get(row):
                    used[:, place] += change[:3]
        return used

    def counts_in(self, rows: Ints) -> Ints:
        """Number of allocations on these rows."""
        counts = self.view.counts[rows]
        if self._changes:
            for place, row in enumerate(rows.tolist()):
                if change := self._changes.get(row):
                    counts[place] += change[3]
        return counts

    def use_in(self, row: int) -> tuple[int, tuple[int, int, int]]:
        """Number of allocations on one row, and the CPU, memory and disk that they use."""
        cpu, memory, disk = self.view.used[:, row].tolist()
        count = int(self.view.counts[row])
        more = self._changes.get(row, NO_CHANGE)
        return count + more[3], (cpu + more[0], memory + more[1], disk + more[2])

    def fit(self, size: Size) -> Floats:
        """The fit score of more allocations of this size on every row, as a new array."""
        view = self.view
        if not self._changes:
            return view.fit(size)[: view.size].copy()
        if self._scored is None or self._scored[:2] != (size, view.change_count):
            self._scored = (size, view.change_count, view.fit(size)[: view.size].copy())
            self._unscored = set(self._changes)
        scores = self._scored[2]
        if self._unscored:
            rows = np.fromiter(self._unscored, np.int64, len(self._unscored))
            changes = np.array([self._changes.get(row, NO_CHANGE) for row in self._unscored], np.int64).T
            free = view.max_allocs[rows] - view.counts[rows] - changes[3]
            scores[rows] = score_capacity(view.capacity[:, rows], view.used[:, rows] + changes[:3], free, size)
            self._unscored = set()
        return scores.copy()

    def holds_special(self, row: int) -> bool:
        """Whether an allocation on the row holds ports, devices or cores."""
        return bool(self.view.special[row] + self._changes.get(row, NO_CHANGE)[4])

    def allocs_on(self, row: int) -> list[Allocation]:
        """The row's proposed allocations (R-610): those running, minus those removed, plus those planned."""
        here = self.view.allocs_on(row)
        if row not in self._changes:
            return list(here.values())
        removed, placed = self.removed.get(row, {}), self.placed.get(row, {})
        return [alloc for key, alloc in here.items() if key not in removed and key not in placed] + [
            alloc for alloc in placed.values() if not alloc.is_client_terminal
        ]

    def own_allocs(self) -> Iterator[tuple[Allocation, int]]:
        """The proposed allocations of jobs with this job's ID, each with its row."""
        rows = self.view.rows
        for key, alloc in self.view.allocs_of(self.job.id).items():
            row = rows.get(alloc.node_id)
            if row is not None and key not in self.removed.get(row, ()) and key not in self.placed.get(row, ()):
                yield alloc, row
        for row, placed in self.placed.items():
            for alloc in placed.values():
                if not alloc.is_client_terminal and alloc.job_id == self.job.id:
                    yield alloc, row

    def planned(self) -> Iterator[tuple[Allocation, int, int]]:
        """The difference from the view: each added (1) and removed (-1) allocation, with its row."""
        for row, placed in self.placed.items():
            yield from ((alloc, row, 1) for alloc in placed.values() if not alloc.is_client_terminal)
        for row, removed in self.removed.items():
            yield from ((alloc, row, -1) for alloc in removed.values())

    def remove(self, alloc: Allocation) -> None:
        """Plan the removal of an allocation. An allocation that holds no resources is ignored."""
        row = self.view.rows.get(alloc.node_id)
        known = None if row is None else self.view.allocs_on(row).get(alloc.id)
        if row is None or known is None or alloc.id in self.removed.get(row, {}):
            return
        self.removed.setdefault(row, {})[alloc.id] = known
        self._count((row,), known, -1)

    def restore(self, alloc: Allocation) -> None:
        """Undo `remove`."""
        row = self.view.rows.get(alloc.node_id)
        known = None if row is None else self.removed.get(row, {}).pop(alloc.id, None)
        if row is not None and known is not None:
            self._count((row,), known, 1)
            if not self.removed[row] and not self.placed.get(row):  # or each later search would visit the row
                del self.removed[row], self._changes[row]

    def place(self, alloc: Allocation) -> None:
        """Add a new or updated allocation to its node in the overlay."""
        row = self.view.rows.get(alloc.node_id)
        if row is None:
            return
        self.remove(alloc)
        self.unplace(alloc)
        self.placed.setdefault(row, {})[alloc.id] = alloc
        if not alloc.is_client_terminal:
            self._count((row,), alloc, 1)

    def unplace(self, alloc: Allocation) -> None:
        """Undo `place` of a new allocation."""
        row = self.view.rows.get(alloc.node_id)
        known = None if row is None else self.placed.get(row, {}).pop(alloc.id, None)
        if row is not None and known is not None and not known.is_client_terminal:
            self._count((row,), known, -1)

    def add_new(self, allocs: Sequence[Allocation], rows: Sequence[int]) -> None:
        """Plan new allocations, each on its row. All belong to one group and have the same size."""
        self._unsorted.append((allocs, rows))
        if self._use:
            for alloc, row in zip(allocs, rows, strict=True):
                if row in self._use:
                    self._use[row].add((alloc,))
        if allocs:
            self._add_up(rows, allocs[0], 1)

    def _count(self, rows: Sequence[int], alloc: Allocation, sign: int) -> None:
        """Record that such allocations are added (1) or removed (-1)."""
        for row in rows:
            self._use.pop(row, None)
        self._add_up(rows, alloc, sign)

    def _add_up(self, rows: Sequence[int], alloc: Allocation, sign: int) -> None:
        cpu, memory, disk = amounts_of(alloc.allocated_resources)
        is_special = not is_plain(alloc.allocated_resources)
        change = (sign * cpu, sign * memory, sign * disk, sign, sign if is_special else 0)
        self.is_special = self.is_special or is_special
        changes, fresh = self._changes, dict.fromkeys(rows, change)
        if len(fresh) == len(rows) and changes.keys().isdisjoint(fresh):
            changes.update(fresh)
        else:
            for row in rows:
                before = changes.get(row)
                changes[row] = change if before is None else _sum(before, change)
        if self._scored is not None:
            self._unscored.update(rows)
        for follower in self.followers:
            follower(alloc, rows, sign)

    def use_of(self, row: int) -> NodeUse:
        """The ports, devices and cores in use on the row. Read-only, and valid until the row changes."""
        if row not in self._changes:
            return self.view.use_of(row)
        use = self._use.get(row)
        if use is None:
            if self.removed.get(row):
                node = self.view.nodes[row]
                assert node is not None
                use = NodeUse(node, self.allocs_on(row))
            else:
                use = self.view.use_of(row).copy()
                use.add(alloc for alloc in self.placed.get(row, {}).values() if not alloc.is_client_terminal)
            self._use[row] = use
        return use


def _sum(one: Change, other: Change) -> Change:
    return (one[0] + other[0], one[1] + other[1], one[2] + other[2], one[3] + other[3], one[4] + other[4])
