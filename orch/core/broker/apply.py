"""Turns the accepted part of a plan into a Raft command."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quota_starts import may_overlap
from orch.model.allocs.alloc import COMPLETE, EVICT, STOP, Allocation
from orch.model.command import ApplyPlanResults
from orch.model.scheduling import evaluation as words
from orch.model.scheduling.deployment import BLOCKED, PAUSED, SUCCESSFUL, DeploymentStatusUpdate
from orch.model.scheduling.evaluation import Evaluation, Plan, PlanResult


def plan_command(
    snapshot: Snapshot,
    plan: Plan,
    result: PlanResult,
    *,
    now: int,
    ids: Callable[[], str],
    finish: Evaluation | None = None,
) -> ApplyPlanResults:
    """The command for an accepted plan (R-730). `finish` is the evaluation's final state, if the plan completes it.

    Stops and preemptions carry only their changed fields, because those allocations are already stored. Each job that
    loses allocations to preemption gets an evaluation, which places replacements.
    """
    victims = tuple(_flatten(result.node_preemptions))
    job = snapshot.job(plan.namespace, plan.job_id)
    incarnation = 0 if job is None else job.create_index
    overlaps = may_overlap(plan, result, snapshot)
    return ApplyPlanResults(
        eval_id=plan.eval_id,
        eval=finish,
        allocs_updated=tuple(
            replace(
                alloc,
                job_create_index=alloc.job_create_index or incarnation,
                create_time=alloc.create_time or now,
                modify_time=alloc.modify_time if alloc.client_status == COMPLETE else now,
                awaits_quota=alloc.awaits_quota if alloc.create_index else overlaps,
            )
            for alloc in _flatten(result.node_allocation)
        ),
        allocs_stopped=tuple(_stop(alloc, now) for alloc in _flatten(result.node_update)),
        allocs_preempted=tuple(
            Allocation(
                id=alloc.id,
                desired_status=EVICT,
                desired_description=alloc.desired_description,
                preempted_by_allocation=alloc.preempted_by_allocation,
                modify_time=now,
            )
            for alloc in victims
        ),
        deployment=result.deployment,
        deployment_updates=tuple(
            replace(update, updated_at=update.updated_at or now)
            for update in result.deployment_updates
            if not _completes_paused(snapshot, update)
        ),
        preemption_evals=tuple(_preemption_evals(snapshot, victims, now=now, ids=ids)),
        ineligible_nodes=result.ineligible_nodes,
        updated_at=now,
    )


def _completes_paused(snapshot: Snapshot, update: DeploymentStatusUpdate) -> bool:
    """Whether a user has paused the deployment since the scheduler found it complete."""
    stored = snapshot.deployment(update.deployment_id)
    return update.status in (SUCCESSFUL, BLOCKED) and stored is not None and stored.status == PAUSED


def _flatten(by_node: Mapping[str, tuple[Allocation, ...]]) -> Iterator[Allocation]:
    for allocs in by_node.values():
        yield from allocs


def _stop(alloc: Allocation, now: int) -> Allocation:
    return Allocation(
        id=alloc.id,
        desired_status=STOP,
        desired_description=alloc.desired_description,
        client_status=alloc.client_status,
        followup_eval_id=alloc.followup_eval_id,
        modify_time=now,
    )


def _preemption_evals(
    snapshot: Snapshot, victims: Iterable[Allocation], *, now: int, ids: Callable[[], str]
) -> Iterator[Evaluation]:
    for namespace, job_id in dict.fromkeys((alloc.namespace, alloc.job_id) for alloc in victims):
        job = snapshot.job(namespace, job_id)
        if job is not None:
            yield Evaluation(
                id=ids(),
                namespace=namespace,
                job_id=job_id,
                type=job.type,
                priority=job.priority,
                triggered_by=words.PREEMPTION,
                status=words.PENDING,
                create_time=now,
                modify_time=now,
            )
