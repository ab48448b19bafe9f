"""Plan verification: which part of a plan still fits the newest state.

A scheduler works on a view that may be stale, concurrently with other schedulers. So each node of a plan is checked
again on its own: what fits is committed, the rest is dropped, and the scheduler gets the index to catch up to before it
retries (R-727). An update whose new allocation is dropped does not stop the old allocation, so a partly accepted plan
is still correct. Only an all-or-nothing job loses the whole plan, as does an endpoint to which allocations yield:
its replicas may need the quota of victims on any node.

Accepted plans that are not yet applied are missing from the snapshot. The caller passes these in-flight plans as
`ahead`, and they count as applied. That lets the next plan be checked while the previous plan is being written.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from orch.core.broker.inflight_plans import InflightPlans
from orch.core.broker.loads import NodeLoads
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import COMPLETE, FAILED, LOST, UNKNOWN, Allocation
from orch.model.errors import Conflict
from orch.model.jobs.job import TaskGroup
from orch.model.nodes import node as node_words
from orch.model.nodes.fit import allocs_fit
from orch.model.nodes.node import Node
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Plan, PlanResult
from orch.model.tenants.quota import yielding_in
from orch.reconcile.facts import is_replaced_on_disconnect

ByNode = Mapping[str, tuple[Allocation, ...]]


@dataclass(frozen=True, slots=True)
class NodeResult:
    """Whether a plan's allocations on one node are accepted and, if not, why."""

    fits: bool
    reason: str = ""


TOO_MANY_ALLOCS: Final = "the plan puts more allocations on a node than the node allows"
FITS: Final = NodeResult(True)


def verify_plan(
    snapshot: Snapshot, plan: Plan, *, ahead: Iterable[PlanResult] | InflightPlans = (), loads: NodeLoads | None = None
) -> PlanResult:
    """The part of the plan that fits the state, with `refresh_index` set if that is not the whole plan.

    `loads`: sums that are in step with the snapshot, which only make the check faster. Raises: Conflict when the whole
    plan is rejected because it exceeds a node's allocation limit.
    """
    if _loses_returned_node(snapshot, plan):
        return PlanResult(refresh_index=snapshot.table_index("nodes", "allocs"))
    if not isinstance(ahead, InflightPlans):
        ahead = InflightPlans(ahead)
    nodes = dict.fromkeys((*plan.node_update, *plan.node_allocation))
    group_of = _group_finder(snapshot)
    results = {
        node_id: FITS
        if loads is not None
        and _is_plain(snapshot, plan, node_id, ahead=ahead.on(node_id), loads=loads, group_of=group_of)
        else check_node(snapshot, plan, node_id, ahead=ahead.on(node_id), group_of=group_of)
        for node_id in nodes
    }
    rejected = tuple(node_id for node_id, result in results.items() if not result.fits)
    if not rejected and not plan.node_preemptions:
        return PlanResult(
            node_update=plan.node_update,
            node_allocation=plan.node_allocation,
            deployment=plan.deployment,
            deployment_updates=plan.deployment_updates,
        )
    yielding = dict.fromkeys(victim.node_id for victim in yielding_in(plan.node_preemptions))
    if not rejected:
        return _accept(snapshot, plan, nodes | yielding, ahead=ahead)
    refresh_index = snapshot.table_index("nodes", "allocs")
    if plan.all_at_once or yielding:
        return PlanResult(rejected_nodes=rejected[:1], refresh_index=refresh_index)
    dropped, unreplaced = _held_back(plan, rejected)
    accepted = _accept(snapshot, plan, (node_id for node_id in nodes if node_id not in dropped), ahead=ahead)
    return replace(
        accepted,
        node_update={**_without_stops(accepted.node_update, unreplaced), **_replaced_on(dropped, plan, accepted)},
        deployment=_placed_canaries_only(accepted, snapshot),
        rejected_nodes=rejected,
        refresh_index=refresh_index,
    )


def _loses_returned_node(snapshot: Snapshot, plan: Plan) -> bool:
    """Whether the plan marks allocations as lost with a node that has come back since the plan was made.

    Such an allocation may have succeeded meanwhile, and its replacement would repeat the work.
    """
    for node_id, stops in plan.node_update.items():
        node = snapshot.node(node_id)
        if node is None or node_words.is_unreachable(node) or node.modify_index <= plan.snapshot_index:
            continue
        for stop in stops:
            stored = snapshot.alloc(stop.id) if stop.client_status == LOST else None
            if stored is not None and stored.client_status not in (LOST, UNKNOWN):
                return True
    return False


