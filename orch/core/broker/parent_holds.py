"""Finds the child that cannot start as long as the runs above it keep what they hold.

A parent that waits for such a child waits for ever. Only CPU, memory and GPUs are compared, and constraints are not,
so every finding is true, but not every such child is found.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import Final

from orch.core.broker.demand import gpus_of
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quotas import namespace_quota
from orch.core.state.workloads.child_runs import runs_above
from orch.model.jobs.job import Job, TaskGroup
from orch.model.jobs.task import Task
from orch.model.nodes.node import Node
from orch.model.tenants.quota import CPU, DEVICE, MEMORY, WHOLE, amount_in, held_on

GPUS: Final = f"{DEVICE}gpu"
_DIMENSIONS: Final = (GPUS, MEMORY, CPU)


def held_by_parents(state: Snapshot, child: Job) -> str:
    """Why the child cannot start before its parent runs end; empty if nothing shows that."""
    holders: dict[str, None] = {}
    by_node: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for run in runs_above(state, child):
        for alloc in state.allocs_by_job(run.namespace, run.id, any_create_index=False):
            if not alloc.is_terminal:
                held = held_on(alloc.allocated_resources, state.node(alloc.node_id))
                by_node[alloc.node_id].update({name: amount_in(held, name) for name in _DIMENSIONS})
                holders[run.id] = None
    for group in child.task_groups if holders else ():
        members = group.count if child.is_gang else min(group.count, 1)
        ask = _ask_of(group)
        if finding := _in_quota(state, child, ask, members, by_node) or _on_nodes(state, child, ask, members, by_node):
            parents = ", ".join(f'"{run_id}"' for run_id in holders)
            return (
                f"this job cannot start while its parent {parents} runs: {finding}. "
                "A parent that waits for this job waits for ever: start the parent with less"
            )
    return ""


def _ask_of(group: TaskGroup) -> Counter[str]:
    """The least that one allocation holds."""
    ask = Counter[str]()
    for task in group.tasks:
        ask[GPUS] += _gpus_of(task)
        if task.resources is not None:
            ask.update({CPU: task.resources.cpu, MEMORY: task.resources.memory_mb})
    return ask


def _gpus_of(task: Task) -> int:
    """In thousandths. A share by memory has no size before its GPU is known."""
    if task.orch is not None and task.orch.gpu_memory:
        return 1
    return round(gpus_of(task) * WHOLE)


def _in_quota(state: Snapshot, child: Job, ask: Counter[str], members: int, by_node: Mapping[str, Counter[str]]) -> str:
    quota = namespace_quota(state, child.namespace)
    if quota is None or quota.borrow:
        return ""
    held = sum(by_node.values(), Counter[str]())
    for name in _DIMENSIONS:
        needed = ask[name] * members
        limit = quota.limit.get(name)
        if limit is not None and needed and needed <= limit < needed + held[name]:
            return (
                f"the job needs {_shown(name, needed)}, and the parent holds {_shown(name, held[name])} of the "
                f'{_shown(name, limit)} of quota "{quota.name}"'
            )
    return ""


def _on_nodes(state: Snapshot, child: Job, ask: Counter[str], members: int, by_node: Mapping[str, Counter[str]]) -> str:
    """A job that no node could take, even without its parents, has another problem."""
    room_beside_parents = 0
    room_without_parents = 0
    lacking: Sequence[tuple[str, int, int]] = ()
    for node in state.nodes():
        if not node.is_ready or child.node_pool not in ("all", node.node_pool):
            continue
        capacity = _capacity_of(node)
        held = by_node.get(node.id, Counter())
        room_beside_parents += _copies(ask, capacity - held)
        if room_beside_parents >= members:
            return ""
        if copies := _copies(ask, capacity):
            room_without_parents += copies
            short = [name for name in _DIMENSIONS if ask[name] * copies + held[name] > capacity[name]]
            lacking = lacking or [(name, held[name], capacity[name]) for name in short]
    if room_without_parents < members or not lacking:
        return ""
    name, held_there, total = lacking[0]
    return (
        f"the job needs {_shown(name, ask[name])} on a node, the parent holds {_shown(name, held_there)} of its node's "
        f"{_shown(name, total)}, and the other nodes are too few or too small"
    )


def _capacity_of(node: Node) -> Counter[str]:
    resources, reserved = node.node_resources, node.reserved_resources
    return Counter(
        {
            CPU: resources.cpu.cpu_shares - reserved.cpu.cpu_shares,
            MEMORY: resources.memory.memory_mb - reserved.memory.memory_mb,
            GPUS: WHOLE * sum(len(group.instances) for group in resources.devices if group.type == "gpu"),
        }
    )


def _copies(ask: Counter[str], room: Counter[str]) -> int:
    return min((room[name] // amount for name, amount in ask.items() if amount), default=1)


def _shown(dimension: str, amount: int) -> str:
    if dimension == GPUS:
        return f"{amount / WHOLE:g} GPU{'' if amount == WHOLE else 's'}"
    return f"{amount} MiB of memory" if dimension == MEMORY else f"{amount} MHz of CPU"
