"""A job's outcome, derived from its items or from the ends of its allocations. Every client only displays it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Final

from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.workers import failure_after_items, have_all_items_ended
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.causes import describe_end
from orch.model.allocs.gang import latest_attempt
from orch.model.allocs.termination import Reason, Termination, reason_of, termination_of
from orch.model.jobs.job import BATCH, DEAD, SYSBATCH, SYSTEM, Job
from orch.model.jobs.releases import count_of
from orch.model.record import Record
from orch.model.runs.arrays import is_to_be_replaced
from orch.model.runs.holding import as_ended, held_attempt, keep_on_failure
from orch.model.runs.kinds import has_items

UNFINISHED: Final = "unfinished"
COMPLETE: Final = "complete"
FAILED: Final = "failed"
STOPPED: Final = "stopped"
UNKNOWN: Final = "unknown"
MOST_LISTED: Final = 10
NOT_PLACED: Final = 2
"""The exit code of a job with allocations that were never placed."""


class AllocFailure(Record):
    """An allocation that terminated without success, and that no later allocation has made up for."""

    id: str
    name: str
    termination: Termination


class Outcome(Record):
    """How a job ended. `status` is `unfinished`, `complete`, `failed`, `stopped` or `unknown`.

    `reason` is null while the job is unfinished. `failures` are the first of `failure_count` allocations; an unfinished
    job may have some. `exit_code` is for a program that waited for the job.
    """

    status: str
    reason: Reason | None = None
    message: str = ""
    exit_code: int = 0
    failures: tuple[AllocFailure, ...] = ()
    failure_count: int = 0


_SUCCEEDED: Final = Outcome(status=COMPLETE, reason=Reason.SUCCESS, message="all allocations have succeeded")
_STOPPED: Final = Outcome(status=STOPPED, reason=Reason.STOPPED, message="the job was stopped", exit_code=1)


def job_outcome(view: Snapshot, job: Job) -> Outcome:
    """The outcome of the job's latest run. A batch job that is stopped after it has succeeded stays complete."""
    hold = view.job_hold(job.namespace, job.id)
    if hold is not None and hold.failure and not job.stop:
        return Outcome(status=FAILED, reason=Reason.DEPENDENCY, message=hold.failure, exit_code=1)
    if failed := _failed(map(as_ended, held_allocs(view, job))):
        return _failure(failed, is_final=True)
    wanted = view.rule(last_started_version)(job, view)
    if job.status == DEAD and has_items(job) and view.rule(was_scaled_to_zero)(view, wanted):
        return Outcome(status=STOPPED, reason=Reason.STOPPED, message="the job was scaled to 0 workers", exit_code=1)
    if job.status == DEAD and has_items(job) and have_all_items_ended(workers := allocs_of_run(view, job)):
        return _outcome_after_items(job, workers)
    slots = standing_allocs(view, job)
    missing = _missing(view, wanted, len(slots)) and not (slots and view.rule(may_leave_slots_empty)(job))
    is_batch = job.type in (BATCH, SYSBATCH) and not job.is_template
    if is_batch and job.status == DEAD and hold is None and not missing and all(map(_has_succeeded, slots)):
        return _SUCCEEDED
    if job.stop:
        return _STOPPED
    if failed := _failed(slots):
        return _failure(failed, is_final=job.status == DEAD)
    if job.status != DEAD or not is_batch:
        return Outcome(status=UNFINISHED)
    if unplaced := _queued(view, job) or (job.type == SYSBATCH and not _has_run(view, job)):
        message = f"{unplaced:d} allocation(s) never placed"
        return Outcome(status=FAILED, reason=Reason.UNPLACED, message=message, exit_code=NOT_PLACED)
    message = "not all of its allocations are on record"
    return Outcome(status=UNKNOWN, reason=Reason.UNKNOWN, message=message, exit_code=1)


