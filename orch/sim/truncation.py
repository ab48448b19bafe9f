"""A follower's disk loses committed entries, which tests the guard in `server/consensus/lost_entries.py`.

Raft assumes that this never happens, and the guard protects only a server that has learned of its loss from a
heartbeat. So this fault is not mixed with the random faults: it follows them, in the order that is most dangerous.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from random import Random
from typing import Protocol

from orch.sim.options import Options
from orch.sim.server import Server

QUIET_MS = 3_000
"""Longer than any message is in flight."""
WAIT_MS = 60_000
ELECTION_MS = 10_000


class World(Protocol):
    """The part of the simulated cluster that the fault acts on."""

    options: Options
    servers: dict[int, Server]
    cut: frozenset[tuple[int, int]]
    probes: Counter[str]

    def trace(self, text: str) -> None: ...
    def start(self, server: int) -> None: ...
    def leader(self) -> Server | None: ...
    def run_for(self, duration_ms: int, until: Callable[[], object] = ...) -> bool: ...


def truncate_a_log(world: World) -> None:
    """Commit entries on a bare quorum, truncate one copy, and leave that server with the servers that lack them."""
    rng = Random(f"truncation/{world.options.seed}")
    world.run_for(QUIET_MS)
    leader = world.leader()
    if leader is None or not _is_whole(world, leader):
        return
    voters = leader.core.member.conf.voters
    followers = [voter for voter in voters if voter != leader.id]
    victim, *behind = rng.sample(followers, 1 + (len(voters) - 1) // 2)
    _separate(world, behind)
    if _commit_on(world, leader, world.servers[victim]) and _truncate(world, world.servers[victim], rng):
        restarted, committed = world.servers[victim], leader.core.member.log.commit
        world.run_for(WAIT_MS, lambda: restarted.lost_entries.term or restarted.index >= committed)
        world.probes["truncation noticed"] += bool(restarted.lost_entries.term)
        if rng.random() < 0.7:
            _separate(world, (victim, *behind))
            world.run_for(ELECTION_MS)
    world.cut = frozenset()


def step_aside(world: World, leader: Server) -> None:
    """Transfer leadership if a follower has lost entries that this leader counts on, as `Membership` does."""
    member = leader.core.member
    damaged = {server.id for server in world.servers.values() if server.lost_entries.term == member.term}
    if damaged:
        leader.core.transfer_leader(min(set(member.conf.voters) - damaged - {leader.id}))
        leader.drain()


def _is_whole(world: World, leader: Server) -> bool:
    conf = leader.core.member.conf
    if conf.voters_outgoing or leader.core.member.log.has_conf_change_ahead() or leader.id not in conf.voters:
        return False
    return len(conf.voters) >= 3 and all(world.servers[voter].is_up for voter in conf.voters)


def _separate(world: World, side: Collection[int]) -> None:
    world.trace(f"servers {sorted(side)} are cut off")
    world.cut = frozenset((a, b) for a in world.servers for b in world.servers if (a in side) != (b in side))


def _commit_on(world: World, leader: Server, victim: Server) -> bool:
    """Whether the same leader has committed new entries, and the victim has applied them."""
    term = leader.core.member.term
    leader.write([b"lost.1", b"lost.2"])
    last = leader.core.member.log.last
    return world.run_for(WAIT_MS, lambda: victim.index >= last) and leader.core.member.term == term


def _truncate(world: World, victim: Server, rng: Random) -> bool:
    """Restart a server with a shorter log. False if its snapshot covers the whole log."""
    victim.crash(rng)
    lost = victim.disk.truncate(rng.choice((1, 2, 10)))
    world.trace(f"server {victim.id} dies, and its disk loses {lost} entries")
    world.run_for(2 * world.options.latency_ms)  # a heartbeat from before the commit would understate the loss
    world.start(victim.id)
    return lost > 0
