"""The job queue in the simulator: a workload that would starve a large job, and "no feasible job waits for ever".

The workload competes for the disk of one node, which the other workloads hardly use. Its small jobs keep coming for as
long as the large job waits, even after the last fault, so only a reservation lets the cluster converge. The checks add
up allocations themselves, so that they cannot share a bug with the scheduler.
"""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Final

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import BATCH, Job, TaskGroup
from orch.model.nodes.node import Node
from orch.model.scheduling.evaluation import BLOCKED
from orch.model.values import SECOND, Json

NODE: Final = "node-1"
LARGE, SMALL = "large-", "small-"
DISK_MB: Final = {LARGE: 80_000, SMALL: 30_000}
SMALL_BACKLOG: Final = 5
"""The small jobs that exist at once: three run, and two wait."""


def next_job(state: Snapshot, serial: int, rng: Random, *, is_ending: bool) -> Json | None:
    """The job to submit now, if any. After `is_ending`, small jobs come only while a large job starves."""
    active = [job for job in state.jobs("default") if job.id.startswith((LARGE, SMALL)) and job.status != "dead"]
    if is_ending and not any(_starving(state)):
        return None
    if sum(job.id.startswith(SMALL) for job in active) < SMALL_BACKLOG:
        return _job(SMALL, serial, rng)
    return None if is_ending or any(job.id.startswith(LARGE) for job in active) else _job(LARGE, serial, rng)


def _job(size: str, serial: int, rng: Random) -> Json:
    task = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": "x", "seconds": 8 if size == SMALL else 1},
        "Resources": {"CPU": 1, "MemoryMB": 10},
    }
    group = {
        "Name": "g",
        "Tasks": [task],
        "EphemeralDisk": {"SizeMB": DISK_MB[size]},
        "MaxRunDuration": rng.choice((None, 15 * SECOND, 30 * SECOND)),
    }
    on_node = {"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": NODE}
    return {"ID": f"{size}{serial}", "Type": "batch", "Priority": 90, "Constraints": [on_node], "TaskGroups": [group]}


def has_reservation(state: Snapshot) -> bool:
    """Whether capacity is reserved for any job, so that free capacity may be unavailable to other jobs."""
    return any(one.status == BLOCKED and one.waiting and one.waiting.reservation for one in state.evals())


def waiting_for_ever(state: Snapshot) -> Iterator[str]:
    """The feasible batch jobs that still wait; for a cluster that should have converged."""
    for job in _starving(state):
        yield f"no feasible job waits for ever: {job.id} fits when the batch work on {NODE} ends"
    if has_reservation(state):
        return
    for job in _waiting(state):
        if len(job.task_groups) > 1 or (job.orch is not None and job.orch.gang_within):
            continue
        if _places(job, state, with_batch=True) >= (job.task_groups[0].count if job.is_gang else 1):
            yield f"no feasible job waits for ever: {job.id} fits now, and nothing is reserved"


def _waiting(state: Snapshot) -> Iterator[Job]:
    for job in state.jobs("default"):
        if job.type == BATCH and not job.stop and state.blocked_evals_by_job(job.namespace, job.id):
            yield job


def _starving(state: Snapshot) -> Iterator[Job]:
    return (job for job in _waiting(state) if job.id.startswith(LARGE) and _places(job, state, with_batch=False) > 0)


def _places(job: Job, state: Snapshot, *, with_batch: bool) -> int:
    """How many allocations of the job's first group the nodes have capacity for."""
    total = 0
    for node in state.nodes():
        if node.is_ready and (node.name == NODE or not job.constraints):
            present = [one for one in state.allocs_by_node(node.id) if not one.is_client_terminal]
            counted = [one for one in present if with_batch or not _is_batch(one, state)]
            total += _places_on(node, counted, job.task_groups[0])
    return total


def _is_batch(alloc: Allocation, state: Snapshot) -> bool:
    job = state.job_of(alloc)
    return job is not None and job.type == BATCH


def _places_on(node: Node, allocs: list[Allocation], group: TaskGroup) -> int:
    held = [alloc.allocated_resources for alloc in allocs if alloc.allocated_resources is not None]
    tasks = [task for one in held for task in one.tasks.values()]
    has, asked, disk = node.node_resources, group.tasks[0].resources, group.ephemeral_disk
    assert asked is not None and disk is not None, "registration fills in the defaults"
    return min(
        (has.cpu.cpu_shares - sum(task.cpu.cpu_shares for task in tasks)) // asked.cpu,
        (has.memory.memory_mb - sum(task.memory.memory_mb for task in tasks)) // asked.memory_mb,
        (has.disk.disk_mb - sum(one.shared.disk_mb for one in held)) // disk.size_mb,
    )
