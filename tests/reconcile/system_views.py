"""Builds the reconciler's inputs for system jobs."""

from __future__ import annotations

from typing import Any, Final

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import SYSTEM, Job, TaskGroup
from orch.model.nodes.node import READY, Node
from orch.model.values import SECOND
from orch.reconcile.view import NodeReconcileInput, versions_by_key

NOW: Final = 1_767_225_600 * SECOND


def make_view(allocs: list[Allocation], *, kind: str = SYSTEM, version: int = 0, **more: Any) -> NodeReconcileInput:
    """The job `logs` with one group on the ready nodes n1 to n3."""
    group = TaskGroup(name="agent", count=1, update=more.pop("update", None))
    jobs = [
        Job(id="logs", name="logs", type=kind, version=number, job_modify_index=number, task_groups=(group,))
        for number in range(version + 1)
    ]
    fields = {"ready": tuple(Node(id=f"n{number}", status=READY) for number in (1, 2, 3))} | more
    return NodeReconcileInput(
        job=jobs[-1], now=NOW, seed="seed", allocs=tuple(allocs), versions=versions_by_key(jobs), **fields
    )


def make_alloc(node: int, status: str = "running", **more: Any) -> Allocation:
    fields = {"id": f"a{node}", "name": "logs.agent[0]", "task_group": "agent", "desired_status": "run"} | more
    return Allocation(node_id=f"n{node}", job_id="logs", client_status=status, **fields)
