"""One run of a simulated cluster, from seed to result."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from dataclasses import dataclass
from random import Random
from typing import Final, final

from orch.model.command import Event
from orch.model.options.server import MIN_HEARTBEAT_TTL
from orch.model.values import SECOND
from orch.server.server import Server
from orch.sim.checkers import Violation
from orch.sim.cluster.checkers import (
    ClusterCheckers,
    Complaints,
    check_deadlines,
    check_dispatched,
    is_put_off,
    unsettled,
)
from orch.sim.cluster.disconnects import Disconnects
from orch.sim.cluster.faults import ClusterNemesis
from orch.sim.cluster.load import GONE, Users
from orch.sim.cluster.memory import shared_memory
from orch.sim.cluster.options import ClusterOptions
from orch.sim.cluster.stability import check_copy, jobs_at_rest
from orch.sim.cluster.upgrades import UpgradeOperator, check_release
from orch.sim.cluster.words import describe
from orch.sim.cluster.world import Cluster
from orch.sim.gangs import stuck_jobs
from orch.sim.linearizable import contradiction
from orch.sim.lone_leader import compare_decisions, decisions
from orch.sim.loop import Endless
from orch.sim.quotas import needlessly_blocked
from orch.sim.starvation import waiting_for_ever
from orch.sim.story import Story

HEAL_SECONDS: Final = 180.0
"""The cluster must converge within this time after the last fault."""
LAST_FAILURES: Final = 60.0
"""Evaluations may still fail for this long after the last fault.

