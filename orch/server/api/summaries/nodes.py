"""Capacity, reservations and GPU holders of each node.

Sums include the allocations of every namespace, because a node's free capacity does not depend on who asks. A holder
is named only if the caller may read its job.
"""

from __future__ import annotations

from collections import Counter
from itertools import islice
from statistics import median_low
from typing import Final, NamedTuple

from orch.core.state.rows.steps import Steps, batches
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.nodes.fit import amounts_of, capacity_of, device_memory, holders_by_device
from orch.model.nodes.node import DISCONNECTED, DOWN, ELIGIBLE, READY, DeviceGroup, Node
from orch.model.util.sizes import MHZ_PER_CPU
from orch.server.api.http.query import Query
from orch.server.api.summaries.paging import ListPage, natural, page_of

ACCELERATORS: Final = ("gpu", "tpu")
QUARANTINED: Final = "quarantined"
MAX_PROBLEMS: Final = 20
SAMPLED_NODES: Final = 25


class NodeLoad(NamedTuple):
    """A node's capacity, and what allocations and Ray have reserved of it. CPU is in MHz and memory in MiB."""

    id: str
    name: str
    status: str
    pool: str
    datacenter: str
    node_class: str
    gpu_models: str
    allocs: int
    cpu: int
    cpu_reserved: int
    memory: int
    memory_reserved: int
    gpus: int
    gpus_reserved: int
    gpus_unhealthy: int
    cores: float
    cores_reserved: float


COLUMNS: Final = (
    "ID", "Name", "Status", "NodePool", "Datacenter", "NodeClass", "GPUModels", "Allocations", "CPU", "CPUReserved",
    "Memory", "MemoryReserved", "GPUs", "GPUsReserved", "GPUsUnhealthy", "Cores", "CoresReserved",
)  # fmt: skip
"""The JSON names of the fields of `NodeLoad`."""

_loads: Final[dict[str, tuple[Node, int, NodeLoad]]] = {}
"""By node ID: the node record, the index of its allocations and the load."""


def _status(node: Node) -> str:
    if node.status != READY:
        return node.status
    if node.drain_strategy is not None:
        return "draining"
    if any(not fault.device_id for fault in node.quarantine):
        return QUARANTINED
    return READY if node.scheduling_eligibility == ELIGIBLE else "ineligible"


def occupants(state: Snapshot, node: Node) -> list[Allocation]:
    """The allocations of all namespaces that hold resources on the node."""
    return Snapshot.present_allocs(state, node.id)


def accelerators(node: Node) -> list[DeviceGroup]:
    """The node's GPUs and TPUs."""
    return [group for group in node.node_resources.devices if group.type in ACCELERATORS]


def core_speed(node: Node) -> float:
    """The MHz of one core."""
    cpu = node.node_resources.cpu
    return cpu.cpu_shares / cpu.total_cpu_cores if cpu.cpu_shares and cpu.total_cpu_cores else MHZ_PER_CPU


def usual_core_speed(state: Snapshot) -> float:
    """The MHz of one core on most nodes, by which the web UI shows a job's MHz as cores."""
    return median_low([core_speed(node) for node in islice(Snapshot.nodes(state), SAMPLED_NODES)] or [MHZ_PER_CPU])


def load_of(state: Snapshot, node: Node) -> NodeLoad:
    """The node's load, recomputed only after the node or its allocations have changed."""
    index, cached = state.node_allocs_index(node.id), _loads.get(node.id)
    if cached is not None and cached[0] is node and cached[1] == index:
        return cached[2]
    allocs, capacity, ray = occupants(state, node), capacity_of(node), node.reserved_resources.ray
    ray_cpu, ray_memory = (ray.cpu, ray.memory_mb) if ray else (0, 0)
    cpu, memory = ray_cpu, ray_memory
    for alloc in allocs:
        amounts = amounts_of(alloc.allocated_resources)
        cpu, memory = cpu + amounts[0], memory + amounts[1]
    cards = [card for group in accelerators(node) for card in group.instances]
    held = {*holders_by_device(allocs), *node.ray_devices} if cards else set()
    models = ", ".join(f"{len(group.instances)} x {group.name}" for group in accelerators(node))
    load = NodeLoad(
        node.id, node.name, _status(node), node.node_pool, node.datacenter, node.node_class, models, len(allocs),
        capacity.cpu + ray_cpu, cpu, capacity.memory + ray_memory, memory,
        len(cards), sum(card.id in held for card in cards), sum(not card.healthy for card in cards),
        (capacity.cpu + ray_cpu) / core_speed(node), cpu / core_speed(node),
    )  # fmt: skip
    if len(_loads) > 2 * len(Snapshot.rows(state, "nodes")):  # most entries are of garbage-collected nodes
        _loads.clear()
    _loads[node.id] = (node, index, load)
    return load


