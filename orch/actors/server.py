"""A server: a replica of the state that serves other actors, and acts as the leader when elected.

Requests that only the leader can execute are forwarded to the leader, at most one hop. All others are served locally.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from orch.acl.principals import is_on
from orch.actors import calls, job_intake
from orch.actors.broker import broker_name
from orch.actors.catalog import CATALOG
from orch.actors.clock import Sources
from orch.actors.consensus.raft_transport import IncomingSnapshots, RaftTransport, SnapshotChunk
from orch.actors.consensus.removal import removal_error
from orch.actors.consensus.replica import Replica
from orch.actors.consensus.server_status import GroupHealth, ServerFacts, clock_error, server_facts
from orch.actors.leadership.leader import Leader
from orch.actors.leadership.membership import ServerLauncher
from orch.actors.leadership.term import Term
from orch.actors.leadership.writes import Writes
from orch.actors.messages import (
    Ask,
    ClaimVolume,
    Dequeue,
    EndDelivery,
    FakeNodeCall,
    Forwarded,
    LeaderOperation,
    LeaveNode,
    LoadView,
    MembershipChange,
    Nothing,
    PollNode,
    ReadVariables,
    Refresh,
    RegisterNode,
    ReportAllocs,
    ReportCaches,
    SignIdentity,
    SubmitPlans,
    UpdateEvals,
)
from orch.actors.multiregion import Multiregion
from orch.actors.recent_log import ReadLog, read_log
from orch.actors.regions.service import Regions
from orch.actors.rpc.leader_route import WATCH_LEADER, WATCH_SECONDS
from orch.actors.rpc.transport import NoActor, Peers
from orch.actors.rpc.tunnels import TunnelEnds
from orch.actors.secrets import Secrets, active_key
from orch.actors.stalls import forwarded_write, metered, note_stall
from orch.actors.store_host import StoreHost
from orch.actors.tasks import end_tasks
from orch.actors.transit import ENCRYPTED, EncryptedCall, EncryptedReply, encrypt_reply
from orch.broker.stats import Delivery
from orch.model.codec import pack, unpack
from orch.model.command import Command, Event
from orch.model.errors import NoLeader, NotFound, OrchError, Timeout
from orch.model.node import AGENT_ATTRIBUTE
from orch.model.run_data import CacheSum
from orch.raft.membership import members
from orch.requests import Context, Operation, Settings
from orch.requests.base import R, from_arguments, operation_type
from orch.requests.bootstrap import bootstrap
from orch.requests.jobs import RegisterJob
from orch.requests.multiregion.messages import Message
from orch.rundata.core.protocol import PREFIX as STORE
from orch.rundata.server.store import RunDataStore
from orch.state.snapshot import Snapshot
from orch.storage.audit_log import open_audit_log
from orch.storage.keyring import Keyring

log: Final = logging.getLogger("orch.server")

FORWARD_SECONDS: Final = 310.0
PLACE_SECONDS: Final = 5.0
"""How often a server without a leader checks whether it is still in the Raft peer set."""
HOLD_SECONDS: Final = 5.0
"""How long a request waits for a leader to be elected before it fails."""
RETRY_SECONDS: Final = 8.0
"""How long after its arrival a user's write is retried when the leader is lost."""
RETRY_PAUSE: Final = 0.02
LARGE_JOB: Final = 64 << 10
"""Jobs of at least this many bytes are validated in a worker process, unless they are being registered."""

Handler = Callable[[Any], Awaitable[Any]]


