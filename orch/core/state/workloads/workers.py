"""How many of its workers a map or an array gets. The job's count is only an upper limit.

A run starts with `FIRST_WORKERS`. The leader, which knows the calls, then asks for more or fewer workers through
evaluations (`core/watchers/worker_ramp.py`). A worker that exits by itself ends the growth, until the next request.
"""

from __future__ import annotations

from collections.abc import Iterable
from operator import attrgetter
from typing import Final

from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.progress import is_current
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.exit_rules import FAIL, rule_of
from orch.model.allocs.termination import Reason, reason_of
from orch.model.jobs.job import Job
from orch.model.runs.kinds import has_items, keeps_worker
from orch.model.scheduling.bundle import WorkerLimit

FIRST_WORKERS: Final = 4


def current_workers(view: Snapshot, job: Job) -> list[Allocation]:
    """The allocations of this version of the job."""
    return [alloc for alloc in view.allocs_by_job(job.namespace, job.id) if is_current(alloc, job)]


def worker_limit(view: Snapshot, job: Job) -> WorkerLimit | None:
    """None if every slot of the job is to be filled."""
    if not has_items(job):
        return None
    workers = current_workers(view, job)
    if have_all_items_ended(workers):
        return WorkerLimit(is_finished=True)
    last_exit = max((worker.modify_index for worker in workers if _ends_growth(worker)), default=0)
    evaluations = view.evals_by_job(job.namespace, job.id)
    requests = (
        evaluation
        for evaluation in evaluations
        if evaluation.wanted_workers and evaluation.job_modify_index == job.job_modify_index
    )
    request = max(requests, key=attrgetter("create_index"), default=None)
    if request is not None and request.create_index > last_exit:
        return WorkerLimit(slots=request.wanted_workers)
    if last_exit:
        return WorkerLimit()
    if keeps_worker(job):  # a pool starts without calls
        return WorkerLimit(slots=1)
    key = job.namespace, job.id
    if view.blocked_evals_by_job(*key) and any(other != key for other in view.blocked_jobs()):
        return None  # the jobs behind it would take the capacity for which this job has waited
    return WorkerLimit(slots=FIRST_WORKERS, is_provisional=True)


def _ends_growth(worker: Allocation) -> bool:
    """Whether the worker has found no item left, or has met an error that a new worker would meet too."""
    rule = rule_of((worker,))
    return rule == FAIL or (not rule and reason_of(worker) in (Reason.SUCCESS, Reason.EXIT_CODE))


def have_all_items_ended(workers: Iterable[Allocation]) -> bool:
    """Whether the leader has recorded that on one of these workers. The state cannot read the call log."""
    return any(worker.desired_transition.completes_job for worker in workers)


def failure_after_items(workers: Iterable[Allocation]) -> str:
    """Why a job whose items have all ended has failed; empty if it has succeeded."""
    return next(filter(None, (worker.desired_transition.job_failure for worker in workers)), "")
