"""Responses about servers, regions, services and access that are not one object of the server's model."""

from typing import Any, TypedDict

from orch.model.responses.cluster import (
    ACLToken,
    OneTimeToken,
    RootKeyMeta,
    SchedulerConfiguration,
)
from orch.model.responses.shape import Sent


class SearchResponse(TypedDict):
    """The IDs that match a prefix, by object type."""

    Matches: dict[str, list[str] | None] | None
    Truncations: dict[str, bool] | None


class FuzzyMatch(TypedDict):
    """A matching name and its scope."""

    ID: str
    Scope: list[str] | None


class FuzzySearchResponse(TypedDict):
    """The names that contain the search text, by object type."""

    Matches: dict[str, list[FuzzyMatch] | None] | None
    Truncations: dict[str, bool] | None


class ServiceRegistrationStub(TypedDict):
    """A service with the tags of all instances."""

    ServiceName: str
    Tags: list[str] | None


class ServiceRegistrationListStub(TypedDict):
    """Services of a namespace."""

    Namespace: str
    Services: list[ServiceRegistrationStub] | None


class AgentMember(TypedDict):
    """A server as a cluster member."""

    Name: str
    Addr: str
    Port: int
    Tags: Sent[dict[str, str]]
    Status: str
    ProtocolMin: int
    ProtocolMax: int
    ProtocolCur: int
    DelegateMin: int
    DelegateMax: int
    DelegateCur: int


class ServerMembers(TypedDict):
    """The member servers of the cluster."""

    ServerName: str
    ServerRegion: str
    ServerDC: str
    Members: list[AgentMember] | None


class AgentSelf(TypedDict):
    """A server's own configuration, membership and statistics."""

    config: dict[str, Any] | None
    member: AgentMember
    stats: dict[str, dict[str, str] | None] | None


class AgentHealth(TypedDict):
    """A health status with its reason."""

    ok: bool
    message: str


class AgentHealthResponse(TypedDict):
    """The health of a host's server and node agent."""

    client: AgentHealth | None
    server: AgentHealth | None


class SchedulerConfigurationResponse(TypedDict):
    """The current scheduler configuration."""

    SchedulerConfig: Sent[SchedulerConfiguration]


class Event(TypedDict):
    """A change to one object."""

    Topic: str
    Type: str
    Key: str
    FilterKeys: list[str] | None
    Index: int
    Payload: dict[str, Any] | None


class Events(TypedDict):
    """The events of one command."""

    Index: int
    Events: list[Event] | None
    Err: Any


class RaftServer(TypedDict):
    """A server in the Raft peer set."""

    ID: str
    Node: str
    Address: str
    Leader: bool
    Voter: bool
    RaftProtocol: str


class RaftConfiguration(TypedDict):
    """The Raft peer set."""

    Servers: list[RaftServer] | None
    Index: int


class ServerHealth(TypedDict, total=False):
    """Whether a server keeps up with the leader. `Trouble` is its disk error, if any."""

    ID: str
    Name: str
    Address: str
    SerfStatus: str
    Version: str
    Leader: bool
    LastContact: str
    LastTerm: int
    LastIndex: int
    Healthy: bool
    Voter: bool
    StableSince: str
    Trouble: str


class HealthFinding(TypedDict):
    """A problem of the servers. `Kind` is a word such as dead, lagging, degraded, disk, tolerance or redundancy."""

    Kind: str
    ServerID: str
    Critical: bool
    Message: str


class _WithFindings(TypedDict, total=False):
    Findings: list[HealthFinding]


class OperatorHealthReply(_WithFindings):
    """Whether all servers are healthy, and the failure tolerance."""

    Healthy: bool
    FailureTolerance: int
    Leader: str
    Voters: list[str]
    Servers: list[ServerHealth]


class LeadershipTransferResponse(TypedDict):
    """The previous and the new leader. `Noop`: they are the same server."""

    From: str
    To: str
    Noop: bool


class KeyringRotateResponse(TypedDict):
    """The new active root key."""

    Key: RootKeyMeta
    Index: int


class ClientIntroduction(TypedDict):
    """The introduction token with which a new node joins."""

    JWT: str


class PublicKeys(TypedDict):
    """The public keys that verify workload identities, in the format of RFC 7517."""

    keys: list[dict[str, str]]


class OneTimeTokenResponse(TypedDict):
    """A newly created one-time token."""

    Index: int
    OneTimeToken: OneTimeToken


class OneTimeTokenExchangeResponse(TypedDict):
    """The ACL token obtained for a one-time token."""

    Index: int
    Token: ACLToken


class OIDCAuthURL(TypedDict):
    """The identity provider's login URL."""

    AuthURL: str


class HardeningCheck(TypedDict):
    """One item of the hardening checklist. `Detail` and `Fix` are empty when it passed."""

    ID: str
    Title: str
    Passed: bool
    Detail: str
    Fix: str


class AddedPeer(TypedDict):
    """A server that is starting."""

    ID: str
    Host: str


class UpgradeMember(TypedDict):
    """A server or a node, with its version of orch and the feature levels that the version supports."""

    Role: str
    ID: str
    Host: str
    Version: str
    OldestLevel: int
    NewestLevel: int
    Up: bool
    Leader: bool


class UpgradeStatus(TypedDict):
    """The active feature level and all members. `NextStep` is empty while no upgrade is in progress."""

    Level: int
    Members: list[UpgradeMember] | None
    NextStep: str


class FeatureLevel(TypedDict):
    """The active feature level."""

    Level: int


class BrokerStatus(TypedDict):
    """The name of the broker's actor, which is empty while the leader does the broker's work, and its failures."""

    actor: str
    failures: int


class SchedulerStatus(TypedDict):
    """A scheduler that dequeues evaluations."""

    id: str
    enabled_schedulers: list[str]
    started: str
    status: str
    workload_status: str


class AgentSchedulers(TypedDict):
    """The schedulers and the eval broker."""

    server_id: str
    eval_broker: BrokerStatus
    schedulers: list[SchedulerStatus]


class JoinResponse(TypedDict):
    """The result of joining regions. Errors and warnings have one line each."""

    error: str
    num_joined: int
    warning: str


class PeerRegion(TypedDict):
    """Another region, as this server sees it."""

    Name: str
    Servers: list[str]
    IsReachable: bool
    LastContact: str | None
    Error: str


class Replication(TypedDict):
    """The replication from the authoritative region."""

    IsFollowing: bool
    SourceIndex: int
    LagSeconds: float | None
    Error: str
    Conflicts: list[str]
    Retained: list[str]


class PendingJoin(TypedDict):
    """An address that the leader keeps trying to join."""

    Address: str
    Error: str


class Federation(TypedDict):
    """The other regions. `Replication` is null in the authoritative region."""

    Region: str
    AuthoritativeRegion: str
    Peers: list[PeerRegion]
    Replication: Replication | None
    PendingJoins: list[PendingJoin]