def _failure(failed: Sequence[AllocFailure], *, is_final: bool) -> Outcome:
    return Outcome(
        status=FAILED if is_final else UNFINISHED,
        reason=failed[0].termination.reason if is_final else None,
        message=_describe(failed[0]),
        exit_code=max(one.termination.exit_code for one in failed),
        failures=tuple(failed[:MOST_LISTED]),
        failure_count=len(failed),
    )


def held_allocs(view: Snapshot, job: Job) -> list[Allocation]:
    """The last attempt of the job's latest run, if that attempt has failed into a hold. The hold may be over."""
    return held_attempt(job, allocs_of_run(view, job)) if keep_on_failure(job) else []


def _outcome_after_items(job: Job, workers: Sequence[Allocation]) -> Outcome:
    """An array fails with the highest exit code of its items. A failed call or a missing output gives 1."""
    failure = failure_after_items(workers)
    if not failure:
        return Outcome(status=COMPLETE, reason=Reason.SUCCESS, message="all items have succeeded")
    code = max(worker.desired_transition.job_exit_code or 1 for worker in workers)
    return _STOPPED if job.stop else Outcome(status=FAILED, reason=Reason.EXIT_CODE, message=failure, exit_code=code)


def shown_outcome(view: Snapshot, job: Job) -> Outcome:
    """The outcome that users see: a stop changes nothing about a batch job that had ended before.

    Nor does a count of 0 hide failed items. The state store acts on `job_outcome`, for which both end a failure.
    """
    if job.stop and job.type in (BATCH, SYSBATCH) and not job.is_template:
        last = last_started_version(job, view)
        if not last.stop and last.status == DEAD:  # a stored version keeps its last status
            return shown_outcome(view, last)
    outcome = job_outcome(view, job)
    if outcome.status == STOPPED and not job.stop:
        ended = _ended_version_with_workers(view, job)
        if ended is not None and failure_after_items(allocs_of_run(view, ended)):
            return job_outcome(view, ended)
    return outcome


def cause_of_outcome(view: Snapshot, outcome: Outcome, *, with_exception: bool = False) -> str:
    """Why a job has failed, in the user's words; empty for any other outcome."""
    if outcome.status != FAILED:
        return ""
    culprit = view.alloc(outcome.failures[0].id) if outcome.failures else None
    if culprit is None:
        return outcome.message
    return describe_end(culprit, outcome.failures[0].termination, with_exception=with_exception)


def last_started_version(job: Job, view: Snapshot) -> Job:
    """The version whose counts the job had to fill. Scaling a stopped job down finishes none of its work."""
    if not job.stop:
        return job
    earlier = (version for version in view.job_versions(job.namespace, job.id) if version.version < job.version)
    started = (version for version in earlier if not version.stop)
    return max(started, key=attrgetter("version"), default=job)


def may_leave_slots_empty(job: Job) -> bool:
    """Whether the job's count is only an upper limit."""
    return has_items(job)


def was_scaled_to_zero(view: Snapshot, job: Job) -> bool:
    """Whether the job has count 0, and had not succeeded before."""
    if any(group.count for group in job.task_groups):
        return False
    ended = _ended_version_with_workers(view, job)
    return ended is None or job_outcome(view, ended).status != COMPLETE


def _ended_version_with_workers(view: Snapshot, job: Job) -> Job | None:
    """The last earlier version with a count, if it had ended. A stored version keeps its last status."""
    earlier = (one for one in view.job_versions(job.namespace, job.id) if one.version < job.version)
    versions = (one for one in earlier if any(group.count for group in one.task_groups))
    last = max(versions, key=lambda one: one.version, default=None)
    if last is None:
        return None
    last = view.rule(last_started_version)(last, view)
    return last if last.status == DEAD else None


def standing_allocs(view: Snapshot, job: Job) -> list[Allocation]:
    """The allocations by which the job's latest run is judged."""
    allocs = allocs_of_run(view, job)
    if not has_items(job):
        return _slots(job, allocs)
    return view.rule(without_surplus_workers)(_slots(job, view.rule(without_relieved_workers)(allocs)), job)


