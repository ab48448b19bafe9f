"""Protocols that separate the cores and the node from drivers, storage, servers, Vault and Consul."""

from __future__ import annotations

import socket
from asyncio import StreamReader, StreamWriter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, Literal, NamedTuple, Protocol

from orch.common.interfaces.drivers import (
    Device,
    DeviceNode,
    DeviceReservation,
    Driver,
    DriverNetwork,
    ExecResult,
    ExecSession,
    LogFiles,
    MakesSandboxes,
    Mount,
    NetworkSpec,
    Sandbox,
    TaskConfig,
    TaskHandle,
    TaskStatus,
    TaskUsage,
    TellsProgress,
    Value,
    WatchesExits,
)
from orch.core.lifecycle.restart import ExitResult
from orch.core.raft.messages import Entry, HardState, SnapshotMeta
from orch.model.jobs.resources import AllocatedNetwork
from orch.model.jobs.service import ServiceRegistration
from orch.model.method import Method, Q, R
from orch.model.nodes.node import NodeCPU, NodeNetwork, Processors
from orch.model.tenants.security import StoredVariable
from orch.model.tenants.shares import OverShare, Owner
from orch.model.volumes.csi import VolumeGrant

__all__ = [
    "Consul",
    "ConsulResponse",
    "Device",
    "DeviceNode",
    "DeviceReservation",
    "Driver",
    "DriverNetwork",
    "ExecResult",
    "ExecSession",
    "ExitResult",
    "Host",
    "LogFiles",
    "Lookup",
    "MakesSandboxes",
    "Mount",
    "NetworkSpec",
    "NodeStore",
    "Recovered",
    "Sandbox",
    "Servers",
    "TaskConfig",
    "TaskHandle",
    "TaskStatus",
    "TaskUsage",
    "TellsProgress",
    "Value",
    "Vault",
    "VaultResponse",
    "WatchesExits",
    "Write",
]


class Host(NamedTuple):
    """A host's fingerprint: attributes under Nomad's names, and its schedulable resources."""

    attributes: Mapping[str, str]
    cpu: NodeCPU
    processors: Processors
    memory_mb: int
    disk_mb: int
    networks: tuple[AllocatedNetwork, ...]
    node_networks: tuple[NodeNetwork, ...]


class Write(NamedTuple):
    """One row of the node's database; a value of None deletes the row."""

    kind: str
    key: str
    value: object | None


class NodeStore(Protocol):
    """A node's persistent store, by kind and key."""

    @property
    def notices(self) -> tuple[str, ...]:
        """Notices of damaged records that were quarantined."""

    def put(self, *writes: Write) -> None:
        """Write these rows atomically; they are on disk when this returns. Raises: StorageError."""

    def put_later(self, *writes: Write) -> Future[None]:
        """Write these rows asynchronously, in order; the future completes when they are on disk."""

    def read[T](self, kind: str, record: type[T]) -> dict[str, T]:
        """All readable rows of a kind."""

    def close(self) -> None:
        """Flush pending writes, and close the store."""


class Lookup(NamedTuple):
    """A read of a variable's items, of a variable's metadata, or of a service's instances."""

    kind: Literal["variable", "metadata", "services"]
    namespace: str
    name: str


