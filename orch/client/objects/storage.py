"""CSI volumes, snapshots and plugins."""

from __future__ import annotations

from typing import Any, TypedDict

from orch.client.objects.allocations import AllocationListStub


class CSIVolumeListStub(TypedDict):
    """The list stub of a CSI volume."""

    ID: str
    Namespace: str
    Name: str
    ExternalID: str
    Topologies: list[dict[str, Any]] | None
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


class CSIVolume(TypedDict):
    """A CSI volume. The values of `Secrets` are never shown."""

    ID: str
    Name: str
    ExternalID: str
    Namespace: str
    RequestedTopologies: dict[str, Any] | None
    Topologies: list[dict[str, Any]] | None
    AccessMode: str
    AttachmentMode: str
    MountOptions: dict[str, Any] | None
    Secrets: dict[str, str] | None
    Parameters: dict[str, str] | None
    Context: dict[str, str] | None
    Capacity: int
    RequestedCapacityMin: int
    RequestedCapacityMax: int
    RequestedCapabilities: list[dict[str, str]] | None
    CloneID: str
    SnapshotID: str
    ReadAllocs: dict[str, None] | None
    WriteAllocs: dict[str, None] | None
    Allocations: list[AllocationListStub] | None
    Schedulable: bool
    PluginID: str
    Provider: str
    ProviderVersion: str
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


class CSIVolumeCreateResponse(TypedDict):
    """The created or registered volumes."""

    Volumes: list[CSIVolume] | None
    Warnings: str


class CSIVolumeExternalStub(TypedDict):
    """A volume as its CSI plugin reports it."""

    ExternalID: str
    CapacityBytes: int
    VolumeContext: dict[str, str] | None
    CloneID: str
    SnapshotID: str
    PublishedExternalNodeIDs: list[str] | None
    IsAbnormal: bool
    Status: str


class CSIVolumeListExternalResponse(TypedDict):
    """A page of the volumes that a CSI plugin reports."""

    Volumes: list[CSIVolumeExternalStub] | None
    NextToken: str


class CSISnapshot(TypedDict):
    """A volume snapshot, which its plugin stores. `CreateTime` is in seconds."""

    ID: str
    ExternalSourceVolumeID: str
    SizeBytes: int
    CreateTime: int
    IsReady: bool
    SourceVolumeID: str
    PluginID: str
    Name: str


class CSISnapshotCreateResponse(TypedDict):
    """The created snapshots."""

    Snapshots: list[CSISnapshot] | None


class CSISnapshotListResponse(TypedDict):
    """A page of a plugin's snapshots."""

    Snapshots: list[CSISnapshot] | None
    NextToken: str


class CSIPluginListStub(TypedDict):
    """The list stub of a CSI plugin."""

    ID: str
    Provider: str
    ControllerRequired: bool
    ControllersHealthy: int
    ControllersExpected: int
    NodesHealthy: int
    NodesExpected: int
    CreateIndex: int
    ModifyIndex: int


class CSIPlugin(TypedDict):
    """A CSI plugin, and its health on each node."""

    ID: str
    Provider: str
    Version: str
    ControllerRequired: bool
    Controllers: dict[str, dict[str, Any]] | None
    Nodes: dict[str, dict[str, Any]] | None
    Allocations: list[AllocationListStub] | None
    ControllersHealthy: int
    ControllersExpected: int
    NodesHealthy: int
    NodesExpected: int
    CreateIndex: int
    ModifyIndex: int
