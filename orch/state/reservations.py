"""The sum of what each namespace's non-terminal allocations hold.

The sums are an index: a function of the current allocations and nodes, rebuilt when a snapshot is loaded.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import final

from orch.model.alloc import Allocation
from orch.model.node import Node
from orch.model.quota import UNKNOWN_NODE, Amounts, NodeScale, add_amounts, amounts_held, scale_of
from orch.state.indexes import Index, Rows


@final
class Reservations:
    """Follows the allocation table. `changed` has the namespaces whose sums changed since the last `take_changed`."""

    def __init__(
        self, allocs: Rows[str, Allocation], nodes: Rows[str, Node], by_node: Index[str, str, Allocation]
    ) -> None:
        self._allocs, self._nodes, self._by_node = allocs, nodes, by_node
        self._scales: dict[str, NodeScale] = {}
        self._sums: dict[str, dict[str, int]] = {}
        self.changed: dict[str, None] = {}

    def of(self, namespace: str) -> Amounts:
        """The namespace's sum, valid until the next write."""
        return self._sums.get(namespace, {})

    def namespaces(self) -> list[str]:
        """The namespaces that hold anything, sorted."""
        return sorted(self._sums)

    def take_changed(self) -> dict[str, None]:
        """Return `changed`, and start a new collection."""
        changed, self.changed = self.changed, {}
        return changed

    def _count(self, allocs: Iterable[Allocation], sign: int) -> None:
        """Allocations of one plan share their task resources, so each distinct kind is converted once."""
        scales = self._scales
        live = [alloc for alloc in allocs if not alloc.is_terminal]
        kinds = [
            (
                one.namespace,
                (held := one.allocated_resources) and (id(held.tasks), id(held.task_lifecycles)),
                scales.get(one.node_id, UNKNOWN_NODE),
            )
            for one in live
        ]
        examples = dict(zip(kinds, live, strict=True))
        counts = Counter(kinds) if len(examples) > 1 else dict.fromkeys(examples, len(live))
        for kind, alloc in examples.items():
            total = self._sums.setdefault(alloc.namespace, {})
            add_amounts(amounts_held(alloc.allocated_resources, kind[2]), sign * counts[kind], into=total)
            if not total:
                del self._sums[alloc.namespace]
            self.changed[alloc.namespace] = None

    def follow(self, key: str, before: Allocation | None, after: Allocation | None, index: int) -> None:
        if before is not None and after is not None and _holds_same(before, after):
            return
        if before is not None and not before.is_terminal:
            self._count((before,), -1)
        if after is not None and not after.is_terminal:
            self._count((after,), 1)

    def add(self, keys: Sequence[str], records: Sequence[Allocation], index: int) -> None:
        self._count(records, 1)

    def exchange(
        self, keys: Sequence[str], before: Sequence[Allocation], after: Sequence[Allocation], index: int
    ) -> None:
        if pairs := [(old, new) for old, new in zip(before, after, strict=True) if not _holds_same(old, new)]:
            self._count([old for old, _ in pairs], -1)
            self._count([new for _, new in pairs], 1)

    def rescale(self, node_id: str, node: Node | None) -> None:
        """Count a node's allocations again if its core speed, memory or devices changed."""
        scale = scale_of(node)
        if scale == self._scales.get(node_id, UNKNOWN_NODE):
            return
        allocs = self._by_node.find(node_id)
        self._count(allocs, -1)
        self._scales[node_id] = scale
        if scale == UNKNOWN_NODE:
            del self._scales[node_id]
        self._count(allocs, 1)

    def fill(self, modified: int) -> None:
        self._scales = {node_id: scale_of(node) for node_id, node in self._nodes.rows.items()}
        self._sums = {}
        self._count(self._allocs.rows.values(), 1)
        self.changed = {}

    def check(self) -> None:
        fresh = Reservations(self._allocs, self._nodes, self._by_node)
        fresh.fill(0)
        assert self._sums == fresh._sums, "the namespaces' reservations differ from their allocations"


@final
class NodeScales:
    """Follows the node table for `Reservations`."""

    def __init__(self, reservations: Reservations) -> None:
        self._reservations = reservations

    def follow(self, key: str, before: Node | None, after: Node | None, index: int) -> None:
        if before is None or after is None or before.node_resources is not after.node_resources:
            self._reservations.rescale(key, after)

    def add(self, keys: Sequence[str], records: Sequence[Node], index: int) -> None:
        for key, node in zip(keys, records, strict=True):
            self.follow(key, None, node, index)

    def exchange(self, keys: Sequence[str], before: Sequence[Node], after: Sequence[Node], index: int) -> None:
        for key, old, new in zip(keys, before, after, strict=True):
            if old.node_resources is not new.node_resources:
                self._reservations.rescale(key, new)

    def fill(self, modified: int) -> None:
        self._reservations.fill(modified)

    def check(self) -> None:
        """`Reservations.check` covers the scales."""


def _holds_same(before: Allocation, after: Allocation) -> bool:
    return (
        before.allocated_resources is after.allocated_resources
        and before.node_id == after.node_id
        and before.is_terminal == after.is_terminal
    )
