"""A job's `State`, and its cause. Nomad's status calls every finished job `dead`, and a crash loop `running`."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from orch.core.job_state import allocs
from orch.core.job_state.holders import Holders, Holding
from orch.core.job_state.releases import release_state
from orch.core.job_state.tally import Tally, is_sleeping
from orch.core.scheduling.explanation.parent_holds import held_by_parents
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.outcome import (
    Outcome,
    allocs_of_run,
    cause_of_outcome,
    held_allocs,
    shown_outcome,
    standing_allocs,
)
from orch.core.state.workloads.workers import have_all_items_ended
from orch.model.allocs.alloc import PENDING, RUNNING, UNKNOWN, Allocation
from orch.model.allocs.termination import Reason, reason_of
from orch.model.jobs.holds import array_limit
from orch.model.jobs.job import BATCH, DEAD, SYSBATCH, Job
from orch.model.jobs.state import OF_OUTCOME, OWN_FAILURE, State, Verdict
from orch.model.runs import stalls
from orch.model.runs.holding import has_ended, is_detached_shell
from orch.model.runs.kinds import has_calls, has_items
from orch.model.scheduling import deployment as deployments
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import BLOCKED, Evaluation
from orch.model.scheduling.evaluation import PENDING as EVAL_PENDING
from orch.model.scheduling.waiting import INFEASIBLE, RESOURCES, Waiting
from orch.model.spec.files.durations import format_duration
from orch.task.pasting import job_command

_PROGRAMS_OWN: Final = (Reason.SUCCESS, Reason.EXIT_CODE, Reason.SIGNAL, Reason.OOM, Reason.TIME_LIMIT)
"""The ends whose exit codes a local run has too."""
_OWN_ENDS: Final = frozenset(
    (*_PROGRAMS_OWN, Reason.START_FAILURE, Reason.FAILED_CHECK, Reason.TASK_FAILURE, Reason.STALLED, Reason.GANG)
)
"""The ends that can be a job's last. Work that has lost its node or its turn returns to the queue."""
_ALIVE: Final = (RUNNING, PENDING, UNKNOWN, allocs.FAILING_CHECK, allocs.FAILING_STORE, allocs.UNHEALTHY)
"""The healths of allocations whose tasks may run."""


class Condition(NamedTuple):
    """A job's state, with the evidence for it. `outcome` is that of a job that has ended.

    `unplaced` allocations wait for a node. They are `missing`, unless they are queued batch work.
    """

    job: Job
    state: State
    tally: Tally
    unplaced: int
    deployment: Deployment | None
    outcome: Outcome | None
    missing: int

    @property
    def is_held_failure(self) -> bool:
        """Whether the job has failed, and its allocations can still be entered."""
        return self.state is State.HELD and self.outcome is not None

    @property
    def is_alive(self) -> bool:
        """Whether the tasks of any allocation may run."""
        return any(self.tally.counts[status] for status in _ALIVE)

    @property
    def is_ending(self) -> bool:
        """Whether the job's work has ended, and only a scheduler's verdict is due."""
        return self.state in (State.RUNNING, State.DEGRADED) and not self.is_alive

    @property
    def exit_code(self) -> int | None:
        """What `orch run` and `orch wait` exit with; None until the job has an outcome."""
        if self.outcome is None:
            return None
        return self.outcome.exit_code if self.outcome.reason in _PROGRAMS_OWN else OWN_FAILURE


def condition_of(view: Snapshot, job: Job, tally: Tally) -> Condition:
    """`tally` is what `tally_of` gives, which a caller may cache."""
    summary = view.job_summary(job.namespace, job.id)
    is_wanted = not job.stop and job.status != DEAD
    unplaced = sum(group.queued for group in summary.summary.values()) if summary and is_wanted else 0
    is_queued_work = job.type in (BATCH, SYSBATCH) or view.job_hold(job.namespace, job.id) is not None
    deployment = view.latest_deployment(job.namespace, job.id)
    if deployment is not None and deployment.job_create_index != job.create_index:
        deployment = None
    outcome = shown_outcome(view, job) if has_ended(job) or job.stop else None
    if outcome is not None and outcome.reason is None:
        outcome = None
    found = Condition(job, State.UNKNOWN, tally, unplaced, deployment, outcome, 0 if is_queued_work else unplaced)
    return found._replace(state=_state_without_work(view, found) or _state_of_work(view, found))


