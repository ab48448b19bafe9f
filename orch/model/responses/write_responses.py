"""The responses to writes, with Nomad's field names.

An operation of `core/operations/` returns one of these, its idempotency record stores it, and the API sends it
unchanged. The OpenAPI document and the clients use the same types, so this module imports nothing else of orch.
"""

from typing import NotRequired, TypedDict


class WriteResponse(TypedDict):
    """The index of a write."""

    Index: int


class QueryMeta(TypedDict):
    """The metadata that many of Nomad's responses carry, though only reads fill it in."""

    LastContact: int
    KnownLeader: bool
    NextToken: str


class PeriodicForceResponse(WriteResponse):
    """The evaluation of the launched child job."""

    EvalID: str
    EvalCreateIndex: int


class JobRegisterResponse(WriteResponse, QueryMeta):
    """The response to a job registration or update."""

    EvalID: str
    EvalCreateIndex: int
    JobModifyIndex: int
    Warnings: str


class JobExtendResponse(WriteResponse):
    """When the job's time limit or, with `IsHold`, its hold now ends."""

    Deadline: int
    IsHold: bool


class JobDeregisterResponse(WriteResponse, QueryMeta):
    """The response to stopping a job. Only a job that spans regions has warnings."""

    EvalID: str
    EvalCreateIndex: int
    JobModifyIndex: int
    VolumeEvalID: str
    VolumeEvalIndex: int
    Warnings: NotRequired[str]


class JobDispatchResponse(WriteResponse):
    """The dispatched child job and its evaluation."""

    DispatchedJobID: str
    EvalID: str
    EvalCreateIndex: int
    JobCreateIndex: int


class JobTagResponse(WriteResponse, QueryMeta):
    """The tag of a job version; empty after its removal."""

    Name: str
    Description: str
    TaggedTime: int


class DeploymentUpdateResponse(WriteResponse):
    """The response to a deployment update."""

    EvalID: str
    EvalCreateIndex: int
    DeploymentModifyIndex: int
    RevertedJobVersion: int | None


class AllocStopResponse(WriteResponse):
    """The evaluation that replaces the stopped allocation."""

    EvalID: str


class EvalDeleteResponse(WriteResponse):
    """The number of deleted evaluations."""

    Count: int


class NodeDrainUpdateResponse(WriteResponse):
    """The result of a drain update, with the evaluations that it created."""

    NodeModifyIndex: int
    EvalIDs: list[str] | None
    EvalCreateIndex: int


class NodeEligibilityUpdateResponse(NodeDrainUpdateResponse):
    """The evaluations that the change created."""


class NodeServerInfo(TypedDict):
    """A server that nodes can reach."""

    RPCAdvertiseAddr: str
    Datacenter: str
    RPCMajorVersion: int
    RPCMinorVersion: int


class NodePurgeResponse(NodeDrainUpdateResponse, QueryMeta):
    """The result of purging a node, with the evaluations for its lost allocations."""

    HeartbeatTTL: int
    Features: int
    LeaderRPCAddr: str
    NumNodes: int
    Servers: list[NodeServerInfo] | None
    SchedulingEligibility: str


class NodeEvaluateResponse(NodePurgeResponse):
    """The evaluations of the jobs that concern a node, with the fields of Nomad's node update."""

    SignedIdentity: str | None


class SchedulerSetConfigurationResponse(WriteResponse):
    """Whether the scheduler configuration was updated."""

    Updated: bool


class WebhookResponse(WriteResponse):
    """The index of a webhook's change, and its secret if the server generated the secret."""

    Secret: NotRequired[str]
