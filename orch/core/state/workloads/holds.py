"""Why a job is held, and whether a job's dependencies are met. `apply/holds` writes the records."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from orch.core.state.rows.steps import Steps, in_steps
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.outcome import COMPLETE, cause_of_outcome, held_allocs, job_outcome, shown_outcome
from orch.model.allocs.gang import gang_size, is_on_node
from orch.model.jobs.holds import JobHold, array_limit, children_limit, dependencies_of
from orch.model.jobs.job import BATCH, DEAD, SYSBATCH, Job
from orch.model.record import Record
from orch.model.runs.holding import HELD, has_failed_into_hold
from orch.model.scheduling.evaluation import ALLOC_FAILURE, PENDING

DEPENDENCY: Final = "dependency"
LIMIT: Final = "limit"
GANG: Final = "gang"
MOST_NAMED: Final = 5


class Held(Record):
    """Why a job, or a part of the job, waits. `dependencies` are the IDs of the jobs that have yet to succeed."""

    kind: str
    message: str
    dependencies: tuple[str, ...] = ()


def held_jobs(view: Snapshot) -> Steps[list[tuple[Job, Held]]]:
    """All jobs that wait for a dependency, a concurrency limit or their gang."""

    def with_reason(job: Job) -> tuple[Job, Held] | None:
        held = None if job.is_template else why_held(view, job)
        return None if held is None else (job, held)

    return in_steps(view.described_jobs(), with_reason)


def why_held(view: Snapshot, job: Job) -> Held | None:
    """Why the job waits; None if the job's `orch` block holds nothing back."""
    if job.orch is None or job.stop or has_failed_into_hold(job):
        return None
    hold = view.job_hold(job.namespace, job.id)
    if hold is not None:
        return None if hold.failure else _of_hold(job, hold)
    if job.is_gang:
        return _of_gang(view, job)
    summary = view.job_summary(job.namespace, job.id)
    is_limited = array_limit(job) and summary and any(group.queued for group in summary.summary.values())
    if is_limited and not view.blocked_evals_by_job(job.namespace, job.id):
        return Held(kind=LIMIT, message=f"allocations wait for a free slot (max_parallel = {array_limit(job)})")
    return None


def describe(view: Snapshot, job: Job, status: str) -> str:
    """The status description of a job with this status: why the job waits, will never start, or is not yet dead."""
    if status != DEAD and held_allocs(view, job):
        return HELD
    hold = view.job_hold(job.namespace, job.id)
    if hold is not None and hold.failure:
        return "" if job.stop else hold.failure
    held = why_held(view, job)
    return "" if held is None else held.message


def _of_hold(job: Job, hold: JobHold) -> Held:
    if not hold.waiting_for:
        return Held(kind=LIMIT, message=f'waiting for a free slot of job "{job.parent_id}" (max_parallel)')
    names = ", ".join(f'"{name}"' for name in hold.waiting_for[:MOST_NAMED])
    more = len(hold.waiting_for) - MOST_NAMED
    noun = "job" if len(hold.waiting_for) == 1 else "jobs"
    message = f"waiting for {noun} {names}{f' and {more} more' if more > 0 else ''} to succeed"
    return Held(kind=DEPENDENCY, message=message, dependencies=hold.waiting_for)


def _of_gang(view: Snapshot, job: Job) -> Held | None:
    key = (job.namespace, job.id)
    if view.live_alloc_count(*key):
        return None
    if stopping := next(filter(is_on_node, view.allocs_by_job(*key)), None):
        return Held(kind=GANG, message=f"waiting for all gang members to exit: {stopping.desired_description}")
    if view.blocked_evals_by_job(*key):
        within = f" within one value of {job.orch.gang_within}" if job.orch and job.orch.gang_within else ""
        return Held(kind=GANG, message=f"waiting until all {gang_size(job)} gang members fit at once{within}")
    pending = (evaluation for evaluation in view.evals_by_job(*key) if evaluation.status == PENDING)
    if any(evaluation.triggered_by == ALLOC_FAILURE and evaluation.wait_until for evaluation in pending):
        return Held(kind=GANG, message="a gang member failed; waiting for the delay before the gang restarts")
    return None


def slots_of_parent(view: Snapshot, child: Job) -> int:
    """How many children of the child's parent may run at once; 0 for no limit."""
    return children_limit(view.job(child.namespace, child.parent_id) or child) if child.dispatched else 0


# --- dependencies ----------------------------------------------------------------------------------------------


def failure_of(view: Snapshot, job: Job) -> str:
    """Why a dead batch job did not succeed; empty if it did."""
    outcome = job_outcome(view, job)
    if outcome.status == COMPLETE:
        return ""
    return view.rule(shown_cause)(view, job) or outcome.message or "the job has not finished"


def shown_cause(view: Snapshot, job: Job) -> str:
    """The cause that the state of a failed job has."""
    return cause_of_outcome(view, shown_outcome(view, job))


def was_met(view: Snapshot, earlier: Job | None, name: str) -> bool:
    """Whether a dependency succeeded for an earlier version or for the parent. This outlasts garbage collection."""
    if earlier is None or name not in dependencies_of(earlier):
        return False
    hold = view.job_hold(earlier.namespace, earlier.id)
    return hold is None or name not in hold.waiting_for


def unmet(view: Snapshot, job: Job) -> list[str]:
    """The existing dependencies that have not succeeded."""
    found = filter(None, (view.job(job.namespace, name) for name in dependencies_of(job)))
    return [one.id for one in found if one.status != DEAD or failure_of(view, one)]


def dependency_problem(view: Snapshot, job: Job, earlier: Job | None) -> str:
    """Why the job's `after` can never be met; empty if it can. `earlier` is the previous version, or the parent."""
    for name in dependencies_of(job):
        other = view.job(job.namespace, name)
        if other is None and not was_met(view, earlier, name):
            return f'after: there is no job "{name}" in namespace "{job.namespace}"; submit that job first'
        if other is not None and (other.type not in (BATCH, SYSBATCH) or other.is_template):
            kind = "periodic or parameterized" if other.is_template else other.type
            return f'after: job "{name}" is a {kind} job, which never finishes; name a batch job'
    # Nothing waits for a job that did not exist, so a long pipeline is not searched again at each submission.
    cycle = _cycle(view, job) if earlier is not None and earlier.id == job.id else ()
    return f"after: the dependencies form a cycle: {' -> '.join(cycle)}" if cycle else ""


def _cycle(view: Snapshot, job: Job) -> Sequence[str]:
    """A path of dependencies from the job back to itself; empty if there is none."""
    reached_from = dict.fromkeys(dependencies_of(job), job.id)
    frontier = list(reached_from)
    while frontier and job.id not in reached_from:
        name = frontier.pop()
        further = [one for one in dependencies_of(view.job(job.namespace, name)) if one not in reached_from]
        reached_from.update(dict.fromkeys(further, name))
        frontier += further
    if job.id not in reached_from:
        return ()
    path = [job.id, reached_from[job.id]]
    while path[-1] != job.id:
        path.append(reached_from[path[-1]])
    return path[::-1]