def _state_without_work(view: Snapshot, found: Condition) -> State | None:
    """The state of a job that wants no further allocation now."""
    job = found.job
    if found.outcome is not None:
        return State.HELD if _is_hold_intact(view, job) else OF_OUTCOME[found.outcome.status]
    if job.is_periodic:
        return State.PERIODIC
    if job.is_parameterized:
        return State.PARAMETERIZED
    if view.job_hold(job.namespace, job.id) is not None:
        return State.QUEUED
    if not is_sleeping(job):
        return None if any(group.count for group in job.task_groups) else State.SCALED_TO_ZERO
    release = release_state(view, job)
    return State.FAILED if release.verdict is Verdict.FAILED and release.serving_version is None else State.SLEEPING


def _is_hold_intact(view: Snapshot, job: Job) -> bool:
    """Whether the job has failed into a hold, which nothing has begun to end."""
    held = [] if job.stop else [alloc for alloc in held_allocs(view, job) if alloc.held_since]
    return bool(held) and not any(alloc.is_terminal for alloc in held)


def _state_of_work(view: Snapshot, found: Condition) -> State:
    job, tally, deployment = found.job, found.tally, found.deployment
    counts = tally.counts
    if counts[allocs.CRASH_LOOP]:
        return State.CRASH_LOOP
    if not found.is_alive and _is_ending(view, found):
        return State.DEGRADED if tally.broken else State.RUNNING
    if tally.broken or tally.stalled or (found.missing and counts[RUNNING]):
        if found.is_alive:
            return State.DEGRADED
        # Batch work that is not ending waits for a replacement.
        return _state_in_queue(view, job) if job.type in (BATCH, SYSBATCH) else State.FAILED
    # Any worker does all the work, and a job with a limit of its own runs its allocations in turns.
    has_worker = (has_calls(job) or array_limit(job)) and (counts[RUNNING] or counts[PENDING])
    # The scheduler counts a new job's unplaced allocations only after it has put the job into the queue.
    if (found.unplaced or job.status == PENDING) and not has_worker:
        return _state_in_queue(view, job)
    if deployment is not None and deployment.is_active:
        return State.NEEDS_PROMOTION if _needs_promotion(deployment) else State.DEPLOYING
    if deployment is not None and deployment.status == deployments.FAILED and deployment.job_version == job.version:
        return State.DEPLOYMENT_FAILED
    if counts[RUNNING] and is_detached_shell(job):
        return State.HELD
    if counts[RUNNING] or counts[PENDING]:
        return State.RUNNING if counts[RUNNING] else State.STARTING
    if job.status == DEAD:  # a service whose allocations are gone
        return State.UNKNOWN
    return _state_in_queue(view, job)  # a system job without a node, or a gang between two attempts


def _is_ending(view: Snapshot, found: Condition) -> bool:
    """Whether batch work has ended by itself, and no scheduler has asked for more yet."""
    job = found.job
    if job.type not in (BATCH, SYSBATCH):
        return False
    if has_items(job) and have_all_items_ended(allocs_of_run(view, job)):
        return True
    slots = [] if found.unplaced else standing_allocs(view, job)
    reasons = set(map(reason_of, slots))
    if not reasons or not reasons <= _OWN_ENDS:
        return False
    if reasons == {Reason.SUCCESS}:  # a retry that was planned for an earlier version has nothing to do
        return True
    return not any(map(_is_for_later, view.evals_by_job(job.namespace, job.id)))


def _is_for_later(evaluation: Evaluation) -> bool:
    return evaluation.status == BLOCKED or (evaluation.status == EVAL_PENDING and evaluation.wait_until > 0)


