"""Connects the run data store to its server's replica and peers."""

from __future__ import annotations

from typing import final

from orch.common.clock import Clock, Ids
from orch.common.protocols import to_server
from orch.common.rpc.transport import NoActor
from orch.core.raft.messages import ConfState
from orch.core.state.snapshot import Snapshot
from orch.model.command import StateRestore
from orch.model.command_base import Command
from orch.model.errors import Conflict, Unavailable
from orch.model.method import Method, Q, R
from orch.server.consensus.replica import Replica
from orch.server.rpc.router import Router
from orch.server.run_data.host import CALL_SECONDS


@final
class StoreHost:
    """Implements `server.run_data.host.Host`."""

    def __init__(self, replica: Replica, rpc: Router, clock: Clock, ids: Ids) -> None:
        self.id = rpc.id
        self._replica = replica
        self._rpc = rpc
        self._clock = clock
        self._ids = ids

    def state(self) -> Snapshot:
        return self._replica.store.snapshot()

    def conf(self) -> ConfState:
        return self._replica.core.status().conf

    def leading_term(self) -> int:
        replica = self._replica
        return replica.core.status().term if replica.is_leader else 0

    def has_restore_after(self, index: int) -> bool:
        replica = self._replica
        is_proposed = any(isinstance(command, StateRestore) for command in replica.unapplied.values())
        return is_proposed or replica.store.restored > index

    def may_claim_unowned_stores(self) -> bool:
        return self._replica.opening.may_claim_unowned_stores()

    def now(self) -> int:
        return self._clock.now()

    def new_id(self) -> str:
        return self._ids()

    def set_gauge(self, name: str, value: int) -> None:
        self._replica.telemetry.gauges[name] = value

    async def read_barrier(self) -> None:
        await self._replica.read_barrier()

    async def propose(self, command: Command) -> object:
        replica = self._replica
        index = replica.next_index
        try:
            return await replica.propose(command)
        except Conflict as error:
            if replica.next_index == index:  # Raft took no entry, as during a leadership transfer: writers must retry
                raise Unavailable(str(error)) from None
            raise

    async def cached_bytes(self, namespace: str) -> int:
        return (await self._rpc.call(to_server.CACHED_BYTES, "in use")).get(namespace, 0)

    async def call(self, server: int, method: Method[Q, R], request: Q, timeout: float = CALL_SECONDS) -> R:
        try:
            return await self._rpc.call_server(server, method, request, timeout=timeout)
        except NoActor as error:
            raise Unavailable(str(error)) from None

    async def call_leader(self, method: Method[Q, R], request: Q) -> R:
        return await self._rpc.call(method, request)