class Servers(Protocol):
    """The server RPCs that running tasks need. Each call has its own deadline; a failure is a `SystemFailure`."""

    def register_services(self, services: Sequence[ServiceRegistration]) -> None:
        """Register services in the catalog, or update them."""

    def deregister_services(self, namespace: str, ids: Sequence[str]) -> None:
        """Deregister services."""

    def services(self, namespace: str, name: str) -> tuple[ServiceRegistration, ...]:
        """Running instances of a service; name "" finds those of all services."""

    def variable(self, namespace: str, path: str, alloc_id: str, task: str) -> Mapping[str, str] | None:
        """A variable's items, read with this task's permissions; None if the variable does not exist."""

    def variable_metadata(self, namespace: str, path: str, alloc_id: str, task: str) -> StoredVariable | None:
        """A variable without its data; None if the variable does not exist."""

    def variables(self, namespace: str, prefix: str, alloc_id: str, task: str) -> tuple[str, ...]:
        """Paths of the variables below a prefix that this task may read."""

    def look_up_many(self, lookups: Sequence[Lookup], alloc_id: str, task: str) -> Mapping[Lookup, object]:
        """The results of many reads, in few calls. A read that fails is left out, and its own call gives the error."""

    def has_ended(self, alloc_id: str) -> bool:
        """Whether an allocation on any node is terminal or has been garbage-collected."""

    def alloc_data(self, alloc_id: str) -> Iterator[bytes]:
        """An allocation's ephemeral disk, as a tar archive from the host that ran it. Raises: OrchError."""

    def identity(self, alloc_id: str, task: str, name: str) -> str:
        """A workload identity token for a task, or for a service of a task or ("") of the group."""

    def claim_volume(self, alloc_id: str, name: str) -> VolumeGrant:
        """Claim the CSI volume that the allocation's group calls `name`, and have it attached to this node.

        Idempotent. Raises: Conflict while others hold the volume, OrchError.
        """

    def ask_store(self, method: Method[Q, R], request: Q, /) -> R:
        """Send a control message to the run data store. Raises: OrchError."""

    def answer_api(
        self, listener: socket.socket, owner: Owner, tell: Callable[[OverShare], None]
    ) -> Callable[[], None]:
        """Serve the HTTP API on a task's socket. The returned function closes the socket."""


class VaultResponse(Value):
    """A response from Vault. `seconds` is the duration of its lease or token; 0 if it has none."""

    data: Mapping[str, Any] = {}
    lease_id: str = ""
    seconds: int = 0
    is_renewable: bool = False
    token: str = ""
    request_id: str = ""
    warnings: tuple[str, ...] = ()
    auth: Mapping[str, Any] = {}
    wrap_info: Mapping[str, Any] = {}

    @property
    def plain(self) -> Mapping[str, Any]:
        """The data without the metadata envelope of KV version 2."""
        return self.data["data"] if self.data.keys() == {"data", "metadata"} else self.data


class Vault(Protocol):
    """One Vault cluster. A rejection is a `UserError`; a sealed or unreachable Vault is a `SystemFailure`."""

    address: str
    namespace: str
    refresh: int
    """Interval in ns at which secrets without a lease are read again."""

    def fingerprint(self) -> Mapping[str, str]:
        """Vault's node attributes, such as accessible and version."""

    def login(self, identity: str, role: str, namespace: str = "") -> VaultResponse:
        """Log in with a workload identity. The role "" means the node's default role, or else Vault's."""

    def ask(
        self, method: str, path: str, body: Mapping[str, object] | None = None, *, token: str = "", namespace: str = ""
    ) -> VaultResponse:
        """Send one request to Vault's HTTP API, such as a GET of `secret/data/app`."""


class ConsulResponse(Value):
    """The data at a path of Consul's API, or None. `index` changes whenever the data changes."""

    value: Any
    index: int = 0


class Consul(Protocol):
    """The local Consul agent's HTTP API. A `token` of "" means the node's own token.

    Raises: SystemFailure when the agent is unreachable or fails, Forbidden when the token is denied, UserError for any
    other rejection.
    """

    def read(
        self, path: str, query: Mapping[str, str] | None = None, *, token: str = "", index: int = 0
    ) -> ConsulResponse:
        """GET a path below /v1. With `index`, block until the data changes or the wait times out."""

    def write(self, path: str, body: object = None, *, token: str = "") -> None:
        """PUT to a path."""

    async def open_stream(self, grpc_port: int = 0) -> tuple[StreamReader, StreamWriter]:
        """Connect to the HTTP API, with the node's TLS settings, or without TLS to a gRPC port. Raises: OSError."""

    def environment(self) -> dict[str, str]:
        """The variables with which the `consul` program reaches this agent, without the node's token."""

    def login(self, identity: str, *, is_service: bool) -> str:
        """Exchange a service's or task's workload identity for a Consul token."""

    def logout(self, token: str) -> None:
        """Revoke a token that `login` returned."""


class Recovered(NamedTuple):
    """The recovered contents of a log. `entries` follow the snapshot, and `notes` are messages for the operator."""

    hard_state: HardState
    snapshot: SnapshotMeta
    entries: tuple[Entry, ...]
    notes: tuple[str, ...]
