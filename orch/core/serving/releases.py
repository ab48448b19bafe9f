"""An endpoint's releases: which of them serve, and how a release goes ahead without room beside the old replicas."""

from __future__ import annotations

from collections import Counter

from orch.core.state.snapshot import Snapshot
from orch.core.watchers.rollout import wants_canaries
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.jobs.releases import releases_of
from orch.model.run_data.data_refs import sources_of
from orch.model.scheduling.deployment import RUNNING, Deployment
from orch.model.scheduling.waiting import INFEASIBLE
from orch.model.serving.endpoint_load import ServedRelease


def roomless_canary(state: Snapshot, job: Job) -> Deployment | None:
    """The endpoint's deployment, if that promotes by itself but has no room for a canary beside the old replicas."""
    key = job.namespace, job.id
    blocked = state.blocked_evals_by_job(*key)
    deployment = state.latest_deployment(*key) if blocked else None
    if deployment is None or deployment.status != RUNNING or deployment.job_version != job.version:
        return None
    if state.stopping(*key) or any(one.waiting and one.waiting.reason == INFEASIBLE for one in blocked):
        return None
    if not all(wants_canaries(group) and group.auto_promote for group in deployment.task_groups.values()):
        return None
    allocs = state.allocs_by_job(*key, any_create_index=False)
    has_old_replica = any(not alloc.is_terminal and not alloc.is_canary for alloc in allocs)
    has_canary = any(alloc.deployment_id == deployment.id and not alloc.is_server_terminal for alloc in allocs)
    return deployment if has_old_replica and not has_canary else None


def slow_drains(state: Snapshot, job: Job) -> list[Allocation]:
    """The stopped replicas that may finish their requests for longer than the newest release allows."""
    if not state.stopping(job.namespace, job.id):
        return []
    return [
        alloc
        for alloc in state.allocs_by_job(job.namespace, job.id, any_create_index=False)
        if is_draining(alloc)
        and not alloc.desired_transition.no_shutdown_delay
        and drain_timeout(state.job_of(alloc) or job) > drain_timeout(job)
    ]


def served_releases(state: Snapshot, job: Job) -> tuple[ServedRelease, ...]:
    """The releases whose replicas may get requests. Without such a replica, the newest release."""
    allocs = state.allocs_by_job(job.namespace, job.id, any_create_index=False)
    live = [alloc for alloc in allocs if not (alloc.is_terminal or alloc.is_canary)]
    releases = releases_of(job, state.job_versions(job.namespace, job.id)) if live else ()
    counts = Counter(
        next((one.versions[-1].version for one in releases if one.includes(version, job.create_index)), version)
        for version in (alloc.job_version for alloc in live)
    )
    served = []
    for version, count in sorted(counts.items(), reverse=True) or [(job.version, 0)]:
        found = state.job_version(job.namespace, job.id, version) or job
        served.append(ServedRelease(version, tuple(map(str, sources_of(found))), count))
    return () if job.stop else tuple(served)


def is_draining(alloc: Allocation) -> bool:
    return alloc.is_server_terminal and not alloc.is_client_terminal


def drain_timeout(job: Job) -> int:
    return job.task_groups[0].shutdown_delay or 0
