"""The allocated share of CPU, memory and GPUs, for each node and for the cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from orch.cli.command import Call
from orch.cli.display.render import size
from orch.model import responses
from orch.model.errors import OrchError

BAR_WIDTH: Final = 24
ACCELERATORS: Final = ("gpu", "tpu")


class Amounts(NamedTuple):
    """MHz, MiB and a number of GPUs."""

    cpu: int = 0
    memory: int = 0
    gpus: int = 0


class NodeLoad(NamedTuple):
    """A ready node. `held` includes what Ray holds, and a shared GPU counts as a whole GPU."""

    id: str
    name: str
    allocations: int
    held: Amounts
    capacity: Amounts


def node_loads(nodes: Iterable[responses.NodeListStub]) -> list[NodeLoad]:
    """The ready nodes with what Ray holds, fullest first. The list must have been requested with `resources=true`."""
    loads = [_load(node) for node in nodes if node["Status"] == "ready"]
    return sorted(loads, key=_fullest_first)


def _fullest_first(load: NodeLoad) -> tuple[float, str]:
    return -max(map(share, load.held, load.capacity, strict=False)), load.name


def with_hidden_allocations(call: Call, loads: list[NodeLoad]) -> list[NodeLoad]:
    """The loads with the servers' sums of each node's allocations, which include those that the token may not read."""
    try:
        columns = call.client.get("/v1/ui/capacity").data["Columns"]
    except OrchError:
        return loads
    names = ("ID", "Allocations", "CPUReserved", "MemoryReserved", "GPUsReserved")
    sums = {node_id: rest for node_id, *rest in zip(*(columns[name] for name in names), strict=True)}

    def completed(load: NodeLoad) -> NodeLoad:
        count, *held = sums.get(load.id, (0,))
        return load._replace(allocations=count, held=Amounts(*held)) if count > load.allocations else load

    return sorted(map(completed, loads), key=_fullest_first)


def gpu_cells(call: Call) -> dict[str, str] | None:
    """By node ID, such as `8 x A100 (3 free)`. None under the name `nomad`, and without permission."""
    if call.program == "nomad":
        return None
    try:
        columns = call.client.get("/v1/ui/capacity").data["Columns"]
    except OrchError:
        return None
    rows = zip(
        columns["ID"], columns["Status"], columns["GPUModels"], columns["GPUs"], columns["GPUsReserved"], strict=True
    )
    return {
        node_id: f"{model} ({total - held} free)" if total and status == "ready" else str(model or 0)
        for node_id, status, model, total, held in rows
    }


def hidden_amounts(call: Call, node_id: str) -> list[list[int]]:
    """The CPU, memory and disk of each allocation on the node that the token may not read."""
    if call.program == "nomad":
        return []
    try:
        return list(call.client.get(f"/v1/ui/node/{node_id}").data.get("Hidden") or ())
    except OrchError:
        return []


def _load(node: responses.NodeListStub) -> NodeLoad:
    has, reserved = node["NodeResources"], node["ReservedResources"]
    ray = reserved.get("Ray") or {}
    groups = (group for group in has.get("Devices") or () if group["Type"] in ACCELERATORS)
    gpus = {one["ID"] for group in groups for one in group["Instances"] or ()}
    held = Amounts(ray.get("CPU", 0), ray.get("MemoryMB", 0), len(gpus.intersection(ray.get("DeviceIDs") or ())))
    capacity = Amounts(
        has["Cpu"]["CpuShares"] - reserved["Cpu"]["CpuShares"],
        has["Memory"]["MemoryMB"] - reserved["Memory"]["MemoryMB"],
        len(gpus),
    )
    return NodeLoad(node["ID"], node["Name"], 0, held, capacity)


def cpu_and_memory(usage: responses.ResourceUsage) -> tuple[float, int]:
    """The MHz and the bytes that a task or an allocation uses; 0 for what its driver does not measure."""
    cpu, memory = usage.get("CpuStats"), usage.get("MemoryStats")
    return cpu["TotalTicks"] if cpu else 0, memory["Usage"] or memory["RSS"] if memory else 0


def share(part: float, whole: float) -> float:
    """A fraction that is 0 when there is no whole."""
    return part / whole if whole > 0 else 0.0


def capacity_lines(call: Call, loads: list[NodeLoad]) -> list[str]:
    """A bar for each resource that the cluster has."""
    units: dict[str, Callable[[int], str]] = {
        "CPU": lambda mhz: f"{mhz / 1000:.1f} GHz",
        "Memory": lambda mib: size(mib << 20),
        "GPUs": str,
    }
    lines = []
    for at, (name, shown) in enumerate(units.items()):
        held, whole = sum(one.held[at] for one in loads), sum(one.capacity[at] for one in loads)
        if whole > 0:
            cells = min(round(held / whole * BAR_WIDTH), BAR_WIDTH)
            bar = call.colour("█" * cells, "33" if held / whole > 0.9 else "32") + "·" * (BAR_WIDTH - cells)
            lines.append(
                f"{call.bold(name.ljust(12))} {bar} {held / whole:4.0%}  {shown(held)} of {shown(whole)} allocated"
            )
    return lines
