"""Gives a batch job's running allocations more time. The job keeps its version, so nothing restarts."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from orch.core.lifecycle.events import HOLD_ENDED, MAX_RUN_DURATION
from orch.core.operations.base import Decision, JobOperation, operation
from orch.core.operations.context import Context
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation, DesiredTransition, TaskState
from orch.model.command import AllocUpdateDesiredTransition
from orch.model.errors import BadRequest, Conflict, NotFound
from orch.model.jobs.job import BATCH, DEAD, SYSBATCH, Job
from orch.model.lang.quoting import quoted
from orch.model.nodes.node import is_unreachable
from orch.model.responses.write_responses import JobExtendResponse
from orch.model.runs.holding import MAX_DURATION, deadline_of, has_failed_into_hold, hold_time
from orch.model.spec.files.durations import format_duration
from orch.model.tenants.security import policy_of
from orch.model.values import SECOND


@operation("job.extend")
class ExtendJob(JobOperation[JobExtendResponse]):
    """Add `duration` ns to the hold of a job that has failed into one, or else to the job's time limit."""

    duration: int = 0

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[JobExtendResponse]:
        if not 0 < self.duration <= MAX_DURATION:
            most, given = format_duration(MAX_DURATION), format_duration(self.duration)
            raise BadRequest(f"an extension must be longer than 0, and at most {most}; got {given}")
        job = snapshot.job(self.namespace, self.job_id)
        if job is None:
            raise NotFound("job not found")
        is_hold = has_failed_into_hold(job)
        extend = _longer_hold if is_hold else _longer_limit
        allocs = _extensible(snapshot, job)
        transitions = {alloc.id: extend(alloc, job, self.duration) for alloc in allocs}
        _check_maximum(snapshot, job, list(transitions.values()), self.duration)
        deadline = min(deadline_of(replace(alloc, desired_transition=transitions[alloc.id]), job) for alloc in allocs)
        command = AllocUpdateDesiredTransition(allocs=transitions)
        return Decision((command,), lambda index: {"Index": index, "Deadline": deadline, "IsHold": is_hold})


def _extensible(snapshot: Snapshot, job: Job) -> list[Allocation]:
    """The job's live allocations that have an end. Raises: BadRequest, Conflict."""
    name = f"job {quoted(job.id)}"
    if job.type not in (BATCH, SYSBATCH) or job.is_template:
        kind = "only launches other jobs" if job.is_template else f"is a {job.type} job"
        raise BadRequest(f"{name} {kind}, so it has no time limit to extend")
    allocs = snapshot.allocs_by_job(job.namespace, job.id, any_create_index=False)
    live = [alloc for alloc in allocs if not alloc.is_terminal and alloc.job_version == job.version]
    if job.stop or job.status == DEAD or (has_failed_into_hold(job) and not live):
        raise Conflict(f"{name} has ended, so it cannot be extended: `orch retry` starts a run again")
    if not live:
        raise Conflict(f"{name} is queued, and its time does not count yet: extend the job once it has started")
    for alloc in live:
        if is_unreachable(snapshot.node(alloc.node_id)):
            raise Conflict(f"node {quoted(alloc.node_name)} of {name} is unreachable, and would not get the extension")
        if any(map(_is_running_out, alloc.task_states.values())):
            raise Conflict(f"the time of {name} has already run out, and its node is stopping it")
    limited = [alloc for alloc in live if deadline_of(alloc, job)]
    if not limited:
        raise BadRequest(f"{name} has no time limit, so it needs no extension")
    return limited


def _is_running_out(task: TaskState) -> bool:
    return any(event.type in (MAX_RUN_DURATION, HOLD_ENDED) for event in task.events)


def _limit_of(alloc: Allocation, job: Job) -> int:
    group = job.group(alloc.task_group)
    return 0 if group is None else alloc.extended_limit(group.max_run_duration)


def _longer_limit(alloc: Allocation, job: Job, duration: int) -> DesiredTransition:
    return DesiredTransition(time_limit=_limit_of(alloc, job) + duration)


def _longer_hold(alloc: Allocation, job: Job, duration: int) -> DesiredTransition:
    """A hold also ends at the time limit, so that limit rises as far as the hold needs."""
    end, limit = deadline_of(alloc, job) + duration, _limit_of(alloc, job)
    return DesiredTransition(
        time_limit=max(limit, end - alloc.create_time) if limit else None,
        hold_time=max(hold_time(alloc, job), end - alloc.held_since),
    )


def _check_maximum(snapshot: Snapshot, job: Job, transitions: Sequence[DesiredTransition], duration: int) -> None:
    """Raises: BadRequest."""
    most = policy_of(snapshot.namespace(job.namespace)).max_run_duration or MAX_DURATION
    longest = max(transition.time_limit or transition.hold_time or 0 for transition in transitions)
    if longest <= most:
        return
    left = (duration - (longest - most)) // SECOND * SECOND
    advice = f"by at most {format_duration(left)}" if left > 0 else "no further"
    raise BadRequest(
        f"namespace {quoted(job.namespace)} allows a run at most {format_duration(most)} (max_run_duration), "
        f"so job {quoted(job.id)} can be extended {advice}"
    )
