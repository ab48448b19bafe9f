"""The checker's own account of what fits where, from the scope and the job's documents."""

from __future__ import annotations

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import TaskGroup
from orch.model.nodes.node import Node
from tests.support.checker.scopes import JOB, NODE_GPUS
from tests.support.checker.world import CheckedCluster


def room(world: CheckedCluster, node: Node, group: TaskGroup, slot: int, leaving: Allocation | None = None) -> int:
    """How many copies of the group's slot fit on the node, once `leaving` has stopped."""
    scope = world.scope
    if not node.is_ready or any(constraint.operand == "=" for constraint in group.constraints):
        return 0
    if "volume" in scope.needs and f"shard[{slot}]" not in node.host_volumes:
        return 0
    live = [alloc for alloc in world.state.allocs() if not alloc.is_terminal and alloc is not leaving]
    here = [alloc for alloc in live if alloc.node_id == node.id]
    neighbours = [_group(world, alloc) for alloc in here]
    limits = [(node.node_resources.cpu.cpu_shares - sum(map(_cpu, neighbours))) // _cpu(group)]
    if "port" in scope.needs or "host" in scope.needs:
        limits.append(int(all(alloc.job_id != JOB for alloc in here)))
    if "gpu" in scope.needs:
        limits.append((NODE_GPUS - sum(map(_gpus, neighbours))) // _gpus(group))
    if scope.quota_cpu:
        limits.append((scope.quota_cpu - sum(_cpu(_group(world, alloc)) for alloc in live)) // _cpu(group))
    return max(0, min(limits))


def fits(world: CheckedCluster, group: TaskGroup, slot: int, leaving: Allocation | None = None) -> bool:
    return any(room(world, node, group, slot, leaving) for node in world.state.nodes())


def slot_of(alloc: Allocation) -> int:
    return int(alloc.name.partition("[")[2].removesuffix("]"))


def _group(world: CheckedCluster, alloc: Allocation) -> TaskGroup:
    return world.state.job_of(alloc).group(alloc.task_group)


def _cpu(group: TaskGroup) -> int:
    return group.tasks[0].resources.cpu


def _gpus(group: TaskGroup) -> int:
    return sum(device.count for device in group.tasks[0].resources.devices)
