"""Responses about jobs, allocations, nodes and volumes that are not one object of the server's model."""

from typing import NotRequired, TypedDict

from orch.model.responses import blocks
from orch.model.responses.allocations import AllocationMetric
from orch.model.responses.evaluations import Evaluation, PlanAnnotations
from orch.model.responses.jobs import Job, JobDiff, ScalingEvent
from orch.model.responses.shape import Sent
from orch.model.responses.storage import CSIVolume, HostVolume


class JobProblem(TypedDict):
    """One error or warning. `Path` names its field, as in `TaskGroups[0].Tasks[1].Driver`."""

    Message: str
    Path: str
    Hint: str
    IsWarning: bool


class JobValidateResponse(TypedDict):
    """A job's validation errors and warnings. With `Explain` in the request, `Problems` lists them one by one."""

    DriverConfigValidated: bool
    ValidationErrors: list[str] | None
    Error: str
    Warnings: str
    Problems: NotRequired[list[JobProblem]]


class JobVersionsResponse(TypedDict):
    """Versions of a job, the newest first, and what changed from one to the next."""

    Versions: Sent[list[Job]]
    Diffs: list[JobDiff] | None


class TaskGroupScaleStatus(TypedDict):
    """The scaling status of a task group."""

    Desired: int
    Placed: int
    Running: int
    Healthy: int
    Unhealthy: int
    Events: list[ScalingEvent] | None


class JobScaleStatusResponse(TypedDict):
    """A job's counts and scaling events."""

    JobID: str
    Namespace: str
    JobCreateIndex: int
    JobModifyIndex: int
    JobStopped: bool
    TaskGroups: dict[str, TaskGroupScaleStatus] | None


class AllocFileInfo(TypedDict):
    """Metadata of a file in an allocation's directory."""

    Name: str
    IsDir: bool
    Size: int
    FileMode: str
    ModTime: str
    ContentType: str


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


class JobPlanResponse(TypedDict):
    """The result of a dry run of registering a job."""

    JobModifyIndex: int
    CreatedEvals: list[Evaluation] | None
    Diff: JobDiff | None
    Annotations: PlanAnnotations | None
    FailedTGAllocs: dict[str, AllocationMetric] | None
    NextPeriodicLaunch: str | None
    Warnings: str
    Explanations: NotRequired["list[blocks.Explanation] | None"]


class EvalCountResponse(TypedDict):
    """The number of evaluations."""

    Count: int


class HostVolumeCreateResponse(TypedDict):
    """The volume that is being created."""

    Volume: Sent[HostVolume]
    Warnings: str


class HostVolumeRegisterResponse(TypedDict):
    """The registered volume."""

    Volume: Sent[HostVolume]
    Warnings: str


class NodeMetaResponse(TypedDict):
    """A node's metadata: merged, dynamic and static."""

    Meta: dict[str, str] | None
    Dynamic: dict[str, str] | None
    Static: dict[str, str] | None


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


class RegionRollout(TypedDict):
    """A multi-region job in one region. `JobVersion` is null while the region lacks the job."""

    Region: str
    Status: str
    StatusDescription: str
    JobVersion: int | None
    JobStatus: str
    EvalID: str
    DeploymentID: str
    Desired: int
    Placed: int
    Healthy: int
    Unhealthy: int
    Running: int


class JobRegions(TypedDict):
    """The regions that run a job.

    `Kind` is `multiregion`, with `Regions`, or `overflow`, with the `Region` that has accepted the job.
    """

    Kind: str
    Submission: str
    Coordinator: str
    Status: str
    StatusDescription: str
    Region: str
    EvalID: str
    JobModifyIndex: int
    Regions: list[RegionRollout]
    LacksCapacity: bool


class NodeIdentity(TypedDict):
    """The claims that identify a node."""

    Claims: dict[str, str]
