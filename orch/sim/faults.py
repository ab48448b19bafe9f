"""Faults for the Raft simulator: crashes, partitions, paused processes, slow disks and operator actions.

A quorum of voters always keeps its disks. A server that loses its disk never returns under the same ID; it is removed,
and a new server joins.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Protocol

from orch.core.raft.membership import all_voters, members
from orch.core.raft.messages import (
    Change,
    ChangeKind,
    ConfChange,
    ConfState,
    Message,
    MessageKind,
    Role,
    Snapshot,
    Transition,
)

if TYPE_CHECKING:
    from orch.sim.options import Options
    from orch.sim.server import Server

MAX_SERVERS = 8


class World(Protocol):
    """The part of the simulated cluster that faults act on."""

    options: Options
    now: int
    servers: dict[int, Server]
    cut: frozenset[tuple[int, int]]
    slow: dict[int, int]
    paused: dict[int, int]
    probes: Counter[str]
    is_healing: bool

    def trace(self, text: str) -> None: ...
    def mark(self, server: int, state: str) -> None: ...
    def after(self, delay_ms: int, action: Callable[..., None], *args: object) -> None: ...
    def after_in(self, server: Server, delay_ms: int, action: Callable[..., None], *args: object) -> None: ...
    def add_server(self, server: int, snapshot: Snapshot | None = None) -> None: ...
    def start(self, server: int) -> None: ...
    def catch_up(self, server: Server) -> None: ...
    def leader(self) -> Server | None: ...
    def send(self, message: Message) -> None: ...


class Nemesis:
    """Injects random faults one after another, and heals them."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = Random()
        self._number = 0
        self._lost: set[int] = set()
        """Servers that never return: they lost their disks, or were removed and shut down."""
        self._lies_in_wait = False
        self._waits_for_save = False
        self._waits_for_commit = False
        self._removal: tuple[ConfState, int] | None = None
        """A membership, and the leader's last index when that membership was observed."""

    def strike(self) -> None:
        """Inject one of the run's faults, and schedule the next."""
        if self._world.is_healing:
            return
        options = self._world.options
        self._rng = Random(f"fault/{self._number}/{options.seed}")  # skipping one fault leaves the others unchanged
        self._world.after(1 + self._rng.randrange(2 * options.fault_every_ms), self.strike)
        fault = self._rng.choice(options.faults)
        if self._number not in options.skipped:
            self._world.probes[fault] += 1
            self._world.trace(f"fault {self._number}: {fault}")
            getattr(self, "_" + fault)()
        self._number += 1

    def heal(self) -> None:
        """Heal all faults, so that the cluster must recover by itself."""
        self._world.trace("all faults are healed")
        self._world.cut = frozenset()
        self._world.slow.clear()
        self._resume(*tuple(self._world.paused))
        for server in tuple(self._world.servers.values()):
            server.is_stalled = False
            self._restart(server.id)

    def leave_joint(self, leader: Server) -> None:
        """Leave joint consensus, as an operator must after an explicit transition."""
        leader.core.propose_conf_change(ConfChange())
        leader.drain()

    # Processes and disks.

    def _crash(self) -> None:
        if running := self._running():
            self._stop(self._rng.choice(running))

    def _crash_leader(self) -> None:
        if leader := self._world.leader():
            self._stop(leader)

    def _ambush(self) -> None:
        """Arm a fault for the next new leader."""
        self._lies_in_wait = True

    def on_new_leader(self, server: Server) -> None:
        """Isolate a new leader before it replicates its first entry, so that only its log has the newer term."""
        if self._lies_in_wait and not self._world.is_healing:
            self._lies_in_wait = False
            self._isolate(server)

    def _crash_saving(self) -> None:
        """Arm a fault for the next disk write."""
        self._waits_for_save = True

    def on_saving(self, server: Server) -> None:
        """Cut the power between a write and its sync."""
        if self._waits_for_save and not self._world.is_healing:
            self._waits_for_save = False
            self._stop(server)

    def _crash_committing(self) -> None:
        """Arm a fault for the next commit."""
        self._waits_for_commit = True

    def on_commit(self, leader: Server) -> None:
        """Kill the leader before it announces a commit, so that its successor must establish the commit again."""
        if self._waits_for_commit and not self._world.is_healing:
            self._waits_for_commit = False
            self._stop(leader)

    def _crash_all(self) -> None:
        for server in self._running():
            self._stop(server)

    def _stop(self, server: Server) -> None:
        server.crash(self._rng)
        self._world.trace(f"server {server.id} dies")
        self._world.mark(server.id, "dead")
        self._world.paused.pop(server.id, None)
        self._world.after(1 + self._rng.randrange(5_000), self._restart, server.id)

    def _restart(self, server: int) -> None:
        if not self._world.servers[server].is_up and server not in self._lost:
            self._world.start(server)

    def _pause(self) -> None:
        if running := self._running():
            server = self._rng.choice(running).id
            self._world.paused[server] = self._world.now
            self._world.trace(f"server {server} is paused")
            self._world.mark(server, "stopped")
            self._world.after(1 + self._rng.randrange(4_000), self._resume, server)

    def _resume(self, *servers: int) -> None:
        """Resume paused processes. Their clocks catch up before they do anything else."""
        for server in servers:
            since = self._world.paused.pop(server, None)
            if since is not None and self._world.servers[server].is_up:
                self._world.mark(server, "up")
                self._world.catch_up(self._world.servers[server])

    def _slow_disk(self) -> None:
        if running := self._running():
            server = self._rng.choice(running)
            server.is_stalled = True
            self._world.after(1 + self._rng.randrange(3_000), self._unstall)

    def _unstall(self) -> None:
        for server in self._running():
            server.is_stalled = False

    # Network.

    def _partition(self) -> None:
        servers = list(self._world.servers)
        side = {server for server in servers if self._rng.random() < 0.5}
        self._cut({(a, b) for a in servers for b in servers if (a in side) != (b in side)})

    def _isolate_leader(self) -> None:
        if leader := self._world.leader():
            self._isolate(leader)

    def _isolate(self, server: Server) -> None:
        self._cut({link for other in self._world.servers for link in _both(server.id, other)})

    def _one_way(self) -> None:
        server = self._rng.choice(list(self._world.servers))
        links = {(server, other) for other in self._world.servers}
        self._cut(links if self._rng.random() < 0.5 else {(b, a) for a, b in links})

    def _some_links(self) -> None:
        """Cut random links in one direction each, which gives asymmetric partitions."""
        servers = list(self._world.servers)
        share = self._rng.choice((0.2, 0.5, 0.8))
        self._cut({(a, b) for a in servers for b in servers if a != b and self._rng.random() < share})

    def _cut(self, links: set[tuple[int, int]]) -> None:
        self._world.cut = frozenset(links)
        self._world.trace("cut: " + ", ".join(f"{a} to {b}" for a, b in sorted(links)))
        self._world.after(1 + self._rng.randrange(6_000), self._mend)

    def _mend(self) -> None:
        self._world.slow.clear()
        self._world.cut = frozenset()

    def _desert_leader(self) -> None:
        """Drop the leader's outgoing messages while stale responses still reach it; it must not trust them."""
        if leader := self._world.leader():
            self._world.slow[leader.id] = 1_000 + self._rng.randrange(2_000)
            self._cut({(leader.id, other) for other in self._world.servers})

    def _repeat_snapshot(self) -> None:
        """Send the leader's snapshot to a server that does not need it."""
        leader = self._world.leader()
        others = [server.id for server in self._running() if leader is not None and server is not leader]
        if leader is None or not others:
            return
        member = leader.core.member
        if member.log.offered.meta.index:
            kind, to = MessageKind.INSTALL_SNAPSHOT, self._rng.choice(others)
            self._world.send(Message(kind, to=to, sender=leader.id, term=member.term, snapshot=member.log.offered))

    def _succession(self) -> None:
        """Some servers suspect their leader, rightly or not, and start elections, as `fast_failover` does."""
        leader = self._world.leader()
        if leader is not None and self._rng.random() < 0.5:
            self._stop(leader)
        for server in self._running():
            if self._rng.random() < 0.3:
                continue
            noticed = self._rng.randrange(100)
            self._world.after_in(server, noticed, self._forget_leader, server)
            for attempt in range(self._rng.choice((1, 2, 5, 30))):
                late = noticed + 30 + 200 * server.id + 600 * attempt + self._rng.randrange(20)
                self._world.after_in(server, late, self._campaign, server)

    def _forget_leader(self, server: Server) -> None:
        server.core.forget_leader()
        server.drain()

    def _campaign(self, server: Server) -> None:
        if server.core.member.role is not Role.CANDIDATE:  # a candidate's votes may be in flight
            server.core.campaign()
            server.drain()

    # Operators.

    def _transfer(self) -> None:
        if leader := self._world.leader():
            leader.core.transfer_leader(self._rng.choice(all_voters(leader.core.member.conf)))
            leader.drain()

    def _membership(self) -> None:
        """Add, remove, promote or demote some servers."""
        leader = self._world.leader()
        if leader is None or self._lost & set(members(leader.core.member.conf)):
            return
        changes = []
        for _ in range(self._rng.choice((1, 1, 2, 3, 5))):
            kind = self._rng.choice((ChangeKind.ADD_VOTER, ChangeKind.ADD_LEARNER, ChangeKind.REMOVE))
            changes.append(Change(kind, self._any_server(may_be_new=kind is not ChangeKind.REMOVE)))
        self._propose(leader, ConfChange(tuple(changes), self._rng.choice(tuple(Transition))))

    def _replace(self) -> None:
        """Destroy a server's disk, or replace a server that has lost its disk."""
        leader = self._world.leader()
        if leader is None:
            return
        conf = leader.core.member.conf
        lost = self._lost & set(members(conf))
        if lost:
            new = Change(ChangeKind.ADD_VOTER, self._new_server())
            gone = tuple(Change(ChangeKind.REMOVE, server) for server in sorted(lost))
            self._propose(leader, ConfChange((new, *gone)))
        elif len(conf.voters) >= 3 and self._is_settled(conf):
            victim = self._rng.choice(conf.voters)
            if self._world.servers[victim].is_up:
                self._world.servers[victim].crash(self._rng)
            self._lost.add(victim)

    def _retire(self) -> None:
        """Shut down removed servers once an entry proposed after their removal is committed."""
        leader = self._world.leader()
        if leader is None or not self._is_settled(leader.core.member.conf):
            return
        conf, log = leader.core.member.conf, leader.core.member.log
        if self._removal is None or self._removal[0] != conf:
            self._removal = (conf, log.last)
        elif log.commit > self._removal[1]:
            for server in self._running():
                if server.id not in members(conf):
                    server.crash(self._rng)
                    self._lost.add(server.id)

    def _propose(self, leader: Server, change: ConfChange) -> None:
        changes = ", ".join(f"{one.kind.name.lower()} {one.server}" for one in change.changes)
        self._world.trace(f"server {leader.id} receives a membership change: {changes}")
        leader.core.propose_conf_change(change)
        leader.drain()

    def _is_settled(self, conf: ConfState) -> bool:
        """Whether no server knows of another configuration, committed or proposed."""
        return not conf.voters_outgoing and all(
            server.core.member.conf == conf and not server.core.member.log.has_conf_change_ahead()
            for server in self._world.servers.values()
            if server.id in members(conf)
        )

    def _any_server(self, *, may_be_new: bool) -> int:
        known = [server for server in self._world.servers if server not in self._lost]
        if may_be_new and len(self._world.servers) < MAX_SERVERS and self._rng.random() < 0.4:
            return self._new_server()
        return self._rng.choice(known)

    def _new_server(self) -> int:
        server = max(self._world.servers) + 1
        self._world.add_server(server)
        return server

    def _running(self) -> list[Server]:
        return [server for server in self._world.servers.values() if server.is_up]


def _both(a: int, b: int) -> tuple[tuple[int, int], tuple[int, int]]:
    return (a, b), (b, a)
