"""Fingerprints the host: CPU, memory, disk, network and OS. No probe waits for anything outside the host.

CPU and memory are capped by the cgroup of this process, so a node in a container offers only the container's share.
"""

from __future__ import annotations

import hashlib
import os
import platform
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import psutil

from orch.common.interfaces import Host
from orch.common.platform import LINUX, host, processes
from orch.common.platform.own_cgroups import own_cgroups
from orch.devices.pci_kinds import read
from orch.model.jobs.resources import AllocatedNetwork
from orch.model.nodes.cpuset import parse_cores
from orch.model.nodes.node import (
    DEFAULT_SPEED_MBITS,
    Core,
    CPUTopology,
    NodeCPU,
    NodeNetwork,
    NodeNetworkAddress,
    Processors,
)
from orch.model.util.sizes import MIB as MIB

DEFAULT_MHZ: Final = 1000
HELD_CLASSES: Final = ("0x02", "0x03", "0x0b", "0x12")
"""PCI classes of devices that tasks can reserve: network, display, processor, accelerator."""
ARCHITECTURES: Final = {"x86_64": "amd64", "aarch64": "arm64", "i686": "386", "armv7l": "arm"}


def measure(
    data_dir: Path,
    *,
    interface: str = "",
    address: str = "",
    family: str = "ipv4",
    cpu_total_mhz: int = 0,
    root: Path = Path("/"),
) -> Host:
    """Fingerprint this host. `interface` and `address` select the network; "" means that of the default route."""
    cpu, processors, cpu_attributes = _cpus(root, cpu_total_mhz)
    memory = memory_limit(root)
    disk = psutil.disk_usage(str(data_dir))
    networks, node_networks, network_attributes = _networks(interface, address, family)
    attributes = {
        **_system(root),
        **cpu_attributes,
        **network_attributes,
        "memory.totalbytes": str(memory),
        "unique.storage.volume": _mount_of(data_dir),
        "unique.storage.bytestotal": str(disk.total),
        "unique.storage.bytesfree": str(disk.free),
    }
    return Host(attributes, cpu, processors, memory // MIB, disk.free // MIB, networks, node_networks)


def _system(root: Path) -> dict[str, str]:
    name, version = host.os_release()
    machine = platform.machine()
    machine_id = host.machine_id(root) or socket.gethostname()
    cgroups = (
        {"os.cgroups.version": "2" if (root / "sys/fs/cgroup/cgroup.controllers").exists() else "1"} if LINUX else {}
    )
    names = sorted(known for known in processes.SIGNALS if not known.startswith("SIGRT"))
    return {
        "cpu.arch": ARCHITECTURES.get(machine.lower(), machine.lower()),
        "kernel.name": platform.system().lower(),
        "kernel.version": platform.release(),
        "kernel.arch": machine,
        "os.name": name,
        "os.version": version,
        "os.signals": ",".join(names),
        **cgroups,
        "unique.hostname": socket.gethostname(),
        "unique.host_id": hashlib.sha256(machine_id.encode()).hexdigest()[:32],
        "nomad.version": "2.0.6",
        "nomad.service_discovery": "true",
    }


def _cpus(root: Path, total_mhz: int) -> tuple[NodeCPU, Processors, dict[str, str]]:
    cores = allowed_cores(root)
    reservable = cores if LINUX else ()  # reserving a core needs a cpuset
    speed = host.cpu_mhz(root) or DEFAULT_MHZ
    allowed = int(min([len(cores), *_cpu_quotas(root)]) * speed)
    total = total_mhz or allowed
    numa = _numa_nodes(root) if LINUX else {}
    topology = CPUTopology(
        node_ids=tuple(sorted(set(numa.values()))) or (0,),
        cores=tuple(Core(id=core, numa_node=numa.get(core, 0), base_speed=speed, disable=not LINUX) for core in cores),
        bus_associativity=_numa_nodes_of_devices(root) if len(set(numa.values())) > 1 else {},
        override_total_compute=total_mhz or (allowed if allowed < len(cores) * speed else 0),
    )
    attributes = {
        "cpu.numcores": str(len(cores)),
        "cpu.frequency": str(speed),
        "cpu.totalcompute": str(total),
        "cpu.usablecompute": str(total),
        "cpu.reservablecores": str(len(reservable)),
        "numa.node.count": str(len(topology.node_ids)),
    }
    if model := host.cpu_model(root):
        attributes["cpu.modelname"] = model
    cpu = NodeCPU(cpu_shares=total, total_cpu_cores=len(cores), reservable_cpu_cores=reservable)
    return cpu, Processors(topology=topology), attributes


def memory_limit(root: Path = Path("/")) -> int:
    """Bytes of memory that this process may use: physical memory, or a lower limit of its cgroup or an ancestor."""
    names = ("memory.max", "memory.limit_in_bytes")
    limits = (read(cgroup / name) for cgroup in own_cgroups(root, "memory") for name in names)
    return min([psutil.virtual_memory().total, *(int(limit) for limit in limits if limit.isdecimal())])


def _cpu_quotas(root: Path) -> Iterator[float]:
    """The CPU bandwidth limits of this process's cgroup and its ancestors, in cores."""
    for cgroup in own_cgroups(root, "cpu"):
        v1 = f"{read(cgroup / 'cpu.cfs_quota_us')} {read(cgroup / 'cpu.cfs_period_us')}"
        quota, _, period = (read(cgroup / "cpu.max") or v1).partition(" ")
        if quota.isdecimal() and period.isdecimal():
            yield int(quota) / int(period)


def allowed_cores(root: Path) -> tuple[int, ...]:
    """The cores of this process's cpuset, whatever its affinity mask."""
    for cgroup in own_cgroups(root, "cpuset"):
        if cores := parse_cores(read(cgroup / "cpuset.cpus.effective") or read(cgroup / "cpuset.effective_cpus")):
            return tuple(sorted(cores))
    return tuple(range(os.cpu_count() or 1))


def _numa_nodes(root: Path) -> dict[int, int]:
    """NUMA node of each core."""
    found = {}
    for directory in sorted((root / "sys/devices/system/node").glob("node[0-9]*")):
        for core in parse_cores(read(directory / "cpulist")):
            found[core] = int(directory.name.removeprefix("node"))
    return found


def _numa_nodes_of_devices(root: Path) -> dict[str, int]:
    """The NUMA node of each PCI device that can be assigned to tasks."""
    found = {}
    for directory in sorted((root / "sys/bus/pci/devices").glob("*")):
        node = read(directory / "numa_node")
        if node.isdecimal() and read(directory / "class").startswith(HELD_CLASSES):
            found[directory.name] = int(node)
    return found


def _networks(
    interface: str, address: str, preferred: str = "ipv4"
) -> tuple[tuple[AllocatedNetwork, ...], tuple[NodeNetwork, ...], dict[str, str]]:
    name = interface or host.default_interface()
    found = []
    for entry in psutil.net_if_addrs().get(name, ()):
        if entry.family in (socket.AF_INET, socket.AF_INET6) and not entry.address.startswith("fe80:"):
            family = "ipv4" if entry.family == socket.AF_INET else "ipv6"
            found.append(NodeNetworkAddress(family=family, alias="default", address=entry.address.partition("%")[0]))
    found.sort(key=lambda one: one.family != preferred)
    if address:
        found = [NodeNetworkAddress(family="ipv6" if ":" in address else "ipv4", alias="default", address=address)]
    if not found:
        return (), (), {}
    statistics = psutil.net_if_stats().get(name)
    speed = (statistics.speed if statistics else 0) or DEFAULT_SPEED_MBITS
    first = found[0].address
    length = 128 if ":" in first else 32
    network = AllocatedNetwork(mode="host", device=name, cidr=f"{first}/{length}", ip=first, mbits=speed)
    node_network = NodeNetwork(mode="host", device=name, speed=speed, addresses=tuple(found))
    return (network,), (node_network,), {"unique.network.ip-address": first}


def _mount_of(path: Path) -> str:
    """The device that holds a directory."""
    place = path.resolve()
    while not os.path.ismount(place):
        place = place.parent
    return next((part.device for part in psutil.disk_partitions(all=True) if part.mountpoint == str(place)), str(place))
