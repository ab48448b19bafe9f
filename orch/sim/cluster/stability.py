"""Guarantee 6 in a simulated cluster: on copies of its state during the faults, and on the cluster after the faults."""

from __future__ import annotations

from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import SERVICE, SYSTEM, Job
from orch.model.scheduling.evaluation import PENDING
from orch.server.server import Server
from orch.sim.lone_leader import JobKey, LoneLeader, check_decisions_stay


def check_copy(server: Server) -> None:
    """Stop time and the nodes, finish the pending work, and then apply the model checker's test. Raises: Violation."""
    leader = LoneLeader(server.replica.store.copy(), now=server.clock.now())
    jobs = [(job.namespace, job.id) for job in leader.state.jobs() if not (job.is_periodic or job.is_parameterized)]
    leader.settle()
    leader.evaluate(jobs)
    check_decisions_stay(leader, [key for key in jobs if not _awaits_cancellation(leader.state, key)])


def _awaits_cancellation(state: Snapshot, key: JobKey) -> bool:
    """Whether a dependency of the job has a superseded evaluation, which only a timer cancels.

    Until then the dependency has not ended. A new leader runs that evaluation at once, and so releases the job.
    """
    hold = state.job_hold(*key)
    evaluations = (found for name in hold.waiting_for for found in state.evals_by_job(key[0], name)) if hold else ()
    return any(evaluation.status == PENDING and not evaluation.wait_until for evaluation in evaluations)


def jobs_at_rest(state: Snapshot) -> list[JobKey]:
    """The service and system jobs that wait for nothing, so that the passing of time changes none of them."""
    return [(job.namespace, job.id) for job in state.jobs() if _is_at_rest(job, state)]


def _is_at_rest(job: Job, state: Snapshot) -> bool:
    if job.type not in (SERVICE, SYSTEM):
        return False
    deployment = state.latest_deployment(job.namespace, job.id)
    if deployment is not None and deployment.status == "running":
        return False
    allocs = state.allocs_by_job(job.namespace, job.id)
    if job.type == SYSTEM and any(alloc.is_server_terminal and not alloc.is_client_terminal for alloc in allocs):
        return False  # the end of a stopped allocation brings its replacement
    return all(evaluation.is_terminal for evaluation in state.evals_by_job(job.namespace, job.id))
