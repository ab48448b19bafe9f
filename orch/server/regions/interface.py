"""What the parts of federation need from their server and from `service.Regions`, which owns them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any, Protocol

from orch.common.clock import Clock
from orch.common.protocols.region_messages import Caller, Stream
from orch.common.protocols.status import ServerFacts
from orch.common.storage.audit_log import AuditLog
from orch.core.operations import Settings
from orch.core.operations.base import Operation, R
from orch.core.state.snapshot import Snapshot
from orch.model.method import Method, Q
from orch.model.regions.federation import Region, RegionServer
from orch.server.consensus.replica import Replica
from orch.server.regions.links import Links


class Execute(Protocol):
    """Has the leader execute an operation."""

    async def __call__(self, request: Operation[R], *, request_id: str = "") -> R: ...


@dataclass(frozen=True, slots=True)
class Owner:
    """What federation needs of its server."""

    settings: Mapping[str, Any]
    operation_settings: Settings
    replica: Replica
    clock: Clock
    audit: AuditLog | None
    execute: Execute
    facts_of: Callable[[int], Awaitable[ServerFacts]]
    owner_secret: str = field(default="", repr=False)

    def state(self) -> Snapshot:
        """The local state; valid until the next await."""
        return self.replica.store.snapshot()


class LocalRegion(Protocol):
    """This server's region; see `service.Regions`."""

    server: Owner
    name: str
    authoritative: str
    authoritative_option: str
    links: Links
    alive: tuple[int, ...]
    joins: int

    @property
    def key(self) -> str: ...

    @property
    def is_unverified(self) -> bool: ...

    def peers(self) -> dict[str, Region]: ...

    def source(self) -> str: ...

    def joining(self) -> AbstractContextManager[None]: ...

    def authenticate(self, caller: Caller) -> None: ...

    async def merge(self, records: Iterable[Region], *, was_unverified: bool = False) -> None: ...

    async def spread(self) -> None: ...

    async def own_servers(self) -> tuple[RegionServer, ...]: ...

    async def open(self, region: str, method: Method[Q, R], request: Q, *, timeout: float | None = None) -> Stream: ...

    async def call(self, region: str, method: Method[Q, R], request: Q, *, timeout: float) -> R: ...
