"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import TypedDict

from orch.model.responses.node_blocks import (
    Topology,
)


class Termination(TypedDict, total=False):
    """How an allocation terminated. `exit_code` is for a program that waited: 0 only for success."""

    Reason: str
    Message: str
    Task: str
    ExitCode: int


class Candidate(TypedDict, total=False):
    """A node that could take the next allocation: its final score, and the parts of which that is the mean."""

    NodeID: str
    Node: str
    Score: float
    Scores: dict[str, float] | None


class FilteredNodes(TypedDict, total=False):
    """The nodes that have the same filter reasons. `nodes` names some of them."""

    Obstacles: list[str] | None
    Count: int
    Nodes: list[str] | None


class Suggestion(TypedDict, total=False):
    """A suggestion. `places`: how many of the unplaced allocations would then be placed."""

    Text: str
    Places: int
    Nodes: list[str] | None


class Explanation(TypedDict, total=False):
    """Where a group is placed, and why. `placed` and `missing` count new allocations, `nodes` the whole cluster."""

    Group: str
    Nodes: int
    Fits: int
    Placed: int
    Missing: int
    Candidates: list[Candidate] | None
    Obstacles: list[FilteredNodes] | None
    Remedies: list[Suggestion] | None


class DataVersionInfo(TypedDict, total=False):
    """A version. `ref` is how the reader writes this version, `size` is in bytes, and `time` is in ns."""

    Ref: str
    Number: int
    Size: int
    Time: int
    Tags: list[str] | None
    Owner: str
    JobID: str
    Commit: str
    Inputs: list[str] | None
    Users: list[str] | None
    Warnings: list[str] | None
    Note: str
    Meta: dict[str, str] | None


class DataInfo(TypedDict, total=False):
    """A name, with some or all of its `version_count` versions, newest first."""

    Ref: str
    Namespace: str
    Reader: str
    VersionCount: int
    TotalSize: int
    Tags: list[str] | None
    SharedWith: list[str] | None
    Versions: list[DataVersionInfo] | None


class InputInfo(TypedDict, total=False):
    """An input of a job. `ref` is its pin, or the reference as it was written while the job waits for a dependency."""

    Ref: str
    Path: str
    Origin: str
    Time: int
    Warning: str


class Reason(TypedDict, total=False):
    """A readable explanation of the decision about one allocation."""

    AllocID: str
    Group: str
    Rule: str
    Decisions: list[str] | None


class NodeReport(TypedDict, total=False):
    """One node's filter reasons for a group's next allocation; empty if the node is feasible."""

    Group: str
    NodeID: str
    Obstacles: list[str] | None


class PlacementReport(TypedDict, total=False):
    """What the scheduler would decide for a job now. `reasons`: each allocation, its rule, and the decision."""

    Reasons: list[Reason] | None
    Groups: list[Explanation] | None
    Node: list[NodeReport] | None


class HistoryLoss(TypedDict, total=False):
    """When and why a part of a job's history was lost before it was stored or archived."""

    Time: int
    Reason: str


class ResultExpiry(TypedDict, total=False):
    """Until when a finished job's history stays: `time`, in ns; 0 if the job is kept or has no date."""

    Time: int
    IsKept: bool
    IsStored: bool
    Eviction: HistoryLoss | None
    Stored: list[str] | None
    Gone: list[str] | None


class RejectedJob(TypedDict, total=False):
    """A stored job, and the rules that it breaks."""

    JobID: str
    Status: str
    Problems: list[str] | None


class NamespacePlan(TypedDict, total=False):
    """How many jobs a namespace has, and those that it would reject after an update."""

    Jobs: int
    Rejected: list[RejectedJob] | None


class AllocFailure(TypedDict, total=False):
    """An allocation that terminated without success, and that no later allocation has made up for."""

    ID: str
    Name: str
    Termination: Termination


class Outcome(TypedDict, total=False):
    """How a job ended. `status` is `unfinished`, `complete`, `failed`, `stopped` or `unknown`."""

    Status: str
    Reason: str | None
    Message: str
    ExitCode: int
    Failures: list[AllocFailure] | None
    FailureCount: int


class ForecastEntry(TypedDict, total=False):
    """When a waiting job starts its next allocation. With any other `outcome` than `starts`, `start` is 0."""

    Position: int
    Namespace: str
    JobID: str
    Outcome: str
    Start: int
    Message: str


class Forecast(TypedDict, total=False):
    """The waiting jobs in queue order, as of `time`."""

    Time: int
    IsPartial: bool
    HorizonDays: int
    Assumptions: list[str] | None
    Jobs: list[ForecastEntry] | None


class Holder(TypedDict, total=False):
    """A job that holds a resource for which another job waits."""

    ID: str
    Namespace: str


