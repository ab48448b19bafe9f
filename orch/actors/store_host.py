"""Connects the run data store to its server's replica and peers."""

from __future__ import annotations

from typing import Protocol, final

from orch.actors.calls import Host
from orch.actors.clock import Clock, Ids
from orch.actors.rpc.transport import NoActor
from orch.actors.transit import ENCRYPTED, EncryptedCall, EncryptedReply, KeyExchange, decrypt_reply
from orch.model.codec import pack, unpack
from orch.model.command import Command
from orch.model.errors import Conflict, Unavailable
from orch.model.run_data import CacheSum
from orch.raft.messages import ConfState
from orch.rundata.core.protocol import Method, Q, R
from orch.rundata.server.host import CALL_SECONDS
from orch.state.snapshot import Snapshot


class Server(Host, Protocol):
    """What the store needs of `actors.server.Server`."""

    clock: Clock
    ids: Ids

    async def cached_bytes(self, which: CacheSum) -> dict[str, int]: ...

    async def handle(self, method: str, payload: bytes) -> bytes: ...


@final
class StoreHost:
    """Implements `rundata.server.host.Host`."""

    def __init__(self, server: Server) -> None:
        self.id = server.id
        self._server = server

    def state(self) -> Snapshot:
        return self._server.state()

    def conf(self) -> ConfState:
        return self._server.replica.core.status().conf

    def leading_term(self) -> int:
        replica = self._server.replica
        return replica.core.status().term if replica.is_leader else 0

    def now(self) -> int:
        return self._server.clock.now()

    def new_id(self) -> str:
        return self._server.ids()

    def set_gauge(self, name: str, value: int) -> None:
        self._server.replica.telemetry.gauges[name] = value

    async def read_barrier(self) -> None:
        await self._server.replica.read_barrier()

    async def propose(self, command: Command) -> object:
        replica = self._server.replica
        index = replica.next_index
        try:
            return await replica.propose(command)
        except Conflict as error:
            if replica.next_index == index:  # Raft took no entry, as during a leadership transfer: writers must retry
                raise Unavailable(str(error)) from None
            raise

    async def cached_bytes(self, namespace: str) -> int:
        return (await self._server.cached_bytes("in use")).get(namespace, 0)

    async def call(self, server: int, method: Method[Q, R], request: Q, timeout: float = CALL_SECONDS) -> R:
        try:
            if method.is_secret:
                exchange = KeyExchange()
                call = EncryptedCall(method=method.name, payload=pack(request), public_key=exchange.public_key)
                reply = await self._server.ask_server(server, ENCRYPTED, pack(call), timeout=timeout)
                response = decrypt_reply(exchange, unpack(reply, EncryptedReply))
            else:
                response = await self._server.ask_server(server, method.name, pack(request), timeout=timeout)
        except NoActor as error:
            raise Unavailable(str(error)) from None
        return unpack(response, method.response)

    async def call_leader(self, method: Method[Q, R], request: Q) -> R:
        return unpack(await self._server.handle(method.name, pack(request)), method.response)
