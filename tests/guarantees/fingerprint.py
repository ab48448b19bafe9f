"""What makes two states equal: their records without IDs and log indexes, and with times counted from now."""

from __future__ import annotations

from hashlib import blake2b

from msgspec.structs import replace

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.nodes.node import Node
from orch.model.scheduling.deployment import Deployment
from tests.support.checker.scopes import JOB
from tests.support.checker.world import CheckedCluster, health_of, release_in


def fingerprint(world: CheckedCluster) -> bytes:
    state = world.state
    allocs = sorted(state.allocs(), key=lambda alloc: (alloc.name, alloc.create_index, alloc.node_name))
    numbers = {alloc.id: number for number, alloc in enumerate(allocs)}
    jobs = [
        (job.version, job.stable, job.rejected_groups, job.stop, job.status, _groups(job))
        for job in state.job_versions("default", JOB)
    ]
    evaluations = {
        (evaluation.job_id, evaluation.status, _left(evaluation.wait_until, world))
        for evaluation in state.evals()
        if not evaluation.is_terminal
    }
    parts = (
        jobs,
        [(job.stop, job.constraints) for job in state.jobs()],
        [_alloc(alloc, numbers, world) for alloc in allocs],
        [_deployment(deployment, numbers, world) for deployment in state.deployments()],
        [_node(state.node(node_id), world) for node_id in world.node_ids],
        sorted(evaluations),
        sorted(world.unreachable),
        sorted((node_id, _left(time, world)) for node_id, time in world.stop_times.items()),
        list(world.guarantees.failed_groups.values()),
        sorted(world.guarantees.finished.items()),
        (world.is_busy, world.is_lagging, world.is_scaled, bool(world.guarantees.rejected)),
        world.late and world.late[0].eval.triggered_by,
    )
    return blake2b(repr(parts).encode(), digest_size=16).digest()


def _groups(job: Job) -> object:
    return [(release_in(job, group.name), group.count) for group in job.task_groups]


def _left(time: int, world: CheckedCluster) -> int:
    return max(time - world.now, 0) if time else -1


def _alloc(alloc: Allocation, numbers: dict[str, int], world: CheckedCluster) -> object:
    tracker = alloc.reschedule_tracker
    followup = world.state.eval(alloc.followup_eval_id)
    deployment = world.state.deployment(alloc.deployment_id)
    return (
        (alloc.name, alloc.node_name, alloc.job_version, alloc.desired_status, alloc.client_status),
        (alloc.id in world.processes, alloc.is_canary, health_of(alloc), alloc.desired_transition),
        (alloc.termination_reason, [entry.value for entry in alloc.alloc_states[-1:]]),
        alloc.next_allocation and numbers.get(alloc.next_allocation),
        deployment and deployment.job_version,
        followup and _left(followup.wait_until, world),
        (alloc.awaits_quota, world.scope.attempts and tracker and len(tracker.events or ())),
        tracker and (tracker.last_reschedule, sorted({event.prev_node_id for event in tracker.events or ()})),
    )


def _deployment(deployment: Deployment, numbers: dict[str, int], world: CheckedCluster) -> object:
    groups = {
        name: replace(
            group,
            require_progress_by=deployment.status == "running" and _left(group.require_progress_by, world),
            placed_canaries=tuple(map(numbers.get, group.placed_canaries)),
        )
        for name, group in deployment.task_groups.items()
    }
    return deployment.job_version, deployment.status, deployment.status_description, groups


def _node(node: Node | None, world: CheckedCluster) -> object:
    if node is None:
        return None
    drain = node.drain_strategy
    return node.status, node.scheduling_eligibility, drain and _left(drain.force_deadline, world)
