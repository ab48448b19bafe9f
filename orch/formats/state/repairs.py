"""Work that an old release left undone, and that the leader starts when it opens that release's state."""

from __future__ import annotations

from collections.abc import Callable

from orch.core.state.snapshot import Snapshot
from orch.core.watchers.node_evals import node_eval
from orch.model.command import EvalUpdate
from orch.model.jobs.job import Job
from orch.model.scheduling.deployment import SUCCESSFUL, Deployment


def repairs(state: Snapshot, *, now: int, ids: Callable[[], str]) -> tuple[EvalUpdate, ...]:
    """Evaluate the services that lack allocations during an unfinished rollout. Releases up to 0.3.0 did not."""
    short_jobs = {}
    for deployment in state.deployments():
        job = state.job(deployment.namespace, deployment.job_id)
        if job is not None and _is_left_short(state, job, deployment):
            short_jobs[job.namespace, job.id] = job
    evals = tuple(node_eval(job, now=now, ids=ids, node=None) for job in short_jobs.values())
    return (EvalUpdate(evals=evals),) if evals else ()


def _is_left_short(state: Snapshot, job: Job, deployment: Deployment) -> bool:
    key = (job.namespace, job.id)
    if deployment.status == SUCCESSFUL or deployment.job_version != job.version or state.live_eval_count(*key):
        return False
    live = sum(not alloc.is_terminal and not alloc.is_canary for alloc in state.allocs_by_job(*key))
    return live < sum(group.count for group in job.task_groups)
