"""Random jobs, allocations, nodes and deployments as input for the reconcilers.

Everything is drawn from one `Random`. Hypothesis can pass an instance whose choices it controls, so that it can shrink
examples; long runs use one seed per case, which is much faster.
"""

from __future__ import annotations

import itertools
from random import Random
from typing import Final

from msgspec.structs import replace

from orch.model.allocs.alloc import (
    Allocation,
    AllocDeploymentStatus,
    AllocMetric,
    AllocState,
    DesiredTransition,
    NodeScore,
    RescheduleEvent,
    RescheduleTracker,
    TaskState,
    alloc_name,
)
from orch.model.jobs.job import BATCH, SERVICE, SYSBATCH, SYSTEM, Job, Task, TaskGroup
from orch.model.jobs.policies import DisconnectStrategy, ReschedulePolicy, UpdateStrategy
from orch.model.nodes.node import DISCONNECTED, DOWN, READY, DrainStrategy, Node
from orch.model.scheduling.deployment import Deployment, GroupDeployment
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import HOUR, MINUTE, SECOND
from orch.reconcile.view import (
    ClusterReconcileInput,
    NeededUpdates,
    NodeReconcileInput,
    versions_by_key,
)

NOW: Final = 1_767_225_600 * SECOND
LIVES: Final = 10
"""Create index of the generated jobs."""
_CLIENT: Final = ("running",) * 6 + ("pending", "complete", "failed", "failed", "lost", "unknown")
_DESIRED: Final = ("run",) * 8 + ("stop", "evict")


def cluster_view(draw: Random) -> ClusterReconcileInput:
    """A service or batch job in any state, reachable or not."""
    is_batch = draw.random() < 0.3
    names = ["api", "db", "web"][: draw.randint(1, 3)]
    kind = BATCH if is_batch else SERVICE
    versions = [_job(draw, kind, version, names) for version in range(draw.randint(1, 3))]
    job = versions[-1].changed(stop=draw.random() < 0.08)
    tainted = _tainted(draw)
    deployment = None if is_batch or draw.random() < 0.4 else _deployment(draw, versions)
    allocs = _linked(draw, [_alloc(draw, number, versions, names, deployment) for number in range(draw.randint(0, 12))])
    return ClusterReconcileInput(
        eval=Evaluation(id="eval-1", priority=50),
        job=job if draw.random() < 0.97 else None,
        job_id="shop",
        namespace="default",
        now=NOW,
        seed="seed",
        updates=_needed_updates(draw, job, allocs),
        is_batch=is_batch,
        deployment=deployment,
        allocs=tuple(allocs),
        versions=versions_by_key(versions),
        tainted=tainted,
    )


def nodes_view(draw: Random) -> NodeReconcileInput:
    """A system or sysbatch job in any state, reachable or not."""
    kind = draw.choice([SYSTEM, SYSBATCH])
    names = ["agent", "logs"][: draw.randint(1, 2)]
    versions = [_job(draw, kind, version, names, most=1) for version in range(draw.randint(1, 3))]
    tainted = _tainted(draw)
    deployment = None if kind == SYSBATCH or draw.random() < 0.4 else _deployment(draw, versions)
    allocs = [_alloc(draw, number, versions, names, deployment, most=0) for number in range(draw.randint(0, 10))]
    return NodeReconcileInput(
        job=versions[-1].changed(stop=draw.random() < 0.08),
        now=NOW,
        seed="seed",
        ready=tuple(Node(id=f"n{number}", status=READY) for number in range(6) if draw.random() < 0.6),
        not_ready=frozenset(f"n{number}" for number in (6, 7)),
        tainted=tainted,
        deployment=deployment,
        allocs=tuple(allocs),
        versions=versions_by_key(versions),
    )


def _job(draw: Random, kind: str, version: int, names: list[str], most: int = 6) -> Job:
    return Job(
        id="shop",
        name="shop",
        namespace="default",
        type=kind,
        priority=50,
        version=version,
        create_index=LIVES,
        modify_index=200 + version,
        job_modify_index=100 + version,
        task_groups=tuple(_group(draw, kind, name, most) for name in names),
    )


def _group(draw: Random, kind: str, name: str, most: int) -> TaskGroup:
    parallel = draw.randint(0, 3)
    update = UpdateStrategy(
        max_parallel=parallel,
        canary=draw.choice([0, 0, draw.randint(1, 3)]),
        auto_promote=draw.random() < 0.5,
    )
    policy = ReschedulePolicy(
        attempts=draw.choice([0, 1, 3]),
        interval=HOUR,
        delay=draw.choice([0, 30 * SECOND]),
        delay_function=draw.choice(["constant", "exponential", "fibonacci"]),
        max_delay=10 * MINUTE,
        unlimited=draw.random() < 0.5,
    )
    disconnect = DisconnectStrategy(
        lost_after=draw.choice([0, 5 * MINUTE, HOUR]),
        replace=draw.choice([None, True, False]),
        reconcile=draw.choice(["", "best_score", "keep_original", "keep_replacement", "longest_running"]),
        stop_on_client_after=draw.choice([None, None, MINUTE]),
    )
    return TaskGroup(
        name=name,
        count=draw.randint(0, most),
        tasks=(Task(name="main", kill_timeout=draw.choice([0, 20 * SECOND])),),
        update=update if kind in (SERVICE, SYSTEM) and draw.random() < 0.7 else None,
        reschedule_policy=policy if kind in (SERVICE, BATCH) and draw.random() < 0.8 else None,
        disconnect=disconnect if draw.random() < 0.6 else None,
    )


