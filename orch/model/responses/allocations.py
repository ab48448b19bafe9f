"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import Any, NotRequired, TypedDict

from orch.model.responses import blocks
from orch.model.responses.jobs import (
    Job,
)
from orch.model.responses.shared import (
    NetworkResource,
)


class AllocatedCpuResources(TypedDict):
    """CPU in MHz, and the IDs of exclusively reserved cores."""

    CpuShares: int
    ReservedCores: NotRequired[list[int] | None]


class AllocatedMemoryResources(TypedDict):
    """Memory in MiB: the reservation, and the hard limit if that is higher (-1 means no limit)."""

    MemoryMB: int
    MemoryMaxMB: int


class AllocatedTaskResources(TypedDict):
    """The resources allocated to one task."""

    Cpu: AllocatedCpuResources
    Memory: AllocatedMemoryResources
    Networks: list[NetworkResource] | None
    Devices: "list[blocks.AllocatedDevice] | None"


class PortMapping(TypedDict):
    """A group's port: `host_ip`:`value` on the host maps to `to` inside the allocation."""

    Label: str
    Value: int
    To: int
    HostIP: str
    IgnoreCollision: NotRequired[bool]


class AllocatedSharedResources(TypedDict):
    """The resources that the tasks of an allocation share."""

    Networks: list[NetworkResource] | None
    DiskMB: int
    Ports: list[PortMapping] | None


class AllocatedResources(TypedDict):
    """All resources that one allocation holds on its node. Allocations of one plan and group may share this object."""

    Tasks: dict[str, AllocatedTaskResources] | None
    TaskLifecycles: NotRequired["dict[str, blocks.TaskLifecycle | None] | None"]
    Shared: AllocatedSharedResources


class NodeScoreMeta(TypedDict):
    """One node's placement scores; `norm_score` is the mean by which nodes are ranked."""

    NodeID: str
    Scores: dict[str, float] | None
    NormScore: float


class AllocationMetric(TypedDict):
    """Placement metrics: why the allocation got its node, or why placement failed."""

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
    ResourcesExhausted: "dict[str, blocks.Resources] | None"
    Scores: dict[str, float] | None
    AllocationTime: int
    CoalescedFailures: int
    ScoreMetaData: list[NodeScoreMeta] | None


class DesiredTransition(TypedDict):
    """Transitions requested for the allocation's next evaluation; None means unset (R-132)."""

    Migrate: bool | None
    Reschedule: bool | None
    ForceReschedule: bool | None
    NoShutdownDelay: bool | None
    MigrateDisablePlacement: bool | None


class TaskEvent(TypedDict):
    """A task event, with Nomad's event types."""

    Type: str
    Time: int
    Message: str
    DisplayMessage: str
    Details: dict[str, str] | None
    FailsTask: bool
    RestartReason: str
    SetupError: str
    DriverError: str
    ExitCode: int
    Signal: int
    KillTimeout: int
    KillError: str
    KillReason: str
    StartDelay: int
    DownloadError: str
    ValidationError: str
    DiskLimit: int
    FailedSibling: str
    VaultError: str
    TaskSignalReason: str
    TaskSignal: str
    DriverMessage: str
    GenericSource: str
    DiskSize: int


class TaskState(TypedDict):
    """State of one task: pending, running or dead, with its newest events."""

    State: str
    Failed: bool
    Restarts: int
    LastRestart: str | None
    StartedAt: str | None
    FinishedAt: str | None
    Paused: NotRequired[str]
    Events: list[TaskEvent] | None


class AllocDeploymentStatus(TypedDict):
    """An allocation's health within its deployment; `healthy` is None until the health is known."""

    Healthy: bool | None
    Timestamp: str | None
    Canary: bool
    ModifyIndex: int


class RescheduleEvent(TypedDict):
    """One reschedule attempt that led to this allocation."""

    RescheduleTime: int
    PrevAllocID: str
    PrevNodeID: str
    Delay: NotRequired[int]


class RescheduleTracker(TypedDict):
    """Reschedule attempts, oldest first. `last_reschedule` is `ok`, `no placement` or empty."""

    Events: list[RescheduleEvent] | None
    LastReschedule: str


class AllocNetworkStatus(TypedDict):
    """The interface, addresses and DNS settings of an allocation's network."""

    InterfaceName: str
    Address: str
    AddressIPv6: str
    DNS: dict[str, Any] | None


class Allocation(TypedDict):
    """One instance of a task group on one node. (namespace, job_id, job_version) identifies its job."""

    ID: str
    Namespace: str
    EvalID: str
    Name: str
    NodeID: str
    NodeName: str
    JobID: str
    TaskGroup: str
    AllocatedResources: AllocatedResources | None
    Metrics: AllocationMetric | None
    DesiredStatus: str
    DesiredDescription: str
    DesiredTransition: DesiredTransition
    ClientStatus: str
    ClientDescription: str
    TaskStates: dict[str, TaskState] | None
    AllocStates: NotRequired["list[blocks.AllocState] | None"]
    PreviousAllocation: str
    NextAllocation: str
    DeploymentID: str
    DeploymentStatus: AllocDeploymentStatus | None
    RescheduleTracker: RescheduleTracker | None
    NetworkStatus: AllocNetworkStatus | None
    FollowupEvalID: str
    PreemptedAllocations: list[str] | None
    PreemptedByAllocation: str
    CreateIndex: int
    ModifyIndex: int
    AllocModifyIndex: int
    CreateTime: int
    ModifyTime: int
    AwaitsQuota: NotRequired[bool]
    Requeues: NotRequired[int]
    Gang: NotRequired["blocks.GangAttempt | None"]
    Checks: NotRequired["list[blocks.CheckState] | None"]
    HeldFor: NotRequired[list[str] | None]
    Termination: NotRequired["blocks.Termination"]
    Job: Job | None
    Resources: "blocks.Resources | None"
    TaskResources: "dict[str, blocks.Resources] | None"
    Services: dict[str, str] | None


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
    DesiredTransition: NotRequired[DesiredTransition]
    Checks: NotRequired["list[blocks.CheckState] | None"]
    AllocatedResources: NotRequired[AllocatedResources | None]
    Termination: NotRequired["blocks.Termination"]