def _state_in_queue(view: Snapshot, job: Job) -> State:
    return State.CANNOT_FIT if waiting_of(view, job).reason == INFEASIBLE else State.QUEUED


def _needs_promotion(deployment: Deployment) -> bool:
    """Whether all canaries are healthy, and only an operator can promote them."""
    groups = [group for group in deployment.task_groups.values() if group.desired_canaries and not group.promoted]
    are_healthy = all(group.healthy_allocs >= group.desired_canaries for group in groups)
    is_manual = not all(group.auto_promote for group in groups)
    return deployment.status == deployments.RUNNING and are_healthy and is_manual


def _blocked_evaluation(view: Snapshot, job: Job) -> Evaluation | None:
    """Like the queue, this takes the newest."""
    return max(view.blocked_evals_by_job(job.namespace, job.id), key=attrgetter("modify_index"), default=None)


def waiting_of(view: Snapshot, job: Job) -> Waiting:
    """Why the job is in the queue."""
    blocked = _blocked_evaluation(view, job)
    return (blocked.waiting if blocked else None) or Waiting()


def holding_of(view: Snapshot, job: Job, holders: Holders | None = None) -> Holding:
    """Who holds what the job needs; empty unless the job waits for resources."""
    blocked = _blocked_evaluation(view, job)
    if blocked is None or blocked.waiting is None or blocked.waiting.reason != RESOURCES:
        return Holding()
    return (holders or Holders(view)).of(job, blocked)


def _why_unplaced(view: Snapshot, job: Job, holders: Holders | None) -> str:
    if by_parents := held_by_parents(view, job):
        return by_parents
    return "; ".join(filter(None, (waiting_of(view, job).message, holding_of(view, job, holders).text)))


def hold_reason(view: Snapshot, job: Job) -> str:
    """Why the job may not enter the queue yet, or ever; empty if it may."""
    hold = None if job.stop else view.job_hold(job.namespace, job.id)
    if hold is None:
        return ""
    if hold.failure or not hold.waiting_for:
        return hold.failure or f"Waiting for a free slot of {hold.parent_id}"
    return f"Waiting for {', '.join(hold.waiting_for)} to succeed"


def describe_stall(job: Job, members: Sequence[Allocation]) -> str:
    """The problem of allocations that are quiet together."""
    quiet = stalls.describe_quiet(len(members), format_duration(stalls.REPORT_AFTER))
    stacks = job_command("orch job stacks", job.id, job.namespace)
    return f"{quiet}; `{stacks}` shows what the processes are doing"


def cause_of(
    view: Snapshot, found: Condition, now: int, *, with_exception: bool = False, holders: Holders | None = None
) -> str:
    """Why a job has failed, is broken or waits; empty for any other job. An exception is for a reader of the logs.

    The rows of a list share their `holders`.
    """
    job, outcome, tally = found.job, found.outcome, found.tally
    if outcome is not None:
        return cause_of_outcome(view, outcome, with_exception=with_exception)
    is_queued = found.state in (State.QUEUED, State.CANNOT_FIT)
    if is_queued and (reason := hold_reason(view, job) or _why_unplaced(view, job, holders)):
        return reason
    if tally.stalled:
        return describe_stall(job, tally.stalled[0])
    if tally.broken:
        culprit = tally.broken[0]
        cause = allocs.cause(culprit, now, with_exception=with_exception)[1]
        return cause or f"allocation {culprit.name} is {allocs.health(culprit, now)}"
    release = None if job.endpoint is None else release_state(view, job, with_exception=with_exception)
    if release is not None and release.verdict is Verdict.FAILED:
        return f"the release of version {release.version} has failed: {release.replica_cause or release.cause}"
    if found.deployment is not None and found.state is State.DEPLOYMENT_FAILED:
        return found.deployment.status_description
    if found.missing and found.state is State.DEGRADED:
        parts = f"{found.missing} allocation(s) cannot be placed", _why_unplaced(view, job, holders)
        return ": ".join(filter(None, parts))
    return job.status_description if is_queued else ""
