"""Applies deployment commands."""

from __future__ import annotations

from collections import Counter

from msgspec.structs import replace

from orch.core.state.apply.evals import write_evals
from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.deployments import active_deployment, count_progress, write_status
from orch.core.state.workloads.jobs import write_job
from orch.model.allocs.alloc import Allocation, AllocDeploymentStatus
from orch.model.command import (
    DeploymentAllocHealth,
    DeploymentDelete,
    DeploymentPromote,
    DeploymentStatusUpdateRequest,
)
from orch.model.errors import Conflict, NotFound
from orch.model.jobs.job import Job
from orch.model.scheduling.deployment import Deployment, GroupDeployment
from orch.model.scheduling.evaluation import Evaluation


def update_status(command: DeploymentStatusUpdateRequest, view: Snapshot, *, into: Tables) -> None:
    """Update a deployment's status, optionally revert the job, and store the evaluation."""
    write_status(command.deployment_update, view, into=into)
    _follow_up(command.job, command.eval, view, into=into)


def _follow_up(job: Job | None, evaluation: Evaluation | None, view: Snapshot, *, into: Tables) -> None:
    if job is not None:
        write_job(job, view, into=into)
    if evaluation is not None:
        write_evals((evaluation,), view, into=into)


def set_health(command: DeploymentAllocHealth, view: Snapshot, *, into: Tables) -> None:
    """Set the health of allocations, and update their deployment."""
    active_deployment(command.deployment_id, view)
    for alloc_id in command.healthy_allocation_ids:
        _write_health(alloc_id, True, command, view, into=into)
    for alloc_id in command.unhealthy_allocation_ids:
        _write_health(alloc_id, False, command, view, into=into)
    if command.deployment_update is not None:
        write_status(command.deployment_update, view, into=into)
    _follow_up(command.job, command.eval, view, into=into)


def _write_health(
    alloc_id: str, healthy: bool, command: DeploymentAllocHealth, view: Snapshot, *, into: Tables
) -> None:
    existing = view.alloc(alloc_id)
    if existing is None:
        raise NotFound(f'allocation "{alloc_id}" not found')
    if existing.deployment_id != command.deployment_id:
        raise Conflict(f'allocation "{alloc_id}" does not belong to deployment "{command.deployment_id}"')
    health = replace(
        existing.deployment_status or AllocDeploymentStatus(),
        healthy=healthy,
        timestamp=command.timestamp,
        modify_index=view.index,
    )
    updated = replace(existing, deployment_status=health, modify_index=view.index, modify_time=command.timestamp)
    count_progress(((existing, updated),), view, into=into)
    into.allocs.put(updated)


def promote(command: DeploymentPromote, view: Snapshot, *, into: Tables) -> None:
    """Promote the canaries of some or all groups to ordinary allocations (R-770)."""
    found = active_deployment(command.deployment_id, view)
    chosen = {name: group for name, group in found.task_groups.items() if command.all or name in command.groups}
    ready = _healthy_canaries(found, chosen, view)
    if not _is_endpoint_without_canaries(found, view):
        _check_canaries(chosen, ready)
    promoted = {name: _promote_group(group, command.promoted_at) for name, group in chosen.items()}
    into.deployment.put(
        replace(
            found,
            task_groups={**found.task_groups, **promoted},
            modify_index=view.index,
            modify_time=command.promoted_at,
        )
    )
    if command.eval is not None:
        write_evals((command.eval,), view, into=into)
    for alloc in ready:
        into.allocs.put(_accept(alloc, view.index))
    into.allocs.touch()


def _is_endpoint_without_canaries(found: Deployment, view: Snapshot) -> bool:
    """Where no canary fits, a promotion lets an endpoint's release replace the old replicas one by one."""
    job = view.job(found.namespace, found.job_id)
    if job is None or job.endpoint is None:
        return False
    canaries = [view.alloc(alloc_id) for group in found.task_groups.values() for alloc_id in group.placed_canaries]
    return view.rule(has_no_canary_left)(canaries)


def has_no_canary_left(canaries: list[Allocation | None]) -> bool:
    """Whether each placed canary is stopped, or is collected and so None."""
    return all(canary is None or canary.is_server_terminal for canary in canaries)


def _healthy_canaries(found: Deployment, chosen: dict[str, GroupDeployment], view: Snapshot) -> list[Allocation]:
    canaries = {alloc_id for group in found.task_groups.values() for alloc_id in group.placed_canaries}
    return [
        alloc
        for alloc in view.allocs_by_deployment(found.id)
        if alloc.id in canaries
        and alloc.task_group in chosen
        and not alloc.is_terminal
        and alloc.deployment_status is not None
        and alloc.deployment_status.healthy
    ]


def _check_canaries(chosen: dict[str, GroupDeployment], ready: list[Allocation]) -> None:
    have = Counter(alloc.task_group for alloc in ready)
    lacking = [
        f'\t* group "{name}": {have[name]} of {group.desired_canaries} canaries are healthy\n'
        for name, group in sorted(chosen.items())
        if have[name] < group.desired_canaries
    ]
    if lacking:
        noun = "error" if len(lacking) == 1 else "errors"
        raise Conflict(f"{len(lacking)} {noun} occurred:\n{''.join(lacking)}\n")


def _promote_group(group: GroupDeployment, now: int) -> GroupDeployment:
    by = group.require_progress_by
    if group.progress_deadline > 0 and by != 0:
        by = now + group.progress_deadline
    return replace(group, promoted=True, require_progress_by=by)


def _accept(alloc: Allocation, index: int) -> Allocation:
    health = replace(alloc.deployment_status or AllocDeploymentStatus(), canary=False, modify_index=index)
    return replace(alloc, deployment_status=health, modify_index=index, alloc_modify_index=index)


def delete_deployments(command: DeploymentDelete, view: Snapshot, *, into: Tables) -> None:
    """Delete deployments; unknown IDs are skipped."""
    for deployment_id in command.deployments:
        into.deployment.delete(deployment_id)
    into.deployment.touch()