def without_relieved_workers(workers: Sequence[Allocation]) -> Sequence[Allocation]:
    """The workers, except those that have exited with success and left open calls to a replacement."""
    return [worker for worker in workers if not (is_to_be_replaced(worker) and _has_succeeded(worker))]


def without_surplus_workers(slots: list[Allocation], job: Job) -> list[Allocation]:
    """The workers, except those that left a surplus slot before the newest worker was placed."""
    newest = max((alloc.create_index for alloc in slots), default=0)
    return [alloc for alloc in slots if not (_has_left_surplus_slot(alloc, job) and alloc.alloc_modify_index < newest)]


def _has_left_surplus_slot(worker: Allocation, job: Job) -> bool:
    """A worker can outlast a scale-down in a slot beyond the count. Its successor may get a lower slot."""
    if not worker.is_server_terminal or reason_of(worker) not in (Reason.PREEMPTED, Reason.LOST):
        return False
    return worker.index >= count_of(job, worker.task_group)


def allocs_of_run(view: Snapshot, job: Job) -> Sequence[Allocation]:
    """The allocations of the newest version that was meant to run: stopping a job makes a version too."""
    version = job.version
    if job.stop:
        running = (one.version for one in view.job_versions(job.namespace, job.id) if not one.stop)
        version = max(running, default=version - 1)
    allocs = [one for one in view.allocs_by_job(job.namespace, job.id, False) if one.job_version == version]
    return latest_attempt(allocs) if job.is_gang else allocs


def _slots(job: Job, allocs: Iterable[Allocation]) -> list[Allocation]:
    """The allocation that stands for each instance of a group: the one that succeeded, or else the newest."""
    by_node = job.type in (SYSTEM, SYSBATCH)
    slots: dict[tuple[str, str], Allocation] = {}
    for alloc in sorted(allocs, key=lambda one: one.create_index):
        slot = (alloc.name, alloc.node_id if by_node else "")
        if slot not in slots or not _has_succeeded(slots[slot]):
            slots[slot] = alloc
    return list(slots.values())


def _has_succeeded(alloc: Allocation) -> bool:
    return reason_of(alloc) is Reason.SUCCESS


def _failed(slots: Iterable[Allocation]) -> list[AllocFailure]:
    """The failures by name, without the members that stopped only because their gang did."""
    found = [
        AllocFailure(id=alloc.id, name=alloc.name, termination=termination)
        for alloc in sorted(slots, key=lambda one: (len(one.name), one.name, one.id))
        if (termination := termination_of(alloc)) is not None and termination.reason is not Reason.SUCCESS
    ]
    return [one for one in found if one.termination.reason is not Reason.GANG] or found


def _missing(view: Snapshot, job: Job, present: int) -> bool:
    if job.type == SYSBATCH:
        return not present or bool(_queued(view, job))
    return present < sum(group.count for group in job.task_groups)


def _queued(view: Snapshot, job: Job) -> int:
    summary = view.job_summary(job.namespace, job.id)
    return sum(group.queued for group in summary.summary.values()) if summary else 0


def _has_run(view: Snapshot, job: Job) -> bool:
    summary = view.job_summary(job.namespace, job.id)
    return summary is not None and any(one.complete or one.failed or one.lost for one in summary.summary.values())


def _describe(failure: AllocFailure) -> str:
    name, how = f"allocation {failure.name}", failure.termination
    if how.reason is Reason.TIME_LIMIT:
        return f"{name} {how.message}"
    if how.reason is Reason.EXIT_CODE and how.message == f"Exit Code: {how.exit_code}":
        return f'task "{how.task}" of {name} exited with code {how.exit_code}'
    return f'task "{how.task}" of {name} failed: {how.message}' if how.task else f"{name} did not finish: {how.message}"
