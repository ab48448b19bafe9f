"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import NotRequired, TypedDict

from orch.model.responses import blocks
from orch.model.responses.shape import Sent
from orch.model.responses.shared import (
    NetworkResource,
    NodeCpuResources,
    NodeDiskResources,
    NodeMemoryResources,
)


class NodeResources(TypedDict):
    """A node's total resources."""

    Cpu: NodeCpuResources
    Memory: NodeMemoryResources
    Disk: NodeDiskResources
    Networks: list[NetworkResource] | None
    NodeNetworks: NotRequired["list[blocks.NodeNetwork] | None"]
    Devices: "list[blocks.DeviceGroup] | None"
    MinDynamicPort: int
    MaxDynamicPort: int
    Processors: NotRequired["blocks.Processors"]


class DrainStrategy(TypedDict):
    """How a node is drained. `deadline` in ns: negative is immediate, 0 is none; `force_deadline` is its time."""

    Deadline: int
    IgnoreSystemJobs: bool
    ForceDeadline: Sent[str]
    StartedAt: Sent[str]


class NodeEvent(TypedDict):
    """An event in a node's history."""

    Message: str
    Subsystem: str
    Details: dict[str, str] | None
    Timestamp: Sent[str]
    CreateIndex: int


class DriverInfo(TypedDict):
    """Whether a task driver is detected and healthy on the node."""

    Attributes: dict[str, str] | None
    Detected: bool
    Healthy: bool
    HealthDescription: str
    UpdateTime: Sent[str]


class HostVolumeInfo(TypedDict):
    """A host volume that a node offers: from its configuration, or (with an ID) created dynamically."""

    Name: NotRequired[str]
    Path: str
    ReadOnly: bool
    ID: str


class Node(TypedDict):
    """The servers' record of a machine that runs allocations."""

    ID: str
    SecretID: NotRequired[str]
    Datacenter: str
    Name: str
    CgroupParent: str
    HTTPAddr: str
    TLSEnabled: bool
    Attributes: dict[str, str] | None
    NodeResources: Sent[NodeResources]
    ReservedResources: "Sent[blocks.NodeReserved]"
    NodeMaxAllocs: int
    Links: NotRequired[dict[str, str] | None]
    Meta: dict[str, str] | None
    NodeClass: str
    NodePool: str
    ComputedClass: NotRequired[str]
    DrainStrategy: DrainStrategy | None
    SchedulingEligibility: str
    Status: str
    StatusDescription: str
    StatusUpdatedAt: int
    Events: list[NodeEvent] | None
    Drivers: dict[str, DriverInfo] | None
    CSIControllerPlugins: "dict[str, blocks.CSIInfo] | None"
    CSINodePlugins: "dict[str, blocks.CSIInfo] | None"
    HostVolumes: dict[str, HostVolumeInfo] | None
    HostNetworks: "dict[str, blocks.HostNetwork] | None"
    LastDrain: "blocks.DrainMetadata | None"
    LastMissedHeartbeatIndex: NotRequired[int]
    LastAllocUpdateIndex: NotRequired[int]
    CreateIndex: int
    ModifyIndex: int
    IdentitySigningKeyID: NotRequired[str]
    Quarantine: NotRequired["list[blocks.NodeFault]"]
    FailingChecks: NotRequired[dict[str, str]]
    Resources: "blocks.Resources | None"
    Reserved: "blocks.Resources | None"
    RaftTransport: dict[str, str] | None
    Drain: bool
    GCVolumesOnNodeGC: bool


class NodeListStub(TypedDict):
    """The list stub of a node."""

    Address: str
    ID: str
    Attributes: dict[str, str] | None
    Datacenter: str
    Name: str
    NodeClass: str
    NodePool: str
    Version: str
    Drain: bool
    SchedulingEligibility: str
    Status: str
    StatusDescription: str
    Drivers: dict[str, DriverInfo] | None
    LastDrain: "blocks.DrainMetadata | None"
    Quarantine: NotRequired["list[blocks.NodeFault]"]
    FailingChecks: NotRequired[dict[str, str]]
    CreateIndex: int
    ModifyIndex: int
    HostVolumes: NotRequired[dict[str, HostVolumeInfo] | None]
    NodeResources: NotRequired[NodeResources]
    ReservedResources: NotRequired["blocks.NodeReserved"]


class NodePool(TypedDict):
    """A named set of nodes that jobs can choose."""

    Name: str
    Description: str
    Meta: dict[str, str] | None
    NodeIdentityTTL: int
    SchedulerConfiguration: "blocks.PoolSchedulerConfig | None"
    CreateIndex: int
    ModifyIndex: int
