"""What a write stores about the run that has sent it, and about the owner of a new run."""

from __future__ import annotations

from typing import NamedTuple

from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.child_runs import MAX_DEPTH, is_below
from orch.model.errors import BadRequest, Forbidden
from orch.model.jobs.job import DEAD, Job
from orch.model.levels import CHILDREN_LEVEL
from orch.model.record import Record
from orch.model.runs.kinds import has_result, is_schedule
from orch.reconcile.updates import tasks_updated


class CallingTask(Record):
    """The allocation whose workload identity has authenticated a write.

    `acts_for_owner`: the write was admitted with the rights of the run's owner, which cover only the run's children.
    """

    alloc_id: str
    acts_for_owner: bool = False


class Family(NamedTuple):
    """The fields of `Job` with these names."""

    parent_runs: tuple[str, ...] = ()
    owner_accessor: str = ""


def calling_run(snapshot: Snapshot, caller: CallingTask | None, existing: Job | None) -> Job | None:
    """The run that writes; None for any other caller. `existing` is the job that the write would change.

    Raises: Forbidden if the run may not change that job. The server that has admitted the write may have lagged.
    """
    if caller is None:
        return None
    alloc = snapshot.alloc(caller.alloc_id)
    run = None if alloc is None else snapshot.job(alloc.namespace, alloc.job_id)
    if alloc is None or alloc.is_terminal or run is None:
        raise Forbidden("the task that has sent this request has ended")
    if caller.acts_for_owner and run.stop:
        raise Forbidden(f'run "{run.id}" was stopped, so it can no longer start or change jobs')
    if caller.acts_for_owner and existing is not None and not is_below(existing, run):
        raise Forbidden(f'run "{run.id}" has not started job "{existing.id}", so it cannot change that job')
    return run if has_result(run) else None


def family_of(snapshot: Snapshot, job: Job, submitter: str, caller: CallingTask | None) -> Family:
    """What the job's next version stores, whatever the client has sent. Raises: Forbidden, BadRequest."""
    existing = snapshot.job(job.namespace, job.id)
    parent = calling_run(snapshot, caller, existing)
    if snapshot.level < CHILDREN_LEVEL:
        return Family()
    parent_runs = _parent_runs(job, parent) if existing is None else tuple(existing.parent_runs)
    return Family(parent_runs, _owner_accessor(job, existing, submitter))


def _parent_runs(job: Job, parent: Job | None) -> tuple[str, ...]:
    if parent is None or parent.namespace != job.namespace:
        return ()
    if len(parent.parent_runs) >= MAX_DEPTH:
        raise BadRequest(
            f'run "{parent.id}" is {MAX_DEPTH} runs below "{parent.parent_runs[0]}", which is the limit: check whether '
            "the program starts itself without end, or start all steps from one run"
        )
    return (*parent.parent_runs, parent.id)


def _owner_accessor(job: Job, existing: Job | None, submitter: str) -> str:
    """Whoever starts the tasks owns them. An operator's update in place must not give them the operator's rights."""
    if is_schedule(job):  # for its launches
        return submitter
    if not has_result(job):
        return ""
    if existing is None or existing.status == DEAD or existing.stop:
        return submitter
    keeps_tasks = not any(tasks_updated(job, existing, group.name) for group in job.task_groups)
    return existing.owner_accessor if keeps_tasks else submitter
