"""Why a deployment has passed its progress deadline, if not through a fault of its release."""

from __future__ import annotations

from collections.abc import Container, Sequence

from orch.core.state.snapshot import Snapshot
from orch.core.watchers.rollout import lacks_health, wants_canaries
from orch.model.allocs.alloc import UNKNOWN, Allocation
from orch.model.command import DeploymentStatusUpdateRequest
from orch.model.jobs.job import SYSTEM
from orch.model.scheduling.deployment import IS_RUNNING, RUNNING, STALLED, WAITS, Deployment, DeploymentStatusUpdate


def lacks_only_capacity(
    snapshot: Snapshot, deployment: Deployment, allocs: Sequence[Allocation], overdue: Container[str]
) -> bool:
    """Whether all that the overdue groups have placed is healthy, and the rest has found no node."""
    if any(group.unhealthy_allocs for group in deployment.task_groups.values()):
        return False
    if any(alloc.task_group in overdue and lacks_health(alloc) for alloc in allocs):
        return False
    is_blocked = bool(snapshot.blocked_evals_by_job(deployment.namespace, deployment.job_id))
    return is_blocked or _has_lost_nodes(snapshot, deployment, allocs)


def _has_lost_nodes(snapshot: Snapshot, deployment: Deployment, allocs: Sequence[Allocation]) -> bool:
    """Whether a system job's empty slots are all on nodes that take no work. Such slots block no evaluation."""
    key = deployment.namespace, deployment.job_id
    job = snapshot.job(*key)
    if job is None or job.type != SYSTEM:
        return False
    if allocs and any(alloc.client_status == UNKNOWN for alloc in snapshot.allocs_by_job(*key)):
        return False
    filled = {(alloc.node_id, alloc.task_group) for alloc in allocs if not alloc.is_terminal}
    nodes = (snapshot.node(alloc.node_id) for alloc in allocs if (alloc.node_id, alloc.task_group) not in filled)
    return not any(node is not None and node.is_ready for node in nodes)


def note_time(deployment: Deployment) -> int | None:
    """From when a running deployment must say what it waits for; None if the deployment need not."""
    if deployment.status != RUNNING:
        return None
    groups = [group for group in deployment.task_groups.values() if group.progress_deadline]
    times = [group.require_progress_by or deployment.create_time + group.progress_deadline for group in groups]
    return max(times, default=None)


def note(snapshot: Snapshot, deployment: Deployment, *, is_overdue: bool) -> DeploymentStatusUpdateRequest | None:
    """The command that states, changes or withdraws the reason; None if the description is right."""
    known = deployment.status_description
    reason = _reason(snapshot, deployment) if is_overdue else ""
    if known == WAITS + reason or not (reason or known.startswith(WAITS)):
        return None
    if reason == "promotion" and known.endswith("promotion"):  # the scheduler has said so
        return None
    description = WAITS + reason if reason else IS_RUNNING
    update = DeploymentStatusUpdate(
        deployment_id=deployment.id, status=RUNNING, status_description=description, is_note=True
    )
    return DeploymentStatusUpdateRequest(deployment_update=update)


def _reason(snapshot: Snapshot, deployment: Deployment) -> str:
    key = (deployment.namespace, deployment.job_id)
    job = snapshot.job(*key)
    if job is not None and any(not group.count and group.name in deployment.task_groups for group in job.task_groups):
        return "a count above 0"
    trials = list(filter(wants_canaries, deployment.task_groups.values()))
    if trials and all(group.healthy_allocs >= group.desired_canaries for group in trials):
        return "promotion"
    if snapshot.blocked_evals_by_job(*key):
        has_started = any(group.require_progress_by for group in deployment.task_groups.values())
        return STALLED.removeprefix(WAITS) if deployment.is_multiregion and has_started else "capacity"
    if any(alloc.client_status == UNKNOWN for alloc in snapshot.allocs_by_job(*key)):
        return "an unreachable node"
    return "allocations to be replaced"
