"""The sum of what each namespace's allocations hold.

An allocation counts until its node has released it, also after a purge has deleted its record. A stopping allocation on
an unreachable node does not count, because that node may never report again.

The sums are an index: a function of the current allocations and nodes, rebuilt when a snapshot is loaded.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import TypeAlias, final

from orch.core.state.rows.indexes import Index, Rows
from orch.model.allocs.alloc import Allocation
from orch.model.nodes.node import Node, is_unreachable
from orch.model.tenants.quota import (
    DEVICE,
    UNKNOWN_NODE,
    Amounts,
    NodeScale,
    PurgedAlloc,
    add_amounts,
    amounts_held,
    cards_held,
    holds_capacity,
    is_stopping,
    scale_of,
)

JobKey: TypeAlias = tuple[str, str]


@final
class Reservations:
    """Follows the allocation table. `changed` has the namespaces whose sums changed since the last `take_changed`."""

    def __init__(
        self, allocs: Rows[str, Allocation], nodes: Rows[str, Node], by_node: Index[str, str, Allocation]
    ) -> None:
        self._allocs, self._nodes, self._by_node = allocs, nodes, by_node
        self._scales: dict[str, NodeScale] = {}
        self._sums: dict[str, dict[str, int]] = {}
        self._reachable: set[str] = set()
        self._stopping: dict[str, dict[str, int]] = {}
        self._stopping_by_job: dict[JobKey, dict[str, int]] = {}
        self.awaiting: dict[JobKey, set[str]] = {}
        """The IDs of each job's non-terminal allocations that have `awaits_quota`."""
        self.purged: dict[str, dict[str, PurgedAlloc]] = {}
        """The rows of the table `purged_allocs`, by node and ID."""
        self.changed: dict[str, None] = {}

    def of(self, namespace: str) -> Amounts:
        """The namespace's sum, valid until the next write."""
        return self._sums.get(namespace, {})

    def stopping(self, namespace: str, job_id: str | None = None) -> Amounts:
        """The part of the sum that the terminal allocations of the namespace, or of one job, still hold."""
        if job_id is None:
            return self._stopping.get(namespace, {})
        return self._stopping_by_job.get((namespace, job_id), {})

    def namespaces(self) -> list[str]:
        """The namespaces that hold anything, sorted."""
        return sorted(self._sums)

    def take_changed(self) -> dict[str, None]:
        """Return `changed`, and start a new collection."""
        changed, self.changed = self.changed, {}
        return changed

    def _count(self, allocs: Iterable[Allocation], sign: int) -> None:
        live: list[Allocation] = []
        stopping: dict[JobKey, list[Allocation]] = {}
        for alloc in allocs:
            if not alloc.is_terminal:
                live.append(alloc)
                if alloc.awaits_quota:
                    self._note_awaiting(alloc, sign)
            elif is_stopping(alloc) and alloc.node_id in self._reachable:
                stopping.setdefault((alloc.namespace, alloc.job_id), []).append(alloc)
        for namespace, amounts, times in self._amounts(live):
            _add(namespace, amounts, sign * times, into=self._sums)
            self.changed[namespace] = None
        for job, members in stopping.items():
            for namespace, amounts, times in self._amounts(members):
                _add(namespace, amounts, sign * times, into=self._sums)
                _add(namespace, amounts, sign * times, into=self._stopping)
                _add(job, amounts, sign * times, into=self._stopping_by_job)
                self.changed[namespace] = None

    def _amounts(self, allocs: list[Allocation]) -> Iterator[tuple[str, Amounts, int]]:
        """Namespace, amounts and number. Allocations of one plan share their task resources, and are converted once."""
        scales = self._scales
        kinds = [
            (
                one.namespace,
                (held := one.allocated_resources) and (id(held.tasks), id(held.task_lifecycles), held.shared.disk_mb),
                scales.get(one.node_id, UNKNOWN_NODE),
            )
            for one in allocs
        ]
        examples = dict(zip(kinds, allocs, strict=True))
        counts = Counter(kinds) if len(examples) > 1 else dict.fromkeys(examples, len(allocs))
        has_devices = False
        for kind, alloc in examples.items():
            amounts = amounts_held(alloc.allocated_resources, kind[2])
            has_devices = has_devices or any(name.startswith(DEVICE) for name in amounts)
            yield alloc.namespace, amounts, counts[kind]
        for alloc in allocs if has_devices else ():
            yield alloc.namespace, cards_held(alloc.allocated_resources, alloc.node_id), 1

    def _note_awaiting(self, alloc: Allocation, sign: int) -> None:
        job = (alloc.namespace, alloc.job_id)
        if sign > 0:
            self.awaiting.setdefault(job, set()).add(alloc.id)
            return
        self.awaiting[job].remove(alloc.id)
        if not self.awaiting[job]:
            del self.awaiting[job]

    def follow(self, key: str, before: Allocation | None, after: Allocation | None, index: int) -> None:
        if before is not None and after is not None and _holds_same(before, after):
            return
        if before is not None and holds_capacity(before):
            self._count((before,), -1)
        if after is not None and holds_capacity(after):
            self._count((after,), 1)

    def add(self, keys: Sequence[str], records: Sequence[Allocation], index: int) -> None:
        self._count(records, 1)

    def exchange(
        self, keys: Sequence[str], before: Sequence[Allocation], after: Sequence[Allocation], index: int
    ) -> None:
        if pairs := [(old, new) for old, new in zip(before, after, strict=True) if not _holds_same(old, new)]:
            self._count([old for old, _ in pairs], -1)
            self._count([new for _, new in pairs], 1)

    def follow_purged(self, row: PurgedAlloc, sign: int) -> None:
        """Count a new row of `purged_allocs`, or with -1 a deleted row."""
        on_node = self.purged.setdefault(row.alloc.node_id, {})
        if sign > 0:
            on_node[row.alloc.id] = row
        else:
            del on_node[row.alloc.id]
        if not on_node:
            del self.purged[row.alloc.node_id]
        self._count((row.alloc,), sign)

    def rescale(self, node_id: str, node: Node | None) -> None:
        """Count a node's allocations again if its core speed, memory, devices or reachability changed."""
        scale, is_reachable = scale_of(node), not is_unreachable(node)
        if scale == self._scales.get(node_id, UNKNOWN_NODE) and is_reachable == (node_id in self._reachable):
            return
        allocs = (*self._by_node.find(node_id), *(row.alloc for row in self.purged.get(node_id, {}).values()))
        if scale == self._scales.get(node_id, UNKNOWN_NODE):
            allocs = tuple(filter(is_stopping, allocs))
        self._count(allocs, -1)
        (self._reachable.add if is_reachable else self._reachable.discard)(node_id)
        self._scales[node_id] = scale
        if scale == UNKNOWN_NODE:
            del self._scales[node_id]
        self._count(allocs, 1)

    def fill(self, modified: int) -> None:
        self._scales = {node_id: scale_of(node) for node_id, node in self._nodes.rows.items()}
        self._reachable = {node_id for node_id, node in self._nodes.rows.items() if not is_unreachable(node)}
        self._sums, self._stopping, self._stopping_by_job, self.awaiting = {}, {}, {}, {}
        self._count(self._allocs.rows.values(), 1)
        self._count([row.alloc for on_node in self.purged.values() for row in on_node.values()], 1)
        self.changed = {}

    def check(self) -> None:
        fresh = Reservations(self._allocs, self._nodes, self._by_node)
        fresh.purged = self.purged
        fresh.fill(0)
        assert self._sums == fresh._sums, "the namespaces' reservations differ from their allocations"
        assert (self._stopping, self._stopping_by_job) == (fresh._stopping, fresh._stopping_by_job), "stopping differs"
        assert self.awaiting == fresh.awaiting, "the allocations that await their quota differ"


