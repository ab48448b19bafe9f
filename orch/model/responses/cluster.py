"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import Any, NotRequired, TypedDict

from orch.model.responses import blocks
from orch.model.responses.shape import Sent


class ServiceRegistration(TypedDict):
    """A running instance of a service in orch's own service catalog."""

    ID: str
    ServiceName: str
    Namespace: str
    NodeID: str
    Datacenter: str
    JobID: str
    AllocID: str
    Tags: list[str] | None
    Address: str
    Port: int
    Health: NotRequired[str]
    CreateIndex: int
    ModifyIndex: int


class NamespaceCapabilities(TypedDict):
    """The drivers and network modes that a namespace's jobs may use."""

    EnabledTaskDrivers: list[str] | None
    DisabledTaskDrivers: list[str] | None
    EnabledNetworkModes: list[str] | None
    DisabledNetworkModes: list[str] | None


class Namespace(TypedDict):
    """A namespace. Within a priority, the queue divides its past usage by `fair_share_weight`."""

    Name: str
    Description: str
    Quota: str
    Capabilities: NamespaceCapabilities | None
    NodePoolConfiguration: "blocks.NamespacePools | None"
    VaultConfiguration: dict[str, Any] | None
    ConsulConfiguration: dict[str, Any] | None
    Meta: dict[str, str] | None
    Hash: NotRequired[str]
    CreateIndex: int
    ModifyIndex: int
    FairShareWeight: NotRequired[float]
    Policy: NotRequired["blocks.NamespacePolicy"]
    RequiredExtraClaims: dict[str, str] | None
    OptionalExtraClaims: dict[str, str] | None


class PreemptionConfig(TypedDict):
    """Which schedulers may preempt allocations of lower priority."""

    SystemSchedulerEnabled: bool
    SysBatchSchedulerEnabled: bool
    BatchSchedulerEnabled: bool
    ServiceSchedulerEnabled: bool


class SchedulerConfiguration(TypedDict):
    """Scheduler settings that an operator can change at run time."""

    SchedulerAlgorithm: str
    PreemptionConfig: PreemptionConfig
    MemoryOversubscriptionEnabled: bool
    RejectJobRegistration: bool
    PauseEvalBroker: bool
    NodeLimitForFeasibilityChecks: int
    CreateIndex: int
    ModifyIndex: int


class RootKeyMeta(TypedDict):
    """A root key's metadata, without the key material."""

    KeyID: str
    Algorithm: str
    State: str
    PublishTime: int
    CreateTime: int
    CreateIndex: int
    ModifyIndex: int


class AutopilotConfiguration(TypedDict):
    """The autopilot configuration; durations are in ns."""

    CleanupDeadServers: bool
    LastContactThreshold: str
    MaxTrailingLogs: int
    MinQuorum: int
    ServerStabilizationTime: str
    EnableRedundancyZones: bool
    DisableUpgradeMigration: bool
    EnableCustomUpgrades: bool
    CreateIndex: int
    ModifyIndex: int


class VariableLock(TypedDict):
    """A lock held on a variable; times in ns."""

    ID: str
    TTL: str
    LockDelay: str


class VariableMetadata(TypedDict):
    """A variable's metadata, without its items."""

    Namespace: str
    Path: str
    CreateIndex: int
    ModifyIndex: int
    CreateTime: int
    ModifyTime: int
    Lock: VariableLock | None


class Variable(TypedDict):
    """A variable with its items."""

    Namespace: str
    Path: str
    CreateIndex: int
    ModifyIndex: int
    CreateTime: int
    ModifyTime: int
    Items: Sent[dict[str, str]]
    Lock: VariableLock | None


class ACLTokenListStub(TypedDict):
    """A token without its secret."""

    AccessorID: str
    Name: str
    Type: str
    Policies: list[str] | None
    Roles: list[dict[str, str]] | None
    Global: bool
    Hash: Sent[str]
    CreateTime: str
    ExpirationTime: str | None
    CreateIndex: int
    ModifyIndex: int


