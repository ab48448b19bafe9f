"""Faults for a simulated cluster's processes and machines. A quorum of servers always keeps its disks."""

from __future__ import annotations

from random import Random
from typing import final

from orch.server.broker import broker_name
from orch.sim.cluster.floods import Floods
from orch.sim.cluster.world import Cluster
from orch.sim.loop import Process


@final
class ClusterNemesis:
    """Injects random faults one after another, and heals them."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.floods = Floods(cluster)
        self._rng = Random()
        self._number = 0
        self._is_over = False

    def begin(self) -> None:
        """Schedule the first fault."""
        self._next(Random(f"fault/{self._cluster.options.seed}"))

    def heal(self) -> None:
        """Heal all faults and inject no more."""
        self._is_over = True
        cluster = self._cluster
        cluster.trace("all faults are healed")
        cluster.network.cut = frozenset()
        cluster.network.loss = 0.0
        cluster.network.queued.clear()
        for name in cluster.names():
            process = cluster.process(name)
            process.disk_seconds = self._cluster.options.disk_seconds
            if process.held is not None:
                cluster.loop.resume(process)
        for name in tuple(cluster.clock_errors):
            cluster.set_clock(name, 0.0)
        for host in cluster.hosts.values():
            host.is_healed = True
            if not host.power.is_alive:
                host.switch_on()
        for name in cluster.names():
            cluster.start(name)

    def _next(self, rng: Random) -> None:
        self._cluster.loop.call_later(rng.expovariate(1 / self._cluster.options.fault_every), self._strike)

    def _strike(self) -> None:
        if self._is_over:
            return
        options = self._cluster.options
        self._rng = Random(f"fault/{self._number}/{options.seed}")  # skipping one fault leaves the others unchanged
        self._next(self._rng)
        fault = self._rng.choice(options.faults)
        if self._number not in options.skipped:
            self._cluster.probes[fault] += 1
            self._cluster.trace(f"fault {self._number}: {fault}")
            self._cluster.network.note_disturbance(*self._cluster.network.servers())
            getattr(self, "_" + fault)()
        self._number += 1

    def _later(self, longest: float, action: str, *args: object) -> None:
        """Heal a fault after a delay, unless everything was healed first."""

        def act() -> None:
            if not self._is_over:
                getattr(self, action)(*args)

        self._cluster.loop.call_later(self._rng.random() * longest, act)

    # --- processes --------------------------------------------------------------------------------------------------

    def _crash(self, name: str, longest: float) -> None:
        self._cluster.kill(name)
        self._later(longest, "_start", name)

    def _start(self, name: str) -> None:
        host = self._cluster.hosts.get(name)
        if host is None or host.power.is_alive:
            self._cluster.start(name)

    def _crash_server(self) -> None:
        if running := self._cluster.running("server"):
            self._crash(self._rng.choice(running), 10.0)

    def _crash_leader(self) -> None:
        if leader := self._cluster.leader():
            self._crash(f"server-{leader.id}", 10.0)

    def _crash_scheduler(self) -> None:
        if running := self._cluster.running("scheduler"):
            self._crash(self._rng.choice(running), 20.0)

    def _crash_broker(self) -> None:
        if leader := self._cluster.leader():
            self._crash(broker_name(leader.id), self._rng.choice((0.5, 20.0)))

    def _hang_broker(self) -> None:
        """The leader's broker stops until the leader has it restarted."""
        leader = self._cluster.leader()
        if leader is not None and (name := broker_name(leader.id)) in self._cluster.running("broker"):
            self._stop(self._cluster.process(name))

    def _crash_agent(self) -> None:
        if running := self._cluster.running("node"):
            self._crash(self._rng.choice(running), self._rng.choice((2.0, 60.0)))

    def _pause(self) -> None:
        process = self._cluster.process(self._rng.choice(self._cluster.running("")))
        if process.held is None:
            self._stop(process)
            self._later(self._rng.choice((2.0, 15.0)), "_resume", process)

    def _stop(self, process: Process) -> None:
        if process.held is None:
            process.held = []
            self._cluster.trace(f"{process.name} is stopped")
            self._cluster.mark(process.name, "stopped")

    def _resume(self, process: Process) -> None:
        if process.held is not None:
            self._cluster.trace(f"{process.name} resumes")
            self._cluster.mark(process.name, "up")
            self._cluster.loop.resume(process)

    def _slow_disk(self) -> None:
        if running := self._cluster.running("server"):
            name = self._rng.choice(running)
            self._cluster.process(name).disk_seconds = self._rng.choice((0.05, 1.0))
            self._later(20.0, "_fast_disk", name)

    def _fast_disk(self, name: str) -> None:
        self._cluster.process(name).disk_seconds = self._cluster.options.disk_seconds

    def _power_cut(self) -> None:
        """A machine loses power with all its tasks, and restarts with its disk."""
        name = self._rng.choice(tuple(self._cluster.hosts))
        if self._cluster.hosts[name].power.is_alive:
            self.switch_off(name)
            self._later(self._rng.choice((10.0, 120.0)), "_power_on", name)

    def switch_off(self, name: str) -> None:
        """The peers of the machine's gang members fail long before its heartbeats expire."""
        host = self._cluster.hosts[name]
        members = [run.alloc for run in host.runners() if run.is_running and run.alloc.gang is not None]
        host.switch_off()
        self._cluster.kill(name)
        for member in members:
            for other in self._cluster.hosts.values():
                for run in other.runners() if other.power.is_alive else ():
                    run.lose_peer(member)

    def _power_on(self, name: str) -> None:
        self._cluster.hosts[name].switch_on()
        self._cluster.start(name)

    # --- overload ---------------------------------------------------------------------------------------------------

    def _flood(self) -> None:
        if servers := self._cluster.servers():
            self.floods.begin(self._rng.choice(servers), self._rng.uniform(1.0, 10.0), Random(self._rng.random()))

    def _long_queue(self) -> None:
        """A server is behind on its calls, as under thousands of nodes."""
        if running := self._cluster.running("server"):
            name = self._rng.choice(running)
            self._cluster.network.queued[name] = self._rng.choice((1.0, 4.0, 15.0))
            self._later(30.0, "_short_queue", name)

    def _short_queue(self, name: str) -> None:
        self._cluster.network.queued.pop(name, None)

    # --- clocks -----------------------------------------------------------------------------------------------------

    def _wrong_clock(self) -> None:
        """The clock of a scheduler's host, or of one server's host, is set to a wrong time."""
        cluster = self._cluster
        names = [name for name in cluster.names() if name.startswith(("server", "scheduler"))]
        name = self._rng.choice(names)
        has_wrong_server = any(error for other, error in cluster.clock_errors.items() if other.startswith("server"))
        if name.startswith("scheduler") or not has_wrong_server:
            cluster.set_clock(name, self._rng.choice((-18_000.0, -120.0, 120.0, 18_000.0)))
            self._later(60.0, "_correct_clock", name)

    def _correct_clock(self, name: str) -> None:
        self._cluster.set_clock(name, 0.0)

    # --- network ----------------------------------------------------------------------------------------------------

    def _partition(self) -> None:
        names = self._cluster.names()
        side = {name for name in names if self._rng.random() < 0.5}
        self._cut({(a, b) for a in names for b in names if (a in side) != (b in side)})

    def _isolate_leader(self) -> None:
        if leader := self._cluster.leader():
            self._isolate(f"server-{leader.id}")

    def _isolate_node(self) -> None:
        self._isolate(self._rng.choice(tuple(self._cluster.hosts)))

    def _isolate(self, name: str) -> None:
        others = [other for other in self._cluster.names() if other != name]
        to, back = {(name, other) for other in others}, {(other, name) for other in others}
        self._cut(self._rng.choice((to | back, to | back, to, back)))

    def _cut(self, links: set[tuple[str, str]]) -> None:
        hosts = sorted({a for a, _ in links})
        self._cluster.trace(f"partitioned: {', '.join(hosts[:8])}{' and more' if len(hosts) > 8 else ''}")
        self._cluster.network.cut = frozenset(links)
        self._later(self._rng.choice((5.0, 50.0)), "_mend")

    def _mend(self) -> None:
        self._cluster.network.cut = frozenset()
