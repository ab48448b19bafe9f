"""Decides how an endpoint's release goes ahead without room beside the old replicas, and says which releases serve.

For example, the old replica has the only GPU, so the canary finds no room. `roomless_canary` has the release promoted,
which stops the old replica. That replica may drain for an hour, but the new release allows 5 s, so `slow_drains` names
the replica, and its streams are cut after 5 s.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from orch.core.state.snapshot import Snapshot
from orch.core.watchers.rollout import wants_canaries
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.jobs.releases import JobRelease, releases_of
from orch.model.run_data.data_refs import sources_of
from orch.model.scheduling.deployment import RUNNING, Deployment
from orch.model.scheduling.evaluation import Evaluation
from orch.model.scheduling.waiting import INFEASIBLE
from orch.model.serving.endpoint_load import ServedRelease


def is_infeasible(blocked: Evaluation) -> bool:
    """Whether no node could take the replica even if the node were empty, so that freeing room is of no use."""
    return blocked.waiting is not None and blocked.waiting.reason == INFEASIBLE


def roomless_canary(state: Snapshot, job: Job) -> Deployment | None:
    """The endpoint's deployment, if that promotes by itself but has no room for a canary beside the old replicas."""
    key = job.namespace, job.id
    blocked = state.blocked_evals_by_job(*key)
    deployment = state.latest_deployment(*key) if blocked else None
    if deployment is None or deployment.status != RUNNING or deployment.job_version != job.version:
        return None
    if state.stopping(*key):  # the canary may fit once that replica has exited
        return None
    if any(map(is_infeasible, blocked)):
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
    counts = Counter(_first_version(releases, alloc.job_version, job.create_index) for alloc in live)
    served = []
    for version, count in sorted(counts.items(), reverse=True) or [(job.version, 0)]:
        found = state.job_version(job.namespace, job.id, version) or job
        served.append(ServedRelease(version, tuple(map(str, sources_of(found))), count))
    return () if job.stop else tuple(served)


def _first_version(releases: Sequence[JobRelease], version: int, create_index: int) -> int:
    """The oldest known version of the release that includes this version, since each scaling adds a version."""
    for release in releases:
        if release.includes(version, create_index):
            return release.versions[-1].version
    return version


def is_draining(alloc: Allocation) -> bool:
    """Whether the replica was told to stop, and still finishes its requests."""
    return alloc.is_server_terminal and not alloc.is_client_terminal


def drain_timeout(job: Job) -> int:
    """How long a stopped replica of this version may finish its requests."""
    return job.task_groups[0].shutdown_delay or 0
