"""Keeps other jobs out of the capacity and the quota of a gang that restarts.

Placeholders stand for the members that have exited, so other jobs see the cluster as if the gang still ran. Schedulers
and the plan applier share the rules for whom a hold binds, and for what is left of a hold on a node.

Holds never block each other. Gangs that are due and do not fit could each hold what the other lacks, so their holds
bind all other jobs but not one another. The first of these gangs that fits then starts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime

from msgspec.structs import replace

from orch.core.broker.inflight_plans import InflightPlans
from orch.core.broker.verify import live_allocs
from orch.core.scheduling.attempt import Attempt
from orch.core.scheduling.preemption.victims import MIN_PRIORITY_GAP
from orch.core.scheduling.settings import settings_for
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import BATCH, SERVICE, Job
from orch.model.nodes.fit import allocs_fit
from orch.model.nodes.node import Node
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import PlanResult, SchedulerConfig
from orch.model.scheduling.waiting import INFEASIBLE, QUOTA, RESERVED, GangHold, Waiting
from orch.model.tenants.quota import Amounts, QuotaStatus, add_amounts, with_more
from orch.model.values import SECOND


def binding(
    holds: Iterable[GangHold], job: Job, config: SchedulerConfig | None, quota: QuotaStatus | None, now: int
) -> list[GangHold]:
    """The holds that a job must respect: those of the other gangs that the job could not preempt if they ran."""
    if job.type not in (SERVICE, BATCH):
        return []
    preempts = settings_for(job, config, None).preempts

    def may_preempt(hold: GangHold) -> bool:
        if hold.yields and job.endpoint is not None:
            return True
        reclaims = hold.borrows and (quota is None or hold.namespace not in quota.namespaces)
        return reclaims or (preempts and job.priority - hold.priority >= MIN_PRIORITY_GAP)

    current = [hold for hold in holds if hold.until > now]
    usable = _usable(current, job)
    return [hold for hold in current if hold not in usable and not may_preempt(hold)]


def held_quota(holds: Iterable[GangHold], quota: QuotaStatus | None) -> Amounts:
    """What the holds keep of a quota."""
    total: dict[str, int] = {}
    for hold in holds:
        if quota is not None and hold.namespace in quota.namespaces:
            add_amounts(hold.amounts, into=total)
    return total


def attempt_beside_holds(
    attempt: Callable[[EvalBundle], Attempt], bundle: EvalBundle, view: ClusterView, now: int
) -> Attempt:
    """Make an attempt that respects the holds. A job that may preempt a gang tries free capacity first."""
    job, holds = bundle.job, [hold for hold in bundle.terms.holds if hold.until > now]
    if job is None or job.stop or not holds:
        return attempt(bundle)
    bundle = _ahead_on_own_nodes(bundle, _usable(holds, job))

    def beside(respected: Sequence[GangHold]) -> Attempt:
        quota = bundle.quota and with_more(bundle.quota, held_quota(respected, bundle.quota))
        with view.occupied_by(tuple(_placeholders(view, respected))):
            return attempt(replace(bundle, quota=quota))

    others = [hold for hold in holds if not _is_own(hold, job)]
    bound = binding(holds, job, view.config, bundle.quota, now)
    result = beside(others)
    if len(bound) < len(others) and (result.failed or result.plan.node_preemptions):
        result = beside(bound)
    if result.waiting is None:
        return result
    waiting = replace(result.waiting, headroom=None)  # other jobs are bound by other holds
    if bound and waiting.reason != INFEASIBLE and len((free := beside(())).new_ids) > len(result.new_ids):
        waiting = _behind(waiting, bound, free, job, now)
    return replace(result, waiting=waiting)


def takes_held_capacity(
    snapshot: Snapshot, result: PlanResult, holds: Sequence[GangHold], ahead: InflightPlans
) -> bool:
    """The plan applier's check: whether a new allocation leaves too little of its node for the binding holds."""
    for node_id, members in _by_node(holds).items():
        wanted, node = result.node_allocation.get(node_id, ()), snapshot.node(node_id)
        if node is None or all(snapshot.alloc(alloc.id) is not None for alloc in wanted):
            continue
        live = live_allocs(snapshot, node_id, ahead.on(node_id))
        if kept := _still_free(node, list(live.values()), members):
            after = live_allocs(snapshot, node_id, (*ahead.on(node_id), result))
            if not allocs_fit(node, (*after.values(), *kept), check_devices=True).fits:
                return True
    return False


