"""Writes deployments: their status, and the counts derived from their allocations."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.jobs import set_stable
from orch.model.allocs.alloc import Allocation
from orch.model.errors import Conflict, NotFound
from orch.model.scheduling import deployment as states
from orch.model.scheduling.deployment import Deployment, DeploymentStatusUpdate, GroupDeployment


def active_deployment(deployment_id: str, view: Snapshot) -> Deployment:
    """The deployment, if it is active.

    Raises: NotFound; Conflict if it is terminal (R-176).
    """
    found = view.deployment(deployment_id)
    if found is None:
        raise NotFound(f'deployment "{deployment_id}" not found')
    if not found.is_active:
        raise Conflict(f'deployment "{found.id}" has finished as {found.status}')
    return found


def write_status(update: DeploymentStatusUpdate, view: Snapshot, *, into: Tables) -> None:
    """Update a deployment's status. Success marks its job version stable (R-176)."""
    found = view.deployment(update.deployment_id)
    if update.is_note:
        if found is not None and found.status == update.status:
            into.deployment.put(replace(found, status_description=update.status_description, modify_index=view.index))
        return
    if found is None or not found.lacks_capacity:
        found = active_deployment(update.deployment_id, view)
    groups = found.task_groups
    if update.status in (states.RUNNING, states.PAUSED):
        groups = {name: _restart_deadline(group, update.updated_at) for name, group in groups.items()}
    updated = replace(
        found,
        status=update.status,
        status_description=update.status_description,
        lacks_capacity=update.lacks_capacity,
        task_groups=groups,
        modify_index=view.index,
        modify_time=update.updated_at,
    )
    into.deployment.put(view.rule(with_verdicts)(updated) if updated.is_verdict else updated)
    if update.status == states.SUCCESSFUL:
        set_stable(found.namespace, found.job_id, found.job_version, True, view, into=into)


def with_verdicts(failed: Deployment) -> Deployment:
    """A multi-region rollout fails as a whole, and so does a deployment without an unhealthy group to blame."""
    groups = dict(failed.task_groups)
    rejected = failed.failed_groups
    may_accept = not failed.is_multiregion and any(group.unhealthy_allocs for group in groups.values())
    for name, group in failed.task_groups.items():
        if name in rejected:
            groups[name] = replace(group, verdict=states.REJECTED)
        elif may_accept and group.is_finished and group.healthy_allocs and group.desired_total:
            groups[name] = replace(group, verdict=states.ACCEPTED)
    return replace(failed, task_groups=groups)


def _restart_deadline(group: GroupDeployment, now: int) -> GroupDeployment:
    if group.progress_deadline == 0:
        return group
    return replace(group, require_progress_by=now + group.progress_deadline)


def write_planned(planned: Deployment, view: Snapshot, *, into: Tables) -> None:
    """Store a plan's deployment.

    The plan may be older than the state, so the stored counts, deadlines, promotions and groups that the plan lacks are
    kept, as is a pause or an end (R-175). Only a new count may postpone a deadline.
    """
    existing = view.deployment(planned.id)
    if existing is None:
        into.deployment.put(replace(planned, create_index=view.index, modify_index=view.index))
    else:
        is_decided = states.PAUSED in (existing.status, planned.status) or not existing.is_active
        if is_decided and planned.is_active and planned.modify_index:
            planned = replace(planned, status=existing.status, status_description=existing.status_description)
        planned = replace(planned, lacks_capacity=existing.lacks_capacity)
        merged = dict(existing.task_groups)
        is_scaled = view.rule(has_new_count)(planned, existing)
        for name, group in planned.task_groups.items():
            merged[name] = _merge_group(merged.get(name), group, is_scaled=is_scaled)
        into.deployment.put(
            replace(planned, task_groups=merged, create_index=existing.create_index, modify_index=view.index)
        )
    if planned.status == states.SUCCESSFUL:
        set_stable(planned.namespace, planned.job_id, planned.job_version, True, view, into=into)


def has_new_count(planned: Deployment, existing: Deployment) -> bool:
    """Whether the deployment moves to a new version of its job, which only a new count makes it do."""
    return planned.job_version > existing.job_version


def _merge_group(old: GroupDeployment | None, new: GroupDeployment, *, is_scaled: bool) -> GroupDeployment:
    if old is None:
        return new
    if old.promoted and not new.promoted:
        raise Conflict("a promoted deployment stays promoted")
    return replace(
        new,
        placed_allocs=old.placed_allocs,
        healthy_allocs=old.healthy_allocs,
        unhealthy_allocs=old.unhealthy_allocs,
        require_progress_by=max(old.require_progress_by, new.require_progress_by if is_scaled else 0),
        verdict=old.verdict,
    )


