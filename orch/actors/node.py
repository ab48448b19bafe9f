"""The node agent: registers its host, sends heartbeats, and relays allocations between the leader and the runtime."""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Final, Protocol

from msgspec.structs import replace

from orch.common.clock import Clock
from orch.common.installation import own_release
from orch.common.interfaces import Device
from orch.common.protocols import to_any, to_node, to_server
from orch.common.protocols.messages import LeaveHost, LeaveNode, RegisterNode, ReportAllocs, ReportCaches
from orch.common.rpc.dispatch import Dispatcher
from orch.common.rpc.ordering import OrderedWrites
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.transport import NoActor
from orch.common.rpc.tunnels import TunnelListeners
from orch.common.tasks import end_tasks
from orch.common.workers import containing, fault
from orch.model.allocs.alloc import FAILED, Allocation
from orch.model.allocs.stopping import Notice
from orch.model.encoding.codec import to_json
from orch.model.errors import Conflict, NotFound, OrchError, SystemFailure
from orch.model.levels import Release
from orch.model.method import Binding
from orch.model.nodes.node import AGENT_ATTRIBUTE, PARKED_ATTRIBUTE, Node, RayUsage
from orch.model.record import Record
from orch.model.scheduling.bundle import NodeAllocs
from orch.node.node_health import NodeHealth
from orch.node.rpc.alloc_updates import HOLD_SECONDS, Reports
from orch.node.rpc.api_proxy import ApiPort
from orch.node.rpc.cache_reports import CacheReports, Caches
from orch.node.rpc.catalog_cache import CatalogCache
from orch.node.rpc.host_rpc import HostRPC
from orch.node.rpc.polling import RETRY_SECONDS, Poller
from orch.node.rpc.spool_keeper import SpoolKeeper
from orch.node.rpc.task_rpc import ServersForTasks
from orch.node.runtime import NodeRuntime

log: Final = logging.getLogger("orch.node")

LEAVE_SECONDS: Final = 5.0
"""How long one `leave` call blocks."""
SWEEP_SECONDS: Final = 5.0
"""After a fault the node registers once more, to move the allocations of plans that were already in flight."""
POLL_SECONDS: Final = 0.1
RETRY_DRAIN_SECONDS: Final = 0.5
AT_ONCE: Final = LeaveHost(deadline=-1)
REPORT_SECONDS: Final = 300.0
"""How long a report is retried before it is rebuilt from newer state."""


class RayLedger(Protocol):
    """The host's reservations in Ray."""

    ray_usage: RayUsage | None

    def start(self) -> None:
        """Start, once the node is fingerprinted and all surviving allocations are adopted. Idempotent."""

    def holders(self, plugins: Sequence[Device]) -> Sequence[Record]:
        """Ray's actors and tasks on the devices of `ray_usage`. Blocks. Raises: SystemFailure."""

    def close(self) -> None:
        """Keep only the reservations of running allocations, and stop. Idempotent; blocks for a bounded time."""