GroupOf = Callable[[Allocation], TaskGroup | None]
"""Returns an allocation's task group; None if its job version was garbage-collected."""


def _group_finder(snapshot: Snapshot) -> GroupOf:
    """A cached lookup of an allocation's task group."""
    known: dict[tuple[str, str, int, str], TaskGroup | None] = {}

    def group_of(alloc: Allocation) -> TaskGroup | None:
        key = (alloc.namespace, alloc.job_id, alloc.job_version, alloc.task_group)
        if key not in known:
            job = snapshot.job_of(alloc)
            known[key] = None if job is None else job.group(alloc.task_group)
        return known[key]

    return group_of


def _is_plain(
    snapshot: Snapshot, plan: Plan, node_id: str, *, ahead: tuple[PlanResult, ...], loads: NodeLoads, group_of: GroupOf
) -> bool:
    """Whether the sums alone show that the plan's part on one node fits."""
    node = snapshot.node(node_id)
    if node is None or not node.is_ready:
        return False
    wanted = plan.node_allocation.get(node_id, ())
    for result in ahead:
        accepted = result.node_allocation.get(node_id, ())
        if accepted and loads.expects(accepted[0]):
            break  # the sums include in-flight plans
        wanted = (*[alloc for alloc in accepted if not _is_applied(snapshot, alloc)], *wanted)
    return loads.surely_fits(node, wanted, group_of, snapshot)


def _is_applied(snapshot: Snapshot, alloc: Allocation) -> bool:
    """Whether the state already counts an in-flight allocation: a plan stays in flight for a moment after its write."""
    stored = snapshot.alloc(alloc.id)
    return (
        stored is not None
        and not stored.is_terminal
        and (stored.node_id, stored.allocated_resources) == (alloc.node_id, alloc.allocated_resources)
    )


def _accept(snapshot: Snapshot, plan: Plan, node_ids: Iterable[str], *, ahead: InflightPlans) -> PlanResult:
    node_ids = tuple(node_ids)
    return PlanResult(
        node_update=_only(node_ids, plan.node_update),
        node_allocation=_only(node_ids, plan.node_allocation),
        node_preemptions={
            node_id: _still_live(snapshot, node_id, victims, ahead.on(node_id))
            for node_id, victims in _only(node_ids, plan.node_preemptions).items()
        },
        deployment=plan.deployment,
        deployment_updates=plan.deployment_updates,
    )


def _only(node_ids: Iterable[str], by_node: ByNode) -> ByNode:
    return {node_id: by_node[node_id] for node_id in node_ids if node_id in by_node}


def _held_back(plan: Plan, rejected: Iterable[str]) -> tuple[set[str], set[str]]:
    """The nodes whose part of the plan is dropped, and the allocations that are not stopped for lack of a successor.

    An outdated allocation keeps running (R-251), so the placements that count on its capacity are dropped too. A failed
    allocation keeps its reschedule history for the retry (R-219). A lost or migrating allocation stops regardless.
    """
    stops = {alloc.id: alloc for allocs in plan.node_update.values() for alloc in allocs}
    dropped = set(rejected)
    unreplaced: set[str] = set()
    unvisited = list(dropped)
    while unvisited:
        for alloc in plan.node_allocation.get(unvisited.pop(), ()):
            previous = stops.get(alloc.previous_allocation)
            if previous is None:
                continue
            is_update = not (alloc.create_index or previous.is_client_terminal or previous.desired_transition.migrate)
            if is_update or previous.client_status == FAILED:
                unreplaced.add(previous.id)
            if is_update and previous.node_id in plan.node_allocation and previous.node_id not in dropped:
                dropped.add(previous.node_id)
                unvisited.append(previous.node_id)
    return dropped, unreplaced


def _replaced_on(dropped: Iterable[str], plan: Plan, accepted: PlanResult) -> ByNode:
    """The stops on dropped nodes whose successors are accepted elsewhere. Without its stop, a slot would run twice."""
    replaced = {alloc.previous_allocation for allocs in accepted.node_allocation.values() for alloc in allocs}
    return {
        node_id: stops
        for node_id in sorted(dropped)
        if (stops := tuple(stop for stop in plan.node_update.get(node_id, ()) if stop.id in replaced))
    }


def _without_stops(stops: ByNode, alloc_ids: set[str]) -> ByNode:
    return {
        node_id: kept
        for node_id, allocs in stops.items()
        if (kept := tuple(alloc for alloc in allocs if alloc.id not in alloc_ids))
    }


