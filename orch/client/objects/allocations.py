"""Allocations and their tasks."""

from typing import Any, TypedDict

from orch.client.objects.jobs import Job, NetworkResource


class AllocatedCpuResources(TypedDict):
    """Allocated CPU, in MHz."""

    CpuShares: int


class AllocatedMemoryResources(TypedDict):
    """Allocated memory, in MiB."""

    MemoryMB: int
    MemoryMaxMB: int


class AllocatedTaskResources(TypedDict):
    """The resources allocated to a task."""

    Cpu: AllocatedCpuResources
    Memory: AllocatedMemoryResources
    Networks: list[NetworkResource] | None
    Devices: list[dict[str, Any]] | None


class PortMapping(TypedDict):
    """A host port, and the port that it maps to."""

    Label: str
    Value: int
    To: int
    HostIP: str


class AllocatedSharedResources(TypedDict):
    """The resources that the tasks of an allocation share."""

    DiskMB: int
    Networks: list[NetworkResource] | None
    Ports: list[PortMapping] | None


class AllocatedResources(TypedDict):
    """The resources allocated to an allocation."""

    Tasks: dict[str, AllocatedTaskResources] | None
    Shared: AllocatedSharedResources


class NodeScoreMeta(TypedDict):
    """A node's placement scores."""

    NodeID: str
    Scores: dict[str, float] | None
    NormScore: float


class AllocationMetric(TypedDict):
    """The metrics of a placement attempt."""

    NodesEvaluated: int
    NodesFiltered: int
    NodesInPool: int
    NodePool: str
    NodesAvailable: dict[str, int] | None
    ClassFiltered: dict[str, int] | None
    ConstraintFiltered: dict[str, int] | None
    NodesExhausted: int
    ClassExhausted: dict[str, int] | None
    DimensionExhausted: dict[str, int] | None
    QuotaExhausted: list[str] | None
    ResourcesExhausted: dict[str, dict[str, Any]] | None
    Scores: dict[str, float] | None
    AllocationTime: int
    CoalescedFailures: int
    ScoreMetaData: list[NodeScoreMeta] | None


class DesiredTransition(TypedDict):
    """The requested next transition of an allocation."""

    Migrate: bool | None
    Reschedule: bool | None
    ForceReschedule: bool | None
    NoShutdownDelay: bool | None
    MigrateDisablePlacement: bool | None


class TaskEvent(TypedDict):
    """A task event. `DisplayMessage` is its readable form."""

    Type: str
    Time: int
    DisplayMessage: str
    Details: dict[str, str] | None
    Message: str
    FailsTask: bool
    RestartReason: str
    SetupError: str
    DriverError: str
    DriverMessage: str
    ExitCode: int
    Signal: int
    KillReason: str
    KillTimeout: int
    KillError: str
    StartDelay: int
    DownloadError: str
    ValidationError: str
    DiskLimit: int
    DiskSize: int
    FailedSibling: str
    VaultError: str
    TaskSignalReason: str
    TaskSignal: str
    GenericSource: str


class TaskState(TypedDict):
    """A task's state and events."""

    State: str
    Failed: bool
    Restarts: int
    LastRestart: str | None
    StartedAt: str | None
    FinishedAt: str | None
    Events: list[TaskEvent] | None


class AllocDeploymentStatus(TypedDict):
    """An allocation's health and canary status in its deployment."""

    Healthy: bool | None
    Timestamp: str | None
    Canary: bool
    ModifyIndex: int


class RescheduleEvent(TypedDict):
    """One earlier reschedule attempt."""

    RescheduleTime: int
    PrevAllocID: str
    PrevNodeID: str


class RescheduleTracker(TypedDict):
    """An allocation's earlier reschedule attempts."""

    Events: list[RescheduleEvent] | None
    LastReschedule: str


class AllocNetworkStatus(TypedDict):
    """The status of an allocation's own network."""

    InterfaceName: str
    Address: str
    AddressIPv6: str
    DNS: dict[str, Any] | None


class Allocation(TypedDict):
    """One instance of a task group on a node."""

    ID: str
    Namespace: str
    EvalID: str
    Name: str
    NodeID: str
    NodeName: str
    JobID: str
    Job: Job | None
    TaskGroup: str
    Resources: dict[str, Any] | None
    TaskResources: dict[str, dict[str, Any]] | None
    AllocatedResources: AllocatedResources | None
    Services: dict[str, str] | None
    Metrics: AllocationMetric | None
    DesiredStatus: str
    DesiredDescription: str
    DesiredTransition: DesiredTransition
    ClientStatus: str
    ClientDescription: str
    TaskStates: dict[str, TaskState] | None
    DeploymentID: str
    DeploymentStatus: AllocDeploymentStatus | None
    FollowupEvalID: str
    PreviousAllocation: str
    NextAllocation: str
    RescheduleTracker: RescheduleTracker | None
    NetworkStatus: AllocNetworkStatus | None
    PreemptedAllocations: list[str] | None
    PreemptedByAllocation: str
    CreateIndex: int
    ModifyIndex: int
    AllocModifyIndex: int
    CreateTime: int
    ModifyTime: int


class AllocationListStub(TypedDict):
    """The list stub of an allocation."""

    ID: str
    EvalID: str
    Name: str
    Namespace: str
    NodeID: str
    NodeName: str
    JobID: str
    JobType: str
    JobVersion: int
    TaskGroup: str
    DesiredStatus: str
    DesiredDescription: str
    ClientStatus: str
    ClientDescription: str
    TaskStates: dict[str, TaskState] | None
    DeploymentStatus: AllocDeploymentStatus | None
    FollowupEvalID: str
    NextAllocation: str
    RescheduleTracker: RescheduleTracker | None
    PreemptedAllocations: list[str] | None
    PreemptedByAllocation: str
    CreateIndex: int
    ModifyIndex: int
    CreateTime: int
    ModifyTime: int


class AllocStopResponse(TypedDict):
    """The evaluation that replaces the stopped allocation."""

    EvalID: str


class AllocFileInfo(TypedDict):
    """Metadata of a file in an allocation's directory."""

    Name: str
    IsDir: bool
    Size: int
    FileMode: str
    ModTime: str
    ContentType: str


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

    MemoryStats: MemoryStats | None
    CpuStats: CpuStats | None
    DeviceStats: list[dict[str, Any]] | None


class TaskResourceUsage(TypedDict):
    """A task's resource usage."""

    ResourceUsage: ResourceUsage | None
    Timestamp: int
    Pids: dict[str, ResourceUsage] | None


class AllocResourceUsage(TypedDict):
    """An allocation's resource usage."""

    ResourceUsage: ResourceUsage | None
    Tasks: dict[str, TaskResourceUsage] | None
    Timestamp: int


class AllocCheckStatus(TypedDict):
    """The latest result of a health check."""

    ID: str
    Check: str
    Group: str
    Mode: str
    Output: str
    Service: str
    Task: str
    Status: str
    StatusCode: int
    Timestamp: int
