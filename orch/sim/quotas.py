"""Quotas in the simulator: a workload, and the invariants that it exercises.

The checks add up allocations themselves, so that they cannot share a bug with the state store's sums.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from random import Random
from typing import Any, Final

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import EVICT, PENDING, RUNNING, STOP, Allocation
from orch.model.command import Event
from orch.model.jobs.job import Job
from orch.model.nodes.node import is_unreachable
from orch.model.scheduling.evaluation import BLOCKED
from orch.model.tenants.quota import RECLAIMED, waits_only_for_quota
from orch.model.values import SECOND
from orch.sim.checkers import Violation
from orch.sim.gangs import Request

QUOTA_OF: Final = {"team-a": "strict", "team-b": "strict", "team-c": "elastic", "team-d": "changing"}
LIMITS: Final = {
    "strict": Counter(cpu=1200, gpu=2),
    "elastic": Counter(cpu=500, gpu=1),
    "changing": Counter(cpu=1000, disk=900),
}
"""The highest limits. `elastic` may borrow. The CPU limit of `changing` is lowered and raised."""


def quota_requests(rng: Random) -> tuple[list[Request], list[Request]]:
    """One user action: requests to send in order, and then jobs to submit at once, so that their plans race."""
    namespace = rng.choice(tuple(QUOTA_OF))
    quota = QUOTA_OF[namespace]
    peers = [name for name in QUOTA_OF if QUOTA_OF[name] == quota]
    most = LIMITS[quota]
    limit = {
        "CPU": rng.choice((200, most["cpu"])) if quota == "changing" else most["cpu"],
        "DiskMB": most["disk"],
        "Devices": [{"Name": "gpu", "Count": most["gpu"]}] if most["gpu"] else [],
    }
    spec = {"Name": quota, "Limits": [{"RegionLimit": limit, "Borrow": quota == "elastic"}]}
    setup: list[Request] = [("quota.upsert", {"Quota": spec})]
    setup += [("namespace.upsert", {"Namespace": {"Name": name, "Quota": quota}}) for name in peers]
    return setup, [_job(rng.choice(peers), f"work-{number}", rng) for number in rng.sample(range(6), 3)]


def purge_requests(jobs: Iterable[Request]) -> list[Request]:
    """Requests that purge these jobs, whose quota other jobs may be waiting for."""
    return [
        ("job.deregister", {"Namespace": one["Namespace"], "JobID": one["JobID"], "Purge": True}) for _, one in jobs
    ]


def _job(namespace: str, job_id: str, rng: Random) -> Request:
    draws = Random(f"{namespace}/{job_id}")  # the same in every version
    is_gang, cpu = draws.random() < 0.3, draws.choice((100, 400, 900 if QUOTA_OF[namespace] == "elastic" else 200))
    resources: dict[str, Any] = {"CPU": cpu, "MemoryMB": 64}
    if draws.random() < 0.3:
        resources["Devices"] = [{"Name": "nvidia/gpu", "Count": 1}]
    task: dict[str, Any] = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": "x", "seconds": rng.choice((2, 8))},
    }
    task["ShutdownDelay"] = draws.choice((0, 0, 2 * SECOND))
    job: dict[str, Any] = {
        "ID": job_id,
        "Namespace": namespace,
        "Type": "batch",
        "Priority": draws.choice((20, 50, 80)),
        "TaskGroups": [{"Name": "g", "Count": rng.randrange(1, 5), "Tasks": [task | {"Resources": resources}]}],
    }
    if is_gang:
        job["Orch"] = {"Gang": True}
    return "job.register", {"Job": job, "JobID": job_id, "Namespace": namespace}


def check_quotas(events: Iterable[Event], state: Snapshot, running: Callable[[], Iterable[Allocation]] = tuple) -> None:
    """No quota is exceeded except by allowed borrowing, and only borrowed capacity is reclaimed. Raises: Violation.

    `running` gives the allocations that have a process on a machine, which includes those that a purge has deleted.
    """
    placed: dict[str, list[Allocation]] = {}
    reclaimed: dict[str, list[Allocation]] = {}
    for event in events:
        if isinstance(alloc := event.payload, Allocation) and not event.deleted:
            is_let_in = event.previous is None or (event.previous.awaits_quota and not alloc.awaits_quota)
            if is_let_in and alloc.namespace in QUOTA_OF:
                placed.setdefault(QUOTA_OF[alloc.namespace], []).append(alloc)
            elif alloc.desired_description.endswith(RECLAIMED) and event.previous.desired_status != EVICT:
                reclaimed.setdefault(QUOTA_OF.get(alloc.namespace, ""), []).append(alloc)
    for quota in placed.keys() - {"elastic"}:
        used, on_nodes = _used(quota, state), _used_on_nodes(quota, state, running())
        for name, most in LIMITS[quota].items():
            if used[name] > most:
                raise Violation("no quota exceeded", f"quota {quota} allows {most} {name}, and {used[name]} are used")
            if on_nodes[name] > most:
                text = f"quota {quota} allows {most} {name}, and nodes may be running {on_nodes[name]}"
                raise Violation("used on nodes never exceeds the quota", text)
    for quota in reclaimed.keys() - {"elastic"}:
        raise Violation("only borrowers are reclaimed", f"{reclaimed[quota][0].name} was preempted")


def _held(alloc: Allocation) -> Counter[str]:
    tasks = alloc.allocated_resources.tasks.values() if alloc.allocated_resources else ()
    return Counter(
        cpu=sum(task.cpu.cpu_shares for task in tasks),
        gpu=sum(len(device.device_ids) for task in tasks for device in task.devices),
        disk=alloc.allocated_resources.shared.disk_mb if alloc.allocated_resources else 0,
    )


def _used(quota: str, state: Snapshot) -> Counter[str]:
    live = (one for one in state.allocs() if QUOTA_OF.get(one.namespace) == quota and not one.is_terminal)
    return sum(map(_held, live), Counter())


def _used_on_nodes(quota: str, state: Snapshot, running: Iterable[Allocation]) -> Counter[str]:
    """What nodes may have started and have not released. A node that was unreachable for a while is excused."""
    used = Counter[str]()
    purged = (replace(one, desired_status=STOP, client_status=RUNNING) for one in running if not state.alloc(one.id))
    for alloc in (*state.allocs(), *purged):
        if (
            QUOTA_OF.get(alloc.namespace) != quota
            or alloc.awaits_quota
            or alloc.client_status not in (PENDING, RUNNING)
        ):
            continue
        node = state.node(alloc.node_id)
        is_steady = (
            node is not None and not is_unreachable(node) and node.status_updated_at < alloc.create_time // SECOND
        )
        if is_steady or not alloc.is_terminal:
            used += _held(alloc)
    return used


def needlessly_blocked(state: Snapshot) -> Iterator[str]:
    """The jobs that wait for a quota that has capacity for them; for a cluster that has converged."""
    for evaluation in state.evals():
        job = state.job(evaluation.namespace, evaluation.job_id)
        if evaluation.status != BLOCKED or not waits_only_for_quota(evaluation) or job is None or job.stop:
            continue
        quota = state.quota(QUOTA_OF[job.namespace])
        assert quota is not None, "a namespace cannot name a missing quota"
        most = {**LIMITS[quota.name], "cpu": quota.limits[0].region_limit.cpu}
        wanted = _used(quota.name, state) + _next_request(job)
        if all(wanted[name] <= most[name] for name in most):
            yield f"{job.namespace}/{job.id} waits for quota {quota.name}, which has capacity for the job"


def _next_request(job: Job) -> Counter[str]:
    group = job.task_groups[0]
    resources, count = group.tasks[0].resources, group.count if job.is_gang else 1
    assert resources is not None, "the workload sets resources"
    disk = group.ephemeral_disk.size_mb if group.ephemeral_disk else 0
    return Counter(cpu=resources.cpu * count, gpu=len(resources.devices) * count, disk=disk * count)
