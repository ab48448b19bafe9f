"""The job's deployment during one pass, as an immutable value that steps replace (R-207 to R-263)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from orch.model.jobs.job import Job, TaskGroup, is_stopped
from orch.model.jobs.policies import UpdateStrategy
from orch.model.record import Record
from orch.model.scheduling import deployment as status
from orch.model.scheduling.deployment import Deployment, DeploymentStatusUpdate, GroupDeployment
from orch.reconcile import descriptions
from orch.reconcile.allocs import AllocSet
from orch.reconcile.group import GroupView
from orch.reconcile.view import new_id

_HOLDING: Final = frozenset({status.PAUSED, status.PENDING, status.INITIALIZING, status.FAILED})


def is_held(deployment: Deployment | None) -> bool:
    """Whether the deployment's status blocks updates; a failed deployment never resumes (R-206)."""
    return deployment is not None and deployment.status in _HOLDING


class Rollout(Record):
    """A job's deployments during one pass.

    `current` is the deployment of this job version; `old` is the superseded deployment.
    """

    current: Deployment | None = None
    old: Deployment | None = None
    is_new: bool = False
    """`current` was created in this pass."""
    is_revert: bool = False
    """The failure of `old` registered this job version."""

    @property
    def is_held(self) -> bool:
        """Whether the current deployment admits no further slot."""
        return is_held(self.current)

    @property
    def has_failed(self) -> bool:
        """Whether the deployment failed, which blocks further changes for this job version."""
        return self.current is not None and self.current.status == status.FAILED


class Progress(Record):
    """One group's deployment state. `is_known`: the group was in the deployment before this pass."""

    state: GroupDeployment
    is_known: bool

    @property
    def is_canarying(self) -> bool:
        """Whether the group has desired canaries that are not yet promoted."""
        return self.state.desired_canaries != 0 and not self.state.promoted

    def wanting(self, group: TaskGroup) -> Progress:
        """A copy with the desired canaries of the update block."""
        wanted = group.update.canary if group.update is not None else 0
        return replace(self, state=replace(self.state, desired_canaries=wanted))

    def joining_with(self, number: int) -> Progress:
        """A copy with `desired_total` set to `number`, unless the group is already in the deployment."""
        return self if self.is_known else replace(self, state=replace(self.state, desired_total=number))


def is_rolling(update: UpdateStrategy | None) -> bool:
    """Whether the group uses rolling updates with deployments (R-116: `max_parallel` above 0)."""
    return update is not None and not update.is_empty


def open_rollout(job: Job | None, deployment: Deployment | None) -> tuple[Rollout, tuple[DeploymentStatusUpdate, ...]]:
    """Check whether the newest deployment still applies, and cancel it if not (R-207)."""
    if deployment is None:
        return Rollout(), ()
    if job is None or is_stopped(job):
        return Rollout(old=deployment), cancelled(deployment, descriptions.JOB_STOPPED)
    if (deployment.job_create_index, deployment.job_version) != (job.create_index, job.version):
        rollout = Rollout(old=deployment, is_revert=_has_reverted(deployment, job))
        return rollout, cancelled(deployment, descriptions.NEWER_VERSION)
    if deployment.status == status.SUCCESSFUL:
        return Rollout(old=deployment), ()
    return Rollout(current=deployment), ()


def _has_reverted(old: Deployment, job: Job) -> bool:
    """An automatic revert registers a stable version unchanged, mark included. A submitted job never has the mark."""
    is_next = (old.job_create_index, old.job_version + 1) == (job.create_index, job.version)
    return is_next and old.status == status.FAILED and job.stable


def cancelled(deployment: Deployment, because: str) -> tuple[DeploymentStatusUpdate, ...]:
    """The update that cancels a deployment; none if the deployment is already terminal."""
    return (_status(deployment, status.CANCELLED, because),) if deployment.is_active else ()


def _status(deployment: Deployment, new_status: str, because: str) -> DeploymentStatusUpdate:
    return DeploymentStatusUpdate(deployment_id=deployment.id, status=new_status, status_description=because)


# --- one group ---------------------------------------------------------------------------------------------


def progress_of(group: TaskGroup, rollout: Rollout) -> Progress:
    """The group's state in the deployment, or its initial state if it has not joined yet.

    A revert restores a version that was stable, and nobody is there to promote it: it starts as promoted.
    """
    known = rollout.current.task_groups.get(group.name) if rollout.current is not None else None
    if known is not None:
        return Progress(state=known, is_known=True)
    is_promoted = rollout.is_revert and group.update is not None and group.update.canary > 0
    return Progress(state=replace(first_state(group), promoted=is_promoted), is_known=False)


