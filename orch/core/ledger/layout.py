"""What a host advertises to Ray, divided into the units that placement groups reserve."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil
from typing import Final, NamedTuple

from orch.model.nodes.device_limits import is_named
from orch.model.nodes.node import DeviceGroup, DeviceInstance, Node

CPU: Final = "CPU"
MEMORY: Final = "memory"
ANCHOR: Final = "anchor"
"""A nearly empty group that keeps the autoscaler from removing a host whose tasks run without an agent."""
MIB: Final = 1024 * 1024
DEFAULT_CORE_MHZ: Final = 2500
"""The speed of a core while the cluster has no node."""
MAX_BLOCKS: Final = 16
ACCELERATORS: Final = {"GPU": (("nvidia", "gpu"), ("amd", "gpu"), ("intel", "gpu")), "TPU": (("google", "tpu"),)}
"""The device types that a Ray resource can mean. Ray uses one vendor for each resource."""


class Slot(NamedTuple):
    """The identity of a placement group on its host."""

    resource: str
    number: int


class Card(NamedTuple):
    """An accelerator under Ray's resource name and Ray's ID for it."""

    resource: str
    id: str


@dataclass(frozen=True, slots=True)
class Pool:
    """CPU in cores, or memory in MiB.

    Allocations may use `usable` in total. The first `private` of it needs no reservation, because Ray does not
    advertise it. `blocks` are the sizes of the smallest groups, which add up to what Ray advertises.
    """

    usable: float
    private: float
    blocks: tuple[int, ...]

    def need(self, used: float) -> float:
        """How much must be reserved in Ray when allocations use this much."""
        return min(max(round(used - self.private, 6), 0), sum(self.blocks))

    def sizes(self) -> dict[int, int]:
        """The size of each group by its slot number: the blocks, then large groups that each take half of the rest."""
        sizes, rest, number = dict(enumerate(self.blocks)), len(self.blocks), MAX_BLOCKS
        while (count := rest // 2) > 1:
            sizes[number] = count * self.blocks[0]
            rest, number = rest - count, number + 1
        return sizes


@dataclass(frozen=True, slots=True)
class Layout:
    """A host's Ray resources, divided into the units that placement groups reserve.

    `devices` maps every known device ID to the card that covers it, or to None if Ray does not advertise it.
    """

    core_mhz: float
    pools: Mapping[str, Pool]
    cards: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    devices: Mapping[str, Card | None] = field(default_factory=dict)
    needs_anchor: bool = False

    def slots(self) -> dict[Slot, int]:
        """Every group that this host can have, with its size. An accelerator's last slot is for all cards together."""
        sizes = {name: pool.sizes() for name, pool in self.pools.items()} | {ANCHOR: {0: 1}}
        for name, ids in self.cards.items():
            sizes[name] = dict.fromkeys(range(len(ids)), 1) | {len(ids): len(ids)}
        return {Slot(name, number): size for name, table in sizes.items() for number, size in table.items()}


def layout_of(
    node: Node, totals: Mapping[str, float], visible: Mapping[str, Sequence[str]], *, needs_anchor: bool = False
) -> Layout:
    """`totals` are the Ray node's resources. `visible` are its accelerator IDs, where the raylet has a mask."""
    resources, reserved = node.node_resources, node.reserved_resources
    ray_cpu, ray_memory = int(totals.get(CPU, 0)), int(totals.get(MEMORY, 0)) // MIB
    core_mhz = core_speed(node, ray_cpu)
    cores = round(max(resources.cpu.cpu_shares, 1) / core_mhz, 6)
    memory, object_store = resources.memory.memory_mb, int(totals.get("object_store_memory", 0)) // MIB
    pools = {
        CPU: Pool(cores - reserved.cpu.cpu_shares / core_mhz, max(cores - ray_cpu, 0), _blocks(ray_cpu)),
        MEMORY: Pool(
            memory - reserved.memory.memory_mb, max(memory - ray_memory - object_store, 0), _blocks(ray_memory)
        ),
    }
    cards: dict[str, tuple[str, ...]] = {}
    devices: dict[str, Card | None] = {item.id: None for group in resources.devices for item in group.instances}
    for resource, kinds in ACCELERATORS.items():
        if count := int(totals.get(resource, 0)):
            cards[resource] = ids = tuple(visible.get(resource) or map(str, range(count)))[:count]
            for item in _instances(resources.devices, kinds):
                devices[item.id] = next((Card(resource, name) for name in ids if is_named(item, name)), None)
    return Layout(core_mhz, pools, cards, devices, needs_anchor)


def core_speed(node: Node, ray_cpu: int = 0) -> float:
    """The MHz that one of Ray's CPUs stands for.

    Under a CPU quota a node lists all cores of its host, but offers only the quota's MHz. The node then counts as the
    quota's cores, or as the `ray_cpu` CPUs that Ray advertises if those are more.
    """
    cpu, topology = node.node_resources.cpu, node.node_resources.processors.topology
    total, cores = max(cpu.cpu_shares, 1), float(max(cpu.total_cpu_cores, 1))
    if topology and topology.override_total_compute and topology.cores and topology.cores[0].base_speed:
        cores = min(cores, max(total / topology.cores[0].base_speed, ray_cpu))
    return total / cores


def _blocks(total: int) -> tuple[int, ...]:
    size = ceil(total / MAX_BLOCKS)
    return tuple(min(size, total - start) for start in range(0, total, size)) if total else ()


def _instances(groups: Sequence[DeviceGroup], kinds: Sequence[tuple[str, str]]) -> list[DeviceInstance]:
    """The devices of the first of these types that the host has."""
    for kind in kinds:
        if found := [item for group in groups if (group.vendor, group.type) == kind for item in group.instances]:
            return found
    return []