@final
class NodeScales:
    """Follows the node table for `Reservations`."""

    def __init__(self, reservations: Reservations) -> None:
        self._reservations = reservations

    def follow(self, key: str, before: Node | None, after: Node | None, index: int) -> None:
        if before is None or after is None or _may_differ(before, after):
            self._reservations.rescale(key, after)

    def add(self, keys: Sequence[str], records: Sequence[Node], index: int) -> None:
        for key, node in zip(keys, records, strict=True):
            self.follow(key, None, node, index)

    def exchange(self, keys: Sequence[str], before: Sequence[Node], after: Sequence[Node], index: int) -> None:
        for key, old, new in zip(keys, before, after, strict=True):
            if _may_differ(old, new):
                self._reservations.rescale(key, new)

    def fill(self, modified: int) -> None:
        self._reservations.fill(modified)

    def check(self) -> None:
        """`Reservations.check` covers the scales."""


@final
class PurgedAllocs:
    """Follows the table `purged_allocs` for `Reservations`."""

    def __init__(self, table: Rows[str, PurgedAlloc], reservations: Reservations) -> None:
        self._table, self._reservations = table, reservations

    def follow(self, key: str, before: PurgedAlloc | None, after: PurgedAlloc | None, index: int) -> None:
        for row, sign in ((before, -1), (after, 1)):
            if row is not None:
                self._reservations.follow_purged(row, sign)

    def add(self, keys: Sequence[str], records: Sequence[PurgedAlloc], index: int) -> None:
        for row in records:
            self._reservations.follow_purged(row, 1)

    def exchange(
        self, keys: Sequence[str], before: Sequence[PurgedAlloc], after: Sequence[PurgedAlloc], index: int
    ) -> None:
        for key, old, new in zip(keys, before, after, strict=True):
            self.follow(key, old, new, index)

    def fill(self, modified: int) -> None:
        self.add((), tuple(self._table.rows.values()), modified)
        self._reservations.take_changed()

    def check(self) -> None:
        known = {key: row for on_node in self._reservations.purged.values() for key, row in on_node.items()}
        assert known == self._table.rows, "the purged allocations differ from their table"


def _add[K](key: K, amounts: Amounts, times: int, *, into: dict[K, dict[str, int]]) -> None:
    add_amounts(amounts, times, into=into.setdefault(key, {}))
    if not into[key]:
        del into[key]


def _may_differ(before: Node, after: Node) -> bool:
    return before.node_resources is not after.node_resources or before.status != after.status


def _holds_same(before: Allocation, after: Allocation) -> bool:
    return (
        before.allocated_resources is after.allocated_resources
        and before.node_id == after.node_id
        and before.awaits_quota == after.awaits_quota
        and (is_terminal := before.is_terminal) == after.is_terminal
        and (not is_terminal or is_stopping(before) == is_stopping(after))
    )
