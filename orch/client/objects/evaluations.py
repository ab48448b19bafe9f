"""Evaluations, plans and deployments."""

from typing import TypedDict

from orch.client.objects.allocations import AllocationListStub, AllocationMetric
from orch.client.objects.jobs import JobDiff


class DeploymentState(TypedDict):
    """A group's progress in a deployment."""

    PlacedCanaries: list[str] | None
    AutoRevert: bool
    ProgressDeadline: int
    RequireProgressBy: str | None
    Promoted: bool
    DesiredCanaries: int
    DesiredTotal: int
    PlacedAllocs: int
    HealthyAllocs: int
    UnhealthyAllocs: int


class Deployment(TypedDict):
    """A rolling update."""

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
    CreateIndex: int
    ModifyIndex: int
    CreateTime: int
    ModifyTime: int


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
    """Counts of the changes that a plan makes to a task group."""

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
    """What a plan would change."""

    DesiredTGUpdates: dict[str, DesiredUpdates] | None
    PreemptedAllocs: list[AllocationListStub] | None


class Evaluation(TypedDict):
    """An evaluation: one scheduling pass over a job, and its outcome."""

    ID: str
    Priority: int
    Type: str
    TriggeredBy: str
    Namespace: str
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
    EscapedComputedClass: bool
    QuotaLimitReached: str
    MissingNonNodeResources: list[str] | None
    AnnotatePlan: bool
    QueuedAllocations: dict[str, int] | None
    SnapshotIndex: int
    CreateIndex: int
    ModifyIndex: int
    CreateTime: int
    ModifyTime: int


class JobPlanResponse(TypedDict):
    """The result of a dry run of registering a job."""

    JobModifyIndex: int
    CreatedEvals: list[Evaluation] | None
    Diff: JobDiff | None
    Annotations: PlanAnnotations | None
    FailedTGAllocs: dict[str, AllocationMetric] | None
    NextPeriodicLaunch: str | None
    Warnings: str


class DeploymentUpdateResponse(TypedDict):
    """The response to a deployment update."""

    EvalID: str
    EvalCreateIndex: int
    DeploymentModifyIndex: int
    RevertedJobVersion: int | None


class EvalDeleteResponse(TypedDict):
    """The number of deleted evaluations."""

    Count: int


class EvalCountResponse(TypedDict):
    """The number of evaluations."""

    Count: int