class ACLToken(TypedDict):
    """An ACL token: `accessor_id` is its public ID and `secret_id` its credential. The type is client or management."""

    AccessorID: str
    SecretID: str
    Name: str
    Type: str
    Policies: list[str] | None
    Roles: list[dict[str, str]] | None
    Global: bool
    Hash: Sent[str]
    CreateTime: str
    ExpirationTime: str | None
    ExpirationTTL: str
    CreateIndex: int
    ModifyIndex: int


class OneTimeToken(TypedDict):
    """A secret that can be exchanged once for the token `accessor_id`."""

    OneTimeSecretID: str
    AccessorID: str
    ExpiresAt: str
    CreateIndex: int
    ModifyIndex: int


class ACLPolicyListStub(TypedDict):
    """A policy without its rules."""

    Name: str
    Description: str
    JobACL: dict[str, str] | None
    Hash: Sent[str]
    CreateIndex: int
    ModifyIndex: int


class ACLPolicy(TypedDict):
    """A named set of rules; `rules` is the HCL or JSON text as given."""

    Name: str
    Description: str
    Rules: str
    RulesJSON: dict[str, Any] | None
    JobACL: dict[str, str] | None
    Hash: Sent[str]
    CreateIndex: int
    ModifyIndex: int
    DeletedNamespaces: NotRequired[list[str] | None]


class ACLRole(TypedDict):
    """A named set of policies that tokens can hold."""

    ID: str
    Name: str
    Description: str
    Policies: list[dict[str, str]] | None
    Hash: Sent[str]
    CreateIndex: int
    ModifyIndex: int


class ACLAuthMethodListStub(TypedDict):
    """The public fields of an auth method."""

    Name: str
    Type: str
    Default: bool
    Hash: Sent[str]
    CreateIndex: int
    ModifyIndex: int


class ACLAuthMethod(TypedDict):
    """An auth method: login with an external identity. Type: OIDC or JWT; `max_token_ttl` in ns."""

    Name: str
    Type: str
    TokenLocality: str
    TokenNameFormat: str
    MaxTokenTTL: str
    Default: bool
    Config: dict[str, Any] | None
    Hash: Sent[str]
    CreateTime: str
    ModifyTime: str
    CreateIndex: int
    ModifyIndex: int


class ACLBindingRuleListStub(TypedDict):
    """The list stub of a binding rule."""

    ID: str
    Description: str
    AuthMethod: str
    Hash: Sent[str]
    CreateIndex: int
    ModifyIndex: int


class ACLBindingRule(TypedDict):
    """The policy or role that a login through `auth_method` grants. Bind type: policy, role or management."""

    ID: str
    Description: str
    AuthMethod: str
    Selector: str
    BindType: str
    BindName: str
    Hash: Sent[str]
    CreateTime: str
    ModifyTime: str
    CreateIndex: int
    ModifyIndex: int


class QuotaDevice(TypedDict):
    """A number of devices. `Count` is `ExactCount` rounded up: Nomad's clients read a whole number."""

    Name: str
    Count: int
    ExactCount: float


class QuotaResources(TypedDict):
    """Limits in MHz, cores and MiB. 0 is unlimited, and a negative value allows none."""

    CPU: int
    Cores: int
    MemoryMB: int
    MemoryMaxMB: int
    Devices: list[QuotaDevice] | None
    DiskMB: NotRequired[int]


class QuotaLimit(TypedDict):
    """A quota's limits in one region. With `borrow`, allocations may exceed them, but can then be preempted."""

    Region: str
    RegionLimit: QuotaResources
    Borrow: bool
    Hash: str


class QuotaSpec(TypedDict):
    """A quota specification."""

    Name: str
    Description: str
    Limits: list[QuotaLimit] | None
    Hash: str
    CreateIndex: int
    ModifyIndex: int
