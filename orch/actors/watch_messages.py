"""The requests and responses that spare the servers a call for each node and period."""

from __future__ import annotations

from collections.abc import Mapping

from orch.model.record import Record


class HeardNodes(Record):
    """The response to a follower's batch of heartbeats, from the leader with this `epoch`.

    `ttl_ms` has the TTL for each heartbeat, or None if the follower must forward that poll.
    """

    epoch: str
    ttl_ms: tuple[int | None, ...]


class WatchNodes(Record):
    """A follower's blocking query for changed nodes. `epoch` and `index` are those of the last `NodeChanges`."""

    server: int
    epoch: str = ""
    index: int = 0
    wait_ms: int = 0


class NodeChanges(Record):
    """The nodes whose allocations changed up to `index`, each with the index of its last change."""

    epoch: str = ""
    index: int = 0
    changed: Mapping[str, int] = {}
    servers: tuple[int, ...] = ()
    relays: tuple[int, ...] = ()
