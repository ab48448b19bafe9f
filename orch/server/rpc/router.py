"""A server's calls, in both directions.

A message that only the leader can serve is forwarded to the leader, at most one hop. All others are served locally.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from typing import Any, Final, final

from orch.common.protocols.messages import EncryptedCall, EncryptedReply, Forwarded
from orch.common.protocols.to_server import ENCRYPTED, EXECUTE, FORWARD
from orch.common.rpc.admission import Admission
from orch.common.rpc.dispatch import Dispatcher, respond
from orch.common.rpc.transit import encrypt_reply, encrypted_call
from orch.common.rpc.transport import NoActor, Peers, send
from orch.common.stalls import forwarded_write, metered, note_stall
from orch.model.errors import NoLeader, NotFound, OrchError, Overloaded, Timeout
from orch.model.method import Binding, Method, Packed, Q, R
from orch.model.nodes.node import AGENT_ATTRIBUTE
from orch.model.tenants.shares import Owner
from orch.model.work import WorkClass
from orch.server.consensus.replica import SILENT_TICKS, Replica
from orch.server.leader.rejections import PlanRejections

FORWARD_SECONDS: Final = 310.0
HOLD_SECONDS: Final = 5.0
"""How long a request waits for a leader to be elected before it fails."""
RETRY_SECONDS: Final = 8.0
"""How long after its arrival a user's write is retried when the leader is lost."""
RETRY_PAUSE: Final = 0.02
ENVELOPES: Final = {work: replace(FORWARD, work=work) for work in WorkClass}
"""A forwarded message keeps its class."""
ACTORS: Final = Owner()