Their follow-ups run some minutes later, and the time to converge starts after that.
"""
LEADER_SETTLE_SECONDS: Final = 20.0
"""A leader must have handled every deadline after this many seconds of leadership."""

LONGEST_IDLE: Final = 20.0
"""How long an evaluation may be unacked without a scheduler working on it: two lost responses."""
MAX_HEARTBEAT_GAP: Final = 45.0
"""Twice the default heartbeat interval, plus the grace period and a margin."""
COPY_EVERY: Final = 30
"""Seconds between two checks of guarantee 6 on a copy of the state."""
MOST_CALLBACKS: Final = 30_000
"""Limit per second of virtual time: ten times a busy second. More indicates a busy loop."""


@dataclass(frozen=True, slots=True)
class ClusterOutcome:
    """Statistics of a run without a violation."""

    trace: str
    seconds: float
    """Virtual time."""
    commands: int
    placed: int
    probes: dict[str, int]


@final
class ClusterRun:
    """A cluster with its workload, faults and checkers."""

    def __init__(self, options: ClusterOptions, *, story: Story | None = None) -> None:
        self.cluster = Cluster(options, story)
        self.cluster.on_server = self._watch
        self.checkers = ClusterCheckers(
            lambda: (run.alloc for host in self.cluster.hosts.values() for run in host.runners() if run.is_running)
        )
        self._options = options
        self._story = story
        self._users = Users(self.cluster, Random(f"users/{options.seed}"))
        self._nemesis = ClusterNemesis(self.cluster)
        self._operator = UpgradeOperator(self.cluster)
        self._disconnects = Disconnects(self.cluster)
        self._complaints = Complaints()
        self._violation: Violation | None = None
        self._last_alive: dict[str, float] = {}
        """When each machine's agent was last seen alive."""
        self._idle: dict[str, float] = {}
        """Since when each dequeued evaluation, by token, has had no scheduler processing it."""
        self._leader_state: tuple[object, float] = (None, 0.0)
        """The leader, and since when it has been undisturbed."""

    def run(self) -> ClusterOutcome:
        """Run the fault phase, then heal. Raises `Violation`."""
        logger = logging.getLogger("orch")
        logger.addHandler(self._complaints)
        try:
            with shared_memory():
                return self._run()
        finally:
            logger.removeHandler(self._complaints)
            self.cluster.close()

    def _run(self) -> ClusterOutcome:
        loop = self.cluster.loop
        loop.call_soon(self.cluster.begin)
        loop.call_later(3.0, self._users.begin)
        loop.call_later(5.0, self._nemesis.begin)
        if self._options.upgrades:
            loop.call_later(5.0, self._operator.begin)
        while loop.time() < self._options.duration:
            self._resume()
            if loop.time() % COPY_EVERY == 0 and (leader := self.cluster.leader()):
                check_copy(leader)
        self._nemesis.heal()
        self._users.end()
        self._operator.end()
        self._nemesis.floods.check(self._converge())
        self._check_histories()
        self._check_new_leader()
        return ClusterOutcome(
            trace=f"{self.checkers.trace:08x}",
            seconds=loop.time(),
            commands=self.checkers.index,
            placed=self.checkers.placed,
            probes=dict(self.cluster.probes),
        )

    def _converge(self) -> Server:
        """Run until the cluster is in the desired state, and return its leader."""
        loop = self.cluster.loop
        healed = loop.time()
        deadline = healed + HEAL_SECONDS
        while problem := self._problem():
            leader = self.cluster.leader()
            if leader is not None and is_put_off(
                leader.state(), before=leader.clock.now() - int((loop.time() - healed - LAST_FAILURES) * SECOND)
            ):
                deadline = loop.time() + HEAL_SECONDS
            if loop.time() >= deadline:
                raise Violation("liveness", f"{HEAL_SECONDS:g} s after all faults: {problem}")
            self._resume()
        leader = self.cluster.leader()
        assert leader is not None, "a converged cluster has a leader"
        return leader

    def _check_new_leader(self) -> None:
        """Guarantee 6: replace the leader of the converged cluster, and evaluate the jobs at rest once more."""
        leader = self._converge()
        check_copy(leader)
        before = leader.replica.store.copy().snapshot()
        jobs = jobs_at_rest(before)
        name = f"server-{leader.id}"
        self.cluster.kill(name)
        self._resume()
        self.cluster.start(name)
        self._converge()
        self._users.evaluate(jobs)
        state = self._converge().state()
        ended = self._disconnects.stopped | {alloc.id for alloc in state.allocs() if alloc.preempted_by_allocation}
        # A node may only now report a task that failed during the faults.
        ended |= {alloc.id for alloc in state.allocs() if any(task.failed for task in alloc.task_states.values())}
        live = [alloc for alloc in before.allocs() if not alloc.is_terminal]
        excused = {(alloc.namespace, alloc.job_id) for alloc in live if alloc.id in ended}
        jobs = [job for job in jobs if job not in excused]
        compare_decisions(decisions(before, jobs), decisions(state, jobs), after="a change of leader")

    def _resume(self) -> None:
        """Run for one second, then check."""
        loop = self.cluster.loop
        try:
            loop.run_until(loop.time() + 1.0, limit=MOST_CALLBACKS)
        except Endless as error:
            raise Violation("idle loops", f"more than {MOST_CALLBACKS} callbacks in a second, at {error}") from error
        if self._violation is not None:
            raise self._violation
        if errors := self._complaints.found or self.cluster.errors:
            raise Violation("unexpected error", errors[0])
        self._check_clocks()
        self._disconnects.check_nodes()
        leader = self.cluster.leader()
        if leader is not None:
            self.cluster.mark(f"server-{leader.id}", "leads")
        if leader is None or self.cluster.is_disturbed():
            self._leader_state = (None, 0.0)
        elif self._leader_state[0] is not leader:
            self._leader_state = (leader, loop.time())
        elif loop.time() - self._leader_state[1] > LEADER_SETTLE_SECONDS:
            check_deadlines(leader.state(), now=leader.clock.now())
            self._check_heartbeats(leader)
            self._check_idle(leader)

    def _check_clocks(self) -> None:
        """No pause, partition or slow network looks like a wrong clock."""
        if any(name.startswith("server") for name in self.cluster.clock_errors):
            return
        for server in self.cluster.servers():
            if server.timekeeper.error:
                raise Violation("clocks", f"no clock was wrong, but server {server.id} says: {server.timekeeper.error}")

    def _check_heartbeats(self, leader: Server) -> None:
        """The leader must detect missed heartbeats."""
        now = self.cluster.loop.time()
        for name, host in self.cluster.hosts.items():
            if self.cluster.process(name).is_alive:
                self._last_alive[name] = now
                continue
            node, since = leader.state().node(host.node_id), self._last_alive.get(name, now)
            if (
                since > self._leader_state[1] + LEADER_SETTLE_SECONDS
                and now
                > since + MAX_HEARTBEAT_GAP + 2 * (self._options.heartbeat_ttl - MIN_HEARTBEAT_TTL.default / SECOND)
                and node
                and node.is_ready
            ):
                raise Violation("heartbeats", f"{name} has not heartbeated for {now - since:.0f} s, but is ready")

    def _check_idle(self, leader: Server) -> None:
        """A delivered evaluation is processed, or soon redelivered."""
        now, at_work = self.cluster.loop.time(), self.cluster.at_work()
        given = {one.token: one.evaluation for one in leader.deliveries() if one.token not in at_work}
        self._idle = {token: self._idle.get(token, now) for token in given}
        for token, since in self._idle.items():
            if now > since + LONGEST_IDLE:
                job = given[token].job_id
                raise Violation("idle work", f"an evaluation of {job} has been in no queue for {now - since:.0f} s")

    def _watch(self, server: Server) -> None:
        def applied(index: int, events: Iterable[Event]) -> None:
            if self._violation is None:
                if self._story is not None and index > self.checkers.index:
                    for text in (text for event in events for text in describe(event)):
                        self._story.trace(self.cluster.loop.time(), f"#{index} {text}")
                try:
                    check_release(server, self.cluster.servers())
                    if index > self.checkers.index:
                        self._disconnects.check_servers(events)
                    self.checkers.on_applied(server.id, index, tuple(events), server.state(), now=server.clock.now())
                except Violation as violation:
                    self._violation = violation

        server.observe(applied)

    def _problem(self) -> str:
        """What has not converged yet."""
        leader = self.cluster.leader()
        if leader is None or not leader.replica.is_established:
            return "there is no leader"
        if self._users.active or self._nemesis.floods.is_active():
            return "a client request is still pending"
        if wrong := [server.id for server in self.cluster.servers() if server.timekeeper.error]:
            return f"servers {wrong} report a wrong clock"
        if not leader.active_broker():
            return "the leader does not use its broker actor"
        behind = [one.id for one in self.cluster.servers() if one.state().index < leader.state().index]
        problem = unsettled(leader.state(), now=leader.clock.now())
        problem = problem or next(stuck_jobs(leader.state()), "")
        problem = problem or next(waiting_for_ever(leader.state()), "")
        problem = problem or next(needlessly_blocked(leader.state()), "")
        problem = problem or ("purged allocations still count" if leader.state().purged_allocs() else "")
        return problem or (f"servers {behind} lag behind" if behind else "")

    def _check_histories(self) -> None:
        for job_id, history in self._users.histories.items():
            if (culprit := contradiction(history, GONE)) is not None:
                raise Violation("linearizability", f"of {job_id}: {culprit}, which is not linearizable")
        for server in self.cluster.servers():
            check_dispatched(server.state(), self._users.tokens)
            server.replica.store.validate()
