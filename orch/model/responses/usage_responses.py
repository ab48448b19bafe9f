"""Responses about resource usage and metrics. The server has no model of them."""

from typing import NotRequired, TypedDict

from orch.model.responses.cluster import (
    QuotaLimit,
)
from orch.model.responses.shape import Sent


class DeviceValue(TypedDict, total=False):
    """A measurement of a device: a number, a fraction, a string or a boolean."""

    IntNumeratorVal: int
    IntDenominatorVal: int
    FloatNumeratorVal: float
    FloatDenominatorVal: float
    StringVal: str
    BoolVal: bool
    Unit: str
    Desc: str


class DeviceValues(TypedDict, total=False):
    """A device's measurements by name."""

    Attributes: dict[str, DeviceValue]


class DeviceUser(TypedDict, total=False):
    """An allocation that holds a device, or with `MemoryMB` a share of the device."""

    AllocID: str
    MemoryMB: int


class DeviceStats(TypedDict, total=False):
    """A device's health, users and measurements."""

    Summary: DeviceValue | None
    Stats: DeviceValues
    Timestamp: str
    Healthy: bool
    HealthDescription: str
    Holders: list[DeviceUser]
    HeldByRay: bool


class DeviceGroupStats(TypedDict, total=False):
    """The devices of one model, by ID."""

    Vendor: str
    Type: str
    Name: str
    InstanceStats: dict[str, DeviceStats]


class MemoryStats(TypedDict):
    """Memory usage, in bytes."""

    RSS: int
    Cache: int
    Swap: int
    Usage: int
    MaxUsage: int
    KernelUsage: int
    KernelMaxUsage: int
    Measured: list[str] | None


class CpuStats(TypedDict):
    """CPU usage; ticks are in MHz."""

    SystemMode: float
    UserMode: float
    TotalTicks: float
    ThrottledPeriods: int
    ThrottledTime: int
    Percent: float
    Measured: list[str] | None


class ResourceUsage(TypedDict):
    """Memory and CPU usage."""

    MemoryStats: Sent[MemoryStats]
    CpuStats: Sent[CpuStats]
    DeviceStats: list[DeviceGroupStats] | None


class TaskResourceUsage(TypedDict):
    """A task's resource usage."""

    ResourceUsage: Sent[ResourceUsage]
    Timestamp: int
    Pids: dict[str, ResourceUsage] | None


class AllocResourceUsage(TypedDict):
    """An allocation's resource usage."""

    ResourceUsage: Sent[ResourceUsage]
    Tasks: dict[str, TaskResourceUsage] | None
    Timestamp: int


class HostMemoryStats(TypedDict):
    """A host's memory usage, in bytes."""

    Total: int
    Available: int
    Used: int
    Free: int


class HostCPUStats(TypedDict):
    """The usage of one CPU of a host, in percent."""

    CPU: str
    User: float
    System: float
    Idle: float
    TotalPercent: NotRequired[float]


class HostDiskStats(TypedDict):
    """The usage of one file system of a host; sizes are in bytes."""

    Device: str
    Mountpoint: str
    Size: int
    Used: int
    Available: int
    UsedPercent: float
    InodesUsedPercent: float


class HostStats(TypedDict):
    """A host's resource usage."""

    Memory: Sent[HostMemoryStats]
    CPU: list[HostCPUStats] | None
    DiskStats: list[HostDiskStats] | None
    AllocDirStats: HostDiskStats | None
    DeviceStats: list[DeviceGroupStats] | None
    Uptime: int
    CPUTicksConsumed: float


class GaugeValue(TypedDict):
    """The current value of a gauge."""

    Name: str
    Value: float
    Labels: dict[str, str] | None


class PointValue(TypedDict):
    """The individual data points of a metric."""

    Name: str
    Points: list[float] | None


class SampledValue(TypedDict):
    """A metric's samples, aggregated over an interval."""

    Name: str
    Count: int
    Rate: float
    Sum: float
    Min: float
    Max: float
    Mean: float
    Stddev: float
    Labels: dict[str, str] | None


class MetricsSummary(TypedDict):
    """All metrics of a server."""

    Timestamp: str
    Gauges: list[GaugeValue] | None
    Points: list[PointValue] | None
    Counters: list[SampledValue] | None
    Samples: list[SampledValue] | None


class QuotaUsage(TypedDict):
    """What a quota's namespaces hold in this region. The key of `Used` is the `Hash` of the region's limit."""

    Name: str
    Namespaces: list[str]
    Used: dict[str, QuotaLimit]
    CreateIndex: int
    ModifyIndex: int


class ResourceHours(TypedDict):
    """Reserved resources multiplied by time."""

    CPUHours: float
    GPUHours: float
    MemoryGiBHours: float


class DailyUsage(ResourceHours):
    """A namespace's usage on one UTC day."""

    Date: str


class CurrentUsage(TypedDict):
    """What a namespace's allocations hold now."""

    CPUs: float
    GPUs: float
    MemoryMB: int


class NamespaceUsage(ResourceHours):
    """A namespace's usage since the report's first day. `Decayed` covers all time, and determines fair share."""

    Namespace: str
    Quota: str
    FairShareWeight: float
    Current: CurrentUsage
    Decayed: ResourceHours
    Days: list[DailyUsage]


class UsageReport(TypedDict):
    """Usage by namespace, from the start of the UTC day `Since`."""

    Since: str
    HalfLifeHours: int
    Namespaces: list[NamespaceUsage]
