"""The leader's duties: the evaluation queues, the plan applier, and the watchers.

A `Leader` lives for one term. It is built from the state alone, so the next leader loses nothing. The decisions are in
`server/broker/` and `core/watchers/`; this module is the loop that calls them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from random import Random
from typing import Final, final

from msgspec.structs import replace

from orch.common.clock import Clock, Ids
from orch.common.protocols.messages import Dequeue, EndDelivery, LeaderOperation, LoadView, Refresh, UpdateEvals, Work
from orch.common.protocols.status import LeaderFacts, SchedulerFacts
from orch.common.rpc.transport import Peers
from orch.common.telemetry import Measure
from orch.core.broker.protocol import Credit
from orch.core.broker.proxy import BrokerProxy, Given
from orch.core.broker.queues import LeaderQueues
from orch.core.broker.stats import by_queue
from orch.core.state.snapshot import Snapshot
from orch.core.watchers import nodes
from orch.core.watchers.deployments import DeploymentWatcher
from orch.core.watchers.drains import Drainer
from orch.core.watchers.gc import GarbageCollector
from orch.core.watchers.heartbeats import Heartbeats, has_left
from orch.core.watchers.periodic import PeriodicLauncher
from orch.core.watchers.root_keys import KeyPublisher
from orch.core.watchers.variable_locks import LockKeeper
from orch.core.watchers.watcher import Watcher
from orch.model.command import EvalUpdate, Event
from orch.model.command_base import Command
from orch.model.errors import NotFound, NotHeld, OrchError, SystemFailure
from orch.model.nodes.node import AGENT_ATTRIBUTE
from orch.model.options.server import GC_INTERVAL
from orch.model.scheduling.bundle import EvalBundle, ViewDelta
from orch.model.scheduling.evaluation import Evaluation
from orch.server.broker import broker_name
from orch.server.consensus.replica import Applied, Replica
from orch.server.leader.broker_link import BrokerLink
from orch.server.leader.csi_rpc import CSIRPC
from orch.server.leader.duties import Duty
from orch.server.leader.leader_metrics import leader_measures, time_evaluation
from orch.server.leader.lost_hosts import LostHosts
from orch.server.leader.plan_apply import PlanApplier
from orch.server.leader.queue_lag import QueueLag
from orch.server.leader.rejections import PlanRejections
from orch.server.leader.scheduler_liveness import SchedulerLiveness
from orch.server.leader.view_feed import ViewFeed, encoded
from orch.server.leader.watchdog import Watchdog
from orch.server.options import heartbeat_policy, rejection_policy, thresholds

log: Final = logging.getLogger("orch.leader")

LONGEST_SLEEP: Final = 1.0
"""Maximum seconds between two ticks of the watchers."""
GATHER_SECONDS: Final = 0.005
"""How long events are batched for the watchers. No placement waits for a watcher, and a tick costs as much as one."""
SECOND: Final = 1_000_000_000


class Leader:
    """The leader's in-memory state (all methods run on the server's event loop)."""

    def __init__(
        self, replica: Replica, peers: Peers, *, clock: Clock, ids: Ids, rng: Random, options: Mapping[str, object]
    ) -> None:
        """`options` as in `server_options`; unrelated options are ignored."""
        snapshot, now = replica.store.snapshot(), clock.now()
        self._replica = replica
        self._clock = clock
        self._ids = ids
        self.epoch = ids()
        self.refusals = PlanRejections(replica.telemetry)
        self.queues = LeaderQueues(ids=ids, rng=rng, broker=BrokerProxy(replica.core.status().term))
        self.queues.broker.on_timing = partial(time_evaluation, replica.telemetry)
        self.plans = PlanApplier(
            replica,
            self.queues.broker,
            now=clock.now,
            ids=ids,
            on_end=self._wake,
            refusals=self.refusals,
            rejections=rejection_policy(options),
        )
        self.heartbeats = Heartbeats(
            rng=rng, policy=heartbeat_policy(options), has_left=lambda node: has_left(replica.store.snapshot(), node)
        )
        self._collector = GarbageCollector(
            ids=ids, keep=thresholds(options), interval=GC_INTERVAL.of(options), deletion_time=clock.deletion_time
        )
        self._locks = LockKeeper()
        watchers: dict[str, Watcher] = {
            "evaluations": _Queues(self.queues, replica),
            "deployments": DeploymentWatcher(ids=ids),
            "drains": Drainer(ids=ids),
            "periodic": PeriodicLauncher(ids=ids),
            "gc": self._collector,
            "locks": self._locks,
            "keys": KeyPublisher(),
        }
        self.duties = tuple(Duty(name, one, replica.telemetry, snapshot, now=now) for name, one in watchers.items())
        self.heartbeats.restore(snapshot, now=now)
        for name in ("heartbeats", "plans", "volumes", "broker", "autopilot", "multiregion", "liveness"):
            replica.telemetry.expect_faults(name)
        self._schedulers: dict[str, SchedulerFacts] = {}
        guard = partial(replica.telemetry.containing, "liveness")
        self.hangs = Watchdog(peers, guard=guard)
        self._queue_lag = QueueLag(peers)
        self.lost_hosts = LostHosts(
            peers, self.heartbeats, lambda: replica.store.snapshot(), now=clock.now, guard=guard
        )
        self._liveness = SchedulerLiveness(peers, self.hangs, self._take_back)
        self._feed = ViewFeed()
        self._views: dict[str, _Loading] = {}
        """The views that schedulers are loading, by scheduler run."""
        self.volumes = CSIRPC(replica, peers, now=clock.now)
        self._is_over = False
        self._heartbeats_paused_until = 0
        self._changed = asyncio.Event()
        self.link = BrokerLink(
            self.queues.broker,
            peers,
            broker_name(replica.core.config.id),
            hangs=self.hangs,
            now=clock.now,
            ids=ids,
            on_clean_up=self._changed.set,
            on_fault=partial(replica.telemetry.fault, "broker", is_logged=True),
        )
        self._task = asyncio.create_task(self._run())
        self._write(nodes.after_election(snapshot, now=now, ids=ids))

    def close(self) -> None:
        """Leadership is lost: waiting callers must retry with the next leader."""
        self._is_over = True
        self._task.cancel()
        self.volumes.close()
        self._liveness.close()
        self.hangs.close()
        self._queue_lag.close()
        self.lost_hosts.close()
        self.plans.close()
        self.link.close()

    # --- events -------------------------------------------------------------------------------------------------------

    def applied(self, events: tuple[Event, ...]) -> None:
        """React to a command that was just applied."""
        now = self._clock.now()
        self.plans.applied(events)  # not contained: with wrong resource sums, nodes would be overcommitted
        try:
            self.volumes.applied(events)
        except Exception:  # the claims are polled too
            self._replica.telemetry.fault("volumes")
        for duty in self.duties:
            duty.observe(events, now=now)
        self.link.wake()  # first, because placement latency matters most
        self._changed.set()

    async def _run(self) -> None:
        while not self._is_over:  # wait_for can swallow a cancellation
            self._tick()
            self._changed.clear()
            try:
                await asyncio.wait_for(self._changed.wait(), self._sleep_seconds())
            except TimeoutError:
                continue
            await asyncio.sleep(GATHER_SECONDS)

    def _sleep_seconds(self) -> float:
        now = self._clock.now()
        times = [duty.next_wake(now) for duty in self.duties]
        if now >= self._heartbeats_paused_until:
            times.append(self.heartbeats.next_wake())
        due = min((time for time in times if time is not None), default=None)
        if due is None:
            return LONGEST_SLEEP
        return min(max((due - now) / SECOND, 0.001), LONGEST_SLEEP)

    def _tick(self) -> None:
        """Each duty proposes its own commands, so that a fault in another duty cannot discard them."""
        snapshot, now = self._replica.store.snapshot(), self._clock.now()
        if now >= self._heartbeats_paused_until:
            try:
                self._check_heartbeats(snapshot, now)
            except Exception:
                self._replica.telemetry.fault("heartbeats")
                self._heartbeats_paused_until = now + SECOND
        for duty in self.duties:
            duty.tick(snapshot, self._write, now=now)
        with self._replica.telemetry.containing("broker"):
            self.link.wake()

    def _check_heartbeats(self, snapshot: Snapshot, now: int) -> None:
        was_slowed = self.heartbeats.is_slowed
        self.heartbeats.look(now=now)
        self._check_queues()
        if expired := self.heartbeats.silent(now=now):
            self._expire(snapshot, expired, now)
        if self.heartbeats.is_slowed and not was_slowed:
            log.warning(
                "mass expiry: %d of %d nodes are missing heartbeats. They get failover_heartbeat_ttl to reconnect, and "
                "are then marked down gradually. Check the network and Ray",
                self.heartbeats.late,
                len(self.heartbeats),
            )
        elif was_slowed and not self.heartbeats.is_slowed:
            log.info("the mass expiry is over: nodes that miss heartbeats are marked down on time again")

    def _check_queues(self) -> None:
        """A server that Raft does not hear is dead or cut off, and its nodes have time to reach another server."""
        heartbeats = self.heartbeats
        servers = (self._replica.core.config.id, *self._replica.links.heard_recently())
        heartbeats.is_behind = heartbeats.has_late_nodes and self._queue_lag.is_behind(servers)

    def _expire(self, snapshot: Snapshot, node_ids: tuple[str, ...], now: int) -> None:
        """Mark nodes as down. A deadline expires only once, so it is set again unless the commands are applied."""

        def retry() -> None:
            for node_id in node_ids:
                self.heartbeats.retry(node_id, at=self._clock.now() + SECOND)

        def written(result: asyncio.Future[Applied]) -> None:
            _log_rejection(result)
            if isinstance(result.exception(), SystemFailure):
                retry()

        try:
            for command in nodes.miss_heartbeats(snapshot, node_ids, now=now, ids=self._ids):
                self._replica.offer(command).add_done_callback(written)
        except Exception:
            self._replica.telemetry.fault("heartbeats")
            if len(node_ids) == 1:
                retry()
            else:  # one bad node must not keep the others ready
                for node_id in node_ids:
                    self._expire(snapshot, (node_id,), now)
            return
        for node in filter(None, map(snapshot.node, node_ids)):
            self.hangs.suspect(node.attributes[AGENT_ATTRIBUTE])

    def _write(self, commands: Iterable[Command]) -> None:
        """Propose without waiting. A lost command shows in the state, and is decided again."""
        for command in tuple(commands):
            self._replica.offer(command).add_done_callback(_log_rejection)

    # --- operators -------------------------------------------------------------------------------------------------

    async def operate(self, request: LeaderOperation) -> LeaderFacts | tuple[Measure, ...] | None:
        """Execute an operator's action or query. Raises: NotFound."""
        match request.what:
            case "facts":
                await self.link.flush()
                return self._facts()
            case "metrics":
                await self.link.flush()
                return leader_measures(self._facts(), self.queues, self._locks, now=self._clock.now())
            case "gc":
                self._collector.force(self._replica.store.snapshot(), now=self._clock.now())
                self._changed.set()
            case "renew":
                namespace, path, lock_id = request.lock
                self._locks.renew(namespace, path, lock_id, now=self._clock.now())
            case _:
                raise NotFound(f"the leader cannot {request.what!r}")
        return None

    def _facts(self) -> LeaderFacts:
        broker, blocked = self.queues.broker, self.queues.blocked_evals()
        return LeaderFacts(
            ready=sum(broker.sizes.ready.values()),
            unacked=len(broker.unacked()),
            pending=broker.sizes.pending,
            waiting=broker.sizes.waiting,
            cancelable=broker.cancelable,
            broker=self.link.active,
            broker_failures=self.link.failures,
            blocked=len(blocked),
            escaped=sum(one.escaped_computed_class for one in blocked),
            plans=self.plans.waiting,
            heartbeats=len(self.heartbeats),
            queues=by_queue(broker.sizes.ready, broker.unacked()),
            schedulers=tuple(one for one in self._schedulers.values() if not self._liveness.is_dead(one.name)),
        )

    # --- schedulers ------------------------------------------------------------------------------------------------

    async def dequeue(self, request: Dequeue) -> Work:
        """The evaluations that the broker grants to a scheduler, with the state that they need. Blocks until then."""
        earlier = self._schedulers.get(request.scheduler)
        since = self._clock.now() if earlier is None else earlier.since
        seen = SchedulerFacts(name=request.scheduler, types=request.types, since=since)
        self._schedulers[request.scheduler] = seen
        has_ended = self._liveness.hold(request.scheduler, request.run)
        if request.run and self.queues.broker.give_again(request.run, request.open, now=self._clock.now()):
            self._wake()
        while not self._replica.store.index:  # a new cluster: its first leader is about to write the first entry
            await self._replica.changed(LONGEST_SLEEP)
        if not self._replica.store.covers(request.view_index):
            return Work()
        given: Given = []
        if not has_ended.is_set() and self._schedulers[request.scheduler] is seen:  # else the response would be lost
            credit = Credit(request.run or request.scheduler, request.types, request.limit, request.view_index)
            given = await self.link.dequeue(request.scheduler, credit, request.wait_ms / 1000)
        if self._schedulers[request.scheduler] is seen:
            self._schedulers[request.scheduler] = replace(seen, is_busy=bool(given))
        bundles = tuple(self._bundle(evaluation, token, takes_scope=request.takes_scope) for evaluation, token in given)
        return self._respond(request, bundles)

    def refresh(self, request: Refresh) -> Work:
        """The newest state for an evaluation that a scheduler holds, after its plan was partly rejected.

        Raises: NotHeld, also when the scheduler must first reload its view.
        """
        self._check_delivery(request.eval_id, request.token)
        if not self._replica.store.covers(request.view_index):
            raise NotHeld("the scheduler's view is too old and must be reloaded")
        evaluation = self._replica.store.snapshot().eval(request.eval_id)
        assert evaluation is not None, "an evaluation that is held is in the state"
        return self._respond(request, (self._bundle(evaluation, request.token),))

    def _respond(self, request: Dequeue | Refresh, bundles: tuple[EvalBundle, ...]) -> Work:
        """Evaluations, with the changes since the scheduler's last update."""
        store, now = self._replica.store, self._clock.now()
        if not store.covers(request.view_index):
            return Work(bundles=bundles, time=now)
        return Work(bundles=bundles, changes=self._feed.since(request.view_index, store, now=now), time=now)

    def load_view(self, request: LoadView) -> Work:
        """One part of the cluster view, for a scheduler that has none. Raises: NotHeld when the load must restart."""
        if not request.number:
            self._views[request.run] = _Loading(self._replica.store.view_parts())
        if request.run not in self._views:
            raise NotHeld("this leader has no load of that view in progress")
        return self._views[request.run].part(request.number)

    async def update_evals(self, request: UpdateEvals) -> None:
        """Write the evaluation that a scheduler has dequeued, and its follow-up evaluations."""
        self._check_delivery(request.eval_id, request.token)
        if request.reblock:
            for evaluation in request.evals:
                self.queues.reblock(evaluation, request.token, now=self._clock.now())
        await self._replica.propose(EvalUpdate(evals=request.evals))
        if request.is_last:
            self.queues.broker.ack(request.eval_id, request.token, now=self._clock.now())
            self._wake()

    async def end_delivery(self, request: EndDelivery) -> None:
        """A scheduler acks or nacks an evaluation."""
        end = self.queues.broker.ack if request.ok else self.queues.broker.nack
        end(request.eval_id, request.token, now=self._clock.now())
        self._wake()

    def _take_back(self, run: str) -> bool:
        """Release a dead scheduler's evaluations. Returns whether any of its plans are still in flight."""
        self._views.pop(run, None)
        self.link.withdraw(run)
        if self.queues.broker.take_back(run, now=self._clock.now()):
            self._wake()
        return self.queues.broker.is_holder(run)

    def _wake(self) -> None:
        """Signal that an evaluation may be ready or need cleanup."""
        self.link.wake()
        self._changed.set()

    def _check_delivery(self, eval_id: str, token: str) -> None:
        if self.queues.broker.outstanding(eval_id) != token:
            raise NotHeld(f"evaluation {eval_id} has been dequeued by another scheduler")

    def _bundle(self, evaluation: Evaluation, token: str, *, takes_scope: bool = False) -> EvalBundle:
        return self.queues.bundle(self._replica.store.snapshot(), evaluation, token, takes_scope=takes_scope)


