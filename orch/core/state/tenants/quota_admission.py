"""Keeps plans within their quotas when the plan applier commits them.

Schedulers keep their own plans within a quota, but several plan at once from the same usage. Here each plan is checked
against the newest state and the in-flight plans, which are accepted and not yet applied.

Example: a quota allows 400 MHz, and 200 are in use. Two schedulers each plan 200 more. The first plan is accepted.
While its write is in flight, the state still shows 200, but the second plan is checked against 400, and is rejected.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple, final

from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quotas import namespace_quota, without_stopping
from orch.model.allocs.alloc import Allocation
from orch.model.scheduling.evaluation import PlanResult
from orch.model.tenants.quota import (
    DEVICE,
    RECLAIM,
    Amounts,
    QuotaStatus,
    add_amounts,
    amounts_held,
    cards_held,
    exceeded,
    is_borrowed,
    limited_part,
    scale_of,
    with_more,
    yielding_in,
)


class _Inflight(NamedTuple):
    """What an accepted plan will change once it is applied."""

    namespace: str
    added: Amounts
    witness: str
    """The ID of one of the plan's new allocations. Once the state has that allocation, the state counts the plan."""
    preempted: tuple[str, ...]
    """The IDs of the plan's victims."""


@final
class QuotaAdmission:
    """Checks plans against quotas, and remembers the accepted plans until they are applied (stateful)."""

    def __init__(self) -> None:
        self._inflight: dict[int, _Inflight] = {}

    def expect(self, number: int, result: PlanResult, view: Snapshot) -> None:
        """Count an accepted plan. Its stops free nothing until they are applied, because the write may fail."""
        if not view.rows("quota_specs"):
            return
        new = _new_allocs(result, view)
        if new:
            preempted = tuple(alloc.id for alloc in _flatten(result.node_preemptions))
            self._inflight[number] = _Inflight(new[0].namespace, _total(new, view), new[0].id, preempted)

    def drop(self, number: int) -> None:
        """Stop counting a plan that is applied, or never will be."""
        self._inflight.pop(number, None)

    def admits(self, namespace: str, result: PlanResult, view: Snapshot, held: Amounts | None = None) -> bool:
        """Whether the plan keeps its namespace's quota, and reclaims only capacity that is still borrowed.

        `held` is what restarting gangs keep of that quota.
        """
        if result.node_preemptions and not self._reclaims_fairly(result, view):
            return False
        quota = namespace_quota(view, namespace)
        if quota is None:
            return True
        limited = _limited_allocs(result, view, may_borrow=quota.borrow)
        if not limited:
            return True

        # As in `job_quota`, a job may use what its own stopping allocations hold.
        quota = with_more(quota, view.stopping(namespace, limited[0].job_id), -1)
        quota = with_more(quota, held or {})
        quota = self._with_inflight(quota, view)

        stopped = _live(_flatten(result.node_update), view)
        # A run that yields to an endpoint of the same quota makes room in that quota.
        yielding = (victim for victim in yielding_in(result.node_preemptions) if victim.namespace in quota.namespaces)
        change = _total(limited, view)
        add_amounts(_total(stopped, view), -1, into=change)
        add_amounts(_total(_live(yielding, view), view), -1, into=change)
        return not exceeded(quota, limited_part(quota, change))

    def _with_inflight(self, quota: QuotaStatus, view: Snapshot) -> QuotaStatus:
        """The quota with the in-flight plans that the state does not count yet."""
        added: dict[str, int] = {}
        for plan in self._inflight.values():
            is_applied = view.alloc(plan.witness) is not None
            if plan.namespace in quota.namespaces and not is_applied:
                add_amounts(plan.added, into=added)
        return with_more(quota, added)

    def _reclaims_fairly(self, result: PlanResult, view: Snapshot) -> bool:
        """Whether each borrowing quota is still above a limit when the plan preempts its last allocation."""
        reclaimed = (alloc for alloc in _flatten(result.node_preemptions) if alloc.desired_transition == RECLAIM)
        victims = _live(reclaimed, view)
        # Two plans may reclaim the same excess, so the victims of the in-flight plans count as gone too.
        earlier_victims = [view.alloc(alloc_id) for plan in self._inflight.values() for alloc_id in plan.preempted]
        gone = {alloc.id: alloc for alloc in (*_live(filter(None, earlier_victims), view), *victims)}

        for namespace in dict.fromkeys(victim.namespace for victim in victims):
            quota = namespace_quota(view, namespace)
            if quota is None or not quota.borrow:
                return False
            freed = _total([alloc for alloc in gone.values() if alloc.namespace in quota.namespaces], view)
            afterwards = with_more(without_stopping(view, quota), freed, -1)
            # Put each victim back in turn: at least one must then hold something that is borrowed.
            charges = (_total([victim], view) for victim in victims if victim.namespace in quota.namespaces)
            if not any(is_borrowed(with_more(afterwards, charge), charge) for charge in charges):
                return False
        return True


def _flatten(by_node: Mapping[str, tuple[Allocation, ...]]) -> Iterator[Allocation]:
    for allocs in by_node.values():
        yield from allocs


def _new_allocs(result: PlanResult, view: Snapshot) -> list[Allocation]:
    """The plan's placements, without its updates in place."""
    return [alloc for alloc in _flatten(result.node_allocation) if view.alloc(alloc.id) is None]


def _limited_allocs(result: PlanResult, view: Snapshot, *, may_borrow: bool) -> list[Allocation]:
    """The placements that must fit the quota. A quota may borrow only idle capacity, and so not by preemption."""
    if not may_borrow:
        return _new_allocs(result, view)
    if not result.node_preemptions:
        return []
    new = _new_allocs(result, view)
    if yielding_in(result.node_preemptions):
        # Every replica lists these victims, even a replica that borrows idle capacity, so the victims must tell.
        preemptors = {victim.preempted_by_allocation for victim in _flatten(result.node_preemptions)}
        return [alloc for alloc in new if alloc.id in preemptors]
    return [alloc for alloc in new if alloc.preempted_allocations]


def _live(allocs: Iterable[Allocation], view: Snapshot) -> list[Allocation]:
    """The stored form of those allocations that are not terminal."""
    stored = (view.alloc(alloc.id) for alloc in allocs)
    return [alloc for alloc in stored if alloc is not None and not alloc.is_terminal]


def _total(allocs: list[Allocation], view: Snapshot) -> dict[str, int]:
    """What the allocations hold together."""
    node_ids = dict.fromkeys(alloc.node_id for alloc in allocs)
    scales = {node_id: scale_of(view.node(node_id)) for node_id in node_ids}
    # The allocations of one group share one object for their resources, which is converted only once.
    resources = {id(alloc.allocated_resources): alloc.allocated_resources for alloc in allocs}
    counts = Counter((id(alloc.allocated_resources), scales[alloc.node_id]) for alloc in allocs)
    total: dict[str, int] = {}
    for (resources_id, scale), count in counts.items():
        add_amounts(amounts_held(resources[resources_id], scale), count, into=total)
    if any(name.startswith(DEVICE) for name in total):
        # A shared card is counted under its node's ID, so cards are converted for each allocation.
        for alloc in allocs:
            add_amounts(cards_held(alloc.allocated_resources, alloc.node_id), into=total)
    return total
