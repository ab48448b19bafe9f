"""A server: a replica of the state that serves other actors, and acts as the leader when elected."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, TypeAlias

from msgspec.structs import replace

from orch.common.clock import Sources
from orch.common.logs.recent_log import read_log
from orch.common.protocols import to_any, to_server
from orch.common.protocols.messages import (
    Ask,
    MembershipChange,
    Nothing,
    SnapshotChunk,
)
from orch.common.protocols.status import GroupHealth, ServerFacts, Vitals
from orch.common.rpc.leader_route import WATCH_SECONDS
from orch.common.rpc.transport import Peers
from orch.common.rpc.tunnels import TunnelEnds
from orch.common.rpc.wakeups import Wakeups
from orch.common.storage.audit_log import open_audit_log
from orch.common.storage.keyring import Keyring
from orch.common.tasks import end_tasks
from orch.core.acl.principals import is_on
from orch.core.broker.stats import Delivery
from orch.core.operations import Context, Operation, Settings
from orch.core.operations.base import R
from orch.core.operations.bootstrap import bootstrap
from orch.core.operations.jobs import RegisterJob
from orch.core.raft.membership import members
from orch.core.state.snapshot import Snapshot
from orch.model.command import Event
from orch.model.command_base import Command
from orch.model.encoding.codec import pack
from orch.model.errors import NoLeader, NotFound, OrchError, Timeout
from orch.model.method import Binding, Packed
from orch.model.run_data.names import CacheSum
from orch.server import catalog, job_intake
from orch.server.api_state import ApiState
from orch.server.broker import broker_name
from orch.server.catalog_batch import read_catalog
from orch.server.catalog_watch import CatalogWatch
from orch.server.consensus.raft_transport import IncomingSnapshots, RaftTransport
from orch.server.consensus.removal import removal_error
from orch.server.consensus.replica import Replica
from orch.server.consensus.server_status import server_facts
from orch.server.consensus.timekeeper import Timekeeper
from orch.server.history.backend import Backend
from orch.server.history.pieces import Pieces
from orch.server.leader.leader import Leader
from orch.server.leader.membership import ServerLauncher
from orch.server.leader.term import Term
from orch.server.leader.upgrades import Upgrades
from orch.server.leader.writes import Writes
from orch.server.regions import interface as regions
from orch.server.regions import multiregion
from orch.server.regions.service import Regions
from orch.server.rpc.poll_relay import PollRelay
from orch.server.rpc.router import Router
from orch.server.run_data import calls
from orch.server.run_data.store import RunDataStore
from orch.server.run_data.store_host import StoreHost
from orch.server.secrets import Secrets, active_key
from orch.server.serving.endpoint_watch import EndpointWatch

log: Final = logging.getLogger("orch.server")

PLACE_SECONDS: Final = 5.0
"""How often a server without a leader checks whether it is still in the Raft peer set."""

Loop: TypeAlias = Callable[[], Awaitable[None]]
"""Background work, which can start again after a fault."""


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
        owner_secret: str = "",
    ) -> None:
        self.id = server_id
        self.settings = settings
        self.owner_secret = owner_secret if is_on(settings) else ""
        """A management token that is not in the state (`common/owner.py`); empty if there is none."""
        self.operation_settings = Settings.of(settings)._replace(has_owner=bool(self.owner_secret))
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
        self.vitals = Vitals()
        self.watched_at = ""
        """The address at which peers detect this process's exit at once (`actors.wiring.fast_failover`)."""
        self._hosts: dict[int, str] = {}
        """Last known host of each server: the next leader must know which host was lost with this one."""
        self._snapshots = IncomingSnapshots()
        self._tasks: list[asyncio.Task[None]] = []
        self._writes = Writes(self.context)
        self._observers: list[Callable[[int, Iterable[Event]], None]] = []
        self.replica: Replica
        self.api_state = ApiState()
        self.tunnels = TunnelEnds(f"server-{server_id}", lambda: self.run_data.gateway.stream_tickets.issue())
        """Tunnels from tasks to this process's HTTP API."""
        self.fleet: ServerLauncher | None = None
        """Starts and stops servers on other hosts, where that is possible."""

    def spawn(self, fault: str, loop: Loop) -> None:
        """Run a loop until the server closes. An exception is counted under the name `fault`, and restarts the loop."""
        self._tasks.append(asyncio.create_task(self.replica.telemetry.supervised(fault, loop)))

    def start(self, replica: Replica) -> None:
        """Build the parts that need the replica, and join the cluster."""
        self.replica = replica
        self.rpc = Router(self.id, self._peers, replica, lambda: self._term.leader.refusals if self._term else None)
        self._wakeups = Wakeups(replica.read_barrier)
        self.relay = PollRelay(replica, self.rpc, self._wakeups)
        self.timekeeper = Timekeeper(replica, self.clock, facts_of=self.facts_of, on_role=self._on_role)
        self.run_data = RunDataStore(StoreHost(replica, self.rpc, self.clock, self.ids), self.settings)
        self.call_logs = calls.CallLogs(replica, self.rpc, self.run_data, self.context)
        self.history = Pieces(Backend(replica, self.rpc, self.run_data, self.clock, self.ids), self.settings)
        self.regions = Regions(
            regions.Owner(
                self.settings, self.operation_settings, replica, self.clock, self.audit, self.execute, self.facts_of,
                self.owner_secret,
            )
        )  # fmt: skip
        self.multiregion = multiregion.Multiregion(
            self.operation_settings.region,
            multiregion.Owner(self.clock, replica, self.rpc, self.run_data, self.regions, self.context, self.execute),
        )
        self.endpoints = EndpointWatch(self.id, replica, self.clock, self.execute)
        self._delegation = job_intake.Delegation(self.rpc)
        self.upgrades = Upgrades(replica, self.facts_of, self.context)
        self.rpc.dispatcher.add(self._bindings())
        replica.start(self.upgrades.opening_commands)
        self.run_data.start()

    async def find_place(self) -> None:
        """Connect to the broker and the servers early, begin to relay polls in a large fleet, and detect that
        this server was removed from the peer set while offline.
        """
        while True:
            # This server too: a leader sends probes to itself, and Ray's head may be lost with the previous leader.
            self._peers.meet((*self.names(), broker_name(self.id)))
            await asyncio.sleep(PLACE_SECONDS)
            self.relay.check()
            if not self.replica.leader and (error := await removal_error(self.replica.core, self.facts_of)):
                self.trouble = error
                log.error(error)
                return

    async def close(self) -> None:
        """Give up leadership and stop."""
        await end_tasks(self._tasks)
        await self._wakeups.close()
        await self.relay.close()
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
        await self.upgrades.check(request)
        message = Ask(operation=request.NAME, arguments=pack(request), request_id=request_id or self.ids())
        if isinstance(request, RegisterJob):
            message = replace(message, validated=await self._validate_on_follower(request.job))
        response = await self.rpc.call(to_server.EXECUTE, message)
        return request.unpack_response(response)

    async def _validate_on_follower(self, document: object) -> bytes:
        if not self.replica.is_leader:
            return self._validate(document)
        if len(self.replica.unapplied) < job_intake.BUSY_ENTRIES:
            return b""
        here, peers = self._hosts.get(self.id), members(self.replica.core.status().conf)
        return await self._delegation.validate(document, [one for one in peers if self._hosts.get(one, here) != here])

    def deliveries(self) -> tuple[Delivery, ...]:
        """Dequeued evaluations that are not yet acknowledged; for the simulator. Raises: NoLeader."""
        return self._leader_state.queues.broker.unacked()

    def active_broker(self) -> str:
        """The broker actor that this leader uses; empty while it runs the broker itself. Raises: NoLeader."""
        return self._leader_state.link.active

    # --- messages ------------------------------------------------------------------------------------------------

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Serve a message of `common/protocols/to_server.py`."""
        if method == to_server.POLL_NODE.name and self.relay.is_active:
            return await self.relay.poll(payload)
        if self.relay.gathers(method):
            await self.relay.gather()
        return await self.rpc.handle(method, payload)

    def _bindings(self) -> Iterator[Binding]:
        yield to_any.PING.bind(self._status)

        yield to_server.DEQUEUE.bind(lambda request: self._leader_state.dequeue(request))
        yield to_server.REFRESH.bind(lambda request: self._leader_state.refresh(request))
        yield to_server.LOAD_VIEW.bind(lambda request: self._leader_state.load_view(request))
        yield to_server.UPDATE_EVALS.bind(lambda request: self._leader_state.update_evals(request))
        yield to_server.END_DELIVERY.bind(lambda request: self._leader_state.end_delivery(request))
        yield to_server.SUBMIT_PLANS.bind(lambda request: self._leader_state.plans.submit(request))
        yield to_server.WATCH_LEADER.bind(self._watch_leader)

        yield to_server.REGISTER_NODE.bind(lambda request: self._leading.nodes.register(request))
        yield to_server.POLL_NODE.bind(lambda request: self._leading.nodes.poll(request))
        yield to_server.RELAY_HEARTBEATS.bind(lambda polls: self._leading.nodes.hear_all(polls))
        yield to_server.ECHO.bind(lambda _: None)
        yield to_server.WATCH_NODES.bind(lambda request: self._leading.nodes.feed.watch(request))
        yield to_server.REPORT_ALLOCS.bind(lambda request: self._leading.nodes.report(request))
        yield to_server.REPORT_CACHES.bind(lambda request: self._leading.caches.report(request))
        yield to_server.LEAVE_NODE.bind(lambda request: self._leading.nodes.leave(request))
        yield to_server.EXPECT_RESTART.bind(lambda node_id: self._leading.nodes.expect_restart(node_id))
        yield to_server.SYNC_FAKE_NODES.bind(lambda request: self._leading.fake_nodes.sync(request))

        yield to_server.FIND_SERVICES.bind(lambda request: catalog.find_services(self.state(), request))
        yield to_server.READ_CATALOG.bind(lambda request: read_catalog(self.state(), self.secrets, request))
        yield to_server.WATCH_CATALOG.bind(CatalogWatch(self.replica, self.secrets, self._wakeups).watch)
        yield to_server.FIND_ALLOC.bind(lambda request: catalog.find_alloc(self.state(), request))
        yield to_server.CLAIM_VOLUME.bind(lambda request: self._leader_state.volumes.claim(request))
        yield from self.secrets.bindings(self.replica)
        yield from self.tunnels.bindings()
        yield from self.run_data.bindings()
        yield from self.upgrades.bindings()

        yield to_server.EXECUTE.bind(lambda request: self._writes.decide(request, self.replica))
        yield to_server.OPERATE.bind(lambda request: self._leader_state.operate(request))
        yield to_server.CALLS.bind(lambda request: self.call_logs.serve(request))
        yield to_server.STORE_OUTCOMES.bind(lambda request: self.call_logs.store_outcomes(request))
        yield to_server.CHANGE_GROUP.bind(lambda request: self._leading.membership.change(request))
        yield to_server.GROUP_HEALTH.bind(lambda _: self._leading.membership.health())
        yield to_server.CACHED_BYTES.bind(lambda which: self._leading.caches.usage(which))
        yield to_server.MEASURE_OVERFLOW.bind(self.multiregion.measure)
        yield to_server.REPORT_LOAD.bind(self.endpoints.hear)
        yield to_server.ENDPOINTS.bind(lambda query: self.endpoints.describe(query, self.settings))
        yield to_server.VALIDATE_JOB.bind(self._validate)
        yield to_server.FACTS.bind(self._facts)
        yield to_server.READ_LOG.bind(read_log)
        yield to_server.FEDERATION_STATUS.bind(lambda _: self.regions.duties.status())

        yield to_server.RAFT.bind(self.replica.serve)
        yield to_server.PULL_RAFT.bind(self.replica.links.serve_pull)
        yield to_server.SEND_SNAPSHOT.bind(self._receive_snapshot)

    def _status(self, _: None) -> to_any.Status:
        return {
            "id": self.id,
            "leader": self.replica.leader,
            "trouble": self.trouble,
            "pid": os.getpid(),
            "is_open": self.tunnels.is_open,
        }

    def _facts(self, _: None) -> ServerFacts:
        lost = self.replica.lost_entries
        problem = self.trouble or self.replica.writes_refused or lost.trouble or self.timekeeper.error
        status = self.replica.core.status()
        facts = server_facts(self.settings, status, since=self._since, trouble=problem, watched_at=self.watched_at)
        facts = replace(facts, vitals=self.vitals, lost_entries_term=lost.term, release=self.replica.release)
        speed = self.replica.disk.sync_times.speed(self.replica.ticked_at)
        facts = replace(facts, rejected=self.rpc.admission.rejected())
        return replace(facts, time=self.clock.now(), host_time=self.clock.host_time(), disk_speed=speed)

    def _validate(self, document: object) -> Packed:
        return Packed(job_intake.validate(document, self.context().job_settings(self.state())))

    def _receive_snapshot(self, chunk: SnapshotChunk) -> int:
        offset, message = self._snapshots.add(chunk)
        if message is not None:
            self.replica.step((message,))
        return offset

    async def _watch_leader(self, known: int) -> int:
        with suppress(TimeoutError):
            await asyncio.wait_for(self.replica.loss_of(known), WATCH_SECONDS)
        return self.replica.leader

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
            facts = await self.rpc.call_server(server_id, to_server.FACTS, None)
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
                asked = await self.rpc.find_leader()
                return await self.rpc.call(to_server.CHANGE_GROUP, request)
            except NoLeader:
                continue
            except Timeout:  # the old leader may have transferred leadership before it could respond
                if request.what == "remove" and request.server == asked:
                    continue  # a leader never writes its own removal
                if request.what != "transfer" or await self.rpc.find_leader() != request.server:
                    raise
                return request.server
        return await self.rpc.call(to_server.CHANGE_GROUP, request)

    async def cached_bytes(self, which: CacheSum = "all") -> dict[str, int]:
        """What the nodes cache for each namespace, according to the leader. Raises: NoLeader."""
        return await self.rpc.call(to_server.CACHED_BYTES, which)

    async def group_health(self) -> GroupHealth:
        """The health of all servers, according to the leader. Raises: NoLeader."""
        return await self.rpc.call(to_server.GROUP_HEALTH, Nothing())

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
        self.timekeeper.on_role(leads)

    def _on_role(self, leads: bool) -> None:
        if self._term is not None:
            self._term.close()
        self._term = None
        self.multiregion.on_role(leads)
        if leads:
            log.info("server %d is the leader", self.id)
            self._term = Term(
                self.replica,
                self._peers,
                sources=self._sources,
                settings=self.settings,
                launcher=self.fleet,
                facts_of=self.facts_of,
                guard=self.run_data.changing,
                before_ends=self.call_logs.replace_workers,
            )
            for command in tuple(
                bootstrap(self.state(), now=self.clock.now(), ids=self.ids, release=self.replica.release)
            ):
                self.replica.offer(command)
            if self.replica.store.restored == self.replica.store.index:  # the snapshot may be of any release
                for command in self.upgrades.repairs():
                    self.replica.offer(command)
            if active_key(self.state()) is None:
                self.spawn("server", self._make_first_key)

    async def _make_first_key(self) -> None:
        if active_key(self.state()) is not None:  # after a fault, another leader may have been first
            return
        with suppress(OrchError):  # the next leader retries
            await self.secrets.make_key(self.replica)