@final
class Router:
    """Serves the calls that a server receives, forwards those for the leader, and sends the server's own calls.

    `rejections` returns the rejection log of this server's term as the leader, and None outside a term.
    """

    def __init__(
        self, server_id: int, peers: Peers, replica: Replica, rejections: Callable[[], PlanRejections | None]
    ) -> None:
        self.id = server_id
        self._peers = peers
        self._replica = replica
        self._rejections = rejections
        self.admission = Admission(replica.telemetry, self._lacks_leader)
        envelopes = (FORWARD.bind(self._serve_forwarded), ENCRYPTED.bind(self._serve_encrypted))
        self.dispatcher = Dispatcher("server", envelopes)

    def _lacks_leader(self) -> bool:
        """Whether an election is in progress, or may be about to begin."""
        replica = self._replica
        if replica.is_leader:
            return False
        return not replica.leader or replica.links.silence(replica.leader) > SILENT_TICKS * replica.tick_seconds

    # --- sending -----------------------------------------------------------------------------------------------------

    async def call(self, method: Method[Q, R], request: Q) -> R:
        """Call this server, or the leader if the message is for the leader. Raises: OrchError."""
        return method.decode_response(await self.handle(method.name, method.encode_request(request)))

    async def call_server(self, server_id: int, method: Method[Q, R], request: Q, *, timeout: float = 2.0) -> R:
        """Call one server, possibly this server. Raises: NotFound, Timeout, or the server's error."""
        if method.is_secret:
            call, decrypt = encrypted_call(method, request)
            return decrypt(await self.call_server(server_id, ENCRYPTED, call, timeout=timeout))
        if server_id != self.id:
            return await send(self._peers, f"server-{server_id}", method, request, timeout=timeout)
        return await self.call(method, request)

    async def call_node(self, node_id: str, method: Method[Q, R], request: Q, *, timeout: float = 30.0) -> R:
        """Call a node's agent. Raises: NotFound when the node or its agent is gone, Timeout, or the agent's error."""
        return await send(self._peers, self.agent_of(node_id), method, request, timeout=timeout)

    def agent_of(self, node_id: str) -> str:
        """The actor name of a node's agent. Raises: NotFound."""
        node = self._replica.store.snapshot().node(node_id)
        if node is None:
            raise NotFound(f"Unknown node: {node_id}")
        return node.attributes[AGENT_ATTRIBUTE]

    async def find_leader(self) -> int:
        """The leader's ID; waits briefly for an election. Raises: NoLeader."""
        deadline = asyncio.get_running_loop().time() + HOLD_SECONDS
        while True:
            leader = self._replica.leader
            if self._rejections() is not None and self._replica.is_leader:  # a term ends shortly after the step-down
                return self.id
            if leader not in (0, self.id):
                return leader
            left = deadline - asyncio.get_running_loop().time()
            if left < 0:
                raise NoLeader
            await self._replica.changed(0.1 if leader else left + RETRY_PAUSE)  # thousands of calls may be waiting

    # --- serving -----------------------------------------------------------------------------------------------------

    def handle(self, name: str, payload: bytes, hops: int = 0) -> Coroutine[Any, Any, bytes]:
        """The work that serves an encoded message, here or on the leader. Raises: NotFound."""
        binding = self.dispatcher.find(name)
        method = binding.method
        if method is ENCRYPTED:
            method = self.dispatcher.find(ENCRYPTED.decode_request(payload).method, is_encrypted=True).method
        if method.for_leader:
            return self._lead_or_forward(binding, payload, hops, method.work)
        return respond(binding, payload)

    async def _serve_forwarded(self, inner: Forwarded) -> Packed:
        work = self.handle(inner.method, inner.payload, inner.hops)
        if inner.method != EXECUTE.name:
            return Packed(await work)
        on_step = partial(note_stall, lambda: forwarded_write(EXECUTE.decode_request(inner.payload)))
        return Packed(await metered(work, on_step))

    async def _serve_encrypted(self, call: EncryptedCall) -> EncryptedReply:
        return encrypt_reply(call, await respond(self.dispatcher.find(call.method, is_encrypted=True), call.payload))

    async def _lead_or_forward(self, binding: Binding, payload: bytes, hops: int, work: WorkClass) -> bytes:
        """Have the leader serve a request. A request with an ID is idempotent (`IdempotencyRecord`), so it is
        retried when the leader is lost.
        """
        method = binding.method
        deadline = asyncio.get_running_loop().time() + RETRY_SECONDS
        while True:
            leader = await self.find_leader()
            try:
                if leader == self.id:
                    return await self._lead_here(binding, payload, work)
                if hops > 0:
                    raise NoLeader
                forwarded = Forwarded(method=method.name, payload=payload, hops=hops + 1)
                return await self._forward(leader, forwarded, work)
            except NoLeader, Timeout:
                is_over = asyncio.get_running_loop().time() > deadline
                if is_over or hops > 0 or method is not EXECUTE or not EXECUTE.decode_request(payload).request_id:
                    raise
            await asyncio.sleep(RETRY_PAUSE)

    async def _lead_here(self, binding: Binding, payload: bytes, work: WorkClass) -> bytes:
        """Users' requests were admitted by the server that received them."""
        try:
            seat = await self.admission.enter(work, ACTORS) if work is WorkClass.CLUSTER else None
        except Overloaded as error:
            raise Timeout(str(error)) from None  # which the actors of every release retry
        try:
            return await respond(binding, payload)
        except OrchError as error:
            if (rejections := self._rejections()) is not None:
                method = binding.method
                rejections.note(EXECUTE.decode_request(payload).operation if method is EXECUTE else method.name, error)
            raise
        finally:
            if seat is not None:
                seat.leave()

    async def _forward(self, leader: int, request: Forwarded, work: WorkClass) -> bytes:
        """Forward a request, and give up when the leader changes, since a dead leader never responds."""
        call = send(self._peers, f"server-{leader}", ENVELOPES[work], request, timeout=FORWARD_SECONDS)
        response = asyncio.ensure_future(call)
        loss = asyncio.ensure_future(self._replica.loss_of(leader))
        try:
            await asyncio.wait((response, loss), return_when=asyncio.FIRST_COMPLETED)
            if not response.done():
                raise Timeout(f"server {leader} lost leadership before it responded; the outcome is unknown")
            return response.result()
        except NoActor as error:
            raise NoLeader from error
        finally:
            response.cancel()
            loss.cancel()