class Server:
    """One member of the Raft peer set. All methods run on one event loop."""

    def __init__(
        self,
        server_id: int,
        peers: Peers,
        *,
        settings: Mapping[str, Any],
        keyring: Keyring | None = None,
        sources: Sources | None = None,
    ) -> None:
        self.id = server_id
        self.settings = settings
        self.operation_settings = Settings.of(settings)
        sources = sources or Sources()
        self.clock, self.ids, self._sources = sources.clock, sources.ids, sources
        self.secrets = Secrets(
            keyring or Keyring(), region=settings["region"], has_acl=is_on(settings), clock=self.clock, ids=self.ids
        )
        self.audit = self.secrets.audit = open_audit_log(settings)
        self._since = self.clock.now()
        self._peers = peers
        self._term: Term | None = None
        self.trouble = ""
        """The error that makes this running server unusable, if any."""
        self.watched_at = ""
        """The address at which peers detect this process's exit at once (`agent.fast_failover`)."""
        self._hosts: dict[int, str] = {}
        """Last known host of each server: the next leader must know which host was lost with this one."""
        self._snapshots = IncomingSnapshots()
        self._tasks: list[asyncio.Task[None]] = []
        self._writes = Writes(self.context)
        self._delegation = job_intake.Delegation(self.ask_server)
        self._observers: list[Callable[[int, Iterable[Event]], None]] = []
        self.run_data = RunDataStore(StoreHost(self), settings)
        self.call_logs = calls.CallLogs(self, self.run_data)
        self.history_calls: dict[str, Callable[[bytes], Awaitable[bytes]]] = {}
        """The `history.*` methods, if this server keeps history."""
        self._lead: Final[Mapping[str, tuple[type, Handler]]] = {
            **self.run_data.leader_handlers(),
            "eval.dequeue": (Dequeue, lambda m: self._leader_state.dequeue(m)),
            "eval.refresh": (Refresh, lambda m: _done(self._leader_state.refresh(m))),
            "eval.view": (LoadView, lambda m: _done(self._leader_state.load_view(m))),
            "eval.update": (UpdateEvals, lambda m: self._leader_state.update_evals(m)),
            "eval.end": (EndDelivery, lambda m: self._leader_state.end_delivery(m)),
            "plan.submit": (SubmitPlans, lambda m: self._leader_state.plans.submit(m)),
            "node.register": (RegisterNode, lambda m: self._leading.nodes.register(m)),
            "node.leave": (LeaveNode, lambda m: self._leading.nodes.leave(m)),
            "node.poll": (PollNode, lambda m: self._leading.nodes.poll(m)),
            "node.report": (ReportAllocs, lambda m: self._leading.nodes.report(m)),
            "node.caches": (ReportCaches, lambda m: self._leading.caches.report(m)),
            "caches.usage": (str, lambda which: _done(self._leading.caches.usage(which))),
            ENCRYPTED: (EncryptedCall, self._handle_encrypted),
            "fleet.sync": (FakeNodeCall, lambda m: self._leading.fake_nodes.sync(m)),
            "overflow.measure": (Message, lambda m: self.multiregion.measure(m)),
            "ask": (Ask, lambda m: self._writes.decide(m, self.replica)),
            "leader.operate": (LeaderOperation, lambda m: self._leader_state.operate(m)),
            "group.change": (MembershipChange, lambda m: self._leading.membership.change(m)),
            "group.health": (Nothing, lambda _: _done(self._leading.membership.health())),
        }
        self.replica: Replica
        self.regions = Regions(self)
        self.multiregion = Multiregion(self)
        self.tunnels = TunnelEnds(f"server-{server_id}")
        """Tunnels from tasks to this process's HTTP API."""
        self.fleet: ServerLauncher | None = None
        """Starts and stops servers on other hosts, where that is possible."""

    def keep(self, tasks: list[asyncio.Task[None]]) -> None:
        """Keep tasks that live as long as this server, such as its HTTP API."""
        self._tasks += tasks

    def start(self, replica: Replica) -> None:
        """Join the cluster with this replica."""
        self.replica = replica
        replica.start()
        self.run_data.start()
        self._tasks.append(asyncio.create_task(self._find_place()))

    async def _find_place(self) -> None:
        """Connect to the broker and the other servers early, and detect that this server was removed from the peer
        set while offline.
        """
        while True:
            self._peers.meet(name for name in self.names() if name != f"server-{self.id}")
            self._peers.meet((broker_name(self.id),))
            await asyncio.sleep(PLACE_SECONDS)
            if not self.replica.leader and (error := await removal_error(self.replica.core, self.facts_of)):
                self.trouble = error
                log.error(error)
                return

    async def close(self) -> None:
        """Give up leadership and stop."""
        await end_tasks(self._tasks)
        self.run_data.close()
        self._on_role(False)
        await self.replica.close()

    def links(self, read_snapshot: Callable[[Any], bytes]) -> RaftTransport:
        """The replica's Raft transport."""
        return RaftTransport(
            self._peers,
            address=lambda server: f"server-{server}",
            unreachable=lambda server: self.replica.core.report_unreachable(server),
            snapshot_done=lambda server, failed: self.replica.core.report_snapshot(server, failed=failed),
            read_snapshot=read_snapshot,
            need_snapshot=lambda: self.replica.need_snapshot(),
        )

    def names(self) -> tuple[str, ...]:
        """The actor names of all servers in the peer set."""
        return tuple(f"server-{member}" for member in members(self.replica.core.status().conf))

    # --- for the API of this process -----------------------------------------------------------------------------

    def state(self) -> Snapshot:
        """This server's local state; valid until the next await."""
        return self.replica.store.snapshot()

    def observe(self, observer: Callable[[int, Iterable[Event]], None]) -> None:
        """Subscribe to every applied command: its index and events."""
        self._observers.append(observer)

    def context(self) -> Context:
        """The inputs of an operation that is decided now."""
        return Context(now=self.clock.now(), ids=self.ids, settings=self.operation_settings)

    async def execute(self, request: Operation[R], *, request_id: str = "") -> R:
        """Have the leader execute an operation. Raises: UserError, NoLeader, Timeout."""
        return request.unpack_response(await self._send(request, request_id))

    async def ask(self, operation: str, arguments: Mapping[str, object], *, request_id: str = "") -> Any:
        """`execute` as release 0.1.0 offered it: the request and the response are plain data."""
        return unpack(await self._send(from_arguments(operation_type(operation), arguments), request_id), Any)

    async def _send(self, request: Operation[R], request_id: str) -> bytes:
        message = Ask(operation=request.NAME, arguments=pack(request), request_id=request_id or self.ids())
        if isinstance(request, RegisterJob):
            message = replace(message, validated=await self._validate_on_follower(request.job))
        return await self.handle("ask", pack(message))

    async def _validate_on_follower(self, document: object) -> bytes:
        if not self.replica.is_leader:
            return job_intake.validate(document, self.context().job_settings(self.state()))
        if len(self.replica.unapplied) < job_intake.BUSY_ENTRIES:
            return b""
        here, peers = self._hosts.get(self.id), members(self.replica.core.status().conf)
        return await self._delegation.validate(document, [one for one in peers if self._hosts.get(one, here) != here])

    async def ask_server(self, server_id: int, method: str, payload: bytes = b"", *, timeout: float = 2.0) -> bytes:
        """Call one server, possibly this server.

        Raises: NotFound, Timeout, or the server's error.
        """
        if server_id == self.id:
            return await self.handle(method, payload)
        return await self._peers.call(f"server-{server_id}", method, payload, timeout=timeout)

    async def ask_node(self, node_id: str, method: str, payload: bytes, *, timeout: float = 30.0) -> bytes:
        """Call the agent of a node.

        Raises: NotFound when the node or its agent is gone, Timeout, or the agent's error.
        """
        node = self.state().node(node_id)
        if node is None:
            raise NotFound(f"Unknown node: {node_id}")
        return await self._peers.call(node.attributes[AGENT_ATTRIBUTE], method, payload, timeout=timeout)

    def deliveries(self) -> tuple[Delivery, ...]:
        """Dequeued evaluations that are not yet acknowledged; for the simulator. Raises: NoLeader."""
        return self._leader_state.queues.broker.unacked()

    def active_broker(self) -> str:
        """The broker actor that this leader uses; empty while it runs the broker itself. Raises: NoLeader."""
        return self._leader_state.link.active

    # --- messages ------------------------------------------------------------------------------------------------

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Serve an RPC of another actor."""
        if method == "raft":
            return await self.replica.serve(payload)
        if method == "raft.snapshot":
            offset, message = self._snapshots.add(unpack(payload, SnapshotChunk))
            if message is not None:
                self.replica.step((message,))
            return pack(offset)
        if method == "forward":
            inner = unpack(payload, Forwarded)
            work = self._lead_or_forward(inner.method, inner.payload, inner.hops)
            if inner.method != "ask":
                return await work
            return await metered(work, partial(note_stall, lambda: forwarded_write(unpack(inner.payload, Ask))))
        if method == WATCH_LEADER:
            with suppress(TimeoutError):
                await asyncio.wait_for(self.replica.loss_of(unpack(payload, int)), WATCH_SECONDS)
            return pack(self.replica.leader)
        if method == job_intake.VALIDATE:
            return job_intake.validate(unpack(payload, Any), self.context().job_settings(self.state()))
        if method in CATALOG:
            return pack(CATALOG[method](self.state(), payload))
        if method == ENCRYPTED and (call := unpack(payload, EncryptedCall)).method != "volume.claim":
            return pack(await self._handle_encrypted(call))
        if method == calls.METHOD:
            return await self.call_logs.serve(unpack(payload, calls.CallRequest))
        if method in self.history_calls:
            return await self.history_calls[method](payload)
        if method.startswith(STORE) and method not in self._lead:
            return await self.run_data.handle(method, payload)
        if method.startswith("tunnel."):
            return await self.tunnels.handle(method, payload)
        if method == "server.facts":
            problem = self.trouble or self.replica.writes_refused
            status = self.replica.core.status()
            facts = server_facts(self.settings, status, since=self._since, trouble=problem, watched_at=self.watched_at)
            return pack(facts)
        if method == "regions.status":
            return pack(self.regions.duties.status())
        if method == "server.log":
            return pack(await read_log(unpack(payload, ReadLog)))
        if method == "ping":
            known = {"id": self.id, "leader": self.replica.leader, "trouble": self.trouble}
            return pack({**known, "pid": os.getpid(), "is_open": self.tunnels.is_open})
        return await self._lead_or_forward(method, payload, 0)

    async def _handle_encrypted(self, call: EncryptedCall) -> EncryptedReply:
        """The calls of nodes whose responses hold secrets. They have no unencrypted form."""
        if call.method.startswith(STORE):
            return encrypt_reply(call, await self.run_data.handle(call.method, call.payload, is_encrypted=True))
        if call.method == "volume.claim":
            response: Any = await self._leader_state.volumes.claim(unpack(call.payload, ClaimVolume))
        elif call.method == "variable.read":
            response = await self.secrets.answer(unpack(call.payload, ReadVariables), self.replica)
        else:
            response = await self.secrets.answer(unpack(call.payload, SignIdentity), self.replica)
        return encrypt_reply(call, pack(response))

    async def _lead_or_forward(self, method: str, payload: bytes, hops: int) -> bytes:
        """Have the leader serve a request. A request with an ID is idempotent (`IdempotencyRecord`), so it is
        retried when the leader is lost.
        """
        if method not in self._lead:
            raise NotFound(f"unknown server RPC method {method!r}")
        deadline = asyncio.get_running_loop().time() + RETRY_SECONDS
        while True:
            leader = await self._find_leader()
            try:
                if leader == self.id:
                    return await self._lead_here(method, payload)
                if hops > 0:
                    raise NoLeader
                return await self._forward(leader, Forwarded(method=method, payload=payload, hops=hops + 1))
            except (NoLeader, Timeout):
                is_over = asyncio.get_running_loop().time() > deadline
                if is_over or hops > 0 or method != "ask" or not unpack(payload, Ask).request_id:
                    raise
            await asyncio.sleep(RETRY_PAUSE)

    async def _lead_here(self, method: str, payload: bytes) -> bytes:
        kind, handler = self._lead[method]
        request: Any = unpack(payload, kind)
        try:
            return pack(await handler(request))
        except OrchError as error:
            if self._term is not None:
                self._term.leader.refusals.note(request.operation if isinstance(request, Ask) else method, error)
            raise

    async def _forward(self, leader: int, request: Forwarded) -> bytes:
        """Forward a request, and give up when the leader changes, since a dead leader never responds."""
        call = self._peers.call(f"server-{leader}", "forward", pack(request), timeout=FORWARD_SECONDS)
        response, loss = asyncio.ensure_future(call), asyncio.ensure_future(self.replica.loss_of(leader))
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

    async def _find_leader(self) -> int:
        """The leader's ID; waits briefly for an election.

        Raises: NoLeader.
        """
        deadline = asyncio.get_running_loop().time() + HOLD_SECONDS
        while True:
            leader = self.replica.leader
            if self._term is not None and self.replica.is_leader:  # a term ends shortly after the step-down
                return self.id
            if leader not in (0, self.id):
                return leader
            if asyncio.get_running_loop().time() > deadline:
                raise NoLeader
            await self.replica.changed(0.1)

    @property
    def _leading(self) -> Term:
        if self._term is None:
            raise NoLeader
        return self._term

    @property
    def _leader_state(self) -> Leader:
        return self._leading.leader

    async def facts_of(self, server_id: int) -> ServerFacts:
        """A server's own status; an unreachable server is reported as not alive."""
        try:
            facts = unpack(await self.ask_server(server_id, "server.facts"), ServerFacts)
        except OrchError as error:
            problem = "" if isinstance(error, NotFound | Timeout) else str(error)
            is_voter = server_id in self.replica.core.status().conf.voters
            name, host = f"server-{server_id}", self._hosts.get(server_id, "")
            down = ServerFacts(id=server_id, name=name, host=host, is_alive=False, is_voter=is_voter, trouble=problem)
            return replace(down, region=self.regions.name)
        self._hosts[server_id] = facts.host
        return facts

    async def change_group(self, request: MembershipChange) -> int:
        """Have the leader change the peer set; returns the server's ID. A leader transfers leadership before its
        removal.

        Raises: NotFound, Conflict, NoLeader.
        """
        for _ in range(2):
            asked = 0
            try:
                asked = await self._find_leader()
                return unpack(await self.handle("group.change", pack(request)), int)
            except NoLeader:
                continue
            except Timeout:  # the old leader may have transferred leadership before it could respond
                if request.what == "remove" and request.server == asked:
                    continue  # a leader never writes its own removal
                if request.what != "transfer" or await self._find_leader() != request.server:
                    raise
                return request.server
        return unpack(await self.handle("group.change", pack(request)), int)

    async def cached_bytes(self, which: CacheSum = "all") -> dict[str, int]:
        """What the nodes cache for each namespace, according to the leader. Raises: NoLeader."""
        return unpack(await self.handle("caches.usage", pack(which)), dict[str, int])

    async def group_health(self) -> GroupHealth:
        """The health of all servers, according to the leader. Raises: NoLeader."""
        return unpack(await self.handle("group.health", pack(Nothing())), GroupHealth)

    # --- replica callbacks --------------------------------------------------------------------------------------------

    def on_applied(self, index: int, command: Command | None, events: Iterable[Event]) -> None:
        """Called after this server has applied a command."""
        if self._term is not None and command is not None:
            events = tuple(events)
            self._term.leader.applied(events)
            self._leading.nodes.applied(events)
            self.multiregion.applied()
        for observer in self._observers:
            observer(index, events)

    def on_role(self, leads: bool) -> None:
        """This server gained or lost leadership."""
        self._on_role(leads)

    def _on_role(self, leads: bool) -> None:
        if self._term is not None:
            self._term.close()
        self._term = None
        self.multiregion.on_role(leads)
        if leads:
            log.info("server %d is the leader", self.id)
            if wrong := clock_error(self.state(), self.clock.now()):
                self.trouble = wrong
                log.error(wrong)
            self._term = Term(
                self.replica,
                self._peers,
                sources=self._sources,
                settings=self.settings,
                launcher=self.fleet,
                facts_of=self.facts_of,
                guard=self.run_data.changing,
            )
            for command in tuple(bootstrap(self.state(), now=self.clock.now(), ids=self.ids)):
                self.replica.offer(command)
            if active_key(self.state()) is None:
                self._tasks.append(asyncio.create_task(self._make_first_key()))

    async def _make_first_key(self) -> None:
        with suppress(OrchError):  # the next leader retries
            await self.secrets.make_key(self.replica)


async def _done(value: Any) -> Any:
    return value