@final
class _Queues:
    """The evaluation queues as a watcher."""

    def __init__(self, queues: LeaderQueues[BrokerProxy], replica: Replica) -> None:
        self._queues = queues
        self._replica = replica

    def restore(self, snapshot: Snapshot, *, now: int) -> None:
        self._queues.restore(snapshot, now=now)

    def observe(self, events: Iterable[Event], *, now: int) -> None:
        self._queues.observe(events, self._replica.store.snapshot(), now=now)

    def tick(self, snapshot: Snapshot, *, now: int) -> Iterable[Command]:
        ended = self._queues.tick(snapshot, now=now)
        return () if ended is None else (ended,)

    def next_wake(self) -> int | None:
        return self._queues.next_wake()


@final
class _Loading:
    """The parts of a view being loaded, which may be requested in any order."""

    def __init__(self, parts: Iterator[ViewDelta]) -> None:
        self._parts = enumerate(parts)
        self._made: dict[int, Work] = {}

    def part(self, number: int) -> Work:
        """The part with this number, returned only once; empty past the last part."""
        while number not in self._made:
            place, delta = next(self._parts, (number, None))
            self._made[place] = Work() if delta is None else Work(changes=(encoded(delta),))
        return self._made.pop(number)


def _log_rejection(written: asyncio.Future[Applied]) -> None:
    error = written.exception()
    if isinstance(error, OrchError):
        log.warning("a watcher's command was not written: %s", error)
