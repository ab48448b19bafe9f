"""Updates a system job's deployment with the plan's placements (R-328 to R-330)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from math import ceil

from msgspec.structs import replace

from orch.model.alloc import Allocation
from orch.model.deployment import INITIALIZING, PENDING, SUCCESSFUL, Deployment, DeploymentStatusUpdate, GroupDeployment
from orch.model.job import Job, TaskGroup
from orch.reconcile import descriptions
from orch.scheduling.draft import PlanDraft


def roll_out(
    job: Job,
    deployment: Deployment,
    kept: Iterable[Allocation],
    counts: Mapping[str, Counter[str]],
    *,
    into: PlanDraft,
) -> Mapping[str, int]:
    """Add the deployment and its totals to the plan, and drop canaries beyond the allowed number.

    `counts` has, for each group, how many nodes can run it (`place`) and how many are updated. Returns the number
    of canaries of each group that has some.
    """
    kept = tuple(kept)
    groups: dict[str, GroupDeployment] = {}
    canaries: dict[str, int] = {}
    for name, state in deployment.task_groups.items():
        group, numbers = job.group(name), counts.get(name, Counter[str]())
        if group is None or numbers["place"] < 1:
            groups[name] = state
            continue
        state = replace(state, desired_total=numbers["place"])
        if _is_canarying(job, group, state, numbers["destructive_update"]):
            own = [alloc for alloc in kept if alloc.task_group == name and alloc.is_canary]
            state = _trim_canaries(group, state, own, numbers["destructive_update"], into=into)
            canaries[name] = len(state.placed_canaries)
        groups[name] = state
    deployment = replace(deployment, task_groups=groups)
    if _waits_for_promotion(groups):
        promotes_itself = all(state.auto_promote for state in groups.values() if state.desired_canaries)
        deployment = replace(
            deployment,
            status_description=descriptions.PROMOTES_ITSELF if promotes_itself else descriptions.NEEDS_PROMOTION,
        )
    elif groups and all(state.healthy_allocs >= state.desired_total for state in groups.values()):
        _move_on(deployment, SUCCESSFUL, descriptions.DEPLOYMENT_DONE, into=into)
    elif deployment.status == INITIALIZING:
        _move_on(deployment, PENDING, descriptions.PENDING_FOR_PEERS, into=into)
    into.deployment = deployment
    return canaries


def _is_canarying(job: Job, group: TaskGroup, state: GroupDeployment, updates: int) -> bool:
    """A job's first version has no previous version, so it never has canaries."""
    update = group.update
    return bool(update and update.max_parallel and update.canary and not state.promoted and job.version and updates > 0)


def _trim_canaries(
    group: TaskGroup, state: GroupDeployment, own: list[Allocation], updates: int, *, into: PlanDraft
) -> GroupDeployment:
    """Keep as many canaries as the group's percentage allows: running canaries first, then new ones."""
    assert group.update is not None
    share = ceil(group.update.canary * (updates + len(own)) / 100)
    allowed = min(share, group.update.max_parallel)
    before = set(state.placed_canaries)
    new = sorted(
        (alloc for alloc in into.new_allocs() if alloc.task_group == group.name and alloc.is_canary),
        key=lambda alloc: alloc.previous_allocation not in before,  # replacements of canaries come first
    )
    budget = max(allowed - len(own), 0)
    for alloc in new[budget:]:
        into.take_back(alloc)
        into.take_back_stop(alloc.previous_allocation)
    kept = tuple(alloc.id for alloc in (*own, *new[:budget]))
    return replace(state, desired_canaries=allowed, placed_canaries=kept)


def _waits_for_promotion(groups: Mapping[str, GroupDeployment]) -> bool:
    return any(state.desired_canaries and not state.promoted for state in groups.values())


def _move_on(deployment: Deployment, status: str, because: str, *, into: PlanDraft) -> None:
    update = DeploymentStatusUpdate(deployment_id=deployment.id, status=status, status_description=because)
    into.deployment_updates = (*into.deployment_updates, update)
