"""The documents of Consul's HTTP API, with the fields that orch reads."""

from typing import NotRequired, TypedDict

Words = dict[str, str] | None


class ServiceDefinition(TypedDict):
    """The body of `agent/service/register`."""

    ID: str
    Name: str
    Tags: list[str]
    Address: str
    Port: int
    Meta: dict[str, str]
    EnableTagOverride: bool
    Kind: NotRequired[str]
    TaggedAddresses: NotRequired[dict[str, dict[str, str | int]]]
    Connect: NotRequired[dict[str, bool]]
    Weights: NotRequired[dict[str, int]]
    Proxy: NotRequired[Proxy]
    Checks: NotRequired[list[dict[str, object]]]


class Proxy(TypedDict, total=False):
    """The settings of a sidecar proxy."""

    DestinationServiceName: str
    DestinationServiceID: str
    LocalServiceAddress: str
    LocalServicePort: int
    Upstreams: list[dict[str, object]]
    Expose: dict[str, object]
    Config: dict[str, object]


class AgentService(TypedDict, total=False):
    """A registered service."""

    ID: str
    Service: str
    Kind: str
    Tags: list[str] | None
    Address: str
    Port: int
    Meta: Words
    EnableTagOverride: bool
    TaggedAddresses: dict[str, dict[str, str | int]] | None
    Weights: dict[str, int] | None


class HealthCheck(TypedDict, total=False):
    CheckID: str
    ServiceID: str
    Status: str
    Output: str


class CatalogNode(TypedDict):
    ID: str
    Node: str
    Address: str
    Datacenter: str
    TaggedAddresses: Words
    Meta: Words


class ServiceEntry(TypedDict):
    """An item of `health/service`."""

    Node: CatalogNode
    Service: AgentService
    Checks: list[HealthCheck]


class KeyPair(TypedDict, total=False):
    """An item of `kv`; the value is in base64."""

    Key: str
    Value: str | None
    Session: str
    CreateIndex: int
    ModifyIndex: int
    LockIndex: int
    Flags: int


class AgentSelf(TypedDict, total=False):
    """`agent/self`. Of `DebugConfig`, orch reads only ports and switches."""

    Config: dict[str, str | bool]
    DebugConfig: dict[str, int] | None
    Member: dict[str, Words] | None
    Stats: dict[str, Words] | None