def _is_own(hold: GangHold, job: Job) -> bool:
    return (hold.namespace, hold.job_id) == (job.namespace, job.id)


def _usable(holds: Sequence[GangHold], job: Job) -> list[GangHold]:
    """The job's own hold, and if the job is blocked, the holds of the other blocked gangs."""
    own = [hold for hold in holds if _is_own(hold, job)]
    if any(hold.is_blocked for hold in own):
        return [hold for hold in holds if hold.is_blocked]
    return own


def _ahead_on_own_nodes(bundle: EvalBundle, own: Sequence[GangHold]) -> EvalBundle:
    """The bundle without the reservations on the job's held nodes. Both jobs would otherwise wait for each other."""
    nodes = _by_node(own)
    ahead = tuple(
        replace(one, claims=tuple(claim for claim in one.claims if claim.node_id not in nodes))
        for one in bundle.terms.ahead
    )
    return replace(bundle, terms=replace(bundle.terms, ahead=ahead)) if nodes else bundle


def _by_node(holds: Iterable[GangHold]) -> dict[str, list[Allocation]]:
    found: dict[str, list[Allocation]] = {}
    for member in (member for hold in holds for member in hold.members):
        found.setdefault(member.node_id, []).append(member)
    return found


def _still_free(node: Node, live: Sequence[Allocation], members: Iterable[Allocation]) -> list[Allocation]:
    """The members whose capacity no other allocation has taken, such as that of a job which may preempt."""
    kept: list[Allocation] = []
    for member in members:
        if allocs_fit(node, (*live, *kept, member), check_devices=True).fits:
            kept.append(member)
    return kept


def _placeholders(view: ClusterView, holds: Iterable[GangHold]) -> Iterator[Allocation]:
    """The view counts a member itself until the member has exited."""
    for node_id, members in _by_node(holds).items():
        if (node := view.node(node_id)) is not None:
            live = [one for one in view.allocs_on(view.rows[node_id]).values() if not one.is_terminal]
            for member in _still_free(node, live, members):
                if member.id not in view.allocs:
                    yield replace(member, id=f"held/{member.id}")


def _behind(waiting: Waiting, bound: Sequence[GangHold], free: Attempt, job: Job, now: int) -> Waiting:
    """Why a job waits that would be placed as in `free` without the holds. Other namespaces' jobs are not named."""
    in_the_way = (hold for hold in bound if any(one.node_id in free.plan.node_allocation for one in hold.members))
    hold = next(in_the_way, bound[0])
    if waiting.reason == QUOTA:
        hold = next((one for one in bound if one.amounts and one.namespace == job.namespace), hold)
    gang = f'gang "{hold.job_id}"' if hold.namespace == job.namespace else "a gang of another namespace"
    end = datetime.fromtimestamp(hold.until // SECOND, UTC)
    note = f"held for the restart of {gang}, at most until {end:%Y-%m-%d %H:%M:%S} UTC"
    times = (waiting.retry_at, *(one.until for one in bound))
    waiting = replace(waiting, retry_at=min(time for time in times if time > now), lacks_only_capacity=False)
    if waiting.reason == QUOTA:
        return replace(waiting, message=f"{waiting.message}; a part of the quota is {note}")
    return replace(waiting, reason=RESERVED, message=f"the free capacity is {note}")
