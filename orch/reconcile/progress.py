"""A group's part in the job's deployment: how many allocations the deployment waits for, and when the group is done.

A group joins the deployment in the first pass that finds work for the release, and that pass fixes the group's
`desired_total`. With a count of 4, two outdated allocations and one empty slot, for example, the total is 3.
"""

from __future__ import annotations

from orch.model.allocs.gang import is_on_node
from orch.model.record import Record
from orch.reconcile.admission import Admission
from orch.reconcile.alloc_status import ClassifiedAllocs
from orch.reconcile.allocs import AllocSet
from orch.reconcile.changes import GroupResult
from orch.reconcile.facts import health_of
from orch.reconcile.group import GroupView
from orch.reconcile.history import GroupHistory
from orch.reconcile.placements import UpdateDecisions, joining_in_place
from orch.reconcile.repair import Repairs
from orch.reconcile.rollout import Progress, Rollout, is_group_complete, joined, progress_of
from orch.reconcile.surplus import Kept


class Backlog(Record):
    """The numbers of slots that the current release has yet to take."""

    outdated: int
    """Occupied slots that need an update, in this pass or a later pass."""
    refilled: int
    """Slots that get a new allocation by repair or migration."""
    postponed: int
    """Slots that the release adds only after its promotion, and slots that are pinned to unreachable nodes."""


def stored_progress(history: GroupHistory, rollout: Rollout) -> Progress:
    """The group's progress before this pass. A group that is left out keeps the failure that it has inherited."""
    if history.is_left_out:
        return Progress(state=history.state, is_known=True)
    return progress_of(history.group, rollout)


def backlog_of(updates: UpdateDecisions, repairs: Repairs, kept: Kept, admission: Admission) -> Backlog:
    """Count what this pass has found to do."""
    not_added_yet = max(0, admission.group.count - admission.slot_count)
    return Backlog(
        outdated=len(joining_in_place(updates.in_place, admission)) + len(updates.destructive),
        refilled=len(repairs.missing) + updated_by_migration(kept.migrating, admission),
        postponed=not_added_yet + len(updates.pinned_in_place) + len(updates.pinned_destructive),
    )


def updated_by_migration(migrating: AllocSet, admission: Admission) -> int:
    """How many migrating allocations leave their slots to an unproven release, which a deployment must judge."""
    if not migrating or admission.job.stable:
        return 0
    return sum(not admission.is_current(alloc) for alloc in migrating)


def advance_rollout(
    rollout: Rollout, progress: Progress, backlog: Backlog, present: AllocSet, view: GroupView, admission: Admission
) -> Rollout:
    """The rollout with this group's progress. A group that is left out takes no part in the deployment."""
    if admission.is_left_out:
        return rollout
    total = min(backlog.outdated + backlog.refilled + backlog.postponed, admission.group.count)
    return joined(view, progress.joining_with(total), present, rollout, is_updating=backlog.outdated > 0)


def is_done(
    rollout: Rollout,
    backlog: Backlog,
    result: GroupResult,
    kept: Kept,
    classified: ClassifiedAllocs,
    admission: Admission,
) -> bool:
    """Whether the deployment may succeed, as far as this group is concerned."""
    if admission.is_left_out:
        return True
    if backlog.outdated or backlog.postponed or result.places:
        return False
    if kept.migrating or kept.due or kept.covers or classified.waiting:  # these allocations have yet to leave
        return False
    return is_group_complete(admission.group, rollout) and not awaits_health(admission, kept)


def awaits_health(admission: Admission, kept: Kept) -> bool:
    """Whether a replacement has yet to prove healthy. The deployment's count still includes its predecessor."""
    deployment = admission.deployment
    if deployment is None or admission.state.placed_allocs <= admission.state.desired_total:
        return False
    return any(
        alloc.deployment_id == deployment.id and is_on_node(alloc) and not health_of(alloc) for alloc in kept.untainted
    )


def is_emptied_midway(view: GroupView) -> bool:
    """Whether the group was scaled to 0 during its deployment, which proves nothing about the release."""
    if view.deployment is None or view.name not in view.deployment.task_groups or not view.releases:
        return False
    return not view.releases[0].is_stable
