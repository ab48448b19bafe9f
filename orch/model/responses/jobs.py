"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import Any, NotRequired, TypedDict

from orch.model.responses import blocks
from orch.model.responses.shape import Sent
from orch.model.responses.shared import (
    LogConfig,
    NetworkResource,
    WorkloadIdentity,
)


class ScalingPolicy(TypedDict):
    """Bounds and rules for an autoscaler. The policy document is interpreted only by the autoscaler."""

    ID: str
    Type: str
    Target: dict[str, str] | None
    Policy: dict[str, Any] | None
    Min: Sent[int]
    Max: Sent[int]
    Enabled: Sent[bool]
    CreateIndex: int
    ModifyIndex: int
    Namespace: str


class Action(TypedDict):
    """A named command that an operator may run inside a task."""

    Name: str
    Command: str
    Args: list[str] | None


class Task(TypedDict):
    """One process, container or virtual machine, started by a task driver."""

    Name: str
    Driver: str
    User: str
    Config: dict[str, Any] | None
    Env: dict[str, str] | None
    Services: "list[blocks.Service] | None"
    Vault: "blocks.VaultConfig | None"
    Consul: "blocks.ConsulConfig | None"
    Templates: "list[blocks.Template] | None"
    Constraints: "list[blocks.Constraint] | None"
    Affinities: "list[blocks.Affinity] | None"
    Resources: "blocks.Resources | None"
    RestartPolicy: "blocks.RestartPolicy | None"
    DispatchPayload: "blocks.DispatchPayload | None"
    Lifecycle: "blocks.Lifecycle | None"
    Meta: dict[str, str] | None
    KillTimeout: Sent[int]
    LogConfig: LogConfig | None
    Artifacts: "list[blocks.Artifact] | None"
    Leader: bool
    ShutdownDelay: int
    VolumeMounts: "list[blocks.VolumeMount] | None"
    ScalingPolicies: list[ScalingPolicy] | None
    KillSignal: str
    Kind: str
    CSIPluginConfig: NotRequired["blocks.CSIPluginConfig | None"]
    Identity: WorkloadIdentity | None
    Identities: list[WorkloadIdentity] | None
    Actions: list[Action] | None
    Schedule: "blocks.Schedule | None"
    Secrets: "list[blocks.Secret] | None"
    Orch: NotRequired["blocks.TaskOptions"]


class TaskGroup(TypedDict):
    """Tasks that are placed together on one node, as `count` allocations."""

    Name: Sent[str]
    Count: Sent[int]
    Update: "blocks.UpdateStrategy | None"
    Migrate: "blocks.MigrateStrategy | None"
    Constraints: "list[blocks.Constraint] | None"
    Scaling: ScalingPolicy | None
    RestartPolicy: "blocks.RestartPolicy | None"
    Disconnect: "blocks.DisconnectStrategy | None"
    Tasks: Sent[list[Task]]
    EphemeralDisk: "blocks.EphemeralDisk | None"
    Meta: dict[str, str] | None
    ReschedulePolicy: "blocks.ReschedulePolicy | None"
    Affinities: "list[blocks.Affinity] | None"
    Spreads: "list[blocks.Spread] | None"
    Networks: list[NetworkResource] | None
    Consul: "blocks.ConsulConfig | None"
    Services: "list[blocks.Service] | None"
    Volumes: "dict[str, blocks.VolumeRequest] | None"
    ShutdownDelay: int | None
    StopAfterClientDisconnect: int | None
    MaxClientDisconnect: int | None
    PreventRescheduleOnLost: Sent[bool]
    MaxRunDuration: int | None
    Orch: NotRequired["blocks.GroupOptions | None"]


class JobVersionTag(TypedDict):
    """A name for one version of a job. A tagged version is not garbage-collected."""

    Name: str
    Description: str
    TaggedTime: int


