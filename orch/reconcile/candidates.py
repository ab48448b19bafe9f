"""Which allocations of a service or batch job may get an update, so that the scheduler checks only their nodes.

A check of a node costs far more than any step of the reconciler. A job that is scaled from 1,000 allocations to 10
has 1,000 outdated allocations, and needs 10 checks.
"""

from __future__ import annotations

from orch.model.jobs.job import Job, TaskGroup, is_stopped
from orch.reconcile.alloc_status import drop_stopped
from orch.reconcile.allocs import NOTHING, AllocSet, by_group
from orch.reconcile.changes import Changes
from orch.reconcile.cluster import classify_group, group_history, groups_of
from orch.reconcile.gang import continuing_members
from orch.reconcile.group import GroupView
from orch.reconcile.progress import stored_progress
from orch.reconcile.rollout import Rollout, open_rollout
from orch.reconcile.surplus import count_depends_on_updates, stop_surplus
from orch.reconcile.view import ClusterReconcileInput, version_of


def update_candidates(view: ClusterReconcileInput) -> AllocSet:
    """The outdated allocations that the pass may look up in `view.updates`, which this function does not need."""
    job = view.job
    if job is None or is_stopped(job):
        return NOTHING
    outdated = _outdated(view, job)
    if not outdated:
        return NOTHING
    if job.is_gang:
        return outdated & continuing_members(view, job).ids
    rollout, _ = open_rollout(job, view.deployment)
    members = by_group(outdated)
    candidates = NOTHING
    for group_view in groups_of(view, rollout):
        group = group_view.group
        if group is None or group.count == 0:
            continue
        allocs = drop_stopped(members.get(group.name, NOTHING), group_view)
        if len(allocs) > group.count:
            allocs = allocs & _after_scaling_down(job, group, group_view, rollout).ids
        candidates = candidates.joined(allocs)
    return candidates


def _outdated(view: ClusterReconcileInput, job: Job) -> AllocSet:
    """An allocation whose version is no longer known has nothing to be compared with, and is left alone."""
    return AllocSet(view.allocs).where(
        lambda alloc: (version_of(alloc, job, view.versions) or job).job_modify_index != job.job_modify_index
    )


def _after_scaling_down(job: Job, group: TaskGroup, view: GroupView, rollout: Rollout) -> AllocSet:
    """The allocations that the first two steps of `reconcile_group` keep. The decisions of this trial are discarded."""
    discarded = Changes()
    history = group_history(job, group, view, rollout)
    stored = stored_progress(history, rollout)
    _, canaries, classified = classify_group(drop_stopped(view.allocs, view), view, rollout, into=discarded)
    if count_depends_on_updates(history, stored):
        return classified.untainted
    return stop_surplus(classified, canaries, view, history, stored, into=discarded).untainted
