"""Builds the reconciler's inputs for service and batch jobs, and reads its results."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from msgspec.structs import replace

from orch.model.allocs.alloc import Allocation, AllocDeploymentStatus, AllocState, TaskState, alloc_name
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.jobs.policies import DisconnectStrategy, ReschedulePolicy, UpdateStrategy
from orch.model.nodes.node import Node
from orch.model.scheduling.deployment import Deployment, GroupDeployment
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import MINUTE, SECOND
from orch.reconcile import reconcile_cluster
from orch.reconcile.changes import ReconcileResult
from orch.reconcile.view import ClusterReconcileInput, NeededUpdates, versions_by_key

NOW: Final = 1_767_225_600 * SECOND
AT_ONCE: Final = ReschedulePolicy(unlimited=True, delay_function="constant")


def make_view(allocs: list[Allocation], *, version: int = 0, **more: Any) -> ClusterReconcileInput:
    """A job `web` with the group `api`; other keyword arguments set fields of the group or of the input."""
    fields = {name: more.pop(name) for name in tuple(more) if name in TaskGroup.model_fields}
    group = TaskGroup(name="api", **({"count": 3} | fields))
    jobs = [make_job(number, group) for number in range(version + 1)]
    return ClusterReconcileInput(
        eval=Evaluation(id="eval", priority=50),
        job=jobs[-1],
        job_id="web",
        namespace="default",
        now=NOW,
        seed="seed",
        updates=needing(destructive=[alloc for alloc in allocs if alloc.job_version != version]),
        allocs=tuple(allocs),
        versions=versions_by_key(jobs),
        **more,
    )


def needing(*, in_place: Iterable[Allocation] = (), destructive: Iterable[Allocation] = ()) -> NeededUpdates:
    """The scheduler's answer that these allocations need these updates."""
    return NeededUpdates(
        in_place={alloc.id: alloc.allocated_resources for alloc in in_place},
        destructive=frozenset(alloc.id for alloc in destructive),
    )


def make_job(version: int, group: TaskGroup) -> Job:
    return Job(
        id="web", namespace="default", type="service", version=version, create_index=10,
        job_modify_index=100 + version, task_groups=(group,),
    )  # fmt: skip


def make_alloc(index: int, status: str = "running", **more: Any) -> Allocation:
    fields = {"id": f"a{index}", "node_id": f"n{index}"} | more
    ended = NOW - MINUTE if status in ("failed", "complete") else 0
    task = TaskState(state="dead" if ended else "running", failed=status == "failed", finished_at=ended)
    return Allocation(
        namespace="default", name=alloc_name("web", "api", index), job_id="web", job_create_index=10,
        task_group="api", desired_status="run", client_status=status,
        task_states={"main": task}, **fields,
    )  # fmt: skip


def placed_in(result: ReconcileResult) -> list[tuple[str, str]]:
    return [(place.name, place.previous.id if place.previous else "") for place in result.places]


def stopped_in(result: ReconcileResult) -> dict[str, str]:
    return {stop.alloc.id: stop.because for stop in result.stops}


AWAY: Final = (AllocState(value="unknown", time=NOW - MINUTE),)


def make_deployment(status: str = "running", version: int = 1, **group: Any) -> Deployment:
    state = GroupDeployment(**{"desired_total": 3, **group})
    return Deployment(id="d", job_version=version, job_create_index=10, status=status, task_groups={"api": state})


def new_alloc(
    index: int, healthy: bool | None, status: str = "running", *, canary: bool = False, **more: Any
) -> Allocation:
    health = AllocDeploymentStatus(healthy=healthy, canary=canary)
    return make_alloc(index, status, **{"job_version": 1, "deployment_id": "d", "deployment_status": health, **more})


def roll_out(
    allocs: list[Allocation], deployment: Deployment | None, parallel: int = 2, **more: Any
) -> ReconcileResult:
    update = UpdateStrategy(max_parallel=parallel, canary=more.pop("canary", 0))
    return reconcile_cluster(make_view(allocs, version=1, deployment=deployment, update=update, **more))


def statuses_in(result: ReconcileResult) -> list[str]:
    return [update.status for update in result.deployment_updates]


def with_job_fields(view: ClusterReconcileInput, **fields: Any) -> ClusterReconcileInput:
    """The input with other fields in every version of its job."""
    jobs = [job.changed(**fields) for job in view.versions.values()]
    return replace(view, job=jobs[-1], versions=versions_by_key(jobs), is_batch=jobs[-1].type == "batch")


def reconcile_away(alloc: Allocation, node_status: str, **disconnect: Any) -> ReconcileResult:
    strategy, tainted = DisconnectStrategy(**disconnect), {"n0": Node(id="n0", status=node_status)}
    tasks = (Task(name="main", kill_timeout=20 * SECOND),)
    view = make_view([alloc], count=1, disconnect=strategy, tainted=tainted, reschedule_policy=AT_ONCE, tasks=tasks)
    return reconcile_cluster(view)
