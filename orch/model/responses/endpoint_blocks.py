"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import TypedDict


class LoadPoint(TypedDict, total=False):
    """One step of an endpoint's plots. `time` is the step's start in ns. A latency is in seconds, or 0 if unknown."""

    Time: int
    Requests: int
    Errors: int
    LatencyMedian: float
    LatencyP99: float
    Replicas: int


class ServedRelease(TypedDict, total=False):
    """A release that has replicas. `job_version` is its first known version, and `inputs` are its named data."""

    JobVersion: int
    Inputs: list[str] | None
    Replicas: int


class EndpointStatus(TypedDict, total=False):
    """An endpoint's status. `state` is what a request meets: `stopped`, `sleeping`, `failed`, `starting` or `ready`."""

    Namespace: str
    Name: str
    State: str
    URLs: list[str] | None
    NeedsToken: bool
    HasClusterCertificate: bool
    Check: str
    MinReplicas: int
    MaxReplicas: int
    Count: int
    Healthy: int
    Open: int
    Waiting: int
    Problems: list[str] | None
    Step: int
    Points: list[LoadPoint] | None
    WaitReason: str
    Serving: list[ServedRelease] | None
    JobState: str
    Cause: str


class EndpointTokenInfo(TypedDict, total=False):
    """A token without its digest. `owner` is the member of a team who has created the token."""

    Name: str
    Owner: str
    CreateTime: int


class EndpointTokenResponse(TypedDict, total=False):
    """A token's change. The ingresses of the `unconfirmed` servers may lack the change while unreachable."""

    Index: int
    Unconfirmed: list[int] | None


class IngressInfo(TypedDict, total=False):
    """What a client needs to know before the client submits an endpoint."""

    NeedsToken: bool
    HasBridge: bool
