"""Deployments of system jobs, reconciled across all nodes (R-310, R-313 to R-315)."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from orch.model.allocs.alloc import UNKNOWN, Allocation
from orch.model.jobs.job import Job, TaskGroup, is_stopped
from orch.model.record import Record
from orch.model.scheduling import deployment as status
from orch.model.scheduling.deployment import Deployment, DeploymentStatusUpdate
from orch.reconcile import descriptions
from orch.reconcile.admission import Admission, admission_of
from orch.reconcile.allocs import AllocSet
from orch.reconcile.changes import Placement
from orch.reconcile.history import history_of
from orch.reconcile.node_rules import SystemAllocs
from orch.reconcile.rollout import cancelled, first_state, is_held, is_rolling, new_deployment, with_group
from orch.reconcile.view import NodeReconcileInput, new_id


class SystemRollout(Record):
    """A system job's deployments during one pass, with the changes of their status.

    `current` is the active deployment, and `old` the deployment that this version superseded.
    """

    current: Deployment | None = None
    old: Deployment | None = None
    updates: tuple[DeploymentStatusUpdate, ...] = ()


def open_system_rollout(job: Job, deployment: Deployment | None, nodes: int) -> SystemRollout:
    """Keep, retire or cancel the deployment of a job that involves `nodes` nodes (R-310).

    With no nodes, the deployment is unchanged. For a stopped job, the cancellation is repeated per node, as in Nomad.
    """
    if deployment is None or nodes == 0:
        return SystemRollout(current=deployment)
    if is_stopped(job):
        return SystemRollout(current=deployment, updates=cancelled(deployment, descriptions.JOB_STOPPED) * nodes)
    is_of_version = (deployment.job_create_index, deployment.job_version) == (job.create_index, job.version)
    if deployment.is_active and not is_of_version:
        return SystemRollout(old=deployment, updates=cancelled(deployment, descriptions.NEWER_VERSION))
    if deployment.status == status.SUCCESSFUL:
        return SystemRollout(old=deployment)
    return SystemRollout(current=deployment)


def tries_canaries(group: TaskGroup, rollout: SystemRollout) -> bool:
    """Whether updates of the group start with canaries (R-311/9)."""
    if not is_rolling(group.update) or group.update is None or group.update.canary == 0:
        return False
    if rollout.current is None:
        return True
    state = rollout.current.task_groups.get(group.name)
    return state is not None and not state.promoted


def system_admission(
    group: TaskGroup, view: NodeReconcileInput, rollout: SystemRollout, allocs: AllocSet, outdated: AllocSet
) -> Admission:
    """The group's admission. Canaries are tried from the first update until their promotion."""
    history = history_of(view.job, group, rollout.current, allocs, view.versions, view.releases)
    if history.is_left_out or not tries_canaries(group, rollout):
        return admission_of(history, is_canarying=False)
    has_updates = not view.job.stable and any(alloc.task_group == group.name for alloc in outdated)
    return admission_of(history, is_canarying=has_updates or history.state.desired_canaries > 0)


def next_batch_time(group: TaskGroup, deployment: Deployment | None, allocs: Iterable[Allocation]) -> int:
    """When `stagger` allows the group's next updates: that long after the deployment's last replacement (R-324).

    A node's first allocation replaces nothing, so nodes that keep joining do not hold the update up.
    """
    if deployment is None or group.update is None:
        return 0
    replacements = [
        alloc.create_time
        for alloc in allocs
        if (alloc.task_group, alloc.deployment_id) == (group.name, deployment.id)
        and alloc.create_index >= deployment.create_index
        and alloc.previous_allocation
        and not alloc.is_terminal
    ]
    return max(replacements) + group.update.stagger if replacements else 0


def join_rollout(
    system: SystemAllocs, places: Iterable[Placement], outdated: AllocSet, rollout: SystemRollout
) -> SystemRollout:
    """The rollout with the groups that have changes, creating the deployment if necessary (R-313, R-314).

    A node that already ran this version and has no update needs no deployment: its allocation is only replaced.
    """
    job, wanted = system.view.job, system.wanted
    candidates = [group for group in job.task_groups if may_join(group, job, rollout)]
    if not candidates:
        return rollout
    settled = {alloc.node_id for alloc in system.view.allocs if _runs(alloc, job)}
    settled = settled - {alloc.node_id for alloc in outdated}
    touched = {
        wanted[alloc.name].name for alloc in system.live if alloc.name in wanted and alloc.node_id not in settled
    }
    touched = touched | {place.group.name for place in places if place.node_id not in settled}
    for group in candidates:
        if group.name in touched:
            rollout = _joined(group, system.view, rollout)
    return rollout


def without_false_start(rollout: SystemRollout, view: NodeReconcileInput, kept: Iterable[Allocation]) -> SystemRollout:
    """Drop a deployment that was created although this job version is already running (R-315).

    The status update is kept, as in Nomad, but has no effect without the deployment.
    """
    runs_already = view.deployment is None and any(shows_version_running(alloc, view) for alloc in kept)
    return replace(rollout, current=None) if runs_already else rollout


def shows_version_running(alloc: Allocation, view: NodeReconcileInput) -> bool:
    """Whether an allocation that is left alone runs the current version; on an ineligible node it may not."""
    return alloc.client_status != UNKNOWN and _runs(alloc, view.job)


def may_join(group: TaskGroup, job: Job, rollout: SystemRollout) -> bool:
    """Whether the group could become part of a deployment now."""
    if not is_rolling(group.update) or (rollout.old is not None and rollout.old.job_version == job.version):
        return False
    if group.name in job.rejected_groups:
        return False
    current = rollout.current
    return current is None or (group.name not in current.task_groups and not is_held(current))


def _runs(alloc: Allocation, job: Job) -> bool:
    return alloc.job_version == job.version and alloc.job_create_index == job.create_index


def _joined(group: TaskGroup, view: NodeReconcileInput, rollout: SystemRollout) -> SystemRollout:
    current, updates = rollout.current, rollout.updates
    state = first_state(group)
    if current is None:
        current = new_deployment(view.job, new_id(view.seed, "deployment"), view.job.priority, view.now)
        started = DeploymentStatusUpdate(
            deployment_id=current.id, status=status.RUNNING, status_description=descriptions.DEPLOYMENT_RUNNING
        )
        updates = (*updates, started)
    elif current.create_index and current.status == status.RUNNING and state.progress_deadline:
        # The group has missed the status update that started the other groups' deadlines, and may never place anything.
        state = replace(state, require_progress_by=view.now + state.progress_deadline)
    return replace(rollout, current=with_group(current, group.name, state), updates=updates)