class Job(TypedDict):
    """A job specification. (namespace, id) is its identity; `version` grows with each change."""

    Stop: Sent[bool]
    Region: Sent[str]
    Namespace: Sent[str]
    ID: Sent[str]
    ParentID: Sent[str]
    Name: Sent[str]
    Type: Sent[str]
    Priority: Sent[int]
    AllAtOnce: Sent[bool]
    Datacenters: list[str] | None
    NodePool: Sent[str]
    Constraints: "list[blocks.Constraint] | None"
    Affinities: "list[blocks.Affinity] | None"
    Spreads: "list[blocks.Spread] | None"
    TaskGroups: Sent[list[TaskGroup]]
    Update: "Sent[blocks.UpdateStrategy]"
    Multiregion: "blocks.Multiregion | None"
    Periodic: "blocks.PeriodicConfig | None"
    ParameterizedJob: "blocks.ParameterizedJobConfig | None"
    Dispatched: bool
    DispatchIdempotencyToken: Sent[str]
    Payload: str | None
    Meta: dict[str, str] | None
    ConsulNamespace: Sent[str]
    VaultNamespace: Sent[str]
    NomadTokenID: Sent[str]
    Status: Sent[str]
    StatusDescription: Sent[str]
    Stable: Sent[bool]
    Version: Sent[int]
    SubmitTime: Sent[int]
    CreateIndex: Sent[int]
    ModifyIndex: Sent[int]
    JobModifyIndex: Sent[int]
    UI: "blocks.JobUI | None"
    VersionTag: JobVersionTag | None
    Orch: NotRequired["blocks.JobOptions"]
    RejectedGroups: NotRequired[list[str] | None]
    RolloutTime: NotRequired[Sent[int]]
    Owner: NotRequired[Sent[str]]
    OwnerAccessor: NotRequired[Sent[str]]
    ParentRuns: NotRequired[list[str] | None]
    Reschedule: "blocks.ReschedulePolicy | None"
    Migrate: "blocks.MigrateStrategy | None"


class TaskGroupSummary(TypedDict):
    """A task group's allocation counts by client status."""

    Queued: int
    Complete: int
    Failed: int
    Running: int
    Starting: int
    Lost: int
    Unknown: int


class JobChildrenSummary(TypedDict):
    """The child jobs of a periodic or parameterized job, counted by status."""

    Pending: int
    Running: int
    Dead: int


class JobSummary(TypedDict):
    """A job's allocation and child counts."""

    JobID: str
    Namespace: str
    Summary: dict[str, TaskGroupSummary] | None
    Children: Sent[JobChildrenSummary]
    CreateIndex: int
    ModifyIndex: int


class JobListStub(TypedDict):
    """The list stub of a job."""

    ID: str
    ParentID: str
    Name: str
    Namespace: str
    Datacenters: list[str] | None
    Type: str
    Priority: int
    Periodic: bool
    ParameterizedJob: bool
    Stop: bool
    Status: str
    StatusDescription: str
    JobSummary: JobSummary | None
    CreateIndex: int
    ModifyIndex: int
    JobModifyIndex: int
    SubmitTime: int
    NodePool: NotRequired[str]
    Multiregion: NotRequired["blocks.Multiregion | None"]
    Meta: NotRequired[dict[str, str] | None]
    Owner: NotRequired[str]
    ParentRuns: NotRequired[list[str] | None]
    Outcome: NotRequired[str]
    OverflowRegion: NotRequired[str]


class FieldDiff(TypedDict):
    """The diff of a primitive field. `old` and `new` are strings, empty for an absent value."""

    Type: str
    Name: str
    Old: str
    New: str
    Annotations: list[str] | None


class ObjectDiff(TypedDict):
    """The diff of a block."""

    Type: str
    Name: str
    Fields: list[FieldDiff] | None
    Objects: "list[ObjectDiff] | None"


class TaskDiff(TypedDict):
    """The diff of a task; `annotations` describe the effects of the change."""

    Type: str
    Name: str
    Fields: list[FieldDiff] | None
    Objects: list[ObjectDiff] | None
    Annotations: list[str] | None


class TaskGroupDiff(TypedDict):
    """The diff of a task group; `updates` counts the scheduler's planned changes to the group's allocations."""

    Type: str
    Name: str
    Fields: list[FieldDiff] | None
    Objects: list[ObjectDiff] | None
    Tasks: list[TaskDiff] | None
    Updates: dict[str, int] | None


class JobDiff(TypedDict):
    """The diff of two jobs."""

    Type: str
    ID: str
    Fields: list[FieldDiff] | None
    Objects: list[ObjectDiff] | None
    TaskGroups: list[TaskGroupDiff] | None


class JobSource(TypedDict):
    """The source of a job file with its variables. Format: hcl2 or json."""

    Source: str
    Format: str
    VariableFlags: dict[str, str] | None
    Variables: str


class ScalingEvent(TypedDict):
    """A change to a group's count, or an autoscaler's report about the group."""

    Time: int
    Count: int | None
    PreviousCount: int
    Message: str
    Error: bool
    Meta: dict[str, Any] | None
    EvalID: str | None
    CreateIndex: int


class ScalingPolicyListStub(TypedDict):
    """The list stub of a scaling policy."""

    ID: str
    Enabled: bool
    Type: str
    Target: dict[str, str] | None
    CreateIndex: int
    ModifyIndex: int
