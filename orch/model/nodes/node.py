"""A node: a machine that runs allocations, with its fingerprinted attributes, devices, drivers and drain state."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from orch.model.jobs.resources import AllocatedNetwork
from orch.model.record import Record
from orch.model.values import Json
from orch.model.volumes.volume import ClientHostVolume, CSIInfo

INITIALIZING: Final = "initializing"
READY: Final = "ready"
DOWN: Final = "down"
DISCONNECTED: Final = "disconnected"

ELIGIBLE: Final = "eligible"
INELIGIBLE: Final = "ineligible"

STATE_UNKNOWN: Final = "state unknown: "
"""Prefix of the health description of a device that cannot be queried."""
UNIDENTIFIED: Final = "unidentified-"
"""Prefix of the ID of a device whose real ID cannot be read."""
NVLINK_DOMAIN: Final = "nvlink_domain"
"""A device attribute that names the GPUs of several hosts that NVLink joins. The node has it as `gpu.nvlink_domain`."""

MIN_DYNAMIC_PORT: Final = 20000
MAX_DYNAMIC_PORT: Final = 32000

DEFAULT_SPEED_MBITS: Final = 1000
"""Assumed for interfaces that do not report their speed."""
AGENT_ATTRIBUTE: Final = "unique.orch.agent"
"""Node attribute with the name of the node's agent actor."""
RAY_EXPIRY_ATTRIBUTE: Final = "unique.ray.certificate_expiry"
"""Node attribute with the Unix time at which a TLS certificate of the host's Ray expires."""
NODE_GROUP_ATTRIBUTE: Final = "unique.ray.node_group"
"""Node attribute with the host's group under `ray up` or KubeRay, whose autoscaler may add hosts."""
PARKED_ATTRIBUTE: Final = "unique.orch.parked"
"""Node attribute of an idle host whose agent has exited, so that Ray's autoscaler can remove the host."""


class NodeCPU(Record):
    """CPU of a node: total MHz, number of cores, and the cores that can be reserved."""

    cpu_shares: int = msgspec.field(default=0, name="CpuShares")
    total_cpu_cores: int = msgspec.field(default=0, name="TotalCpuCores")
    reservable_cpu_cores: tuple[int, ...] = msgspec.field(default=(), name="ReservableCpuCores")


class NodeMemory(Record, gc=False):
    """Memory of a node in MiB."""

    memory_mb: int = 0


class NodeDisk(Record, gc=False):
    """Disk for allocation directories in MiB."""

    disk_mb: int = 0


class DeviceInstance(Record):
    """One device of a group.

    `locality` may have `PciBusID`, `Index` (its number on the host; for a MIG instance, its card's number), `Parent`
    (the card of a MIG instance) and `NVLinks` (IDs of the peer devices).
    """

    id: str = ""
    healthy: bool = False
    health_description: str = ""
    locality: Json | None = None
    is_unreadable: bool = False
    """The device cannot be queried. It gets no new tasks, but keeps its tasks."""
    is_quarantined: bool = False
    """The device is unhealthy only because of its quarantine."""

    @property
    def has_failed(self) -> bool:
        """Whether the device is known to be broken, rather than impossible to query."""
        return not self.healthy and not self.is_unreadable


class DeviceAttribute(Record, gc=False):
    """A typed value that a device reports. Exactly one value field is set; `unit` is, for example, `GiB`."""

    int_: int | None = msgspec.field(default=None, name="Int")
    float_: float | str | None = msgspec.field(default=None, name="Float")
    string: str | None = None
    bool_: bool | None = msgspec.field(default=None, name="Bool")
    unit: str = ""


class DeviceGroup(Record):
    """Devices of one vendor, type and name on a node."""

    vendor: str = ""
    type: str = ""
    name: str = ""
    instances: tuple[DeviceInstance, ...] = ()
    attributes: Mapping[str, DeviceAttribute] = {}


