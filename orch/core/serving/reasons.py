"""Says why an endpoint does not serve, and why its requests wait, for `orch endpoint status`."""

from __future__ import annotations

from collections.abc import Iterator

from orch.core.job_state.releases import release_state
from orch.core.serving.autoscale import Replicas
from orch.core.serving.releases import drain_timeout, is_draining
from orch.core.state.snapshot import Snapshot
from orch.core.watchers.rollout import is_healthy
from orch.model.allocs.alloc import FAILED, PENDING, Allocation
from orch.model.jobs.job import Job
from orch.model.jobs.state import Verdict
from orch.model.spec.files.durations import format_duration
from orch.task.pasting import shell_command


def state_name(state: Snapshot, job: Job, replicas: Replicas) -> str:
    """What a request meets now. An endpoint with only sick replicas is `starting`, and `sickness` explains."""
    if job.stop:
        return "stopped"
    if release_failure(state, job, replicas):
        return "failed"
    if not replicas.wanted:
        return "sleeping"
    return "ready" if replicas.healthy else "starting"


def wait_reason(state: Snapshot, job: Job, replicas: Replicas) -> str:
    """All that stands between a waiting request and a replica. Never empty."""
    reasons = list(_reasons(state, job, replicas))
    if reasons:
        return "; ".join(reasons)
    return "a replica is being placed" if replicas.wanted else "the endpoint is waking"


def lack_of_room(state: Snapshot, job: Job) -> str:
    """Why the scheduler cannot place a replica; empty if no replica waits for room."""
    for evaluation in state.blocked_evals_by_job(job.namespace, job.id):
        cause = evaluation.waiting.message if evaluation.waiting else "waiting for free capacity"
        return f"no room for a replica: {cause}"
    return ""


def sickness(job: Job, replicas: Replicas) -> str:
    """Says that replicas which were healthy take no requests, and whether substitutes can start; otherwise empty."""
    assert job.endpoint is not None, "only an endpoint has replicas"
    if not replicas.sick:
        return ""
    text = f"{replicas.sick} replica(s) do not respond or fail their check, and get no new requests"
    if replicas.wanted < job.endpoint.max_replicas:
        return text
    return (
        f"{text}; they count towards the maximum of {job.endpoint.max_replicas}, so no further substitute starts: "
        f"run `{shell_command('orch job restart', job.id)}`, or raise the maximum with `orch endpoint scale`"
    )


def release_failure(state: Snapshot, job: Job, replicas: Replicas) -> str:
    """Says that the current release has failed, and that no replica serves; otherwise empty."""
    if replicas.healthy:
        return ""
    release = release_state(state, job)
    if release.verdict is not Verdict.FAILED or not release.is_in_force:
        return ""
    return f"the last deployment has failed ({release.cause}): see `{shell_command('orch job status', job.id)}`"


def _reasons(state: Snapshot, job: Job, replicas: Replicas) -> Iterator[str]:
    assert job.endpoint is not None, "only an endpoint has replicas"
    allocs = state.allocs_by_job(job.namespace, job.id, any_create_index=False)
    if replicas.healthy:
        yield f"each ready replica has {job.endpoint.concurrency} open request(s) (concurrency)"
    if state.job_hold(job.namespace, job.id) is not None:
        yield f"the job is held: see `{shell_command('orch job status', job.id)}`"
    yield from filter(None, (sickness(job, replicas), lack_of_room(state, job)))
    draining = next(filter(is_draining, allocs), None)
    if draining is not None and not replicas.healthy:
        own_timeout = drain_timeout(state.job_of(draining) or job)
        limit = format_duration(min(own_timeout, drain_timeout(job)))
        yield f"the old replica {draining.id[:8]} finishes its requests, for at most {limit}"
    live = [alloc for alloc in allocs if not alloc.is_terminal]
    starting = [alloc for alloc in live if not is_healthy(alloc)]
    if starting and len(live) > replicas.healthy + replicas.sick:  # a scaling clears the health of older replicas too
        yield _start_up(max(starting, key=lambda alloc: alloc.create_index), job.endpoint.check)
    elif allocs and not replicas.healthy:
        newest = max(allocs, key=lambda alloc: alloc.create_index)
        if newest.client_status == FAILED:
            yield (
                f"replica {newest.id[:8]} has failed, and will be replaced: "
                f"see `{shell_command('orch alloc logs', newest.id[:8])}`"
            )


def _start_up(replica: Allocation, check: str) -> str:
    """What a starting replica has yet to do."""
    if replica.client_status == PENDING:
        return f"replica {replica.id[:8]} has yet to start on node {replica.node_name}"
    action = f"passed the check {check}" if check else "responded to / without a server error"
    return f"replica {replica.id[:8]} has not {action} yet"
