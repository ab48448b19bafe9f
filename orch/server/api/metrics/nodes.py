"""The metrics of a node and its tasks, from the state store and the response of the node's agent."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Final

from orch.common.telemetry import Measure
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import PENDING, RUNNING, Allocation
from orch.model.nodes.fit import capacity_of
from orch.model.nodes.node import PARKED_ATTRIBUTE, Node
from orch.node.host.task_counters import EVENTS

DEVICE_METRICS: Final = {
    "utilization": ("GPU utilization", "Numerator", 1),
    "memory.used": ("Memory state", "Numerator", 1 << 20),
    "memory.total": ("Memory state", "Denominator", 1 << 20),
    "temperature": ("Temperature", "Numerator", 1),
    "power": ("Power usage", "Numerator", 1),
}
"""The device statistic behind each metric: its name, the part of its value, and the factor to the metric's unit."""


def node_measures(state: Snapshot, node: Node, measured: Mapping[str, Any] | None) -> Iterator[Measure]:
    """All series of one node. `measured` is the response of its agent, or None if the agent did not respond."""
    if measured is None and PARKED_ATTRIBUTE in node.attributes:  # the agent has exited on purpose
        return
    yield Measure("nomad.orch.node.responding", int(measured is not None), {"host": node.name, "node_id": node.id})
    if measured is None:
        return
    labels = {
        "datacenter": node.datacenter,
        "host": node.name,
        "node_class": node.node_class or "none",
        "node_id": node.id,
        "node_pool": node.node_pool,
        "node_scheduling_eligibility": node.scheduling_eligibility,
        "node_status": node.status,
    }
    allocs = state.allocs_by_node(node.id)
    waiting = [(f"allocations.{name}", measured[name]) for name in ("blocked", "migrating") if name in measured]
    for name, value in (*_shares(node, allocs), *_counts(allocs), *waiting, ("uptime", measured["host"]["Uptime"])):
        yield Measure(f"nomad.client.{name}", value, labels)
    for loop, count in measured.get("faults", {}).items():
        yield Measure("nomad.orch.node.faults", count, {"host": node.name, "node_id": node.id, "loop": loop}, "counter")
    for network in node.node_resources.networks:
        yield Measure("nomad.client.unallocated.network", network.mbits, {**labels, "device": network.device})
    yield from _host(node, measured["host"], labels)
    yield from _devices(measured["host"]["DeviceStats"], {alloc.id: alloc for alloc in allocs}, labels)
    for alloc in allocs:
        if alloc.id in measured["allocs"]:
            yield from _alloc(node, alloc, measured["allocs"][alloc.id])
    for (namespace, job, group, task), counts in measured.get("counters", ()):
        place = {"host": node.name, "node_id": node.id, "namespace": namespace, "job": job, "task_group": group}
        for event, count in zip(EVENTS, counts, strict=False):
            yield Measure(f"nomad.client.allocs.{event}", count, {**place, "task": task}, "counter")


def _shares(node: Node, allocs: tuple[Allocation, ...]) -> Iterator[tuple[str, float]]:
    """The allocated and the free resources."""
    held = [one.allocated_resources for one in allocs if not one.is_client_terminal and one.allocated_resources]
    tasks = [task for one in held for task in one.tasks.values()]
    cpu = sum(task.cpu.cpu_shares for task in tasks)
    memory = sum(task.memory.memory_mb for task in tasks)
    disk = sum(one.shared.disk_mb for one in held)
    yield from (("allocated.cpu", cpu), ("allocated.memory", memory), ("allocated.disk", disk))
    yield "allocated.max_memory", sum(max(task.memory.memory_max_mb, task.memory.memory_mb) for task in tasks)
    capacity = capacity_of(node)
    yield "unallocated.cpu", capacity.cpu - cpu
    yield "unallocated.memory", capacity.memory - memory
    yield "unallocated.disk", capacity.disk - disk
    taken = {name for task in tasks for device in task.devices for name in device.device_ids}
    gpus = [one for group in node.node_resources.devices if group.type == "gpu" for one in group.instances]
    yield "allocated.gpus", sum(one.id in taken for one in gpus)
    yield (
        "unallocated.gpus",
        sum(one.healthy and one.id not in taken and one.id not in node.ray_devices for one in gpus),
    )