class NodeNetworkAddress(Record, gc=False):
    """An address of a host network; `alias` is the name that a port's `host_network` refers to."""

    family: str = ""
    alias: str = ""
    address: str = ""
    reserved_ports: str = ""
    gateway: str = ""


class NodeNetwork(Record):
    """A network interface of the node with its addresses."""

    mode: str = ""
    device: str = ""
    mac_address: str = ""
    speed: int = 0
    addresses: tuple[NodeNetworkAddress, ...] = ()


class Core(Record, gc=False):
    """One CPU core: its NUMA node, speed in MHz, and whether it may be used."""

    id: int = 0
    socket_id: int = 0
    numa_node: int = msgspec.field(default=0, name="NodeID")
    grade: str = ""
    mhz: int = 0
    base_speed: int = 0
    max_speed: int = 0
    guess_speed: int = 0
    disable: bool = False


class CPUTopology(Record):
    """A node's cores, for when they differ, some are disabled, or their total compute is overridden."""

    node_ids: tuple[int, ...] = msgspec.field(default=(), name="NodeIDs")
    distances: tuple[tuple[int, ...], ...] = ()
    cores: tuple[Core, ...] = ()
    bus_associativity: Mapping[str, int] = {}
    """The NUMA node of each PCI address that has a NUMA affinity."""
    override_total_compute: int = 0
    override_witholding: int = 0


class Processors(Record):
    """CPU topology of a node."""

    topology: CPUTopology | None = None


class NodeResources(Record):
    """A node's total resources."""

    cpu: NodeCPU = msgspec.field(default=NodeCPU(), name="Cpu")
    memory: NodeMemory = NodeMemory()
    disk: NodeDisk = NodeDisk()
    networks: tuple[AllocatedNetwork, ...] = ()
    node_networks: tuple[NodeNetwork, ...] = ()
    devices: tuple[DeviceGroup, ...] = ()
    min_dynamic_port: int = 0
    max_dynamic_port: int = 0
    processors: Processors = Processors()


class ReservedNetworks(Record, gc=False):
    """Ports that tasks may not use, as a string such as `22,8000-8080`."""

    reserved_host_ports: str = ""


class RayUsage(Record):
    """What Ray's own tasks and actors hold on a node: CPU in MHz, memory in MiB, and devices.

    `declined_allocs` are pending allocations that cannot start because of it. The leader places them again.
    """

    cpu: int = msgspec.field(default=0, name="CPU")
    memory_mb: int = 0
    device_ids: tuple[str, ...] = ()
    declined_allocs: tuple[str, ...] = ()


class NodeReserved(Record):
    """The resources of a node that allocations cannot use."""

    cpu: NodeCPU = msgspec.field(default=NodeCPU(), name="Cpu")
    memory: NodeMemory = NodeMemory()
    disk: NodeDisk = NodeDisk()
    networks: ReservedNetworks = ReservedNetworks()
    ray: RayUsage | None = None


class DriverInfo(Record):
    """Whether a task driver is detected and healthy on the node."""

    attributes: Mapping[str, str] = {}
    detected: bool = False
    healthy: bool = False
    health_description: str = ""
    update_time: int = 0


class DrainStrategy(Record, gc=False):
    """How a node is drained. `deadline` in ns: negative is immediate, 0 is none; `force_deadline` is its time."""

    deadline: int = 0
    ignore_system_jobs: bool = False
    force_deadline: int = 0
    started_at: int = 0


class DrainMetadata(Record):
    """A node's most recent drain. The status is draining, complete or canceled."""

    started_at: int = 0
    updated_at: int = 0
    status: str = ""
    accessor_id: str = ""
    meta: Mapping[str, str] = {}


class NodeEvent(Record):
    """An event in a node's history."""

    message: str = ""
    subsystem: str = ""
    details: Mapping[str, str] = {}
    timestamp: int = 0
    create_index: int = 0
    sets_eligibility: bool = False


