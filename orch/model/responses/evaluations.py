"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import NotRequired, TypedDict

from orch.model.responses.allocations import (
    AllocationListStub,
    AllocationMetric,
)
from orch.model.responses.shape import Sent


class EvaluationStub(TypedDict):
    """A related evaluation."""

    ID: str
    Priority: int
    Type: str
    TriggeredBy: str
    Namespace: str
    JobID: str
    NodeID: str
    DeploymentID: str
    Status: str
    StatusDescription: str
    WaitUntil: str | None
    NextEval: str
    PreviousEval: str
    BlockedEval: str
    CreateIndex: int
    ModifyIndex: int
    CreateTime: int
    ModifyTime: int


class DesiredUpdates(TypedDict):
    """Counts of the changes that the reconciler chose for one group (R-204)."""

    Ignore: int
    Place: int
    Migrate: int
    Stop: int
    InPlaceUpdate: int
    DestructiveUpdate: int
    Canary: int
    Preemptions: int
    Disconnect: int
    Reconnect: int
    RescheduleNow: int
    RescheduleLater: int


class PlanAnnotations(TypedDict):
    """A summary of a plan's changes, for `job plan`."""

    DesiredTGUpdates: dict[str, DesiredUpdates] | None
    PreemptedAllocs: list[AllocationListStub] | None


class Evaluation(TypedDict):
    """A request for a scheduler to reconcile one job."""

    ID: str
    Namespace: str
    Priority: int
    Type: str
    TriggeredBy: str
    JobID: str
    JobModifyIndex: int
    NodeID: str
    NodeModifyIndex: int
    DeploymentID: str
    Status: str
    StatusDescription: str
    Wait: int
    WaitUntil: str | None
    NextEval: str
    PreviousEval: str
    BlockedEval: str
    RelatedEvals: list[EvaluationStub] | None
    FailedTGAllocs: dict[str, AllocationMetric] | None
    PlanAnnotations: PlanAnnotations | None
    ClassEligibility: dict[str, bool] | None
    QuotaLimitReached: str
    MissingNonNodeResources: list[str] | None
    EscapedComputedClass: bool
    AnnotatePlan: bool
    QueuedAllocations: dict[str, int] | None
    LeaderACL: NotRequired[str]
    SnapshotIndex: int
    CreateIndex: int
    ModifyIndex: int
    CreateTime: int
    ModifyTime: int


class DeploymentState(TypedDict):
    """Progress of one task group (Nomad: DeploymentState)."""

    AutoRevert: bool
    AutoPromote: NotRequired[bool]
    ProgressDeadline: int
    RequireProgressBy: Sent[str]
    Promoted: bool
    PlacedCanaries: list[str] | None
    DesiredCanaries: int
    DesiredTotal: int
    PlacedAllocs: int
    HealthyAllocs: int
    UnhealthyAllocs: int


class Deployment(TypedDict):
    """The rolling update of one job version, group by group."""

    ID: str
    Namespace: str
    JobID: str
    JobVersion: int
    JobModifyIndex: int
    JobSpecModifyIndex: int
    JobCreateIndex: int
    IsMultiregion: bool
    TaskGroups: dict[str, DeploymentState] | None
    Status: str
    StatusDescription: str
    EvalPriority: NotRequired[int]
    CreateIndex: int
    ModifyIndex: int
    CreateTime: int
    ModifyTime: int
    LacksCapacity: NotRequired[bool]


class QueuedJob(TypedDict):
    """A waiting job as the API shows it."""

    Position: int
    Namespace: str
    JobID: str
    Type: str
    NodePool: str
    Priority: int
    SubmitTime: int
    WaitingSince: int
    Reason: str
    Message: str
    After: list[str] | None
    Gang: bool
    Allocations: int
    CPU: int
    Cores: int
    MemoryMB: int
    GPUs: float
    ReservedNodes: int
    ExpectedStart: int
    EvalID: str
    QuotaDimensions: list[str] | None
