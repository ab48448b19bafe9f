"""Updates a system job's deployment with the plan's placements (R-328 to R-330)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from math import ceil

from msgspec.structs import replace

from orch.core.scheduling.draft import PlanDraft
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import SYSTEM, Job
from orch.model.jobs.policies import UpdateStrategy
from orch.model.jobs.releases import count_of, earlier_versions, has_same_content
from orch.model.scheduling.deployment import (
    INITIALIZING,
    PAUSED,
    PENDING,
    SUCCESSFUL,
    Deployment,
    DeploymentStatusUpdate,
    GroupDeployment,
)
from orch.model.scheduling.evaluation import DesiredUpdates
from orch.reconcile import descriptions
from orch.reconcile.admission import Admission
from orch.reconcile.facts import is_older
from orch.reconcile.rollout import is_held


@dataclass(slots=True)
class GroupProgress:
    """What one attempt found out about a group's rollout."""

    has_stable: bool = False
    """The group has run, so the version must be healthy somewhere before it takes the stable version's place."""
    unproven: int = 0
    """Allocations that join in place, and were not healthy in their own deployment. Each takes a turn."""
    unfinished: int = 0
    """The slots that the attempt changes, or that still wait for their update."""
    downgrades: int = 0
    """The empty slots that the attempt fills with the stable version."""
    desired_canaries: int = 0
    canaries: tuple[str, ...] = ()


def has_run_stable(admission: Admission, versions: Iterable[Job], *, has_nodes: bool) -> bool:
    """Whether the group has a stable version, and has had a slot since that content arrived and the last stop.

    Without any ready node that is assumed, because garbage collection deletes dead nodes with their allocations.
    """
    if admission.stable is None or not has_nodes:
        return admission.stable is not None
    stable, name = admission.stable, admission.group.name
    ends = (
        version.version
        for version in earlier_versions(admission.job, versions)
        if version.stop or (version.version < stable.version and not has_same_content(version, stable, name))
    )
    last_end = next(ends, -1)
    return any(alloc.job_version > last_end or not alloc.is_terminal for alloc in admission.holders.values())


def deployment_for(job: Job, known: Deployment | None) -> Deployment | None:
    """The deployment that is relevant to this job version.

    A failed or cancelled deployment of an older version is ignored. Nomad keeps it, so that later versions get no
    deployment and their updates stop after the first few nodes (T-113).
    """
    if known is None or job.type != SYSTEM:
        return None
    is_of_version = (known.job_create_index, known.job_version) == (job.create_index, job.version)
    return known if is_of_version or known.is_active or known.status == SUCCESSFUL else None


def plan_canaries(admission: Admission, allocs: Iterable[Allocation], updates: int, *, into: GroupProgress) -> int:
    """How many more slots are admitted as canaries. `canary` is a percentage of the slots to update (R-328)."""
    group = admission.group
    assert group.update is not None and admission.is_canarying, "only an update block asks for canaries"
    own = [alloc for alloc in allocs if alloc.task_group == group.name]
    into.canaries = tuple(alloc.id for alloc in own if alloc.is_canary and admission.is_current(alloc))
    into.desired_canaries = _canaries_among(updates + len(into.canaries), group.update)
    return 0 if is_held(admission.deployment) else into.desired_canaries - len(into.canaries)


def allows_further_canary(admission: Admission, progress: GroupProgress, updates: int, *, unplaced: int) -> bool:
    """Whether the slots that have just got the stable version make a further canary possible.

    Such a slot may take a canary that has found no node, and raises the number of which `canary` is a percentage.
    """
    update = admission.group.update
    if update is None or not progress.downgrades or is_held(admission.deployment):
        return False
    slots = updates + len(progress.canaries) + progress.downgrades
    return unplaced > 0 or _canaries_among(slots, update) > progress.desired_canaries


def _canaries_among(slots: int, update: UpdateStrategy) -> int:
    return min(ceil(update.canary * slots / 100), update.max_parallel)


def roll_out(
    job: Job,
    deployment: Deployment,
    kept: Iterable[Allocation],
    counts: Mapping[str, DesiredUpdates],
    progress: Mapping[str, GroupProgress],
    *,
    into: PlanDraft,
) -> Mapping[str, int]:
    """Add the deployment and its totals to the plan. Returns the number of canaries of each group that has some.

    `counts` has, for each group, how many nodes can run it (`place`). The outdated allocations among `kept` are on
    nodes that take no update now, and the deployment does not wait for them.
    """
    out_of_reach = Counter(alloc.task_group for alloc in kept if is_older(alloc, job))
    groups: dict[str, GroupDeployment] = {}
    canaries: dict[str, int] = {}
    is_complete = bool(deployment.task_groups) and deployment.status != PAUSED
    for name, state in deployment.task_groups.items():
        total = counts.get(name, DesiredUpdates()).place - out_of_reach[name]
        group = progress.get(name, GroupProgress())
        is_open = group.unfinished > 0 or (group.has_stable and not state.healthy_allocs)
        if total > 0:
            state = replace(state, desired_total=total)
        elif is_open and count_of(job, name) and not state.desired_total:
            state = replace(state, desired_total=1)  # a group that lacks nothing has no progress deadline
        if group.desired_canaries:
            new = (alloc.id for alloc in into.new_allocs() if alloc.task_group == name and alloc.is_canary)
            placed = tuple(dict.fromkeys((*group.canaries, *new)))
            state = replace(state, desired_canaries=group.desired_canaries, placed_canaries=placed)
            canaries[name] = len(placed)
        groups[name] = state
        if is_open or not count_of(job, name) or state.healthy_allocs < state.desired_total:
            is_complete = False
    deployment = replace(deployment, task_groups=groups)
    if _waits_for_promotion(groups):
        promotes_itself = all(state.auto_promote for state in groups.values() if state.desired_canaries)
        if deployment.status != PAUSED:
            description = descriptions.PROMOTES_ITSELF if promotes_itself else descriptions.NEEDS_PROMOTION
            deployment = replace(deployment, status_description=description)
    elif is_complete:
        _move_on(deployment, SUCCESSFUL, descriptions.DEPLOYMENT_DONE, into=into)
    elif deployment.status == INITIALIZING:
        _move_on(deployment, PENDING, descriptions.PENDING_FOR_PEERS, into=into)
    into.deployment = deployment
    return canaries


def _waits_for_promotion(groups: Mapping[str, GroupDeployment]) -> bool:
    return any(state.desired_canaries and not state.promoted for state in groups.values())


def _move_on(deployment: Deployment, status: str, because: str, *, into: PlanDraft) -> None:
    update = DeploymentStatusUpdate(deployment_id=deployment.id, status=status, status_description=because)
    into.deployment_updates = (*into.deployment_updates, update)