class NodeAgent:
    """Talks to the servers for one host. The runtime runs the tasks."""

    client: NodeRuntime
    ledger: RayLedger | None = None
    health: NodeHealth | None = None
    cache_reports: CacheReports | None = None
    exit_after_drain: Callable[[], None] | None = None
    """Ends the actor, and blocks. None: the agent ignores that Ray drains its host."""
    _recovery: asyncio.Task[None]
    _host_rpc: HostRPC
    _poller: Poller
    _spool: SpoolKeeper
    _spooling: asyncio.Task[None]
    _lock: int

    def __init__(
        self, name: str, servers: Servers, *, clock: Clock | None = None, release: Release | None = None
    ) -> None:
        self._release = release or own_release()
        self._name = name
        self._servers = servers
        self._epoch = (clock or Clock()).now()
        """Grows with each restart, so that the leader rejects an agent that was replaced."""
        self._index = 0
        self._is_rewinding = False
        """Whether the servers restored a snapshot that this node has not applied yet."""
        self._loop = asyncio.get_running_loop()
        self._task: asyncio.Task[None] | None = None
        self._registered = asyncio.Event()
        self._is_unknown = False
        """The agent is stopping without ever having registered."""
        self._changes: set[asyncio.Task[None]] = set()
        self._reports = Reports()
        self._writes = OrderedWrites()
        self._later: asyncio.Task[None] | None = None
        self._sync_lock = asyncio.Lock()
        self._registering = asyncio.Lock()
        self._is_record_stale = False
        self._has_unsent_change = False
        self._parking: asyncio.Task[None] | None = None
        self._evacuation: asyncio.Task[None] | None = None
        self._tunnel_listeners = TunnelListeners(servers)
        self._catalog = CatalogCache(servers, self._loop)
        self._port: ApiPort | None = None
        self._keeping: asyncio.Task[None] | None = None
        self._was_eligible: bool | None = None
        """Whether the node was eligible before its host began to leave; None: the host is not leaving."""

    def for_tasks(self, node_id: str, secret_id: str) -> ServersForTasks:
        """The server RPC client for this node's tasks."""
        proof = ReportAllocs(node_id=node_id, secret_id=secret_id, epoch=self._epoch)
        return ServersForTasks(self._servers, self._loop, proof, self._tunnel_listeners, self._writes, self._catalog)

    def start(self, runtime: NodeRuntime, lock: int) -> None:
        """Adopt the tasks that run here, then register and poll for allocations.

        `lock` is the file descriptor that keeps other agents out of the node's directory; `close` releases it.
        """
        self.client = runtime
        self._lock = lock
        self._tunnel_listeners.node_id = runtime.node_id
        self._poller = Poller(self._servers, runtime, self._epoch)
        self._host_rpc = HostRPC(runtime, self._host_changed, self._ray_devices, self._tunnel_listeners.dialer)
        self._dispatcher = Dispatcher("node", self._bindings())
        self._spool = SpoolKeeper(self._servers, runtime)
        self._spooling = asyncio.create_task(self._check_spool())
        self._changes.add(self._spooling)
        self._recovery = asyncio.create_task(asyncio.to_thread(runtime.recover))
        self._task = asyncio.create_task(self._run())

    async def _check_spool(self) -> None:
        while True:
            with containing("agent", "the check of the history spool"):
                await self._spool.check()

    def report_caches(self, caches: Caches) -> None:
        """Have the leader account for these caches; call after `start`."""
        proof = ReportCaches(node_id=self.client.node_id, secret_id=self.client.secret_id, epoch=self._epoch)
        self.cache_reports = CacheReports(self._servers, caches, proof)
        self._changes.add(asyncio.create_task(self.cache_reports.run(self._registered)))

    def answer_api(self, host: str, port: int) -> None:
        """Proxy the HTTP API on this port whenever no server on this host serves it."""
        self._port = ApiPort(self._tunnel_listeners, host, port)
        self._keeping = asyncio.create_task(self._port.keep())

    async def close(self, *, stop_tasks: bool = False) -> None:
        """Stop the agent. Tasks keep running unless `stop_tasks`."""
        await asyncio.wait((self._recovery,))  # the tasks to stop are known only after recovery
        if self.health is not None:
            await asyncio.to_thread(self.health.close)
        self._host_rpc.close()
        self._tunnel_listeners.close()
        await end_tasks([task for task in (self._task, self._keeping, *self._changes) if task is not None])
        if not self._registered.is_set():  # or pending reports would block forever
            self._is_unknown = True
            self._registered.set()
        await asyncio.to_thread(self.client.shutdown, stop_tasks=stop_tasks)
        await self._catalog.close()
        await self._close_ledger()
        os.close(self._lock)

    async def _close_ledger(self) -> None:
        if self.ledger is not None:
            await asyncio.to_thread(self.ledger.close)

    # --- updates to the servers ---------------------------------------------------------------------------------------

    def report(self, allocs: tuple[Allocation, ...]) -> None:
        """Send allocation updates to the leader. The runtime calls this from its own thread.

        Raises: SystemFailure if no leader accepted the updates; the runtime retries.
        """
        asyncio.run_coroutine_threadsafe(self.report_async(allocs), self._loop).result()

    async def report_async(self, allocs: tuple[Allocation, ...]) -> None:
        """`report`, on the event loop."""
        if urgent := self._reports.add(allocs):
            try:
                await self._report(urgent)
            except Exception:
                self._reports.not_sent(urgent)
                raise
        if self._reports.has_waiting and (self._later is None or self._later.done()):
            self._later = asyncio.create_task(self._report_rest())

    async def _report_rest(self) -> None:
        """Send the non-urgent updates. After a failure they go with the next change."""
        with containing("reporter"), suppress(OrchError):
            while self._reports.has_waiting:  # more may arrive while a report is in flight
                await asyncio.sleep(HOLD_SECONDS + self._servers.slack)
                if rest := self._reports.take():
                    await self._report(rest)

    async def _report(self, allocs: tuple[Allocation, ...], *, after_restore: bool = False) -> None:
        """Send one report at a time, so that updates arrive in order."""
        await self._registered.wait()
        if self._is_unknown:
            raise SystemFailure("this agent stopped before it registered")
        has_failure = any(alloc.client_status == FAILED and not alloc.is_server_terminal for alloc in allocs)
        if has_failure and self.health is not None and await asyncio.to_thread(self.health.has_news):
            await self._register(fingerprint=False)  # a failure that follows its fault uses up no attempt
        async with self._sync_lock:
            await self._send(allocs, after_restore)

    async def _send(self, allocs: tuple[Allocation, ...], after_restore: bool) -> None:
        request = ReportAllocs(
            node_id=self.client.node_id,
            secret_id=self.client.secret_id,
            epoch=self._epoch,
            allocs=tuple(replace(one, allocated_resources=None, metrics=None) for one in allocs),  # servers have these
            after_restore=after_restore,
        )
        await self._writes.send(
            request, lambda stamped: self._servers.call_until(to_server.REPORT_ALLOCS, stamped, within=REPORT_SECONDS)
        )

    # --- registration and polling -------------------------------------------------------------------------------------

    async def _run(self) -> None:
        with containing("recovery"):  # the servers send the allocations again, and their tasks are adopted then
            await asyncio.shield(self._recovery)
        with containing("agent"):
            self.client.watch_host(self._notice_host)
        is_registered = False
        while True:
            try:
                if not is_registered:
                    await self._register()
                    is_registered = True
                await self._poll()
            except Conflict as error:
                log.error("this agent is stopping: %s", error)
                return
            except NoActor, SystemFailure:  # the next leader has the registration too
                await self._poller.back_off()
            except NotFound:
                is_registered = False
                await self._poller.back_off()
            except OrchError as error:
                log.error("the leader rejects this node: %s", error)
                is_registered = False
                await self._servers.pause(5.0)
            except Exception:
                fault("agent")
                await self._servers.pause(1.0)

    async def _register(self, *, fingerprint: bool = True) -> None:
        """One registration at a time, so that an older record never overwrites a newer record."""
        async with self._registering:
            await self._send_node(await asyncio.to_thread(self.client.fingerprint) if fingerprint else self.client.node)

    async def _send_node(self, node: Node) -> None:
        if self.ledger is not None:
            self.ledger.start()
            node = replace(node, reserved_resources=replace(node.reserved_resources, ray=self.ledger.ray_usage))
            self.client.node = node
        parked = {PARKED_ATTRIBUTE: "true"} if self._parking else {}
        own = {AGENT_ATTRIBUTE: self._name, **self._release.attributes(), **parked}
        node = replace(node, attributes={**node.attributes, **own})
        node = node if self.health is None else self.health.added_to(node)
        is_back = self.client.has_left and self._was_eligible is None
        request = RegisterNode(node=node, epoch=self._epoch, is_back=is_back)
        index = await self._writes.send(request, lambda stamped: self._servers.call(to_server.REGISTER_NODE, stamped))
        if self.health is not None:
            self.health.reported(node)
            self.health.start()
        if node.quarantine:
            self._loop.call_later(SWEEP_SECONDS, self.record_changed)
        if is_back and self._was_eligible is None:
            await asyncio.to_thread(self.client.note_leaving, False)
        log.info("node %s is registered (index %d)", node.id, index)
        self._registered.set()

    def _notice_host(self) -> None:
        """Handle a change of the host; the runtime calls this from its own thread."""
        self._loop.call_soon_threadsafe(self._host_changed)

    def _host_changed(self) -> None:
        """Register again. If the servers are unreachable, that is repeated after the next successful poll."""
        task = asyncio.create_task(self._register())
        self._changes.add(task)
        task.add_done_callback(self._change_reported)

    def _change_reported(self, task: asyncio.Task[None]) -> None:
        self._changes.discard(task)
        try:
            if not task.cancelled():
                task.result()
        except OrchError as error:
            log.warning("cannot update the node record yet: %s", error)
            self._has_unsent_change |= isinstance(error, NoActor | SystemFailure)
        except Exception:  # a bug must not lose the change: a quarantine may wait for it
            fault("agent", "an update of the node record")
            self._loop.call_later(1.0, self._host_changed_again)

    def _host_changed_again(self) -> None:
        if self._task is not None and not self._task.done():
            self._host_changed()

    def _ray_devices(self) -> Sequence[str]:
        usage = self.ledger.ray_usage if self.ledger is not None else None
        return usage.device_ids if usage is not None else ()

    def ray_usage_changed(self) -> None:
        """Report what Ray's own work holds on this host. May be called from any thread."""
        self.record_changed()

    def record_changed(self) -> None:
        """Report Ray's usage and the host's faults, without a new fingerprint. May be called from any thread."""

        def begin() -> None:
            if not self._is_record_stale and not (self._task and self._task.done()):
                self._is_record_stale = True
                task = asyncio.create_task(self._report_record())
                self._changes.add(task)
                task.add_done_callback(self._change_reported)

        self._loop.call_soon_threadsafe(begin)

    async def _report_record(self) -> None:
        """Retry until the leader has the report: a declined allocation or a quarantine waits for it."""
        await asyncio.sleep(POLL_SECONDS)
        self._is_record_stale = False
        try:
            await self._register(fingerprint=False)
        except Conflict:  # a newer agent has replaced this agent
            raise
        except OrchError:
            await self._servers.pause(1.0)
            self.record_changed()

    async def _poll(self) -> None:
        """Send a heartbeat, and pass the changed allocations to the runtime."""
        work = await self._poller.poll(self._index)
        if work is None:
            return
        self._writes.learn(work.leader_epoch)
        if work.allocs is not None:
            self._is_rewinding |= work.is_restored or (not self._index and self._has_undone_stop(work.allocs))
            allocs = await asyncio.to_thread(self.client.rewind, work.allocs) if self._is_rewinding else work.allocs
            if allocs is None:  # keep the old index, so that the next poll returns the restored state again
                await asyncio.sleep(RETRY_SECONDS)
                return
            await asyncio.to_thread(self.client.sync, allocs)
            if self._is_rewinding:
                await self._report(self.client.reports(), after_restore=True)
                self._has_unsent_change = True  # the snapshot may have an older record of this node
            self._index, self._is_rewinding = work.allocs.index, False
        if self._has_unsent_change:
            self._has_unsent_change = False
            self._host_changed()

    def _has_undone_stop(self, wanted: NodeAllocs) -> bool:
        """Whether the servers want an allocation that they had stopped: they restored a snapshot while no agent ran."""
        stopped = {runner.alloc.id for runner in self.client.runners() if runner.alloc.is_server_terminal}
        return any(alloc.id in stopped and not alloc.is_terminal for alloc in wanted.allocs)

    # --- shutdown ------------------------------------------------------------------------------------------------

    async def leave(self, how: LeaveHost) -> int:
        """Drain this host, and stop the agent once the host is empty. Returns the number of remaining allocations.

        Blocks for a few seconds at most. Call it again until it returns 0.
        """
        if self._was_eligible is None:
            await self._ask_for_drain(how)
        deadline = self._loop.time() + LEAVE_SECONDS
        while left := self.client.count_unfinished(with_system=not how.ignore_system_jobs):
            if self._loop.time() > deadline:
                return left
            await asyncio.sleep(POLL_SECONDS)
        if await self._awaits_history():
            return 1
        await self.close()
        return 0

    async def _ask_for_drain(self, how: LeaveHost) -> None:
        request = LeaveNode(node_id=self.client.node_id, secret_id=self.client.secret_id, epoch=self._epoch, how=how)
        was_eligible = await self._servers.call(to_server.LEAVE_NODE, request)
        if self._was_eligible is None:
            self._was_eligible = was_eligible
            await asyncio.to_thread(self.client.note_leaving, was_eligible)  # the drain may be interrupted

    def evacuate(self, deadline: int) -> None:
        """Move all allocations at once and then exit, because Ray drains this host. Idempotent."""
        if self.exit_after_drain is not None and self._evacuation is None and self._parking is None:
            self._evacuation = asyncio.create_task(self._evacuate(deadline, self.exit_after_drain))

    async def _evacuate(self, deadline: int, exit_actor: Callable[[], None]) -> None:
        log.warning("Ray drains this host: its allocations move, and then its agent exits")
        await self._registered.wait()
        with containing("agent", "the notice to the allocations"):
            if deadline:
                await asyncio.to_thread(self._give_notice, Notice.of(deadline - time.time_ns()))
        has_asked = False
        while True:
            try:
                if not has_asked:  # also during a slower drain
                    await self._ask_for_drain(AT_ONCE)
                    has_asked = True
                if not await self.leave(AT_ONCE):
                    break
            except OrchError as error:
                log.warning("cannot leave this host yet: %s", error)
            except Exception:  # a bug must not leave the host half drained
                fault("agent", "the drain of this host")
            await asyncio.sleep(RETRY_DRAIN_SECONDS)
        with containing("agent", "the exit of the agent"):
            await asyncio.to_thread(exit_actor)

    def _give_notice(self, notice: Notice) -> None:
        for runner in self.client.runners():
            runner.state.step(lambda machine, now: machine.give_notice(notice, now))

    async def _awaits_history(self) -> bool:
        """Whether the servers are still fetching the logs of this node's batch allocations."""
        deadline = self._loop.time() + LEAVE_SECONDS
        while self._loop.time() < deadline and any(
            one.job.type.endswith("batch") and not one.alloc.is_client_terminal for one in self.client.runners()
        ):
            await asyncio.sleep(POLL_SECONDS)
        try:
            return await self._servers.call(to_server.FLUSH_HISTORY, self.client.node_id)
        except OrchError:
            return False

    def park(self, exit_actor: Callable[[], None]) -> None:
        """Leave an idle host, stopping its system jobs, and then call `exit_actor`. May be called from any thread."""

        def begin() -> None:
            is_leaving = self._parking or self._evacuation or self._was_eligible is not None
            if not is_leaving and not self.client.node.host_volumes:
                self._parking = asyncio.create_task(self._park(exit_actor))

        self._loop.call_soon_threadsafe(begin)

    async def _park(self, exit_actor: Callable[[], None]) -> None:
        may_park = False
        with containing("agent", "the parking of this host"):  # the ledger asks again while the host is idle
            may_park = await self._spool.may_park()
        if not may_park:
            log.info("this host is idle, but stays until the archive has received its history")
            self._parking = None
            return
        log.info("this host is idle: its agent exits, so that Ray's autoscaler can remove the host")
        while True:
            try:
                await self._register(fingerprint=False)
                while await self.leave(LeaveHost()):
                    pass
                break
            except OrchError as error:
                log.warning("cannot leave this idle host yet: %s", error)
            except Exception:  # a bug must not leave the host half drained
                fault("agent", "the parking of this host")
            await asyncio.sleep(LEAVE_SECONDS)
        with containing("agent", "the exit of the agent"):
            await asyncio.to_thread(exit_actor)

    # --- messages ------------------------------------------------------------------------------------------------

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Serve a message of `common/protocols/to_node.py`."""
        return await self._dispatcher.handle(method, payload)

    def _bindings(self) -> Iterator[Binding]:
        yield to_any.PING.bind(self._status)
        yield to_node.LEAVE.bind(self.leave)
        yield to_node.EVACUATE.bind(self.evacuate)
        yield to_node.STOP_TASKS.bind(lambda _: self.close(stop_tasks=True))
        yield to_node.CLOSE_LEDGER.bind(lambda _: self._close_ledger())
        yield to_node.RELEASE_API_PORT.bind(lambda _: self._port.give_up() if self._port else False)
        yield to_node.RAY_HOLDERS.bind(self._ray_holders)
        yield from self._host_rpc.bindings()

    def _status(self, _: None) -> to_any.Status:
        is_ready = self._poller.has_polled
        return {"node_id": self.client.node_id, "pid": os.getpid(), "epoch": self._epoch, "is_ready": is_ready}

    async def _ray_holders(self, _: to_node.OfHost) -> list[to_node.Json]:
        holders = await asyncio.to_thread(self.ledger.holders, self.client.devices) if self.ledger else ()
        return [to_json(holder) for holder in holders]
