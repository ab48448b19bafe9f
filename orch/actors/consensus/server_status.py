"""The status of a server, and the status of the leader's queues."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from typing import Any, Final

from orch.model.record import Record
from orch.model.values import MINUTE, SECOND
from orch.options.server import RAFT_MULTIPLIER
from orch.raft.core import Status
from orch.raft.membership import members
from orch.raft.messages import Role
from orch.spec.durations import format_duration
from orch.state.snapshot import Snapshot

BUILD: Final = "2.0.6"
"""The Nomad version whose API orch implements; clients check it."""
DISCARD_PORT: Final = 9
TICK_SECONDS: Final = 0.15
"""The Raft tick, which is also the heartbeat interval. `raft_multiplier` lengthens it."""
CLOCK_TOLERANCE: Final = MINUTE
LOOPBACK: Final = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}
"""The loopback address that each wildcard address includes."""


class ServerFacts(Record):
    """One server's status. `address` is its API address, and `since` its start time in ns."""

    id: int
    name: str = ""
    region: str = "global"
    datacenter: str = "dc1"
    address: str = ""
    term: int = 0
    last_index: int = 0
    is_leader: bool = False
    is_voter: bool = True
    is_alive: bool = True
    since: int = 0
    host: str = ""
    """Label of the server's host."""
    is_reader: bool = False
    """A permanent non-voter."""
    last_contact: int = 0
    """How overdue the leader's next heartbeat is, in ns."""
    trouble: str = ""
    """Why the server is degraded, in a sentence."""
    has_lost_disk: bool = False
    watched_at: str = ""
    """Host and port of a connection that ends with its process (`agent.fast_failover`)."""
    members: tuple[int, ...] = ()
    """The Raft peer set, if the server follows a leader."""
    advertised: str = ""
    """The API address for other regions, if `advertise.http` sets one."""
    loopback: str = ""
    """The API's loopback address, if the API listens on all addresses."""


class ServerHealth(Record):
    """Autopilot's view of a server; `stable_since` in ns."""

    facts: ServerFacts
    is_healthy: bool = False
    stable_since: int = 0


class GroupHealth(Record):
    """All servers, and the failure tolerance."""

    leader: int = 0
    tolerance: int = 0
    servers: tuple[ServerHealth, ...] = ()


class SchedulerFacts(Record):
    """A scheduler that dequeues from the leader. `since` is in ns; `is_busy`: it holds evaluations."""

    name: str
    types: tuple[str, ...] = ()
    since: int = 0
    is_busy: bool = False


class LeaderFacts(Record):
    """The leader's queue lengths. `queues` has the ready and unacknowledged evaluations by scheduler type."""

    ready: int = 0
    unacked: int = 0
    pending: int = 0
    waiting: int = 0
    cancelable: int = 0
    blocked: int = 0
    escaped: int = 0
    plans: int = 0
    heartbeats: int = 0
    queues: Mapping[str, tuple[int, int]] = {}
    schedulers: tuple[SchedulerFacts, ...] = ()
    broker: str = ""
    """The broker actor in use; empty while the eval broker runs in the leader's process."""
    broker_failures: int = 0


def tick_seconds(settings: Mapping[str, object]) -> float:
    """The configured interval between Raft heartbeats."""
    return TICK_SECONDS * RAFT_MULTIPLIER.of(settings)


def clock_error(state: Snapshot, now: int) -> str:
    """The error if a new leader's clock is behind the state; empty otherwise."""
    behind = max((one.modify_time for one in state.evals()), default=0) - now
    if behind < CLOCK_TOLERANCE:
        return ""
    lag = format_duration(behind // SECOND * SECOND)
    return (
        f"the clock of this server is {lag} behind the newest entry of the log: correct the clock and start the server "
        "again; until then deadlines from before come that much later"
    )


def server_facts(
    settings: Mapping[str, Any], status: Status, *, since: int, trouble: str = "", watched_at: str = ""
) -> ServerFacts:
    """This server's status, from its settings and its Raft state."""
    host, port = settings.get("http_host", ""), settings.get("http_port", 4646)
    return ServerFacts(
        id=status.id,
        name=settings.get("name") or socket.gethostname(),
        region=settings.get("region", "global"),
        datacenter=settings.get("datacenter", "dc1"),
        address=f"{reachable(host)}:{port}",
        term=status.term,
        last_index=status.last,
        is_leader=status.role is Role.LEADER,
        is_voter=status.id in status.conf.voters,
        since=since,
        host=settings.get("host", ""),
        is_reader=settings.get("is_reader", False),
        last_contact=int(max(status.silent_ticks - 1, 0) * tick_seconds(settings) * SECOND),
        trouble=trouble,
        watched_at=watched_at,
        members=members(status.conf) if status.leader else (),
        advertised=settings.get("http_advertise", ""),
        loopback=f"{LOOPBACK[host]}:{port}" if host in LOOPBACK else "",
    )


def reachable(host: str) -> str:
    """The address at which other hosts reach a server that listens on `host`, which may be a wildcard."""
    if host not in ("", "0.0.0.0", "::"):
        return host
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("192.0.2.1", DISCARD_PORT))  # sends nothing: only selects the default route
        except OSError:
            return "127.0.0.1"
        return str(probe.getsockname()[0])