def _still_live(
    snapshot: Snapshot, node_id: str, victims: tuple[Allocation, ...], ahead: tuple[PlanResult, ...]
) -> tuple[Allocation, ...]:
    """The preemption victims that still hold their resources."""
    live = live_allocs(snapshot, node_id, ahead)
    return tuple(victim for victim in victims if victim.id in live)


def _placed_canaries_only(accepted: PlanResult, snapshot: Snapshot) -> Deployment | None:
    """The plan's deployment without the canaries whose nodes were rejected."""
    deployment = accepted.deployment
    if deployment is None or not any(group.placed_canaries for group in deployment.task_groups.values()):
        return deployment
    placed = {alloc.id for allocs in accepted.node_allocation.values() for alloc in allocs}
    groups = {
        name: replace(
            group, placed_canaries=tuple(id for id in group.placed_canaries if id in placed or snapshot.alloc(id))
        )
        for name, group in deployment.task_groups.items()
    }
    return replace(deployment, task_groups=groups)


def check_node(
    snapshot: Snapshot,
    plan: Plan,
    node_id: str,
    *,
    ahead: tuple[PlanResult, ...] = (),
    group_of: GroupOf | None = None,
) -> NodeResult:
    """Whether the plan's allocations for one node are acceptable (R-728); stops always are.

    Raises: Conflict when the node's allocation limit is exceeded.
    """
    wanted = tuple(alloc for alloc in plan.node_allocation.get(node_id, ()) if not _is_finished(snapshot, alloc))
    if not wanted:
        return FITS
    group_of = group_of or _group_finder(snapshot)
    node = snapshot.node(node_id)
    if node is None:
        return NodeResult(False, "the node is unknown")
    if node.status in (node_words.DISCONNECTED, node_words.DOWN):
        return _check_absent_node(node, wanted, group_of)
    existing = live_allocs(snapshot, node_id, ahead)
    if all(alloc.id in existing for alloc in wanted):
        return FITS  # in-place updates need no new capacity, and are allowed on an ineligible or starting node too
    if node.status != node_words.READY:
        return NodeResult(False, "the node is not ready")
    if node.scheduling_eligibility == node_words.INELIGIBLE:
        return NodeResult(False, "the node is ineligible")
    proposed = _without(existing, plan.node_update, plan.node_preemptions, node_id=node_id)
    proposed |= {alloc.id: alloc for alloc in wanted}
    fit = allocs_fit(node, proposed.values(), check_devices=True, group_of=group_of)
    if fit.fails_plan:
        raise Conflict(TOO_MANY_ALLOCS)
    return FITS if fit.fits else NodeResult(False, fit.dimension)


def _is_finished(snapshot: Snapshot, alloc: Allocation) -> bool:
    """Whether the plan only updates the record of finished work, which needs nothing of its node (R-212)."""
    return alloc.client_status == COMPLETE and snapshot.alloc(alloc.id) is not None


def _check_absent_node(node: Node, wanted: tuple[Allocation, ...], group_of: GroupOf) -> NodeResult:
    """On a node that is down or disconnected, a plan may only update the status of allocations."""
    if node.status == node_words.DISCONNECTED:
        valid = all(alloc.client_status == UNKNOWN for alloc in wanted)
        return FITS if valid else NodeResult(False, "a disconnected node takes only unknown allocations")
    valid = all(
        alloc.client_status == LOST
        or (alloc.client_status == UNKNOWN and not is_replaced_on_disconnect(group_of(alloc)))
        for alloc in wanted
    )
    return FITS if valid else NodeResult(False, "a down node takes only lost or unknown allocations")


def live_allocs(snapshot: Snapshot, node_id: str, ahead: tuple[PlanResult, ...]) -> dict[str, Allocation]:
    """The allocations that use resources on the node once all in-flight plans are applied."""
    live = {alloc.id: alloc for alloc in snapshot.present_allocs(node_id) if not alloc.is_terminal}
    for result in ahead:
        live = _without(live, result.node_update, result.node_preemptions, node_id=node_id)
        live |= {alloc.id: alloc for alloc in result.node_allocation.get(node_id, ()) if not alloc.is_terminal}
    return live


def _without(allocs: dict[str, Allocation], *changes: ByNode, node_id: str) -> dict[str, Allocation]:
    gone = {alloc.id for by_node in changes for alloc in by_node.get(node_id, ())}
    return {id: alloc for id, alloc in allocs.items() if id not in gone} if gone else allocs
