"""An allocation's row in the web UI."""

from __future__ import annotations

from orch.core.job_state.allocs import cause, health
from orch.model.allocs.alloc import Allocation


def alloc_row(alloc: Allocation, now: int, known_health: str = "") -> dict[str, object]:
    """An allocation's row in a list."""
    task, message = cause(alloc, now)
    tasks = alloc.allocated_resources.tasks.values() if alloc.allocated_resources else ()
    return {
        "ID": alloc.id,
        "Name": alloc.name,
        "Namespace": alloc.namespace,
        "JobID": alloc.job_id,
        "JobVersion": alloc.job_version,
        "NodeID": alloc.node_id,
        "NodeName": alloc.node_name,
        "Status": known_health or health(alloc, now),
        "Task": task,
        "Cause": message,
        "MemoryMB": sum(given.memory.memory_mb for given in tasks),
        "Canary": alloc.is_canary,
        "ModifyTime": alloc.modify_time,
    }
