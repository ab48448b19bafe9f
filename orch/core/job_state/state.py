"""The record that says what became of a job."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from msgspec.structs import replace

from orch.core.job_state.allocs import failing_task, last_error
from orch.core.job_state.condition import cause_of, condition_of, holding_of
from orch.core.job_state.goals import Goals, GoalState, culprit_of
from orch.core.job_state.holders import Holder, Holders
from orch.core.job_state.releases import ReleaseState, release_state
from orch.core.job_state.requeues import Requeue, requeues_of
from orch.core.job_state.submissions import Submission, is_reverted, submitted_version, why_replaced, work_of
from orch.core.job_state.tally import Tally, tally_of
from orch.core.state.rows.steps import finish
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import COMPLETE, Allocation
from orch.model.allocs.termination import Reason, reason_of
from orch.model.jobs.job import Job
from orch.model.jobs.state import Goal, Reach, State
from orch.model.record import Record
from orch.model.runs.holding import deadline_of
from orch.model.scheduling.evaluation import Evaluation


class Fault(Record):
    """The allocation at fault, with the task whose log explains the fault, and that task's last error."""

    alloc_id: str
    name: str
    task: str
    error: str


class JobState(Record):
    """What became of a job. `cause` says why the job has failed, is broken or waits.

    `reason` and `exit_code` are null until the job has an outcome. `is_finished`: no program of the job runs any more,
    and nothing will be placed. `deadline` is when the first time limit or hold ends, or 0. `goals` has `running`,
    `healthy` and `complete`. `slots` counts the allocations that stand for the job's instances, by status. `release` is
    null unless the job is an endpoint. `holders` are the largest of the jobs that hold what a waiting job needs.
    `command` needs `read-fs`, and `published` are versions of named data.
    `deadlock` is set only for a caller that is a run above the job, and says why the caller's wait would never end.
    """

    id: str
    namespace: str
    version: int
    state: State
    cause: str = ""
    reason: Reason | None = None
    exit_code: int | None = None
    has_started: bool = False
    is_finished: bool = False
    deadline: int = 0
    is_waiting: bool = False
    """Work waits to be placed. `description` or the evaluation `unplaced_eval_id` says why."""
    description: str = ""
    unplaced_eval_id: str = ""
    exhausted_quota: tuple[str, ...] = ()
    holders: tuple[Holder, ...] = ()
    requeues: tuple[Requeue, ...] = ()
    slots: Mapping[str, int] = {}
    fault: Fault | None = None
    goals: Mapping[str, GoalState] = {}
    release: ReleaseState | None = None
    submitted_version: int | None = None
    submitted_work: str = ""
    """Both describe the submission that the request has named."""
    command: str = ""
    commit: str = ""
    inputs: tuple[str, ...] = ()
    published: tuple[str, ...] = ()
    """The route adds these four, because the final record of a collected job has no run data."""
    deadlock: str = ""


def job_state(
    view: Snapshot,
    job: Job,
    now: int,
    submission: Submission | None = None,
    tally: Tally | None = None,
    *,
    with_exception: bool = False,
) -> JobState:
    """With a `submission`, the goals and the release are those of the submitted version. `tally` saves the counting.

    An exception can hold data, so `with_exception` is only for a caller who may read the logs.
    """
    condition = condition_of(view, job, tally or finish(tally_of(view, job, now)))
    goals = Goals(view, condition)
    outcome = condition.outcome
    attempts = [alloc for alloc in goals.allocs if alloc.job_version == job.version]
    submitted = submitted_version(view, job, submission) if submission else None
    blamed = view.alloc(outcome.failures[0].id) if outcome and outcome.failures else None  # the cause is its end
    culprit = blamed or culprit_of(goals.slots, attempts)
    holders = Holders(view)
    found = JobState(
        id=job.id,
        namespace=job.namespace,
        version=job.version,
        state=condition.state,
        cause=cause_of(view, condition, now, with_exception=with_exception, holders=holders),
        reason=outcome.reason if outcome else None,
        exit_code=condition.exit_code,
        has_started=any(state.started_at for alloc in goals.allocs for state in alloc.task_states.values()),
        is_finished=goals.is_finished,
        deadline=min(filter(None, (deadline_of(alloc, job) for alloc in attempts if not alloc.is_terminal)), default=0),
        is_waiting=goals.is_waiting,
        description=job.status_description,
        unplaced_eval_id=goals.unplaced.id if goals.unplaced else "",
        exhausted_quota=_exhausted_quota(goals.unplaced),
        holders=() if outcome else holding_of(view, job, holders).holders,
        requeues=requeues_of(attempts),
        slots=Counter(map(_status_of, goals.slots)),
        fault=None if condition.state is State.SUCCEEDED else _fault_of(culprit, with_exception),
        goals={goal.value: goals.state_of(goal) for goal in Goal},
        release=release_state(view, job, submitted, with_exception=with_exception)
        if job.endpoint is not None
        else None,
    )
    return found if submission is None else _as_submitted(found, view, job, submitted, submission, with_exception)


def _as_submitted(
    found: JobState, view: Snapshot, job: Job, submitted: Job | None, submission: Submission, with_exception: bool
) -> JobState:
    """The record in which each goal is impossible that a later version has taken from the submission."""
    work = work_of(submitted) if submitted else submission.work
    found = replace(found, submitted_version=submitted.version if submitted else None, submitted_work=work)
    if submitted is job:
        return found
    if work != work_of(job):
        lost = list(Goal)
    elif submitted is not None and is_reverted(view, submitted, job):
        lost = [Goal.HEALTHY]
    else:
        return found
    replaced = GoalState(reach=Reach.IMPOSSIBLE, why=why_replaced(view, submitted, job), is_replaced=True)
    allocs = view.allocs_by_job(job.namespace, job.id, any_create_index=False)
    attempts = [alloc for alloc in allocs if submitted and alloc.job_version == submitted.version]
    return replace(
        found,
        goals={**found.goals, **{goal.value: replaced for goal in lost}},
        fault=_fault_of(
            culprit_of([alloc for alloc in attempts if not alloc.is_server_terminal], attempts), with_exception
        ),
    )


def _exhausted_quota(evaluation: Evaluation | None) -> tuple[str, ...]:
    metrics = (evaluation.failed_tg_allocs or {}).values() if evaluation else ()
    return tuple(sorted({limit for metric in metrics for limit in metric.quota_exhausted}))


def _status_of(alloc: Allocation) -> str:
    """The client status; for an allocation that is `complete` only because it was stopped, the reason for the stop."""
    reason = reason_of(alloc)
    was_stopped = alloc.client_status == COMPLETE and reason is not Reason.SUCCESS
    return reason.value if reason and was_stopped else alloc.client_status


def _fault_of(alloc: Allocation | None, with_exception: bool) -> Fault | None:
    if alloc is None:
        return None
    task = failing_task(alloc) or next(iter(alloc.task_states), "")
    return Fault(alloc_id=alloc.id, name=alloc.name, task=task, error=last_error(alloc, with_exception=with_exception))
