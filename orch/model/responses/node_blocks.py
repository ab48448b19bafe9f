"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import Any, TypedDict

from orch.model.responses.shared import (
    NodeCpuResources,
    NodeDiskResources,
    NodeMemoryResources,
)


class NodeNetworkAddress(TypedDict, total=False):
    """An address of a host network; `alias` is the name that a port's `host_network` refers to."""

    Family: str
    Alias: str
    Address: str
    ReservedPorts: str
    Gateway: str


class NodeNetwork(TypedDict, total=False):
    """A network interface of the node with its addresses."""

    Mode: str
    Device: str
    MacAddress: str
    Speed: int
    Addresses: list[NodeNetworkAddress] | None


class DeviceInstance(TypedDict, total=False):
    """One device of a group."""

    ID: str
    Healthy: bool
    HealthDescription: str
    Locality: dict[str, Any] | None


class DeviceAttribute(TypedDict, total=False):
    """A typed value that a device reports. Exactly one value field is set; `unit` is, for example, `GiB`."""

    Int: int | None
    Float: float | str | None
    String: str | None
    Bool: bool | None
    Unit: str


class DeviceGroup(TypedDict, total=False):
    """Devices of one vendor, type and name on a node."""

    Vendor: str
    Type: str
    Name: str
    Instances: list[DeviceInstance] | None
    Attributes: dict[str, DeviceAttribute] | None


class Core(TypedDict, total=False):
    """One CPU core: its NUMA node, speed in MHz, and whether it may be used."""

    ID: int
    SocketID: int
    NodeID: int
    Grade: str
    MHz: int
    BaseSpeed: int
    MaxSpeed: int
    GuessSpeed: int
    Disable: bool


class CPUTopology(TypedDict, total=False):
    """A node's cores, for when they differ, some are disabled, or their total compute is overridden."""

    NodeIDs: list[int] | None
    Distances: list[list[int] | None] | None
    Cores: list[Core] | None
    BusAssociativity: dict[str, int] | None
    OverrideTotalCompute: int
    OverrideWitholding: int


class Processors(TypedDict, total=False):
    """CPU topology of a node."""

    Topology: CPUTopology | None


class ReservedNetworks(TypedDict, total=False):
    """Ports that tasks may not use, as a string such as `22,8000-8080`."""

    ReservedHostPorts: str


class RayUsage(TypedDict, total=False):
    """What Ray's own tasks and actors hold on a node: CPU in MHz, memory in MiB, and devices."""

    CPU: int
    MemoryMB: int
    DeviceIDs: list[str] | None
    DeclinedAllocs: list[str] | None


class NodeReserved(TypedDict, total=False):
    """The resources of a node that allocations cannot use."""

    Cpu: NodeCpuResources
    Memory: NodeMemoryResources
    Disk: NodeDiskResources
    Networks: ReservedNetworks
    Ray: RayUsage | None


class CSIControllerInfo(TypedDict, total=False):
    """The capabilities of a CSI controller plugin."""

    SupportsCreateDelete: bool
    SupportsAttachDetach: bool
    SupportsListVolumes: bool
    SupportsGetCapacity: bool
    SupportsCreateDeleteSnapshot: bool
    SupportsListSnapshots: bool
    SupportsClone: bool
    SupportsReadOnlyAttach: bool
    SupportsExpand: bool
    SupportsListVolumesAttachedNodes: bool
    SupportsCondition: bool
    SupportsGet: bool


class Topology(TypedDict, total=False):
    """The topology segments, such as a zone, from which a CSI volume is accessible."""

    Segments: dict[str, str] | None


class CSINodeInfo(TypedDict, total=False):
    """The node information that a CSI node plugin reports."""

    ID: str
    MaxVolumes: int
    AccessibleTopology: Topology | None
    RequiresNodeStageVolume: bool
    SupportsStats: bool
    SupportsExpand: bool
    SupportsCondition: bool


class CSIInfo(TypedDict, total=False):
    """Health of a CSI plugin on a node."""

    PluginID: str
    AllocID: str
    Healthy: bool
    HealthDescription: str
    UpdateTime: str
    Provider: str
    ProviderVersion: str
    RequiresControllerPlugin: bool
    RequiresTopologies: bool
    ControllerInfo: CSIControllerInfo | None
    NodeInfo: CSINodeInfo | None


class HostNetwork(TypedDict, total=False):
    """A named host network, from a `host_network` block in the agent's configuration."""

    Name: str
    CIDR: str
    Interface: str
    ReservedPorts: str


class DrainMetadata(TypedDict, total=False):
    """A node's most recent drain. The status is draining, complete or canceled."""

    StartedAt: str
    UpdatedAt: str
    Status: str
    AccessorID: str
    Meta: dict[str, str] | None


class NodeFault(TypedDict, total=False):
    """The cause of a quarantine: of the card `device_id`, or else of the host."""

    Source: str
    Message: str
    DeviceID: str
    Evicts: bool
    Exempt: bool
    Time: str


class PoolSchedulerConfig(TypedDict, total=False):
    """Scheduler settings that a node pool overrides."""

    SchedulerAlgorithm: str
    MemoryOversubscriptionEnabled: bool | None
