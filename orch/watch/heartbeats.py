"""Tracks heartbeat deadlines and reports the nodes that missed them.

Each heartbeat response carries a TTL. The TTL grows with the cluster and has random jitter, which spreads heartbeats
out. A node that is later than its TTL plus the grace period has expired; `nodes.miss_heartbeats` decides what follows.

Only the leader receives heartbeats. A new leader does not know the last TTLs, so every live node starts with the long
failover TTL. `shorten` cuts a deadline when there is separate evidence that the host is down. Time during which the
leader itself was suspended or starved of CPU does not count against nodes.

A heartbeat only moves a deadline, which costs the same at any cluster size (`model.timer_heap`).
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, final

from orch.model.node import DOWN
from orch.model.timer_heap import TimerHeap
from orch.model.values import SECOND, Rng
from orch.options.server import FAILOVER_TTL, HEARTBEAT_GRACE, HEARTBEAT_RATE, MIN_HEARTBEAT_TTL
from orch.state.snapshot import Snapshot

MAX_EXPIRED_AT_ONCE: Final = 256
"""Nodes reported per call: the loss of a whole site reaches the log in batches."""

LONGEST_PAUSE: Final = 5 * SECOND
"""The leader ticks every second. A longer gap than this means that the leader was suspended."""


@dataclass(frozen=True, slots=True)
class HeartbeatPolicy:
    """Heartbeat rate and deadlines. `per_second` 0 or below: no limit."""

    min_ttl: int = MIN_HEARTBEAT_TTL.default
    per_second: float = HEARTBEAT_RATE.default
    grace: int = HEARTBEAT_GRACE.default
    failover_ttl: int = FAILOVER_TTL.default

    def interval(self, nodes: int) -> int:
        """Heartbeat interval per node that keeps the whole cluster below the rate limit (R-750)."""
        if self.per_second <= 0:
            return self.min_ttl
        return max(self.min_ttl, int(nodes / self.per_second * SECOND))


@final
class Heartbeats:
    """The heartbeat deadlines of all live nodes."""

    def __init__(self, *, rng: Rng, policy: HeartbeatPolicy | None = None) -> None:
        self._rng = rng
        self._policy = policy or HeartbeatPolicy()
        self._deadlines: TimerHeap[str] = TimerHeap()  # on a clock that excludes `_stalled`
        self._stalled = 0
        self._awake: int | None = None
        """Time of the leader's last tick."""

    def __len__(self) -> int:
        return len(self._deadlines)

    def restore(self, snapshot: Snapshot, *, now: int) -> None:
        """After an election, give every node that is not down the failover TTL."""
        self._deadlines = TimerHeap()
        for node in snapshot.nodes():
            if node.status != DOWN:
                self._deadlines.put(node.id, now - self._stalled + self._policy.failover_ttl)

    def look(self, *, now: int) -> None:
        """Record a leader tick. Call every second."""
        if self._awake is not None and now - self._awake > LONGEST_PAUSE:
            self._stalled += now - self._awake
        self._awake = now

    def hear(self, node_id: str, *, now: int) -> int:
        """Record a heartbeat and return the next TTL."""
        if self._awake is not None:  # after a pause, a heartbeat may arrive before the next tick
            self.look(now=now)
        interval = self._policy.interval(len(self._deadlines))
        ttl = interval + self._rng.randrange(max(interval, 1))
        self._deadlines.put(node_id, now - self._stalled + ttl + self._policy.grace)
        return ttl

    def shorten(self, node_id: str, *, since: int) -> None:
        """The node's host has been unreachable from `since`: allow only the minimum TTL and the grace period."""
        deadline = since - self._stalled + self._policy.min_ttl + self._policy.grace
        current = self._deadlines.time_of(node_id)
        if current is not None and deadline < current:
            self._deadlines.put(node_id, deadline)

    def deadline(self, node_id: str) -> int | None:
        """A value that changes with every heartbeat of the node; None if the node is not tracked."""
        return self._deadlines.time_of(node_id)

    def forget(self, node_id: str) -> None:
        """Stop tracking a node that deregistered or reported itself down."""
        self._deadlines.drop(node_id)

    def silent(self, *, now: int) -> tuple[str, ...]:
        """Expired nodes, oldest deadline first, each reported once, at most `MAX_EXPIRED_AT_ONCE` per call."""
        found: list[str] = []
        while len(found) < MAX_EXPIRED_AT_ONCE and (node_id := self._deadlines.take(now - self._stalled)) is not None:
            found.append(node_id)
        return tuple(found)

    def retry(self, node_id: str, *, at: int) -> None:
        """An expiry was not recorded: report the node again, unless it has sent a heartbeat since."""
        if self._deadlines.time_of(node_id) is None:
            self._deadlines.put(node_id, at - self._stalled)

    def next_wake(self) -> int | None:
        """The earliest deadline."""
        due = self._deadlines.next_time()
        return None if due is None else due + self._stalled
