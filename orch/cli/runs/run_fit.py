"""Says with numbers why no node can hold a run, once the scheduler has found that none can. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

GIB: Final = 1024
Document = Mapping[str, Any]


class Need(NamedTuple):
    """One resource of each node of a run. `capacity` is what an empty node offers."""

    amount: int
    capacity: Callable[[Document], int]
    noun: str
    show: Callable[[int], str] = str

    def __str__(self) -> str:
        return f"{self.show(self.amount)} {self.noun}"


def shortage(job: Document, nodes: Sequence[Document]) -> str:
    """For example `needs 64 GPUs; the largest node has 8`. Empty if the sizes of the nodes do not explain the wait."""
    pool = job.get("NodePool") or "default"
    ready = [node for node in nodes if node["Status"] == "ready" and node["SchedulingEligibility"] == "eligible"]
    nodes = [node for node in ready if pool in ("all", node["NodePool"])]
    if not nodes:
        return f'needs a node; none is ready in node pool "{pool}"'
    group = job["TaskGroups"][0]
    needs = list(_needs(group))
    lacks = [
        f"needs {need}; {_largest(need, nodes)}"
        for need in needs
        if all(need.capacity(one) < need.amount for one in nodes)
    ]
    if lacks:
        return ", and ".join(lacks)
    count = sum(all(need.capacity(node) >= need.amount for need in needs) for node in nodes)
    sizes = ", ".join(map(str, needs))
    if not count:
        return f"needs {sizes} on one node; no node has all of these"
    if (job.get("Orch") or {}).get("Gang") and count < group["Count"]:
        suitable = "the cluster has" if count == len(nodes) else f"the number of nodes with {sizes} is"
        return f"needs {group['Count']} nodes; {suitable} {count}"
    return ""


def _largest(need: Need, nodes: Sequence[Document]) -> str:
    if most := max(map(need.capacity, nodes)):
        return f"the largest node has {need.show(most)}"
    models = sorted({group["Name"] for node in nodes for group in _devices(node, "gpu")}) if "GPU" in need.noun else []
    return f"the nodes have only {', '.join(models)}" if models else "no node has any"


def _needs(group: Document) -> Iterator[Need]:
    task = group["Tasks"][0]
    resources, options = task["Resources"], task.get("Orch") or {}
    for device in resources.get("Devices") or ():
        yield _device_need(device, options.get("GPUModel") or "")
    follows_devices = options.get("HostShare") or ()
    if cores := resources.get("Cores"):
        yield Need(cores, _cores, plural(cores, "CPU"))
    elif "cpu" not in follows_devices:
        yield Need(resources["CPU"], _usable("Cpu", "CpuShares"), "of CPU", "{} MHz".format)
    if "memory" not in follows_devices:
        yield Need(resources["MemoryMB"], _usable("Memory", "MemoryMB"), "of memory", size)
    yield Need(group["EphemeralDisk"]["SizeMB"], _usable("Disk", "DiskMB"), "of disk", size)


def _device_need(device: Document, model: str) -> Need:
    kind = device["Name"].split("/")[:2][-1]
    wanted = _words(model) if kind == "gpu" else set()

    def capacity(node: Document) -> int:
        groups = [group for group in _devices(node, kind) if wanted <= _words(_description(group))]
        if device["Count"] > 1 and "mig" not in wanted:  # as in the scheduler, several GPUs are whole cards
            groups = [group for group in groups if "mig" not in _words(group["Name"])]
        return sum(bool(one.get("Healthy")) for group in groups for one in group.get("Instances") or ())

    noun = "RDMA adapter" if kind == "rdma" else f"{model} GPU" if wanted else kind.upper()
    return Need(device["Count"], capacity, plural(device["Count"], noun))


def _devices(node: Document, kind: str) -> list[Document]:
    return [group for group in node["NodeResources"]["Devices"] or () if group["Type"] == kind]


def _description(group: Document) -> str:
    product = (group.get("Attributes") or {}).get("product") or {}
    return f"{group['Vendor']} {group['Name']} {product.get('String') or ''}"


def _words(text: str) -> set[str]:
    return set(re.findall(r"[^\W_]+", text.lower()))


def _cores(node: Document) -> int:
    reserved = node["ReservedResources"]["Cpu"].get("ReservedCpuCores") or ()
    return len(set(node["NodeResources"]["Cpu"]["ReservableCpuCores"] or ()).difference(reserved))


def _usable(resource: str, field: str) -> Callable[[Document], int]:
    return lambda node: node["NodeResources"][resource][field] - node["ReservedResources"][resource][field]


def plural(count: int, noun: str) -> str:
    return noun if count == 1 else f"{noun}s"


def size(mib: int) -> str:
    return f"{round(mib / GIB, 1):g} GiB" if mib >= GIB else f"{mib} MiB"
