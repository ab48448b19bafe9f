"""Finds the child that cannot start as long as the runs above it keep what they hold.

Such a child is valid: a run may start its successor, and then end. But a parent that waits for the child would wait
for ever, so that wait fails. Every finding must therefore be true. A node that is down or draining may return, and an
autoscaler may add nodes. Ports, CSI volumes and the limits on models of GPUs are not compared.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import Final, final

from orch.core.broker.demand import gpus_of
from orch.core.scheduling.ask import Ask
from orch.core.scheduling.explanation.filter_reasons import static_filter_reasons
from orch.core.scheduling.feasibility.distinct import wants_distinct_hosts
from orch.core.scheduling.feasibility.volumes import HOST
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quotas import namespace_quota
from orch.core.state.workloads.child_runs import runs_above, unfinished_below
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job, TaskGroup
from orch.model.jobs.task import Task
from orch.model.nodes.fit import capacity_of, core_speeds
from orch.model.nodes.node import NODE_GROUP_ATTRIBUTE, Node
from orch.model.runs.kinds import has_items
from orch.model.tenants.quota import CORES, CPU, DEVICE, DISK, MEMORY, WHOLE, amount_in, held_on
from orch.model.util.sizes import plural

GPUS: Final = f"{DEVICE}gpu"
_DIMENSIONS: Final = (GPUS, MEMORY, CORES, CPU, DISK)
_UNITS: Final = {MEMORY: "MiB of memory", CPU: "MHz of CPU", DISK: "MiB of disk"}

Held = Mapping[str, Counter[str]]
"""What the parents hold, by the ID of a node."""


def held_by_parents(state: Snapshot, child: Job) -> str:
    """Why the child cannot start before its parent runs end; empty if nothing shows that."""
    return _explain(state, child, runs_above(state, child))


def deadlock(state: Snapshot, child: Job, waiter_id: str) -> str:
    """Why a wait of this run for the child would never end; empty if it may end.

    A run between the two may end by itself, so only the waiter and the runs above the waiter count.
    """
    if waiter_id not in child.parent_runs:
        return ""
    outer = child.parent_runs[: child.parent_runs.index(waiter_id) + 1]
    return _explain(state, child, [run for run in runs_above(state, child) if run.id in outer])


def _explain(state: Snapshot, child: Job, parents: Sequence[Job]) -> str:
    holders: dict[str, None] = {}
    by_node: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for run in parents:
        for alloc in _lasting_allocs(state, run, child):
            held = held_on(alloc.allocated_resources, state.node(alloc.node_id))
            by_node[alloc.node_id].update({name: amount_in(held, name) for name in _DIMENSIONS})
            holders[run.id] = None
    for group in child.task_groups if holders else ():
        need = _Need(child, group)
        if finding := _in_quota(state, need, by_node) or _on_nodes(state, need, by_node):
            names = ", ".join(f'"{run_id}"' for run_id in holders)
            return (
                f"the job cannot start while its parent {names} runs: {finding}. "
                "To wait for the job, start the parent with fewer resources or workers"
            )
    return ""


def _lasting_allocs(state: Snapshot, run: Job, child: Job) -> list[Allocation]:
    """With more workers than children, some workers wait for no child. They finish their items, and leave."""
    allocs = state.allocs_by_job(run.namespace, run.id, any_create_index=False)
    live = [alloc for alloc in allocs if not alloc.is_terminal]
    if has_items(run) and len(live) > 1:
        children = {child.id, *(job.id for job in unfinished_below(state, run))}
        return live if len(children) >= len(live) else []
    return live


@final
class _Need:
    """The least with which a group of the child starts: `members` allocations."""

    def __init__(self, child: Job, group: TaskGroup) -> None:
        self.namespace = child.namespace
        self.members = group.count if child.is_gang else min(group.count, 1)
        self._ask = Ask(child, group)
        self._is_spread = wants_distinct_hosts(child.constraints) or wants_distinct_hosts(group.constraints)
        self._volumes = {volume.source for volume in group.volumes.values() if volume.type == HOST}
        usage = self._ask.usage
        gpus = sum(map(_gpus_of, group.tasks))
        self._amounts = Counter(
            {GPUS: gpus, MEMORY: usage.memory, CORES: self._ask.cores, CPU: usage.cpu, DISK: usage.disk}
        )

    def amounts_on(self, node: Node) -> Counter[str]:
        """Of one allocation. Reserved cores count as CPU too."""
        if not self._ask.cores:
            return self._amounts
        return self._amounts + Counter({CPU: sum(sorted(core_speeds(node).values())[: self._ask.cores])})

    def least_of(self, dimension: str, state: Snapshot) -> int:
        """What one allocation holds on the node with the slowest cores."""
        if dimension == CPU and self._ask.cores:
            return min((self.amounts_on(node)[CPU] for node in state.nodes()), default=0)
        return self._amounts[dimension]

    def copies_on(self, node: Node, held: Counter[str]) -> int:
        """How many allocations the node could take beside what is held there."""
        room = _capacity_of(node) - held
        copies = min((room[name] // amount for name, amount in self.amounts_on(node).items() if amount), default=1)
        if not copies or not self._volumes <= node.host_volumes.keys():
            return 0
        if any(static_filter_reasons(node, self._ask, with_values=False)):
            return 0
        return 1 if self._is_spread else copies


def _gpus_of(task: Task) -> int:
    """In thousandths. A share by memory has no size before its GPU is known."""
    if task.orch is not None and task.orch.gpu_memory:
        return 1
    return round(gpus_of(task) * WHOLE)


def _in_quota(state: Snapshot, need: _Need, by_node: Held) -> str:
    quota = namespace_quota(state, need.namespace)
    if quota is None or quota.borrow:
        return ""
    held = sum(by_node.values(), Counter[str]())
    for name in _DIMENSIONS:
        limit = quota.limit.get(name)
        if limit is None or not held[name]:
            continue
        least = need.least_of(name, state) * need.members
        if least and least <= limit < least + held[name]:
            return (
                f"the job needs {_shown(name, least)}, and the parent holds {_shown(name, held[name])} of the "
                f'{_shown(name, limit)} of quota "{quota.name}"'
            )
    return ""


def _on_nodes(state: Snapshot, need: _Need, by_node: Held) -> str:
    """A job that the nodes could not take even without its parents has another problem."""
    nothing = Counter[str]()
    occupied = [node for node_id in by_node if (node := state.node(node_id)) is not None]
    taken = {node.id: need.copies_on(node, nothing) - need.copies_on(node, by_node[node.id]) for node in occupied}
    if not any(taken.values()):
        return ""
    room = 0
    for node in state.nodes():
        room += need.copies_on(node, by_node.get(node.id, nothing))
        if room >= need.members or NODE_GROUP_ATTRIBUTE in node.attributes:
            return ""
    if room + sum(taken.values()) < need.members:
        return ""
    node = next(node for node in occupied if taken[node.id])
    amounts, held, capacity = need.amounts_on(node), by_node[node.id], _capacity_of(node)
    wanted = need.copies_on(node, held) + 1
    name = next(name for name in _DIMENSIONS if amounts[name] and amounts[name] * wanted + held[name] > capacity[name])
    return (
        f"the job needs {_shown(name, amounts[name])} on a node, the parent holds {_shown(name, held[name])} of its "
        f"node's {_shown(name, capacity[name])}, and no other node can take the job"
    )


def _capacity_of(node: Node) -> Counter[str]:
    """With what Ray's own work holds, since that work ends."""
    capacity, ray = capacity_of(node), node.reserved_resources.ray
    gpus = sum(len(group.instances) for group in node.node_resources.devices if group.type == "gpu")
    return Counter(
        {
            GPUS: WHOLE * gpus,
            MEMORY: capacity.memory + (ray.memory_mb if ray else 0),
            CORES: len(capacity.cores),
            CPU: capacity.cpu + (ray.cpu if ray else 0),
            DISK: capacity.disk,
        }
    )


def _shown(dimension: str, amount: int) -> str:
    if dimension == GPUS:
        return f"{amount / WHOLE:g} GPU{'' if amount == WHOLE else 's'}"
    if dimension == CORES:
        return f"{amount} {plural(amount, 'core')}"
    return f"{amount} {_UNITS[dimension]}"