class NodeFault(Record):
    """The cause of a quarantine: of the card `device_id`, or else of the host.

    `evicts`: the allocations there move. `exempt`: the pool's limit on quarantines does not apply.
    """

    source: str = ""
    message: str = ""
    device_id: str = ""
    evicts: bool = False
    exempt: bool = False
    time: int = 0

    @property
    def key(self) -> tuple[str, str]:
        """What two reports of one fault have in common."""
        return self.source, self.device_id

    @property
    def cause(self) -> str:
        """The fault in one line."""
        return f"{self.source}: {self.message}"


class HostNetwork(Record, gc=False):
    """A named host network, from a `host_network` block in the agent's configuration."""

    name: str = ""
    cidr: str = ""
    interface: str = ""
    reserved_ports: str = ""


class Node(Record):
    """The servers' record of a machine that runs allocations."""

    id: str = ""
    secret_id: str = ""
    datacenter: str = ""
    name: str = ""
    cgroup_parent: str = ""
    http_addr: str = msgspec.field(default="", name="HTTPAddr")
    tls_enabled: bool = False
    attributes: Mapping[str, str] = {}
    node_resources: NodeResources = NodeResources()
    reserved_resources: NodeReserved = NodeReserved()
    node_max_allocs: int = 0
    links: Mapping[str, str] = {}
    meta: Mapping[str, str] = {}
    node_class: str = ""
    node_pool: str = ""
    computed_class: str = ""
    drain_strategy: DrainStrategy | None = None
    scheduling_eligibility: str = ""
    status: str = ""
    status_description: str = ""
    status_updated_at: int = 0
    events: tuple[NodeEvent, ...] = ()
    drivers: Mapping[str, DriverInfo] = {}
    csi_controller_plugins: Mapping[str, CSIInfo] = msgspec.field(default={}, name="CSIControllerPlugins")
    csi_node_plugins: Mapping[str, CSIInfo] = msgspec.field(default={}, name="CSINodePlugins")
    host_volumes: Mapping[str, ClientHostVolume] = {}
    host_networks: Mapping[str, HostNetwork] = {}
    last_drain: DrainMetadata | None = None
    last_missed_heartbeat_index: int = 0
    last_alloc_update_index: int = 0
    create_index: int = 0
    modify_index: int = 0
    identity_signing_key_id: str = ""
    quarantine: tuple[NodeFault, ...] = ()
    """In the state, the quarantines in force. In a registration, the faults that the node has newly found."""
    failing_checks: Mapping[str, str] = {}
    """The messages of the health checks that fail now, by name."""
    is_restored: bool = False
    """The node was ready in a restored snapshot, and is initializing until its first heartbeat."""

    @property
    def is_quarantined(self) -> bool:
        """Whether the whole host is quarantined, and not only some of its cards."""
        return any(not fault.device_id for fault in self.quarantine)

    @property
    def ray_devices(self) -> tuple[str, ...]:
        """The IDs of the devices that Ray's own tasks and actors hold."""
        ray = self.reserved_resources.ray
        return ray.device_ids if ray is not None else ()

    @property
    def is_ready(self) -> bool:
        """Whether the node accepts new allocations (R-180: ready, not draining, eligible)."""
        return self.status == READY and self.drain_strategy is None and self.scheduling_eligibility == ELIGIBLE


class PoolSchedulerConfig(Record):
    """Scheduler settings that a node pool overrides."""

    scheduler_algorithm: str = ""
    memory_oversubscription_enabled: bool | None = None


def is_unreachable(node: Node | None) -> bool:
    """Whether a node is down, disconnected or purged, so that its allocations may not be running."""
    return node is None or node.status in (DOWN, DISCONNECTED)


class NodePool(Record):
    """A named set of nodes that jobs can choose."""

    name: str = ""
    description: str = ""
    meta: Mapping[str, str] = {}
    node_identity_ttl: int = msgspec.field(default=0, name="NodeIdentityTTL")
    scheduler_configuration: PoolSchedulerConfig | None = None
    create_index: int = 0
    modify_index: int = 0