def _all_loads(state: Snapshot, search: str = "") -> Steps[list[NodeLoad]]:
    found: list[NodeLoad] = []
    for batch in batches(state.nodes()):
        found += [load_of(state, node) for node in batch]
        yield
    if not search:
        return found
    return [
        one for one in found if search in f"{one.name} {one.id} {one.pool} {one.datacenter} {one.node_class}".lower()
    ]


def node_row(load: NodeLoad) -> dict[str, object]:
    """A node's row in a list."""
    return dict(zip(COLUMNS, load, strict=True))


def node_detail(state: Snapshot, node: Node) -> dict[str, object]:
    """The node's row, with its GPUs and the number of system allocations, which a drain can leave running.

    `Hidden` has the CPU, memory and disk of each allocation that the caller may not read.
    """
    jobs = (Snapshot.job_of(state, alloc) for alloc in occupants(state, node))
    system = sum(job is not None and job.type == "system" for job in jobs)
    hidden = (alloc for alloc in occupants(state, node) if state.alloc(alloc.id) is None)
    return {
        **node_row(load_of(state, node)),
        "SystemAllocations": system,
        "Cards": _cards(state, node),
        "Hidden": [amounts_of(alloc.allocated_resources) for alloc in hidden],
    }


def node_page(state: Snapshot, query: Query) -> Steps[ListPage]:
    """A page of nodes; those that are not ready come first."""
    loads = yield from _all_loads(state, query.text("search").lower())
    return page_of(
        loads,
        query,
        status=lambda one: one.status,
        orders={
            "status": lambda one: (one.status == READY, one.status, natural(one.name)),
            "name": lambda one: natural(one.name),
            "pool": lambda one: (one.pool, natural(one.name)),
            "allocations": lambda one: -one.allocs,
            "cpu": lambda one: -one.cpu_reserved / max(one.cpu, 1),
            "memory": lambda one: -one.memory_reserved / max(one.memory, 1),
            "gpus": lambda one: (-one.gpus_reserved, -one.gpus),
        },
        show=node_row,
    )


def capacity(state: Snapshot, query: Query) -> Steps[dict[str, object]]:
    """Every node's load as columns, and the nodes that run the `job`, in each requested namespace that has the job."""
    loads = yield from _all_loads(state)
    loads.sort(key=lambda one: natural(one.name))
    columns = zip(*loads, strict=True) if loads else [()] * len(COLUMNS)
    job_id = query.text("job")
    names = [namespace.name for namespace in state.namespaces() if query.namespaces in (None, namespace.name)]
    having = sorted(name for name in names if state.job(name, job_id))
    allocs = [alloc for name in having for alloc in state.allocs_by_job(name, job_id)]
    return {
        "Columns": dict(zip(COLUMNS, columns, strict=True)),
        "JobNamespaces": having,
        "JobNodes": sorted({alloc.node_id for alloc in allocs if not alloc.is_terminal}),
    }


def node_overview(state: Snapshot) -> Steps[dict[str, object]]:
    """Counts of nodes by status, the capacity of those that are up, and the nodes that need attention."""
    loads = yield from _all_loads(state)
    up = [one for one in loads if one.status not in (DOWN, DISCONNECTED)]
    broken = [one for one in loads if one.status in (DOWN, DISCONNECTED, QUARANTINED) or one.gpus_unhealthy]
    first = COLUMNS.index("CPU")
    return {
        "Nodes": Counter(one.status for one in loads),
        "Capacity": {COLUMNS[at]: sum(float(one[at]) for one in up) for at in range(first, len(COLUMNS))},
        "BrokenNodes": [node_row(one) for one in broken[:MAX_PROBLEMS]],
        "BrokenNodeCount": len(broken),
    }


def _cards(state: Snapshot, node: Node) -> list[dict[str, object]]:
    holders = holders_by_device(occupants(state, node))

    def holder(alloc: Allocation, share: int) -> dict[str, str | int]:
        if state.alloc(alloc.id) is None:
            return {"MemoryMB": share}
        names = {"AllocID": alloc.id, "JobID": alloc.job_id, "Namespace": alloc.namespace}
        return {**names, "MemoryMB": share, "Since": alloc.create_time}

    return [
        {
            "ID": card.id,
            "Model": f"{group.vendor} {group.name}",
            "MemoryMB": device_memory(group),
            "Healthy": card.healthy,
            "HealthDescription": card.health_description,
            "HeldByRay": card.id in node.ray_devices,
            "Holders": [holder(*held) for held in holders.get(card.id, ())],
        }
        for group in accelerators(node)
        for card in group.instances
    ]


def gpu_page(state: Snapshot, query: Query) -> Steps[ListPage]:
    """A page of the nodes that have GPUs, with the holders of each card."""
    loads = [one for one in (yield from _all_loads(state, query.text("search").lower())) if one.gpus]
    nodes = {one.id: node for one in loads if (node := state.node(one.id)) is not None}
    return page_of(
        [one for one in loads if one.id in nodes],
        query,
        status=lambda one: one.status,
        orders={"name": lambda one: natural(one.name)},
        show=lambda one: {**node_row(one), "Cards": _cards(state, nodes[one.id])},
    )
