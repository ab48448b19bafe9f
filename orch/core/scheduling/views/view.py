"""A scheduler's view of the cluster: the resources of all nodes as columns, kept current by deltas.

Each node has a row. Rows are in the order of registration, so every view of one state breaks ties alike. Nodes that
constraints, drivers, networks and devices cannot tell apart have the same *kind*. A check that depends on nothing else
runs once for each kind, and its results are cached (`Memo`). A large cluster has few kinds. Checks of unique attributes
are cached by row.

An evaluation works on an `Overlay` and leaves the view unchanged.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from operator import attrgetter
from typing import Any, Final, NamedTuple, final

import numpy as np
from numpy.typing import NDArray

from orch.core.scheduling.assignment.node_use import NodeUse
from orch.core.scheduling.feasibility.targets import UNIQUE_PREFIXES, resolve
from orch.core.scheduling.ranking.fit_column import FitColumn, Size
from orch.core.scheduling.views.arrays import Bools, Floats, Ints
from orch.core.scheduling.views.job_allocs import JobAllocs
from orch.core.scheduling.views.known_jobs import KnownJobs
from orch.core.scheduling.views.memo import Memo, recall
from orch.core.scheduling.views.node_kind import kind_key
from orch.model.allocs.alloc import Allocation
from orch.model.errors import SystemFailure
from orch.model.jobs.resources import AllocatedResources
from orch.model.nodes.fit import amounts_of, capacity_of, holds_ports_only, is_plain
from orch.model.nodes.node import Node, NodePool
from orch.model.scheduling.bundle import JobFacts, ViewDelta, as_checksum, mark
from orch.model.scheduling.evaluation import PlanResult, SchedulerConfig

FIRST_ROWS: Final = 64
MAX_CHANGES: Final = 1 << 16
HOLDS_MORE: Final = 1 << 32
"""Added to `special` for an allocation with devices or cores, on top of the 1 for any ports, devices or cores."""
MAX_KIND_MEMOS: Final = 512
MAX_ROW_MEMOS: Final = 64
SPARE_KINDS: Final = 256
MAX_FITS: Final = 64
MAX_STANDING: Final = 64
MAX_USES: Final = 16384
UNKNOWN_PRIORITY: Final = 1 << 20
"""Allocations of unknown jobs are never preempted."""
NO_ALLOCS: Final[dict[str, Allocation]] = {}


class ViewDrift(SystemFailure):
    """A view missed a change and must be reloaded."""


class _Run(NamedTuple):
    """What consecutive allocations have in common, and the list that collects their rows."""

    resources: AllocatedResources | None
    version: tuple[str, str, int]
    level: int
    rows: list[int]


NO_RUN: Final = _Run(None, ("", "", -1), 0, [])


@final
class ClusterView:
    """All nodes and their usage, as of `index`."""

    def __init__(self) -> None:
        self.config: SchedulerConfig | None = None
        self._clear()

    def _clear(self) -> None:
        self.nodes: list[Node | None] = []
        self.capacity: Ints = np.zeros((3, FIRST_ROWS), np.int64)
        self.used: Ints = np.zeros((3, FIRST_ROWS), np.int64)
        self.max_allocs: Ints = np.zeros(FIRST_ROWS, np.int64)
        self.counts: Ints = np.zeros(FIRST_ROWS, np.int64)
        self.special: Ints = np.zeros(FIRST_ROWS, np.int64)
        self.ready: Bools = np.zeros(FIRST_ROWS, np.bool_)
        self.exists: Bools = np.zeros(FIRST_ROWS, np.bool_)
        self.kind_of: Ints = np.zeros(FIRST_ROWS, np.int64)
        self._counted: dict[int, dict[tuple[int, ...], list[int]]] = {}
        self._by_priority: dict[int, Ints] = {}
        self._changes: list[int] = []
        self._changes_dropped = 0
        self.index = self._orphans = 0
        self.rows: dict[str, int] = {}
        self.allocs: dict[str, Allocation] = {}
        self._jobs = KnownJobs()
        self.pools: dict[str, NodePool] = {}
        self.kinds: list[Node | None] = []
        self._class_of_kind: list[str] = []
        self._kind_codes: dict[Hashable, int] = {}
        self._on_row: dict[int, dict[str, Allocation]] = {}
        self.job_allocs = JobAllocs()
        self._by_job = self.job_allocs.by_job
        self._priorities: dict[str, int] = {}
        self.checksum = 0
        self._fits: dict[Size, FitColumn] = {}
        self._by_kind: dict[Hashable, Memo] = {}
        self._by_row: dict[Hashable, Memo] = {}
        self._while_nodes_stay: dict[Hashable, Any] = {}
        self._uses: dict[int, NodeUse] = {}

    # --- reading -------------------------------------------------------------------------------------------

    @property
    def size(self) -> int:
        """The number of rows, including unused rows."""
        return len(self.nodes)

    @property
    def change_count(self) -> int:
        """The total number of row changes so far."""
        return self._changes_dropped + len(self._changes)

    def changed_since(self, count: int) -> list[int] | None:
        """Rows that changed since there had been `count` changes; None means that all rows count as changed."""
        start = count - self._changes_dropped
        return None if start < 0 else self._changes[start:]

    def may_have_below(self, priority: int) -> bool:
        return any(level < priority for level in self._by_priority)

    def used_below(self, priority: int) -> Ints:
        """CPU, memory and disk that allocations of jobs below that priority use on every row."""
        total = np.zeros((3, self.size), np.int64)
        for level, used in self._by_priority.items():
            if level < priority:
                total += used[:, : self.size]
        return total

    def node(self, node_id: str) -> Node | None:
        """The node with this ID, or None."""
        row = self.rows.get(node_id)
        return None if row is None else self.nodes[row]

    def draw_row(self, draw: Callable[[int], int]) -> int:
        """The row of a node that `draw` picks; unused rows do not affect which node that is."""
        if len(self.rows) in (0, self.size):
            return draw(self.size) if self.rows else 0
        return int(self.while_nodes_stay("used rows", lambda: np.flatnonzero(self.exists))[draw(len(self.rows))])

    def class_of(self, row: int) -> str:
        """Computed class of the node on that row."""
        return self._class_of_kind[int(self.kind_of[row])]

    def allocs_on(self, row: int) -> dict[str, Allocation]:
        """The row's allocations that are not client-terminal, by ID."""
        return self._on_row.get(row, NO_ALLOCS)

    def use_of(self, row: int) -> NodeUse:
        """Ports, devices and cores in use there. Read-only; cached for recently used rows."""
        use = self._uses.get(row)
        if use is None or use.problem:  # a cached collision may be with an allocation that has been stopped since
            node = self.nodes[row]
            assert node is not None, "a free row has no node"
            if len(self._uses) >= MAX_USES:
                del self._uses[next(iter(self._uses))]
            use = self._uses[row] = NodeUse(node, self.allocs_on(row).values())
        return use

    def allocs_of(self, job_id: str) -> dict[str, Allocation]:
        """The allocations of the jobs with this ID, in any namespace."""
        return self._by_job.get(job_id, NO_ALLOCS)

    def batch_allocs(self) -> Iterator[Allocation]:
        """The allocations of every job ID that a batch or sysbatch job has, in any namespace."""
        for job_id, allocs in self._by_job.items():
            if job_id in self._jobs.batch_ids:
                yield from allocs.values()

    def protected_allocs(self) -> Iterator[Allocation]:
        """The allocations of every job ID that a job with a `min_run_duration` has, in any namespace."""
        return chain.from_iterable(self.allocs_of(job_id).values() for job_id in self._jobs.protected_ids)

    def job_facts(self, alloc: Allocation) -> JobFacts | None:
        """The facts of an allocation's job version, or else of any version of the job."""
        return self._jobs.of(alloc)

    def ask_kinds(self, key: Hashable, question: Callable[[Node], Hashable]) -> Memo:
        """The cached results, by kind, of a check that `key` identifies."""
        return recall(key, question, self.kinds, MAX_KIND_MEMOS, into=self._by_kind)

    def ask_rows(self, key: Hashable, question: Callable[[Node], Hashable]) -> Memo:
        """The cached results, by row, of a check of single nodes."""
        return recall(key, question, self.nodes, MAX_ROW_MEMOS, into=self._by_row)

    def target(self, target: str) -> tuple[Ints, list[str | None]]:
        """Value of a constraint target on every row, as codes into the list of values."""
        if target.startswith(UNIQUE_PREFIXES):
            memo = self.ask_rows(("target", target), lambda node: resolve(target, node))
            return memo.codes, memo.values
        memo = self.ask_kinds(("target", target), lambda node: resolve(target, node))
        return memo.codes[self.kind_of[: self.size]], memo.values

    def while_nodes_stay[T](self, key: Hashable, work_out: Callable[[], T]) -> T:
        """A read-only value that depends only on the nodes, cached until a node changes."""
        known = self._while_nodes_stay
        if key not in known:
            if len(known) >= MAX_STANDING:
                del known[next(iter(known))]
            known[key] = work_out()
        found: T = known[key]
        return found

    def fit(self, size: Size) -> Floats:
        """How well more allocations of that size fit on every row. Read-only."""
        column = self._fits.get(size)
        if column is None:
            if len(self._fits) >= MAX_FITS:
                del self._fits[next(iter(self._fits))]
            column = self._fits[size] = FitColumn(size)
        return column.refresh(self)

    # --- writing -------------------------------------------------------------------------------------------

    def apply(self, delta: ViewDelta) -> None:
        """Apply a delta. A full delta replaces the whole view."""
        if delta.full:
            self._clear()
            self.config = None
        self.config = delta.config or self.config
        for pool in delta.pools:
            self.pools[pool.name] = pool
        crowded = [facts for facts in delta.jobs if self._jobs.add(facts)]
        for node_id in delta.nodes_deleted:
            self._delete_node(node_id)
        for node in sorted(delta.nodes, key=attrgetter("create_index")):
            self._upsert_node(node)
        self._upsert_allocs(delta.allocs)
        for alloc_id in delta.allocs_deleted:
            self._remove(alloc_id)
        self._add_up()
        for facts in crowded if delta.from_index else ():  # a new view gets its jobs before their allocations
            self._jobs.trim(facts, self.allocs_of(facts.id).values())
        for namespace, job_id in delta.jobs_deleted:
            self._jobs.remove(namespace, job_id, self.allocs_of(job_id).values())
        self.index = delta.index
        if delta.checksum and delta.checksum != as_checksum(self.checksum):
            raise ViewDrift(
                f"the view of the cluster at index {delta.index} differs from the leader's state and must be reloaded"
            )
        if self.size > len(self.rows) * 5 // 4 + FIRST_ROWS:
            self._drop_unused_rows()
        if len(self.kinds) > 2 * self.size + SPARE_KINDS:
            self._drop_unused_kinds()
        self._bound_changes()

    def take_over(self, result: PlanResult) -> None:
        """Add a plan's accepted allocations before the next delta brings them.

        Later evaluations on this view then do not use the same capacity. A view that is newer than the plan is left
        unchanged.
        """
        if result.alloc_index > self.index:
            self._upsert_allocs(chain.from_iterable(result.node_allocation.values()))
            self._add_up()

    def take_back(self, allocs: Iterable[Allocation]) -> None:
        """Remove allocations that were added in advance and never committed."""
        for alloc in allocs:
            known = self.allocs.get(alloc.id)
            if known is not None and not known.modify_index:
                self._remove(alloc.id)
        self._add_up()

    @contextmanager
    def occupied_by(self, placeholders: Sequence[Allocation]) -> Iterator[None]:
        """Count allocations that do not exist, for the duration of one attempt."""
        self._upsert_allocs(placeholders)
        self._add_up()
        try:
            yield
        finally:
            self.take_back(placeholders)

    def _upsert_node(self, node: Node) -> None:
        row = self.rows.get(node.id)
        if row is None:
            row = self._new_row()
            self.rows[node.id] = row
            here = [alloc for alloc in self.allocs.values() if alloc.node_id == node.id] if self._orphans else []
            self._orphans -= len(here)
            self._count(here)
        before = self.nodes[row]
        self.checksum += mark(node) - (mark(before) if before else 0)
        self.nodes[row] = node
        self._uses.pop(row, None)
        self._changes.append(row)
        self._while_nodes_stay.clear()
        capacity = capacity_of(node)
        self.capacity[:, row] = (capacity.cpu, capacity.memory, capacity.disk)
        self.max_allocs[row] = node.node_max_allocs or np.iinfo(np.int64).max
        self.ready[row] = node.is_ready
        self.exists[row] = True
        self._set_kind(row, node)
        for memo in self._by_row.values():
            memo.stale.add(row)

    _orphans = 0
    """The number of allocations whose node is not in the view (yet)."""

    def _set_kind(self, row: int, node: Node) -> None:
        key = kind_key(node)
        kind = self._kind_codes.setdefault(key, len(self.kinds))
        if kind == len(self.kinds):
            self.kinds.append(node)
            self._class_of_kind.append(key[0])
        self.kind_of[row] = kind

    def _drop_unused_kinds(self) -> None:
        """Rebuild the kinds, because changed nodes leave unused kinds behind."""
        self.kinds, self._class_of_kind, self._kind_codes, self._by_kind = [], [], {}, {}
        for row, node in enumerate(self.nodes):
            if node is not None:
                self._set_kind(row, node)

    def _drop_unused_rows(self) -> None:
        """Rebuild the rows, because deleted nodes leave unused rows behind."""
        nodes, allocs, kept = self.nodes, self.allocs, (self.index, self._jobs, self.pools)
        self._clear()
        self.index, self._jobs, self.pools = kept
        for node in filter(None, nodes):
            self._upsert_node(node)
        self._upsert_allocs(allocs.values())
        self._add_up()

    def _delete_node(self, node_id: str) -> None:
        row = self.rows.pop(node_id, None)
        if row is None:
            return
        self._orphans += len(self._on_row.pop(row, NO_ALLOCS))
        before = self.nodes[row]
        self.checksum -= mark(before) if before else 0
        self.nodes[row] = None
        self._uses.pop(row, None)
        self._changes.append(row)
        self._while_nodes_stay.clear()
        self.ready[row] = self.exists[row] = False
        self.used[:, row] = self.capacity[:, row] = self.counts[row] = self.max_allocs[row] = self.special[row] = 0
        for used in self._by_priority.values():
            used[:, row] = 0

    def _upsert_allocs(self, allocs: Iterable[Allocation]) -> None:
        new: dict[str, Allocation] = {}
        for alloc in allocs:
            known = self.allocs.get(alloc.id)
            if known is not None:
                if _holds_the_same(known, alloc):
                    self._exchange(known, alloc)
                    continue
                self._remove(alloc.id)
            if not alloc.is_client_terminal:
                new[alloc.id] = alloc
            elif new:
                new.pop(alloc.id, None)
        self.allocs.update(new)
        self.checksum += sum(map(mark, new.values()))
        self.job_allocs.add(new.values())
        self._count(new.values())

    def _exchange(self, known: Allocation, alloc: Allocation) -> None:
        """Replace the record of an allocation whose resources are unchanged, as after most updates."""
        self.checksum += mark(alloc) - mark(known)
        self.allocs[alloc.id] = self._by_job[alloc.job_id][alloc.id] = alloc
        row = self.rows.get(alloc.node_id)
        if row is not None:
            self._on_row[row][alloc.id] = alloc

    def _remove(self, alloc_id: str) -> None:
        alloc = self.allocs.pop(alloc_id, None)
        if alloc is None:
            return
        self.checksum -= mark(alloc)
        self.job_allocs.remove(alloc)
        row = self.rows.get(alloc.node_id)
        if row is None:
            self._orphans -= 1
            self._priorities.pop(alloc_id, None)
        else:
            self._uncount(alloc, row)

    def _count(self, allocs: Iterable[Allocation]) -> None:
        """Count new allocations."""
        rows, on_row, uses, priorities, last = self.rows, self._on_row, self._uses, self._priorities, NO_RUN
        for alloc in allocs:
            row = rows.get(alloc.node_id)
            if row is None:
                self._orphans += 1
                continue
            version = (alloc.namespace, alloc.job_id, alloc.job_version)
            held = alloc.allocated_resources
            if version != last.version or not (held is last.resources or _differ_in_ports(held, last.resources)):
                facts = self.job_facts(alloc)
                level = facts.priority if facts else UNKNOWN_PRIORITY
                last = _Run(alloc.allocated_resources, version, level, self._rows_for(alloc, level, 1))
            last.rows.append(row)
            priorities[alloc.id] = last.level
            here = on_row.get(row)
            if here is None:
                on_row[row] = {alloc.id: alloc}
            else:
                here[alloc.id] = alloc
            if row in uses:
                uses[row].add((alloc,))

    def _uncount(self, alloc: Allocation, row: int) -> None:
        """Count a removed allocation."""
        self._rows_for(alloc, self._priorities.pop(alloc.id), -1).append(row)
        del self._on_row[row][alloc.id]
        self._uses.pop(row, None)

    # --- the numeric columns -------------------------------------------------------------------------------

    def _bound_changes(self) -> None:
        if len(self._changes) > MAX_CHANGES:
            self._changes_dropped += len(self._changes)
            self._changes.clear()

    def _new_row(self) -> int:
        row = len(self.nodes)
        self.nodes.append(None)
        if row == len(self.ready):
            for name in ("capacity", "used", "max_allocs", "counts", "special", "ready", "exists", "kind_of"):
                setattr(self, name, _doubled(getattr(self, name)))
            self._by_priority = {level: _doubled(used) for level, used in self._by_priority.items()}
        return row

    def _rows_for(self, alloc: Allocation, level: int, sign: int) -> list[int]:
        """The list that collects the rows of added (1) or removed (-1) allocations until `_add_up`."""
        resources = alloc.allocated_resources
        special = 0 if is_plain(resources) else 1 if holds_ports_only(resources) else 1 + HOLDS_MORE
        change = (*(sign * amount for amount in amounts_of(resources)), sign, sign * special)
        return self._counted.setdefault(level, {}).setdefault(change, [])

    def _add_up(self) -> None:
        """Add the counted allocations to the columns in bulk; single updates would take most of a delta's time."""
        for level, rows_of in self._counted.items():
            if len(rows_of) == 1:
                ((change, places),) = rows_of.items()
                if len(places) == 1:
                    self._add_one(level, places[0], change)
                    continue
            rows = np.array([row for same in rows_of.values() for row in same], np.int64)
            changes = np.repeat(np.array(list(rows_of), np.int64), [len(same) for same in rows_of.values()], axis=0)
            cpu, memory, disk, numbers, special = changes.T
            for used in (self.used, self._used_at(level)):
                np.add.at(used[0], rows, cpu)
                np.add.at(used[1], rows, memory)
                np.add.at(used[2], rows, disk)
            np.add.at(self.counts, rows, numbers)
            np.add.at(self.special, rows, special)
            self._changes += rows.tolist()
        self._counted.clear()

    def _add_one(self, level: int, row: int, change: tuple[int, ...]) -> None:
        """The fast path for a single allocation, which is typical of small jobs."""
        cpu, memory, disk, number, special = change
        for used in (self.used, self._used_at(level)):
            used[:, row] += (cpu, memory, disk)
        self.counts[row] += number
        self.special[row] += special
        self._changes.append(row)

    def _used_at(self, level: int) -> Ints:
        """The resources used on each row by allocations of this priority."""
        if level not in self._by_priority:
            self._by_priority[level] = np.zeros_like(self.used)
        return self._by_priority[level]


def _doubled(column: NDArray[Any]) -> NDArray[Any]:
    """A column with twice as many rows."""
    return np.concatenate([column, np.zeros_like(column)], axis=-1)


def _differ_in_ports(one: AllocatedResources | None, other: AllocatedResources | None) -> bool:
    """Whether both have ports, and are known to have the same amounts."""
    return (
        one is not None
        and other is not None
        and one.tasks is other.tasks
        and one.task_lifecycles is other.task_lifecycles
        and one.shared.disk_mb == other.shared.disk_mb
        and bool(one.shared.ports and other.shared.ports)
    )


def _holds_the_same(known: Allocation, alloc: Allocation) -> bool:
    return (
        not alloc.is_client_terminal
        and (known.node_id, known.namespace, known.job_id, known.job_version)
        == (alloc.node_id, alloc.namespace, alloc.job_id, alloc.job_version)
        and known.allocated_resources == alloc.allocated_resources
    )
