"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import TypedDict

from orch.model.responses.shape import Sent


class Port(TypedDict):
    """A requested port: a static `value`, or 0 for a port from the node's dynamic range."""

    Label: str
    Value: int
    To: int
    HostNetwork: str
    IgnoreCollision: bool


class DNSConfig(TypedDict, total=False):
    """The DNS servers, search domains and resolver options of a group's network."""

    Servers: list[str] | None
    Searches: list[str] | None
    Options: list[str] | None


class CNIConfig(TypedDict, total=False):
    """Arguments for the CNI plugin of a `cni/<name>` network."""

    Args: dict[str, str] | None


class NetworkResource(TypedDict):
    """The network that a group (in old files, a task) requests. `mbits` is obsolete and kept for clients."""

    Mode: str
    Device: str
    CIDR: str
    IP: str
    Hostname: str
    MBits: Sent[int]
    DNS: DNSConfig | None
    ReservedPorts: list[Port] | None
    DynamicPorts: list[Port] | None
    CNI: CNIConfig | None


class LogConfig(TypedDict):
    """The number and size of the log files that are kept for a task's output."""

    MaxFiles: Sent[int]
    MaxFileSizeMB: Sent[int]
    Disabled: Sent[bool]
    Enabled: bool | None


class WorkloadIdentity(TypedDict):
    """A workload identity: a signed token that identifies a task or service."""

    Name: str
    Audience: list[str] | None
    ChangeMode: str
    ChangeSignal: str
    Env: bool
    File: bool
    Filepath: str
    ServiceName: str
    TTL: int
    ExtraClaims: list[str] | None


class NodeCpuResources(TypedDict):
    """CPU of a node: total MHz, number of cores, and the cores that can be reserved."""

    CpuShares: int
    TotalCpuCores: int
    ReservableCpuCores: list[int] | None


class NodeMemoryResources(TypedDict):
    """Memory of a node in MiB."""

    MemoryMB: int


class NodeDiskResources(TypedDict):
    """Disk for allocation directories in MiB."""

    DiskMB: int