def _counts(allocs: tuple[Allocation, ...]) -> Iterator[tuple[str, float]]:
    statuses = Counter("terminal" if one.is_client_terminal else one.client_status for one in allocs)
    states = Counter(state.state for one in allocs for state in one.task_states.values())
    for name in (RUNNING, PENDING, "terminal"):
        yield f"allocations.{name}", statuses[name]
    for name in (RUNNING, PENDING, "dead"):
        yield f"tasks.{name}", states[name]


def _host(node: Node, host: Mapping[str, Any], labels: Mapping[str, str]) -> Iterator[Measure]:
    for name in ("Total", "Available", "Used", "Free"):
        yield Measure(f"nomad.client.host.memory.{name.lower()}", host["Memory"][name], labels)
    cpu = node.node_resources.cpu
    mhz = cpu.cpu_shares / max(cpu.total_cpu_cores, 1)
    for core in host["CPU"]:
        place, busy = {**labels, "cpu": core["CPU"]}, core["TotalPercent"]
        values = {"total_percent": busy, "total": busy, "total_ticks": busy / 100 * mhz,
                  "user": core["User"], "system": core["System"], "idle": core["Idle"]}  # fmt: skip
        yield from (Measure(f"nomad.client.host.cpu.{name}", value, place) for name, value in values.items())
    for disk in host["DiskStats"] or [host["AllocDirStats"]]:
        place = {**labels, "disk": disk["Device"]}
        values = {"size": disk["Size"], "used": disk["Used"], "available": disk["Available"],
                  "used_percent": disk["UsedPercent"], "inodes_percent": disk["InodesUsedPercent"]}  # fmt: skip
        yield from (Measure(f"nomad.client.host.disk.{name}", value, place) for name, value in values.items())


def _devices(groups: Any, allocs: Mapping[str, Allocation], labels: Mapping[str, str]) -> Iterator[Measure]:
    for group in groups or ():
        for name, device in group["InstanceStats"].items():
            place = {**labels, "device": name, "model": f"{group['Vendor']}/{group['Type']}/{group['Name']}"}
            values = {"healthy": int(device["Healthy"]), "held_by_ray": int(device["HeldByRay"])}
            for metric, (key, part, scale) in DEVICE_METRICS.items():
                stat = device["Stats"]["Attributes"].get(key, {})
                if (value := stat.get(f"Int{part}Val", stat.get(f"Float{part}Val"))) is not None:
                    values[metric] = value * scale
            yield from (Measure(f"nomad.client.device.{metric}", value, place) for metric, value in values.items())
            for alloc in filter(None, map(allocs.get, dict.fromkeys(one["AllocID"] for one in device["Holders"]))):
                holder = {"alloc_id": alloc.id, "job": alloc.job_id, "namespace": alloc.namespace}
                yield Measure("nomad.client.device.allocated", 1, {**place, **holder})


def _alloc(node: Node, alloc: Allocation, measured: Mapping[str, Any]) -> Iterator[Measure]:
    held = alloc.allocated_resources
    for task, usage in measured["Tasks"].items():
        place = {"alloc_id": alloc.id, "host": node.name, "job": alloc.job_id, "namespace": alloc.namespace,
                 "task": task, "task_group": alloc.task_group}  # fmt: skip
        cpu, memory = usage["ResourceUsage"]["CpuStats"], usage["ResourceUsage"]["MemoryStats"]
        values = {
            "cpu.total_percent": cpu["Percent"],
            "cpu.total_ticks": cpu["TotalTicks"],
            "cpu.system": cpu["SystemMode"],
            "cpu.user": cpu["UserMode"],
            "cpu.throttled_time": cpu["ThrottledTime"],
            "cpu.throttled_periods": cpu["ThrottledPeriods"],
            "memory.rss": memory["RSS"],
            "memory.swap": memory["Swap"],
            "memory.cache": memory["Cache"],
            "memory.usage": memory["Usage"],
            "memory.max_usage": memory["MaxUsage"],
        }
        if held is not None and task in held.tasks:
            share = held.tasks[task]
            values |= {"cpu.allocated": share.cpu.cpu_shares, "memory.allocated": share.memory.memory_mb << 20}
        yield from (Measure(f"nomad.client.allocs.{name}", value, place) for name, value in values.items())
        yield Measure("nomad.client.allocs.cpu.total_ticks_count", cpu.get("TotalTicksCount", 0), place, "counter")
        restarts = alloc.task_states[task].restarts if task in alloc.task_states else 0
        yield Measure("nomad.client.allocs.running", restarts + 1, place, "counter")
