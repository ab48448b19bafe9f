"""Says with numbers why no ready node could hold a job, even if the nodes were empty."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

import numpy as np

from orch.core.scheduling.ask import Ask
from orch.core.scheduling.assignment.cards import ModelRequest
from orch.core.scheduling.assignment.devices import matches
from orch.core.scheduling.assignment.shares import ShareRequest
from orch.core.scheduling.feasibility.feasible import ready_nodes
from orch.core.scheduling.views.view import ClusterView
from orch.model.jobs.job import Job, TaskGroup
from orch.model.jobs.resources import RequestedDevice
from orch.model.nodes.fit import capacity_of
from orch.model.nodes.node import Node
from orch.model.runs.kinds import has_result
from orch.model.util.sizes import describe_mib, plural


class Size(NamedTuple):
    """A node, and how many ready nodes have its resources."""

    node: Node
    number: int = 1


class _Need(NamedTuple):
    """One resource of one allocation. `capacity` is what an empty node offers."""

    amount: int
    capacity: Callable[[Node], int]
    noun: str
    show: Callable[[int], str] = str
    model: str = ""

    def __str__(self) -> str:
        return f"{self.show(self.amount)} {self.noun}"


def node_sizes(view: ClusterView, job: Job) -> Sequence[Size]:
    """The ready nodes of the job's pool and datacenters."""

    def sizes() -> list[Size]:
        rows = np.flatnonzero(ready_nodes(view, job).rows)
        traits = np.vstack((view.kind_of[rows], view.capacity[:, rows]))
        _, first, numbers = np.unique(traits, axis=1, return_index=True, return_counts=True)
        nodes = (view.nodes[row] for row in rows[first].tolist())
        return [Size(node, number) for node, number in zip(nodes, numbers.tolist(), strict=True) if node is not None]

    return view.while_nodes_stay(("sizes", job.node_pool, job.datacenters), sizes)


def shortage(job: Job, groups: Iterable[TaskGroup], sizes: Sequence[Size]) -> str:
    """For example `needs 64 GPUs; the largest node has 8`. Empty if the sizes of the nodes do not explain the wait."""
    if not sizes:
        is_anywhere = not job.datacenters or "*" in job.datacenters
        where = "" if is_anywhere else f" and {plural(len(job.datacenters), 'datacenter')} {', '.join(job.datacenters)}"
        return f'needs a node; none is ready in node pool "{job.node_pool}"{where}'
    for group in groups:
        if text := _shortage_of_group(job, group, sizes):
            return text if len(job.task_groups) == 1 else f'group "{group.name}" {text}'
    return ""


def _shortage_of_group(job: Job, group: TaskGroup, sizes: Sequence[Size]) -> str:
    needs = list(_needs(Ask(job, group)))
    nodes = [size.node for size in sizes]
    unmet = [need for need in needs if all(need.capacity(node) < need.amount for node in nodes)]
    if unmet:
        return ", and ".join(f"needs {need}; {_largest(need, nodes)}" for need in unmet)
    suitable = sum(size.number for size in sizes if all(need.capacity(size.node) >= need.amount for need in needs))
    wanted = ", ".join(map(str, needs))
    if not suitable:
        return f"needs {wanted} on one node; no node has all of these"
    has_node_for_each_member = job.is_gang and has_result(job)
    if not has_node_for_each_member or suitable >= group.count:
        return ""
    if suitable == sum(size.number for size in sizes):
        return f"needs {group.count} nodes; the cluster has {suitable}"
    return f"needs {group.count} nodes; the number of nodes with {wanted} is {suitable}"


def _largest(need: _Need, nodes: Sequence[Node]) -> str:
    if most := max(map(need.capacity, nodes)):
        return f"the largest node has {need.show(most)}"
    models = sorted({group.name for node in nodes for group in node.node_resources.devices if group.type == "gpu"})
    return f"the nodes have only {', '.join(models)}" if need.model and models else "no node has any"


def _needs(ask: Ask) -> Iterator[_Need]:
    # Whether a share fits depends on a card's memory, which the placement failures name.
    yield from (_device_need(request) for request in ask.devices if not isinstance(request, ShareRequest))
    follows_devices = {name for task in ask.group.tasks if task.orch for name in task.orch.host_share}
    if ask.cores:
        yield _Need(ask.cores, lambda node: len(capacity_of(node).cores), plural(ask.cores, "CPU"))
    elif "cpu" not in follows_devices:
        yield _Need(ask.usage.cpu, lambda node: capacity_of(node).cpu, "of CPU", "{} MHz".format)
    if "memory" not in follows_devices:
        yield _Need(ask.usage.memory, lambda node: capacity_of(node).memory, "of memory", describe_mib)
    yield _Need(ask.usage.disk, lambda node: capacity_of(node).disk, "of disk", describe_mib)


def _device_need(request: RequestedDevice) -> _Need:
    def capacity(node: Node) -> int:
        groups = (group for group in node.node_resources.devices if matches(group, request))
        return sum(instance.healthy for group in groups for instance in group.instances)

    _, kind, model = [*request.name.split("/", 2), ""][:3] if "/" in request.name else ("", request.name, "")
    if isinstance(request, ModelRequest):
        model = request.gpu_model or model
    words = ("matching" if request.constraints else "", model, "RDMA adapter" if kind == "rdma" else kind.upper())
    noun = plural(request.count, " ".join(filter(None, words)))
    return _Need(request.count, capacity, noun, model=model if kind == "gpu" else "")