def _tainted(draw: Random) -> dict[str, Node | None]:
    tainted: dict[str, Node | None] = {}
    for number in range(4):
        match draw.choice(["fine", "fine", "gone", "down", "silent", "draining"]):
            case "gone":
                tainted[f"n{number}"] = None
            case "down":
                tainted[f"n{number}"] = Node(id=f"n{number}", status=DOWN)
            case "silent":
                tainted[f"n{number}"] = Node(id=f"n{number}", status=DISCONNECTED)
            case "draining":
                tainted[f"n{number}"] = Node(id=f"n{number}", status=READY, drain_strategy=DrainStrategy())
    return tainted


def _deployment(draw: Random, versions: list[Job]) -> Deployment:
    job = draw.choice([versions[0], versions[-1], versions[-1]])
    states = {
        group.name: GroupDeployment(
            desired_total=group.count,
            desired_canaries=(canaries := draw.choice([0, 0, 1, 2])),
            placed_canaries=tuple(f"a{number:02}" for number in range(canaries) if draw.random() < 0.8),
            promoted=draw.random() < 0.3,
            healthy_allocs=draw.randint(0, group.count),
        )
        for group in job.task_groups
        if draw.random() < 0.8
    }
    return Deployment(
        id="deploy-1",
        namespace="default",
        job_id="shop",
        job_version=job.version,
        job_create_index=job.create_index,
        status=draw.choice(
            ["running", "running", "running", "paused", "failed", "successful", "pending", "initializing"]
        ),
        task_groups=states,
    )


def _alloc(
    draw: Random, number: int, versions: list[Job], names: list[str], deployment: Deployment | None, most: int = 7
) -> Allocation:
    group = draw.choice([*names, names[0], "removed"] if draw.random() < 0.1 else names)
    job = draw.choice([*versions, versions[-1]])
    status = draw.choice(_CLIENT)
    states = [AllocState(value="unknown", time=NOW - draw.choice([MINUTE, 2 * HOUR]))] if draw.random() < 0.25 else []
    if states and draw.random() < 0.3:
        states.append(AllocState(value="running", time=NOW - SECOND))
    is_placed_by = deployment is not None and draw.random() < 0.5
    return Allocation(
        id=f"a{number:02}",
        namespace="default",
        name=alloc_name("shop", group, draw.randint(0, most)),
        node_id=f"n{draw.randint(0, 8)}",
        job_id="shop",
        job_version=job.version,
        job_create_index=job.create_index,
        task_group=group,
        desired_status=draw.choice(_DESIRED),
        client_status=status,
        desired_transition=_transition(draw),
        alloc_states=tuple(states),
        task_states={"main": _task_state(draw, status)} if draw.random() < 0.9 else {},
        followup_eval_id=draw.choice(["", "", "", "eval-1", "eval-9"]),
        deployment_id="deploy-1" if is_placed_by else "",
        deployment_status=AllocDeploymentStatus(
            healthy=draw.choice([None, True, True, False]), canary=draw.random() < 0.3
        )
        if is_placed_by
        else None,
        reschedule_tracker=_tracker(draw) if draw.random() < 0.3 else None,
        metrics=AllocMetric(score_meta_data=(NodeScore(norm_score=draw.random()),)) if draw.random() < 0.5 else None,
        create_index=20 + number,
        modify_time=NOW - MINUTE,
    )


def _transition(draw: Random) -> DesiredTransition:
    if draw.random() < 0.8:
        return Allocation().desired_transition
    return DesiredTransition(
        migrate=draw.choice([None, True]),
        reschedule=draw.choice([None, True, False]),
        force_reschedule=draw.choice([None, None, True]),
        migrate_disable_placement=draw.choice([None, None, True]),
    )


def _task_state(draw: Random, status: str) -> TaskState:
    if status in ("complete", "failed"):
        finished = NOW - draw.choice([SECOND, MINUTE, HOUR])
        return TaskState(state="dead", failed=status == "failed", started_at=finished - HOUR, finished_at=finished)
    return TaskState(state="running", started_at=NOW - draw.choice([MINUTE, HOUR]))


def _tracker(draw: Random) -> RescheduleTracker:
    events = [
        RescheduleEvent(
            reschedule_time=NOW - age * MINUTE, prev_alloc_id=f"p{age}", delay=draw.choice([30, 60]) * SECOND
        )
        for age in sorted((draw.randint(1, 90) for _ in range(draw.randint(0, 3))), reverse=True)
    ]
    return RescheduleTracker(events=tuple(events), last_reschedule=draw.choice(["", "ok", "no placement"]))


def _linked(draw: Random, allocs: list[Allocation]) -> list[Allocation]:
    """Make some allocations replacements of others in their group, linked in both directions."""
    linked = {alloc.id: alloc for alloc in allocs}
    for before, after in itertools.pairwise(allocs):
        if before.task_group == after.task_group and draw.random() < 0.3:
            linked[before.id] = replace(linked[before.id], next_allocation=after.id)
            linked[after.id] = replace(linked[after.id], previous_allocation=before.id, name=before.name)
    return list(linked.values())


def _needed_updates(draw: Random, job: Job, allocs: list[Allocation]) -> NeededUpdates:
    """Older versions are updated in place, replaced or ignored; the outcome is the same in every group."""
    outcome = draw.choice(["nothing", "in place", "destructive", "destructive"])
    outdated = [alloc for alloc in allocs if alloc.job_version != job.version]
    if outcome == "in place":
        return NeededUpdates(in_place={alloc.id: None for alloc in outdated if not alloc.is_terminal})
    return NeededUpdates(destructive=frozenset(alloc.id for alloc in outdated if outcome == "destructive"))