class Requeue(TypedDict, total=False):
    """A return to the queue. The first has the `number` 1, and the members of a gang share a number."""

    Number: int
    Cause: str


class Fault(TypedDict, total=False):
    """The allocation at fault, with the task whose log explains the fault, and that task's last error."""

    AllocID: str
    Name: str
    Task: str
    Error: str


class GoalState(TypedDict, total=False):
    """`why` explains an impossible goal. `is_replaced`: a later version has replaced the submitted version."""

    Reach: str
    Why: str
    IsReplaced: bool


class ReleaseState(TypedDict, total=False):
    """The verdict on a release of an endpoint. `version` is the job's version that brought the release."""

    Version: int
    Verdict: str
    ServingVersion: int | None
    Cause: str
    AllocID: str
    ReplicaCause: str
    IsInForce: bool
    LacksCanary: bool


class JobState(TypedDict, total=False):
    """What became of a job. `cause` says why the job has failed, is broken or waits."""

    ID: str
    Namespace: str
    Version: int
    State: str
    Cause: str
    Reason: str | None
    ExitCode: int | None
    HasStarted: bool
    IsFinished: bool
    Deadline: int
    IsWaiting: bool
    Description: str
    UnplacedEvalID: str
    ExhaustedQuota: list[str] | None
    Holders: list[Holder] | None
    Requeues: list[Requeue] | None
    Slots: dict[str, int] | None
    Fault: Fault | None
    Goals: dict[str, GoalState] | None
    Release: ReleaseState | None
    SubmittedVersion: int | None
    SubmittedWork: str
    Command: str
    Commit: str
    Inputs: list[str] | None
    Published: list[str] | None
    Deadlock: str


class OutputFile(TypedDict, total=False):
    """One stored file. `item` is the index of the array's item that wrote the file."""

    Name: str
    Size: int
    IsLink: bool
    Item: int | None


class TreePage(TypedDict, total=False):
    """The files on a `page`, from 1, of a stored tree with `total` files."""

    Items: list[OutputFile] | None
    Total: int
    Page: int
    Pages: int


class WebhookStatus(TypedDict, total=False):
    """A webhook, with the counts of its notifications."""

    Name: str
    Namespace: str
    Host: str
    Format: str
    Pending: int
    Delivered: int
    Dropped: int
    LastError: str


class AllocatedDevice(TypedDict, total=False):
    """Instances of one device group that a task holds."""

    Vendor: str
    Type: str
    Name: str
    DeviceIDs: list[str] | None
    MemoryMB: int


class TaskLifecycle(TypedDict, total=False):
    """A task's lifecycle phase, needed to total the resources of tasks that do not run at the same time."""

    Hook: str
    Sidecar: bool


class AllocState(TypedDict, total=False):
    """An entry in the allocation's state history. `field` 0, the default, means the client status."""

    Field: int | str
    Value: str
    Time: int


class GangAttempt(TypedDict, total=False):
    """What the members of one attempt of a gang share. `number` counts from 1 for each run of the job."""

    Number: int
    Size: int
    MasterAddr: str
    MasterPort: int
    Restarts: list[int] | None


class CheckState(TypedDict, total=False):
    """A health check as its node last reported it. A node reports when a status changes, not at every run."""

    Service: str
    Check: str
    Task: str
    Status: str
    Output: str


class VolumeCapability(TypedDict, total=False):
    """An access mode and an attachment mode that a volume supports."""

    AccessMode: str
    AttachmentMode: str


class TopologyRequest(TypedDict, total=False):
    """The required and preferred topologies of a new CSI volume."""

    Required: list[Topology] | None
    Preferred: list[Topology] | None


class NamespacePools(TypedDict, total=False):
    """A namespace's default node pool, and the node pools that its jobs may or may not use."""

    Default: str
    Allowed: list[str] | None
    Denied: list[str] | None


class IdleGPURule(TypedDict, total=False):
    """What happens to a task whose GPUs all stay below `below` percent for `after` ns: `fail` or `warn`."""

    Below: int
    After: int
    Action: str


class RunAsRule(TypedDict, total=False):
    """The IDs of the tasks that a token submits, if the token's name fits the pattern `token`."""

    Token: str
    UID: int
    GID: int
    Groups: list[int] | None


class NamespacePolicy(TypedDict, total=False):
    """Defaults and limits for a namespace's jobs. Durations are in ns, and 0 or () sets no rule."""

    MaxPriority: int
    DefaultRunDuration: int
    MaxRunDuration: int
    MaxMinRunDuration: int
    ReservationTimeout: int
    Images: list[str] | None
    RequiredMeta: list[str] | None
    IdleGPU: IdleGPURule | None
    MaxStoredBytes: int
    DefaultNetwork: str
    RunAs: list[RunAsRule] | None
