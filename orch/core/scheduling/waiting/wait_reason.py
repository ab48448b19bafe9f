"""Says why a job that was not fully placed waits, and proposes its reservation."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from orch.core.scheduling.attempt import Attempt
from orch.core.scheduling.explanation.holders import HELD_BY_RAY
from orch.core.scheduling.explanation.shortage import node_sizes, shortage
from orch.core.scheduling.gpu_choice import gang_cards
from orch.core.scheduling.views.view import ClusterView
from orch.core.scheduling.waiting.headroom import headroom_of
from orch.core.scheduling.waiting.quota_wait import waiting_for_quota
from orch.core.scheduling.waiting.quota_workers import with_workers
from orch.core.scheduling.waiting.reservation import Need, fits_empty_cluster, has_given_up, reserve
from orch.model.jobs.job import Job
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import BLOCKED
from orch.model.scheduling.waiting import CAPACITY_KEY, INFEASIBLE, NO_CAPACITY, RESOURCES, Waiting

NO_NODE: Final = "the ready nodes could not hold the job even if they were empty; see the placement failures"
BEHIND_RAY: Final = "waiting for capacity that is partly held by Ray"
BEHIND_SERVICES: Final = "the job would not fit even after all batch work ends, so no capacity is reserved"
BEHIND_ENDLESS: Final = (
    "the job needs capacity that services or long-running batch work without max_run_duration hold, so no capacity "
    "is reserved"
)


def why_waiting(attempt: Attempt, bundle: EvalBundle, view: ClusterView, now: int) -> Waiting | None:
    """Why a service or batch job must wait after this attempt; None if the job need not wait."""
    job = attempt.failed_stable or bundle.job
    terms = bundle.terms
    if job is None or not attempt.failed:
        return None
    waiting = _reason(attempt, bundle, job, view, now)
    is_in_pass = bundle.eval.status == BLOCKED  # a newly submitted job has no due jobs to rule out
    reserved = waiting.reservation or (terms.ahead[0] if is_in_pass and terms.ahead and not terms.may_reserve else None)
    return waiting if reserved is None else replace(waiting, headroom=headroom_of(bundle, job, view, reserved, now))


def _reason(attempt: Attempt, bundle: EvalBundle, job: Job, view: ClusterView, now: int) -> Waiting:
    if known := waiting_for_quota(bundle.quota, attempt.failed) or attempt.waiting:
        if job.endpoint is not None:  # with a free node, preempting a run for its quota may become worthwhile
            known = replace(known, keys=(*known.keys, CAPACITY_KEY))
        return with_workers(known, attempt, bundle, view, now)
    if attempt.missing_resources:
        return Waiting(reason=RESOURCES, message=f"waiting for {', '.join(attempt.missing_resources)}")
    steps = _alternatives(job, attempt, view)
    possible = [needs for needs in steps if fits_empty_cluster(bundle, job, view, needs, attempt.placers)]
    if not possible and attempt.failed_stable is not None:  # the current version may be waiting too
        return NO_CAPACITY
    if not possible:
        exhausted = (name for metric in attempt.failed.values() for name in metric.dimension_exhausted)
        if any(name.endswith(HELD_BY_RAY) for name in exhausted):  # Ray's share is missing from a node's capacity
            return Waiting(reason=RESOURCES, message=BEHIND_RAY)
        groups = (group for group in job.task_groups if group.name in attempt.failed)
        return Waiting(reason=INFEASIBLE, message=shortage(job, groups, node_sizes(view, job)) or NO_NODE)
    if attempt.new_ids or not bundle.terms.may_reserve:  # a job that made progress gives the next job a turn
        return NO_CAPACITY
    reservation = next(filter(None, (reserve(bundle, job, view, needs, now) for needs in possible)), None)
    if reservation is not None:
        return replace(NO_CAPACITY, reservation=reservation)
    return Waiting(
        reason=RESOURCES, message=BEHIND_ENDLESS if has_given_up(bundle, job, view, now) else BEHIND_SERVICES
    )


def _alternatives(job: Job, attempt: Attempt, view: ClusterView) -> list[tuple[Need, ...]]:
    """The smallest steps that the job can make: a whole gang, a whole `all_at_once` group, or one allocation."""
    if job.is_gang:
        groups = [group for group in job.task_groups if group.count]
        return [tuple(Need(group, group.count, cards.pin) for group in groups) for cards in gang_cards(job, view)]
    return [
        (Need(group, attempt.failed[group.name].coalesced_failures + 1 if job.all_at_once else 1),)
        for group in job.task_groups
        if group.name in attempt.failed
    ]
