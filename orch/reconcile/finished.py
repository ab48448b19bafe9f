"""Finished batch work that a new job version takes over instead of repeating (R-212)."""

from __future__ import annotations

from msgspec.structs import replace

from orch.model.allocs.alloc import COMPLETE
from orch.model.allocs.slots import holders
from orch.model.allocs.termination import Reason, reason_of
from orch.model.jobs.job import PENDING, RUNNING, Job
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.facts import in_order
from orch.reconcile.group import GroupView
from orch.reconcile.updates import tasks_updated


def carried_over(old: AllocSet, view: GroupView) -> AllocSet:
    """Those terminal allocations of older versions whose success still counts, updated to the current version."""
    job = view.job
    if not old or job is None or view.group is None:
        return NOTHING
    first = _start_of_run(job, view)
    candidates = AllocSet(holders(view.allocs, job).values()) & old.ids
    return AllocSet(
        [
            replace(alloc, job_version=job.version)
            for alloc in candidates
            if alloc.job_version >= first
            and alloc.client_status == COMPLETE
            and reason_of(alloc) is Reason.SUCCESS
            and alloc.index < view.group.count
        ]
    )


def beside_workers(done: AllocSet, others: AllocSet, view: GroupView) -> AllocSet:
    """Those completed workers of a map or an array that may keep their slots.

    A worker succeeds as soon as other workers hold all open calls. Its success thus displaces no other worker, and
    counts only while another worker is left.
    """
    if view.group is None or all(alloc.is_terminal or alloc.desired_transition.dismissed for alloc in others):
        return NOTHING
    free = view.group.count - len({alloc.name for alloc in others})
    return AllocSet(in_order(done)[: max(free, 0)])


def _start_of_run(job: Job, view: GroupView) -> int:
    """The oldest version since which the job has not finished or stopped, and the group's tasks have not changed.

    A stored version keeps the status that the job had when the next version was registered.
    """
    first = job.version
    for key in sorted(view.versions, reverse=True):
        version = view.versions[key]
        if version.create_index == job.create_index and version.version < first:
            if version.stop or version.status not in (PENDING, RUNNING) or tasks_updated(job, version, view.name):
                break
            first = version.version
    return first