def first_state(group: TaskGroup) -> GroupDeployment:
    """A group's initial state in a deployment."""
    update = group.update
    if update is None or update.is_empty:
        return GroupDeployment()
    return GroupDeployment(
        auto_revert=update.auto_revert,
        auto_promote=update.auto_promote,
        progress_deadline=update.progress_deadline,
    )


def joined(view: GroupView, progress: Progress, present: AllocSet, rollout: Rollout, *, is_updating: bool) -> Rollout:
    """The rollout with this group's newest state. The first group to join creates the deployment (R-260).

    A group that only replaces lost allocations needs no deployment: `is_updating` is whether its version changes.
    """
    if progress.is_known and rollout.current is not None:
        return replace(rollout, current=with_group(rollout.current, view.name, progress.state))
    job = view.job
    assert job is not None and view.group is not None, "only groups that exist are rolled out"
    if not is_rolling(view.group.update) or progress.state.desired_total == 0:
        return rollout
    allocs = view.allocs if job.stable else present  # a stable version is not tried again after a total loss
    runs_already = any(
        alloc.job_version == job.version and alloc.job_create_index == job.create_index for alloc in allocs
    )
    if runs_already and not is_updating:
        return rollout
    if rollout.current is None:
        rollout = Rollout(
            current=new_deployment(job, new_id(view.seed, "deployment"), view.eval_priority, view.now),
            old=rollout.old,
            is_new=True,
            is_revert=rollout.is_revert,
        )
    assert rollout.current is not None
    return replace(rollout, current=with_group(rollout.current, view.name, progress.state))


def with_group(deployment: Deployment, name: str, state: GroupDeployment) -> Deployment:
    """A copy of the deployment with the group's state set."""
    groups: Mapping[str, GroupDeployment] = {**deployment.task_groups, name: state}
    return replace(deployment, task_groups=groups)


def new_deployment(job: Job, deployment_id: str, priority: int, now: int) -> Deployment:
    """A new deployment for this job version, without groups yet (R-172)."""
    return Deployment(
        id=deployment_id,
        namespace=job.namespace,
        job_id=job.id,
        job_version=job.version,
        job_modify_index=job.modify_index,
        job_spec_modify_index=job.job_modify_index,
        job_create_index=job.create_index,
        is_multiregion=job.is_multiregion,
        status=status.RUNNING,
        status_description=descriptions.DEPLOYMENT_RUNNING,
        eval_priority=priority,
        create_time=now,
    )


def is_group_complete(group: TaskGroup, rollout: Rollout) -> bool:
    """Whether the deployment is complete for a group that has no pending changes (R-262)."""
    state = rollout.current.task_groups.get(group.name) if rollout.current is not None else None
    return state is None or state.is_finished


# --- the whole job -----------------------------------------------------------------------------------------


def close_rollout(
    rollout: Rollout, job: Job, *, is_complete: bool
) -> tuple[Rollout, tuple[DeploymentStatusUpdate, ...]]:
    """Set the deployment's status after all groups were reconciled (R-208). Only a user ends a pause."""
    deployment = rollout.current
    if deployment is None:
        return rollout, ()
    updates: list[DeploymentStatusUpdate] = []
    is_complete = is_complete and deployment.status != status.PAUSED
    if is_complete and not job.is_multiregion:
        updates.append(_status(deployment, status.SUCCESSFUL, descriptions.DEPLOYMENT_DONE))
    elif is_complete and deployment.status not in (status.UNBLOCKING, status.SUCCESSFUL):
        updates.append(_status(deployment, status.BLOCKED, descriptions.WAITING_FOR_PEERS))
    if deployment.status == status.INITIALIZING:
        updates.append(_status(deployment, status.PENDING, descriptions.PENDING_FOR_PEERS))
    if rollout.is_new:
        rollout = replace(rollout, current=_described(deployment))
    return rollout, tuple(updates)


def _described(deployment: Deployment) -> Deployment:
    """A new deployment's description states whether it awaits manual or automatic promotion."""
    on_trial = [state for state in deployment.task_groups.values() if state.desired_canaries and not state.promoted]
    if deployment.status != status.RUNNING or not on_trial:
        return deployment
    promotes_itself = all(state.auto_promote for state in on_trial)
    description = descriptions.PROMOTES_ITSELF if promotes_itself else descriptions.NEEDS_PROMOTION
    return replace(deployment, status_description=description)
