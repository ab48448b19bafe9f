"""The allocations that the simulated users of run data place, as a scheduler would."""

from __future__ import annotations

from typing import Final

from orch.model.allocs.alloc import RUN, RUNNING, Allocation
from orch.model.jobs.job import Job

NODE_ID: Final = "0" * 36


def running_alloc(job: Job, alloc_id: str, index: int = 0) -> Allocation:
    """A running allocation of the job's only task group. All allocations share a node ID."""
    group = job.task_groups[0].name
    return Allocation(
        id=alloc_id,
        name=f"{job.id}.{group}[{index}]",
        namespace=job.namespace,
        job_id=job.id,
        job_create_index=job.create_index,
        node_id=NODE_ID,
        task_group=group,
        desired_status=RUN,
        client_status=RUNNING,
    )
