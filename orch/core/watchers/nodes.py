"""The commands and evaluations for node registration, status changes, drains and deregistration.

Every function returns the commands to propose together, in order, and none when nothing changes. A rejection is a
UserError with a message for the caller.

The evaluations follow the change in a separate log entry. If the leader fails between the two entries, the next leader
recovers: `after_election` re-evaluates every job that could have missed an evaluation.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from orch.core.state.quarantine import admitted, leaving
from orch.core.state.snapshot import Snapshot
from orch.core.watchers.node_evals import (
    Ids,
    changes_capacity,
    evaluate_if,
    evaluate_system_deployments,
    matters,
    node_eval,
    node_evals,
)
from orch.core.watchers.successors import awaited
from orch.model.allocs.alloc import UNKNOWN, Allocation, DesiredTransition
from orch.model.allocs.termination import Reason
from orch.model.command import (
    AllocUpdateDesiredTransition,
    EvalUpdate,
    NodeBatchDeregister,
    NodeRegister,
    NodeUpdateDrain,
    NodeUpdateEligibility,
    NodeUpdateStatus,
)
from orch.model.command_base import Command
from orch.model.errors import Forbidden, NotFound, UserError
from orch.model.nodes import node as states
from orch.model.nodes.node import DrainStrategy, Node, NodeEvent
from orch.model.nodes.node_class import computed_class
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import ALL_NODE_POOLS, DEFAULT_NODE_POOL, SECOND

REPORT_WAIT: Final = 10 * SECOND
"""How long a returning node stays `initializing` for a report, unless it has an `unknown` allocation."""

STATUSES: Final = frozenset({states.INITIALIZING, states.READY, states.DOWN, states.DISCONNECTED})
LEAVING: Final = "the host is leaving the cluster"
"""The message of a drain that the node's own agent has requested."""
LEAVING_IN_0_1: Final = "the host leaves"
WAS_ELIGIBLE: Final = "was_eligible"
"""The key in the meta of such a drain that keeps the node's eligibility from before the drain."""
POOL_NAME: Final = "^[a-zA-Z0-9-_]{1,128}$"


def register(snapshot: Snapshot, node: Node, *, now: int, ids: Ids) -> tuple[Command, ...]:
    """Register a node. Except for a new node, only `update_status` changes the status.

    Raises: UserError when a field is missing or invalid.
    """
    node = replace(
        node,
        status=node.status or states.INITIALIZING,
        node_pool=node.node_pool or DEFAULT_NODE_POOL,
        scheduling_eligibility=node.scheduling_eligibility or states.ELIGIBLE,
        status_updated_at=now // SECOND,
    )
    _check_registration(node)
    known = snapshot.node(node.id)
    if known is not None:
        if known.secret_id and known.secret_id != node.secret_id:
            raise Forbidden("a node with this ID is registered with another secret")
        node = replace(
            node, status=known.status, status_description=node.status_description or known.status_description
        )
    node = replace(node, computed_class=computed_class(node))
    change = NodeRegister(node=node, create_node_pool=True)
    new_faults = tuple(admitted(node, known, snapshot))
    faults = (*(known.quarantine if known else ()), *new_faults)
    must_move = any(leaving(node, faults, snapshot))
    evaluations = evaluate_if(must_move or matters(known, node), snapshot, node, now=now, ids=ids)
    if not evaluations and new_faults:
        evaluations = evaluate_system_deployments(snapshot, node, now=now, ids=ids)
    return (change, *_replace_declined(snapshot, node, now=now, ids=ids), *evaluations)


