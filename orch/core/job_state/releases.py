"""Which release of an endpoint serves, and what has become of its latest release.

The servers make versions by themselves: the load sets the count, and `auto_revert` repeats an earlier release. Neither
is a new release, so neither hides the failure of the release that a user has submitted.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile
from operator import attrgetter

from msgspec.structs import replace

from orch.core.job_state.allocs import failure_of, last_error
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.endpoint_releases import (
    endpoint_releases,
    has_proved_itself,
    is_replica_of,
    is_same_program,
    latest_release,
)
from orch.model.allocs.alloc import FAILED, LOST, RUNNING, Allocation
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.releases import JobRelease
from orch.model.jobs.state import Verdict
from orch.model.record import Record
from orch.model.scheduling import deployment as deployments
from orch.model.scheduling.deployment import Deployment


class ReleaseState(Record):
    """The verdict on a release of an endpoint. `version` is the job's version that brought the release.

    `serving_version` has the release that takes the requests; null if no release has been ready, or after a stop.
    `cause` says why the release has failed, or what it waits for. `alloc_id` is the replica that has failed, for
    `replica_cause`, or the running replica that is awaited.
    """

    version: int
    verdict: Verdict
    serving_version: int | None = None
    cause: str = ""
    alloc_id: str = ""
    replica_cause: str = ""
    is_in_force: bool = True
    """The job runs this release, and so keeps trying after a failure."""
    lacks_canary: bool = False
    """No further replica has fitted, so an old replica stops first."""


def release_state(
    view: Snapshot, job: Job, submitted: Job | None = None, *, with_exception: bool = False
) -> ReleaseState:
    """The state of the release of the `submitted` version, or else of the latest release."""
    releases = endpoint_releases(view, job)
    named = (one for one in releases if submitted and one.includes(submitted.version, submitted.create_index))
    latest = latest_release(releases)
    release = next(named, latest)
    own = [
        deployment
        for deployment in view.deployments_by_job(job.namespace, job.id)
        if release.includes(deployment.job_version, deployment.job_create_index)
    ]
    deployment = max(own, key=attrgetter("create_index"), default=None)
    found = _judge(view, job, release, deployment, is_latest=release is latest)
    if found.replica_cause and with_exception and (culprit := view.alloc(found.alloc_id)) is not None:
        found = replace(found, replica_cause=last_error(culprit, with_exception=True) or found.replica_cause)
    if found.verdict is Verdict.READY and found.is_in_force:
        serving: JobRelease | None = releases[0]
    else:
        serving = next((one for one in releases if has_proved_itself(one, releases)), None)
    groups = [group for deployment in own for group in deployment.task_groups.values()]
    return replace(
        found,
        is_in_force=found.is_in_force and not job.stop and job.status != DEAD,
        serving_version=None if serving is None or job.stop else serving.versions[-1].version,
        lacks_canary=any(group.promoted and not group.placed_canaries for group in groups),
    )


def _judge(
    view: Snapshot, job: Job, release: JobRelease, deployment: Deployment | None, *, is_latest: bool
) -> ReleaseState:
    is_in_force = is_same_program(release.newest, job)
    found = ReleaseState(version=release.versions[-1].version, verdict=Verdict.PENDING, is_in_force=is_in_force)
    allocs = view.allocs_by_job(job.namespace, job.id, any_create_index=False)
    replicas = [alloc for alloc in allocs if is_replica_of(alloc, release)]
    status = deployment.status if deployment else ""
    has_succeeded = release.is_stable or status == deployments.SUCCESSFUL
    if is_in_force and (has_succeeded or _lacks_only_room(view, job, allocs, replicas)):
        return replace(found, verdict=Verdict.READY)
    if deployment is not None and status == deployments.FAILED and not has_succeeded:
        return _as_failed(found, deployment.status_description, release, replicas)
    if not is_in_force and deployment is None and is_latest:  # garbage collection has taken the deployment
        return _as_failed(found, "it was reverted before it became ready", release, replicas)
    if not is_in_force:
        return replace(found, verdict=Verdict.REPLACED, cause="another version has replaced it")
    if job.stop or job.status == DEAD:
        return replace(found, verdict=Verdict.FAILED, cause=job.status_description or "the job was stopped")
    if deployment is not None and status == deployments.PAUSED:
        return replace(found, cause=deployment.status_description)
    return _with_awaited_replica(found, job, allocs, replicas)


def _as_failed(found: ReleaseState, cause: str, release: JobRelease, replicas: Sequence[Allocation]) -> ReleaseState:
    """Garbage collection keeps the replica that this names for the latest release."""
    found = replace(found, verdict=Verdict.FAILED, cause=cause)
    culprit = next((alloc for alloc in replicas if _is_healthy(alloc) is False), None)
    if culprit is None:
        return found
    return replace(found, alloc_id=culprit.id, replica_cause=_why_unhealthy(culprit, release.newest))


def _is_healthy(alloc: Allocation) -> bool | None:
    return None if alloc.deployment_status is None else alloc.deployment_status.healthy


def _lacks_only_room(view: Snapshot, job: Job, allocs: Sequence[Allocation], replicas: Sequence[Allocation]) -> bool:
    """Whether the release runs alone and is healthy, although the load asks for more replicas than fit."""
    assert job.endpoint is not None, "only an endpoint has releases"
    live = {alloc.id for alloc in allocs if not alloc.is_terminal}
    healthy = {alloc.id for alloc in replicas if _is_healthy(alloc)}
    has_enough = len(live) >= max(job.endpoint.min_replicas, 1)
    return has_enough and live <= healthy and bool(view.blocked_evals_by_job(job.namespace, job.id))


def _readiness(job: Job) -> str:
    assert job.endpoint is not None, "only an endpoint has releases"
    action = f"pass the check {job.endpoint.check}" if job.endpoint.check else "respond to / without a server error"
    return f"{action} on port {job.endpoint.port or '$PORT'}"


def _with_awaited_replica(
    found: ReleaseState, job: Job, allocs: Sequence[Allocation], replicas: Sequence[Allocation]
) -> ReleaseState:
    starting = next((alloc for alloc in replicas if _is_healthy(alloc) is None and not alloc.is_client_terminal), None)
    if starting is None:
        return found
    events = [event for state in starting.task_states.values() for event in state.events]
    is_draining = any(alloc.is_server_terminal and alloc.client_status == RUNNING for alloc in allocs)
    if is_draining and not events:
        cause = "Waiting for an old replica to finish its open requests, for at most -drain-timeout"
        return replace(found, cause=cause)
    if starting.client_status == RUNNING:
        return replace(found, cause=f"Waiting for replica {starting.id[:8]} to {_readiness(job)}", alloc_id=starting.id)
    step = f": {events[-1].display_message}" if events else ""
    return replace(found, cause=f"Waiting for replica {starting.id[:8]} to start{step}")


def _why_unhealthy(replica: Allocation, job: Job) -> str:
    """The cause to report for a replica that has failed its release."""
    if error := last_error(replica):
        return error
    if replica.client_status in (FAILED, LOST):  # a `complete` replica may only have been stopped by the revert
        return failure_of(replica)
    state = replica.task_states.get("main")
    if state is not None and state.started_at:
        return f"did not {_readiness(job)} within start_timeout"
    # Later events are of the stop.
    steps = list(takewhile(lambda event: event.type != "Alloc Unhealthy", state.events if state else ()))
    return "did not start within start_timeout" + (f": {steps[-1].display_message}" if steps else "")
