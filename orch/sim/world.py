"""Virtual time and a simulated network for a few servers. A run depends only on its seed.

Every event is an entry in one heap of (time, number, action). Each purpose has its own random generator, so that adding
or removing a fault does not change the latencies. A run's trace is a hash of all messages; the same seed gives the same
hash on every machine.
"""

from __future__ import annotations

import heapq
import logging
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from orch.core.raft.config import first_state
from orch.core.raft.messages import Accepted, Message, MessageKind, Rejection, Role, Snapshot, SnapshotMeta
from orch.sim.checkers import Checkers, Violation
from orch.sim.disk import Disk
from orch.sim.faults import Nemesis
from orch.sim.options import Options
from orch.sim.server import Server
from orch.sim.story import Story
from orch.sim.truncation import step_aside, truncate_a_log

HEAL_MS = 60_000
"""The cluster must recover within this time after the last fault; longer if latency is high."""
MAX_EVENTS = 300_000
"""Typical runs have a few thousand events, and harsh runs tens of thousands."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """Statistics of a run without a violation."""

    trace: str
    virtual_ms: int
    events: int
    committed: int
    probes: dict[str, int]
    """How often each kind of fault and of recovery really happened."""


class World:
    """All servers of one run, and the network between them."""

    def __init__(self, options: Options, story: Story | None = None) -> None:
        self.options = options
        self._story = story
        self.now = 0
        self.checkers = Checkers()
        self.servers: dict[int, Server] = {}
        self.disks: dict[int, Disk] = {}
        self.cut: frozenset[tuple[int, int]] = frozenset()
        """Directed links that drop all messages."""
        self.slow: dict[int, int] = {}
        """Extra incoming latency in ms, by server."""
        self.paused: dict[int, int] = {}
        """Paused servers, with the time of the pause."""
        self.probes: Counter[str] = Counter()
        self.is_healing = False
        self._last_arrival: dict[tuple[int, int], int] = {}
        self._arrived = [0] * (max(MessageKind) + 1)
        self._heap: list[tuple[int, int, Callable[..., None], tuple[object, ...]]] = []
        self._count = 0
        self._net = Random(f"net/{options.seed}")
        self._ticks = Random(f"ticks/{options.seed}")
        self._load = Random(f"load/{options.seed}")
        self._trace = 0
        self._writes = 0
        self._goal = 0
        """The index that all servers must reach after healing; a new entry, which proves that writes work."""
        state = first_state(tuple(range(1, options.servers + 1)))
        for server in range(1, options.servers + 1):
            self.add_server(server, state.snapshot)
        self.nemesis = Nemesis(self)

    def trace(self, text: str) -> None:
        """Add a line to the trace, if one is recorded."""
        if self._story is not None:
            self._story.trace(self.now / 1000, text)

    def mark(self, server: int, state: str) -> None:
        """Record a server's new state in the trace."""
        if self._story is not None:
            self._story.mark(self.now / 1000, f"server {server}", state)

    # Time.

    def after(self, delay_ms: int, action: Callable[..., None], *args: object) -> None:
        """Call `action` later."""
        self._count += 1
        heapq.heappush(self._heap, (self.now + delay_ms, self._count, action, args))

    def after_in(self, server: Server, delay_ms: int, action: Callable[..., None], *args: object) -> None:
        """Schedule a server's `action`.

        The action is dropped if the server crashes, and delayed while the server is paused.
        """
        self.after(delay_ms, self._act, server, action, args)

    def _act(self, server: Server, action: Callable[..., None], args: tuple[object, ...]) -> None:
        if server.id in self.paused:
            self.after(50, self._act, server, action, args)
        elif server.is_up:
            action(*args)

    def run(self) -> Outcome:
        """Run the fault phase, then heal. Raises `Violation`."""
        self.after(0, self._write)
        self.after(0, self._read)
        self.after(self.options.fault_every_ms, self.nemesis.strike)
        self._run_until(self.options.duration_ms)
        self.is_healing = True
        self.after(0, self.nemesis.heal)
        self._run_until(self.now)
        self._recover()
        if self.options.truncates:
            self._truncate()
        arrived = {kind.name.lower(): self._arrived[kind] for kind in MessageKind if self._arrived[kind]}
        return Outcome(
            trace=f"{self._trace & 0xFFFF_FFFF_FFFF_FFFF:016x}",
            virtual_ms=self.now,
            events=self._count,
            committed=self.checkers.last_committed,
            probes={**self.probes, **arrived},
        )

    def run_for(self, duration_ms: int, until: Callable[[], object] = lambda: False) -> bool:
        """Let time pass, but only until the condition holds. Returns whether it does."""
        end = self.now + duration_ms
        while self.now < end and not until():
            self._run_until(min(self.now + self.options.tick_ms, end))
        return bool(until())

    def _truncate(self) -> None:
        silence = logging.NullHandler()  # the guard logs the loss as an error
        logging.getLogger("orch").addHandler(silence)
        try:
            truncate_a_log(self)
            self._goal = 0
            self._recover()
        finally:
            logging.getLogger("orch").removeHandler(silence)

    def _recover(self) -> None:
        heal_ms = HEAL_MS + 100 * (self.options.latency_ms + self.options.sync_ms)
        deadline, furthest = self.now + heal_ms, (0, 0)
        while (problem := self._unwell()) is not None:
            progress = self._progress()
            if progress > furthest:
                # With one entry per message this may be slow, which is fine while it progresses.
                deadline, furthest = self.now + heal_ms, progress
            if self.now >= deadline:
                raise Violation("liveness", f"{heal_ms // 1000} s after all faults: {problem}")
            self._run_until(self.now + 500)

    def _run_until(self, end: int) -> None:
        while self._heap and self._heap[0][0] <= end:
            if self._count > MAX_EVENTS:
                raise Violation("storm", f"{self._count} events after {self.now} ms: each message causes more than one")
            self.now, _, action, args = heapq.heappop(self._heap)
            try:
                action(*args)
            except Violation:
                raise
            except Exception as error:  # any exception would have killed the process
                raise Violation(type(error).__name__, str(error)) from error
        self.now = end

    # Servers.

    def add_server(self, server: int, snapshot: Snapshot | None = None) -> None:
        """Create a server with an empty disk, or with the cluster's initial snapshot."""
        self.disks[server] = Disk(snapshot or Snapshot(SnapshotMeta()))
        self.start(server)

    def start(self, server: int) -> None:
        """Start a server from its disk."""
        self.trace(f"server {server} starts")
        self.mark(server, "up")
        self._count += 1
        rng = Random(f"server/{server}/{self._count}/{self.options.seed}")
        running = Server(server, self.options, self, rng)
        self.servers[server] = running
        running.ticked_at = self.now - self._ticks.randrange(self.options.tick_ms)
        self._tick(running)

    def _tick(self, server: Server) -> None:
        if server.is_up:
            if server.id not in self.paused:
                self.catch_up(server)
            self.after(self.options.tick_ms, self._tick, server)

    def catch_up(self, server: Server) -> None:
        """Deliver all ticks that are due, however long the process was paused."""
        while server.ticked_at + self.options.tick_ms <= self.now:
            server.ticked_at += self.options.tick_ms
            server.tick()

    def leader(self) -> Server | None:
        """The running leader of the highest term, if any."""
        leaders = [s for s in self.servers.values() if s.is_up and s.core.member.role is Role.LEADER]
        return max(leaders, key=lambda server: server.core.member.term, default=None)

    def on_new_leader(self, server: Server) -> None:
        """A server has just won an election."""
        self.trace(f"server {server.id} is leader in term {server.core.member.term}")
        self.mark(server.id, "leads")
        self.nemesis.on_new_leader(server)

    def on_saving(self, server: Server) -> None:
        """A server has written entries, and not synced them yet."""
        self.nemesis.on_saving(server)

    def on_commit(self, leader: Server) -> None:
        """A leader has just learned that entries are committed."""
        self.nemesis.on_commit(leader)

    # Network.

    def send(self, message: Message) -> None:
        """Deliver a message, possibly late, twice, or not at all."""
        # Only plain integers: their hash is the same in every process.
        fact = (self._trace, self.now, int(message.kind), message.sender, message.to, message.term, message.index)
        self._trace = hash(fact)
        if message.to not in self.servers or (message.sender, message.to) in self.cut:
            return
        loss = min(self.options.loss, 0.1) if self.is_healing else self.options.loss
        if loss and self._net.random() < loss:
            self.probes["lost"] += 1
            return
        copies = 1
        if self.options.duplicate and self._net.random() < self.options.duplicate:
            copies = 2
        for _ in range(copies):
            self.after(self._delay(message), self._arrive, message)

    def _delay(self, message: Message) -> int:
        """A message's latency. A connection preserves order, except for messages left over from a broken connection."""
        delay, slow = 1 + int(self._net.random() * self.options.latency_ms), self.slow.get(message.to, 0)
        if self._net.random() < self.options.late and not self.is_healing:
            return 30 * (delay + slow)
        if slow:
            return delay + slow
        link = (message.sender, message.to)
        self._last_arrival[link] = at = max(self.now + delay, self._last_arrival.get(link, 0))
        return at - self.now

    def _arrive(self, message: Message) -> None:
        server = self.servers[message.to]
        if message.to in self.paused:
            self.after(50, self._arrive, message)
        elif server.is_up:  # messages in flight when the link was cut still arrive
            self._arrived[message.kind] += 1
            server.receive(message)

    # Clients.

    def _write(self) -> None:
        if self.is_healing:
            return
        server = self._some_server()
        if server is not None:
            self._writes += 1
            data = [b"%d.%d" % (self._writes, part) for part in range(self.options.batch)]
            self.probes["written" if isinstance(server.write(data), Accepted) else "refused"] += 1
        self.after(1 + self._load.randrange(2 * self.options.write_every_ms), self._write)

    def _read(self) -> None:
        server = self._some_server()
        if server is not None:
            server.read()
        self.after(1 + self._load.randrange(2 * self.options.read_every_ms), self._read)

    def _some_server(self) -> Server | None:
        """Most clients contact the current or previous leader; some contact any server."""
        candidates = [s for s in self.servers.values() if s.is_up and s.id not in self.paused]
        leaders = [s for s in candidates if s.core.member.role is Role.LEADER]
        chosen = leaders if leaders and self._load.random() < 0.8 else candidates
        return self._load.choice(chosen) if chosen else None

    # Recovery.

    def _progress(self) -> tuple[int, int]:
        """Progress toward the goal: the entries applied, and the entries that the leader has replicated."""
        leader = self.leader()
        copied = sum(peer.match for peer in leader.core.status().peers) if leader else 0
        return sum(min(server.index, self._goal) for server in self.servers.values()), copied

    def _unwell(self) -> str | None:
        """What has not recovered after healing; None if the cluster is healthy."""
        leader = self.leader()
        if leader is None:
            return "there is no leader"
        step_aside(self, leader)
        conf = leader.core.member.conf
        if conf.voters_outgoing:
            if not conf.auto_leave:
                self.nemesis.leave_joint(leader)
            return "the membership is still joint"
        if not self._goal or leader.core.member.log.last < self._goal:
            if isinstance(leader.write([b"end"]), Rejection):
                return "the leader rejects writes"
            self._goal = self._goal or self.checkers.last_committed + 1
        behind = [
            server
            for server in (*conf.voters, *conf.learners)
            if self.servers[server].is_up and self.servers[server].index < self._goal
        ]
        return f"servers {behind} lag behind entry {self._goal}" if behind else None