def _replace_declined(snapshot: Snapshot, node: Node, *, now: int, ids: Ids) -> tuple[Command, ...]:
    """Migrate the allocations that Ray's own work keeps from starting. That uses up no reschedule attempt."""
    ray = node.reserved_resources.ray
    moving: dict[str, DesiredTransition] = {}
    evaluations: dict[tuple[str, str], Evaluation] = {}
    for alloc in filter(None, map(snapshot.alloc, ray.declined_allocs if ray else ())):
        job = snapshot.job(alloc.namespace, alloc.job_id)
        if job and alloc.node_id == node.id and not alloc.is_terminal and not alloc.desired_transition.migrate:
            moving[alloc.id] = DesiredTransition(migrate=True, no_shutdown_delay=True, reason=Reason.DISPLACED.value)
            evaluations[job.namespace, job.id] = node_eval(job, now=now, ids=ids, node=node)
    return (AllocUpdateDesiredTransition(allocs=moving, evals=tuple(evaluations.values())),) if moving else ()


def _check_registration(node: Node) -> None:
    for value, what in ((node.id, "node ID"), (node.datacenter, "datacenter"), (node.name, "node name")):
        if not value:
            raise UserError(f"the node's registration has no {what}")
    if not node.secret_id:
        raise UserError("the node's registration has no secret ID")
    if node.status not in STATUSES:
        raise UserError("the node's status is not one that orch knows")
    if node.node_pool == ALL_NODE_POOLS:
        raise UserError(f'the node pool "{ALL_NODE_POOLS}" is built in: give the node another node_pool')
    if not re.fullmatch(POOL_NAME, node.node_pool):
        raise UserError(f'the node pool\'s name "{node.node_pool}" does not match {POOL_NAME}')


def update_status(snapshot: Snapshot, node_id: str, status: str, *, now: int, ids: Ids) -> tuple[Command, ...]:
    """Set the status that a node requests, as with a heartbeat.

    Raises: NotFound for a node that must register first, UserError for an unknown status.
    """
    if status not in STATUSES:
        raise UserError("the node's status is not one that orch knows")
    node = _known(snapshot, node_id)
    if status == states.READY and _must_report_first(snapshot, node, now):
        status = states.INITIALIZING
    event = None
    if node.status == states.DOWN and status != states.DOWN:
        event = NodeEvent(message="Node reregistered by heartbeat", subsystem="Cluster", timestamp=now)
    return _change_status(snapshot, node, status, event, now=now, ids=ids)


def _must_report_first(snapshot: Snapshot, node: Node, now: int) -> bool:
    """Whether the servers still lack the current status of the node's allocations (R-751).

    A node that returns before a scheduler has marked an allocation as unknown may have nothing to report.
    """
    if node.status == states.DISCONNECTED:
        return True
    if node.status != states.INITIALIZING or node.is_restored:
        return False
    if snapshot.node_pool(node.node_pool) is None:
        return True
    if node.last_alloc_update_index > node.last_missed_heartbeat_index:
        return False
    live = [alloc for alloc in snapshot.allocs_by_node(node.id) if not alloc.is_terminal]
    live = [alloc for alloc in live if awaited(snapshot, alloc) is None]  # a node cannot report what is withheld
    if now < node.status_updated_at * SECOND + REPORT_WAIT:
        return bool(live)
    return any(alloc.client_status == UNKNOWN for alloc in live)