def count_placed(born: Sequence[Allocation], view: Snapshot, *, into: Tables) -> None:
    """Count new allocations of one group in their deployment (R-174)."""
    first, last = born[0], born[-1]
    found, group = _progress_of(first, view)
    if found is None or group is None:
        return
    counted = replace(
        group,
        placed_allocs=group.placed_allocs + len(born),
        placed_canaries=_with_canaries(group, born),
        require_progress_by=_deadline(group, first, 1, 0),
    )
    into.deployment.put(_with_group(found, first.task_group, counted, last.modify_time, view.index))
    if found.lacks_capacity:
        resumed = DeploymentStatusUpdate(
            deployment_id=found.id,
            status=states.RUNNING,
            status_description=states.IS_RUNNING,
            updated_at=last.modify_time,
        )
        write_status(resumed, view, into=into)


def count_progress(changes: Iterable[tuple[Allocation, Allocation]], view: Snapshot, *, into: Tables) -> None:
    """Count allocations that joined a deployment or changed health, given as (before, after) pairs (R-174)."""
    updates: dict[tuple[str, str], list[tuple[Allocation, Allocation]]] = {}
    for before, after in changes:
        if after.deployment_id and _count_changes(before, after) != NO_CHANGE:
            updates.setdefault((after.deployment_id, after.task_group), []).append((before, after))
    for found in updates.values():
        last = found[-1][1]
        deployment, group = _progress_of(last, view)
        if deployment is not None and group is not None:
            for before, after in found:
                group = _counted(group, before, after)
            into.deployment.put(_with_group(deployment, last.task_group, group, last.modify_time, view.index))


def _counted(group: GroupDeployment, before: Allocation, after: Allocation) -> GroupDeployment:
    placed, healthy, unhealthy = _count_changes(before, after)
    if healthy < 0 and not group.healthy_allocs:
        return group  # an intermediate recovery is not counted: the allocation is treated as never healthy
    return replace(
        group,
        placed_allocs=group.placed_allocs + placed,
        healthy_allocs=group.healthy_allocs + healthy,
        unhealthy_allocs=group.unhealthy_allocs + unhealthy,
        placed_canaries=_with_canaries(group, (after,)),
        require_progress_by=_deadline(group, after, placed, healthy),
    )


def _progress_of(alloc: Allocation, view: Snapshot) -> tuple[Deployment | None, GroupDeployment | None]:
    found = view.deployment(alloc.deployment_id) if alloc.deployment_id else None
    return found, None if found is None else found.task_groups.get(alloc.task_group)


def _with_group(found: Deployment, name: str, group: GroupDeployment, now: int, index: int) -> Deployment:
    return replace(found, task_groups={**found.task_groups, name: group}, modify_index=index, modify_time=now)


NO_CHANGE: Final = (0, 0, 0)


def _count_changes(before: Allocation, after: Allocation) -> tuple[int, int, int]:
    """The changes to the counts of placed, healthy and unhealthy allocations."""
    if before.deployment_id != after.deployment_id:
        return 1, 0, 0
    if before.deployment_status is after.deployment_status:
        return NO_CHANGE
    was = None if before.deployment_status is None else before.deployment_status.healthy
    now = None if after.deployment_status is None else after.deployment_status.healthy
    if was is None and now is not None:
        return (0, 1, 0) if now else (0, 0, 1)
    if was and now is False:
        return 0, -1, 1
    return NO_CHANGE


def _with_canaries(group: GroupDeployment, allocs: Iterable[Allocation]) -> tuple[str, ...]:
    """The group's placed canaries plus the canaries among `allocs`."""
    known = group.placed_canaries
    return known + tuple(alloc.id for alloc in allocs if alloc.is_canary and alloc.id not in known)


def _deadline(group: GroupDeployment, alloc: Allocation, placed: int, healthy: int) -> int:
    """The group's progress deadline, counted from its first placement and then from each healthy allocation."""
    if group.progress_deadline == 0:
        return group.require_progress_by
    is_late_start = not group.placed_allocs and group.require_progress_by <= alloc.modify_time  # it waited for nodes
    if placed and (group.require_progress_by == 0 or is_late_start):
        return alloc.modify_time + group.progress_deadline
    if healthy and alloc.deployment_status is not None:
        return max(group.require_progress_by, alloc.deployment_status.timestamp + group.progress_deadline)
    return group.require_progress_by
