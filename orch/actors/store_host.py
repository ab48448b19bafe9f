"""Connects the run data store to its server's replica and peers."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from orch.actors.messages import NodeBlob
from orch.actors.rpc.transport import NoActor
from orch.actors.transit import ENCRYPTED, EncryptedCall, EncryptedReply, KeyExchange, decrypt_reply
from orch.model.codec import pack, unpack
from orch.model.command import Command
from orch.model.errors import Unavailable
from orch.model.run_data import RunData
from orch.raft.messages import ConfState
from orch.rundata.core.protocol import Method, Q, R
from orch.rundata.server.host import CALL_SECONDS
from orch.state.snapshot import Snapshot
from orch.watch.successors import has_stopping_namesake

if TYPE_CHECKING:
    from orch.actors.server import Server


async def serve_node(server: Server, method: str, request: NodeBlob) -> bytes:
    """Serve a node that restores or stores tar archives."""
    owner = await server.run_data.owner(request.job)
    if method == "run_data.list":
        names = tuple(await server.run_data.names(owner))
        namespace = server.state().namespace(owner[0])
        is_final = not has_stopping_namesake(server.state(), request.successor)
        return pack(RunData(namespace_index=namespace.create_index if namespace else 0, names=names, is_final=is_final))
    if method == "run_data.put":
        await server.run_data.write(request.job, request.name, request.data)
        return b""
    return await server.run_data.read(owner, request.name) or b""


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
        return await self._server.replica.propose(command)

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
