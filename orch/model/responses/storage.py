"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import Any, TypedDict

from orch.model.responses import blocks
from orch.model.responses.allocations import (
    AllocationListStub,
)


class HostVolume(TypedDict):
    """A dynamic host volume: a directory on one node, created by a plugin. State: pending, ready or unavailable."""

    Namespace: str
    ID: str
    Name: str
    PluginID: str
    NodePool: str
    NodeID: str
    Constraints: "list[blocks.Constraint] | None"
    CapacityBytes: int
    RequestedCapacityMinBytes: int
    RequestedCapacityMaxBytes: int
    RequestedCapabilities: "list[blocks.VolumeCapability] | None"
    Parameters: dict[str, str] | None
    HostPath: str
    State: str
    CreateIndex: int
    CreateTime: int
    ModifyIndex: int
    ModifyTime: int
    Allocations: list[AllocationListStub] | None


class HostVolumeStub(TypedDict):
    """The list stub of a host volume."""

    Namespace: str
    ID: str
    Name: str
    PluginID: str
    NodePool: str
    NodeID: str
    CapacityBytes: int
    State: str
    CreateIndex: int
    CreateTime: int
    ModifyIndex: int
    ModifyTime: int


class TaskGroupHostVolumeClaim(TypedDict):
    """A task group's claim on a sticky host volume, for an allocation and its replacements."""

    ID: str
    Namespace: str
    JobID: str
    TaskGroupName: str
    AllocID: str
    VolumeID: str
    VolumeName: str
    CreateIndex: int
    ModifyIndex: int


class CSIVolume(TypedDict):
    """A CSI volume. The plugin's health fields are filled in on read."""

    Namespace: str
    ID: str
    Name: str
    ExternalID: str
    PluginID: str
    AccessMode: str
    AttachmentMode: str
    RequestedCapabilities: "list[blocks.VolumeCapability] | None"
    RequestedTopologies: "blocks.TopologyRequest | None"
    Topologies: "list[blocks.Topology] | None"
    MountOptions: dict[str, Any] | None
    Schedulable: bool
    NodesHealthy: int
    ControllerRequired: bool
    ControllersHealthy: int
    ResourceExhausted: str
    ReadAllocs: dict[str, None] | None
    WriteAllocs: dict[str, None] | None
    Provider: str
    Context: dict[str, str] | None
    Parameters: dict[str, str] | None
    Secrets: dict[str, str] | None
    Capacity: int
    RequestedCapacityMin: int
    RequestedCapacityMax: int
    CloneID: str
    SnapshotID: str
    CreateIndex: int
    ModifyIndex: int
    CreateTime: int
    ModifyTime: int
    Allocations: list[AllocationListStub] | None
    ProviderVersion: str
    ControllersExpected: int
    NodesExpected: int


class CSIVolumeListStub(TypedDict):
    """The list stub of a CSI volume."""

    ID: str
    Namespace: str
    Name: str
    ExternalID: str
    Topologies: "list[blocks.Topology] | None"
    AccessMode: str
    AttachmentMode: str
    CurrentReaders: int
    CurrentWriters: int
    Schedulable: bool
    PluginID: str
    Provider: str
    ControllerRequired: bool
    ControllersHealthy: int
    ControllersExpected: int
    NodesHealthy: int
    NodesExpected: int
    ResourceExhausted: str
    CreateIndex: int
    ModifyIndex: int
    CreateTime: int
    ModifyTime: int


class CSIPlugin(TypedDict):
    """A CSI plugin's controller and node instances, by node ID."""

    ID: str
    Provider: str
    Version: str
    ControllerRequired: bool
    Controllers: "dict[str, blocks.CSIInfo] | None"
    Nodes: "dict[str, blocks.CSIInfo] | None"
    CreateIndex: int
    ModifyIndex: int
    Allocations: list[AllocationListStub] | None
    ControllersHealthy: int
    ControllersExpected: int
    NodesHealthy: int
    NodesExpected: int