def miss_heartbeats(snapshot: Snapshot, node_ids: Iterable[str], *, now: int, ids: Ids) -> tuple[Command, ...]:
    """Several nodes missed their heartbeats together. A job on many of them gets only one evaluation."""
    event = NodeEvent(message="Node heartbeat missed", subsystem="Cluster", timestamp=now)
    changes: list[Command] = []
    concerned: dict[tuple[str, str], Evaluation] = {}
    for node in filter(None, map(snapshot.node, node_ids)):
        status = states.DISCONNECTED if may_return(snapshot, node, now=now) else states.DOWN
        changes.append(NodeUpdateStatus(node_id=node.id, status=status, updated_at=now // SECOND, node_event=event))
        if status == states.DOWN or changes_capacity(node.status, status):
            for evaluation in node_evals(snapshot, replace(node, status=status), now=now, ids=ids):
                concerned.setdefault((evaluation.namespace, evaluation.job_id), evaluation)
    return (*changes, EvalUpdate(evals=tuple(concerned.values()))) if concerned else tuple(changes)


def may_return(snapshot: Snapshot, node: Node, *, now: int) -> bool:
    """Whether the node has an allocation whose job tolerates a disconnected node for a while (R-750)."""
    if node.status in (states.DOWN, states.INITIALIZING) and not node.is_restored:
        return False
    return any(
        not alloc.is_server_terminal and not is_expired(snapshot, alloc, now=now)
        for alloc in snapshot.allocs_by_node(node.id)
    )


def is_expired(snapshot: Snapshot, alloc: Allocation, *, now: int) -> bool:
    """Whether the job does not wait, or no longer waits, for an allocation on a disconnected node."""
    job = snapshot.job_of(alloc)
    group = None if job is None else job.group(alloc.task_group)
    if group is None or group.disconnect is None or group.disconnect.lost_after == 0:
        return True
    since = last_unknown(alloc) if alloc.client_status == UNKNOWN else None
    return since is not None and now >= since + group.disconnect.lost_after


def last_unknown(alloc: Allocation) -> int | None:
    """Since when the allocation has been unknown; None if it is not unknown (R-133)."""
    since = None
    for state in reversed(alloc.alloc_states):
        if state.value != UNKNOWN:
            break
        since = state.time
    return since


def _change_status(
    snapshot: Snapshot, node: Node, status: str, event: NodeEvent | None, *, now: int, ids: Ids
) -> tuple[Command, ...]:
    changes: tuple[Command, ...] = ()
    if status != node.status or event is not None:
        changes = (NodeUpdateStatus(node_id=node.id, status=status, updated_at=now // SECOND, node_event=event),)
    matters = status == states.DOWN or changes_capacity(node.status, status)
    return (*changes, *evaluate_if(matters, snapshot, replace(node, status=status), now=now, ids=ids))


def update_drain(
    snapshot: Snapshot,
    node_id: str,
    drain: DrainStrategy | None,
    *,
    now: int,
    ids: Ids,
    mark_eligible: bool = False,
    meta: Mapping[str, str] | None = None,
    updated_by: str = "",
) -> tuple[Command, ...]:
    """Start, change or (without `drain`) cancel the drain of a node; its deadline counts from now.

    Raises: NotFound.
    """
    node = _known(snapshot, node_id)
    before = node.drain_strategy
    message = "Node drain disabled"
    if drain is not None:
        message = "Node drain strategy set" if before is None else "Node drain strategy updated"
        deadline = now + max(drain.deadline, 0) if drain.deadline else 0
        drain = replace(drain, started_at=now if before is None else before.started_at, force_deadline=deadline)
    has_changed = before is not None or drain is not None
    change = NodeUpdateDrain(
        node_id=node_id,
        drain_strategy=drain,
        mark_eligible=mark_eligible,
        updated_at=now // SECOND,
        node_event=NodeEvent(message=message, subsystem="Drain", timestamp=now) if has_changed else None,
        meta=meta or {},
        updated_by=updated_by,
    )
    if before is None and drain is not None:
        return (change, *evaluate_system_deployments(snapshot, node, now=now, ids=ids))
    opened = drain is None and mark_eligible and node.scheduling_eligibility == states.INELIGIBLE
    return (change, *evaluate_if(opened, snapshot, node, now=now, ids=ids))


def leave(
    snapshot: Snapshot, node_id: str, drain: DrainStrategy, *, now: int, ids: Ids
) -> tuple[tuple[Command, ...], bool]:
    """Drain a node whose host is leaving. Also returns whether the node was eligible before it began to leave.

    That result is the same for a repeated request, whose first response was lost. Raises: NotFound.
    """
    node = _known(snapshot, node_id)
    is_repeat = awaits_return(node) and node.last_drain is not None and WAS_ELIGIBLE in node.last_drain.meta
    was_eligible = is_repeat or node.scheduling_eligibility == states.ELIGIBLE
    meta = {"message": LEAVING, WAS_ELIGIBLE: "true"} if was_eligible else {"message": LEAVING}
    return update_drain(snapshot, node_id, drain, now=now, ids=ids, meta=meta), was_eligible


def awaits_return(node: Node | None) -> bool:
    """Whether the node drained because its host left, and no operator has decided on its eligibility since."""
    if node is None or node.last_drain is None or node.last_drain.status == "canceled":
        return False
    decisions = [event for event in node.events if event.subsystem == "Drain" or event.sets_eligibility]
    is_marked = bool(decisions) and decisions[-1].sets_eligibility
    return node.last_drain.meta.get("message") in (LEAVING, LEAVING_IN_0_1) and not is_marked


def update_eligibility(
    snapshot: Snapshot, node_id: str, eligibility: str, *, now: int, ids: Ids, description: str = ""
) -> tuple[Command, ...]:
    """Set whether a node may receive new allocations. `eligible` also releases the node and its cards from quarantine.

    Raises: NotFound, or UserError for a value other than `eligible` or `ineligible`. The store rejects making a
    draining node eligible.
    """
    if eligibility not in (states.ELIGIBLE, states.INELIGIBLE):
        raise UserError(f'the eligibility is "eligible" or "ineligible", not "{eligibility}"')
    node = _known(snapshot, node_id)
    is_release = eligibility == states.ELIGIBLE and bool(node.quarantine)
    if node.scheduling_eligibility == eligibility and not is_release and not description:
        return ()
    message = "Node released from quarantine" if is_release else f"Node marked as {eligibility} for scheduling"
    message += f": {description}" if description else ""
    event = NodeEvent(message=message, subsystem="Quarantine" if is_release else "Cluster", timestamp=now)
    change = NodeUpdateEligibility(node_id=node_id, eligibility=eligibility, updated_at=now // SECOND, node_event=event)
    if eligibility == states.INELIGIBLE:
        return (change, *evaluate_system_deployments(snapshot, node, now=now, ids=ids))
    return (change, *evaluate_if(True, snapshot, node, now=now, ids=ids))


def evaluate(snapshot: Snapshot, node_id: str, *, now: int, ids: Ids) -> tuple[Command, ...]:
    """Re-evaluate all jobs that this node affects.

    Raises: NotFound, UserError without an ID.
    """
    if not node_id:
        raise UserError("name the node to evaluate")
    return evaluate_if(True, snapshot, _known(snapshot, node_id), now=now, ids=ids)


def deregister(snapshot: Snapshot, node_ids: Iterable[str], *, now: int, ids: Ids) -> tuple[Command, ...]:
    """Deregister nodes, whose allocations become lost.

    Raises: NotFound.
    """
    nodes = [replace(_known(snapshot, node_id), status=states.DOWN) for node_id in node_ids]
    concerned = tuple(evaluation for node in nodes for evaluation in node_evals(snapshot, node, now=now, ids=ids))
    change = NodeBatchDeregister(node_ids=tuple(node.id for node in nodes))
    return (change, EvalUpdate(evals=concerned)) if concerned else (change,)


def _known(snapshot: Snapshot, node_id: str) -> Node:
    node = snapshot.node(node_id)
    if node is None:
        raise NotFound("node not found: see `orch node status`")
    return node


def after_election(snapshot: Snapshot, *, now: int, ids: Ids) -> tuple[Command, ...]:
    """Create the evaluations that the previous leader may not have written before it failed.

    These cover system jobs, and jobs with running allocations on nodes that are down or disconnected.
    """
    concerned = {(job.namespace, job.id): job for job in snapshot.system_jobs()}
    for node in snapshot.nodes():
        if node.status not in (states.DOWN, states.DISCONNECTED):
            continue
        for alloc in snapshot.allocs_by_node(node.id):
            job = snapshot.job(alloc.namespace, alloc.job_id)
            if job is not None and not alloc.is_terminal and alloc.client_status != UNKNOWN:
                concerned[job.namespace, job.id] = job
    missed = tuple(node_eval(job, now=now, ids=ids, node=None) for job in concerned.values())
    return (EvalUpdate(evals=missed),) if missed else ()
