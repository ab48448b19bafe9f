"""What an agent knows about the runs of Ray on its host. Pure; `head_move.py` has the transitions.

| State | Meaning | Becomes |
|---|---|---|
| `NoRay` | the host waits for a head, for its wave, or for a retry | `OneRay` |
| `OneRay` | Ray starts or runs | `OldRayOnly` if the head is lost or moves; `NoRay` if the raylet fails |
| `OldRayOnly` | the actors work on without a head | `TwoRays`; `OneRay` if that head returns; `NoRay` |
| `TwoRays` | a Ray of the new head starts or runs as well | `OneRay` at the takeover; `OldRayOnly` if that Ray ends |

Times are seconds on a monotonic clock.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, TypeAlias

from orch.cluster.agent.election import Head
from orch.cluster.agent.status import Status
from orch.config.settings.ray_settings import LONG_MS
from orch.model.record import Record

RETURN_SECONDS: Final = LONG_MS / 1000
"""A head that was away for longer may have declared hosts dead."""


class Host(Record):
    """The settings on which the transitions depend."""

    name: str
    is_server: bool
    servers: int
    head_timeout: float
    has_long_checks: bool
    """A head gives a silent host `RETURN_SECONDS`, so a head that was cut off can be used again."""

    def is_quorum(self, servers: int) -> bool:
        """Whether this many server hosts are a majority."""
        return servers > self.servers // 2


class Ray(Record):
    """One run of Ray on this host."""

    head: Head
    run: str = ""
    """A unique value once Ray has started."""
    head_misses: int = 0
    """How many probes in a row the GCS has missed."""
    raylet_misses: int = 0


class NoRay(Record):
    """No process of Ray runs here."""


class OneRay(Record):
    """The usual state."""

    ray: Ray


class OldRayOnly(Record):
    """The actors keep working on the Ray of an earlier head."""

    old: Ray


class TwoRays(Record):
    """The actors on `ray` wait for the data directories, which the actors on `old` hold until the takeover."""

    old: Ray
    ray: Ray


Rays: TypeAlias = NoRay | OneRay | OldRayOnly | TwoRays


class HostState(Record):
    """The named state, and what the agent remembers across states."""

    host: Host
    rays: Rays = NoRay()
    server_heads: tuple[Head, ...] = ()
    """The heads on whose Ray a server runs on this host, the older first."""
    has_quorum: bool = False
    """Whether the last poll reached a quorum of server hosts."""
    quorum_at: float = 0.0
    linked_at: float = 0.0
    """When this host last reached the head of its older Ray or, if that head is its own, a quorum."""
    spawned_at: float = 0.0
    """When this host last started a Ray."""
    old_quorum_at: float = 0.0
    """On a standby's host: when the old Ray may last have accepted writes."""
    retries: int = 0
    retry_at: float = 0.0

    @property
    def ray(self) -> Ray | None:
        """The Ray of the head that this host follows."""
        return self.rays.ray if isinstance(self.rays, OneRay | TwoRays) else None

    @property
    def old(self) -> Ray | None:
        """The Ray of an earlier head."""
        return self.rays.old if isinstance(self.rays, OldRayOnly | TwoRays) else None

    @property
    def all_rays(self) -> tuple[Ray, ...]:
        """The older first."""
        return tuple(ray for ray in (self.old, self.ray) if ray is not None)

    @property
    def server_head(self) -> Head | None:
        """The head of the server that has this host's data directory."""
        return next(iter(self.server_heads), None)

    @property
    def is_taking_over(self) -> bool:
        """Whether this server host's new Ray runs beside the old one."""
        return self.host.is_server and isinstance(self.rays, TwoRays) and bool(self.rays.ray.run)

    def has_ray_of(self, head: Head) -> bool:
        """Whether a Ray of this head starts or runs here."""
        return any(ray.head == head for ray in self.all_rays)

    def may_start_head(self, *, is_rejected: bool, now: float) -> bool:
        """Whether the election may choose this host. `is_rejected`: a server host has refused its poll."""
        if now < self.retry_at:
            return False
        if self.has_quorum:
            return True
        may_reconnect = self.host.has_long_checks and now < self.quorum_at + RETURN_SECONDS
        awaits_network = self.server_head is not None and may_reconnect
        return not is_rejected and not awaits_network

    def is_last_resort(self, others: Iterable[Status]) -> bool:
        """Whether a new head here would stop a Ray on which actors still run."""
        in_use = [status.server_head for status in others]
        if self.old is not None:
            in_use.append(self.old.head)
        return any(head is not None and head.host == self.host.name for head in in_use)

    def head_in_use(self, *, now: float) -> Head | None:
        """The head on whose Ray this host's actors run, unless that head may have declared hosts dead."""
        if not self.all_rays or not self.host.has_long_checks or now - self.linked_at > RETURN_SECONDS:
            return None
        return self.server_head if self.host.is_server else self.all_rays[0].head

    def has_new_quorum(self, head: Head | None, hosts: Iterable[Status]) -> bool:
        """Whether a quorum of servers has started on this head's Ray. `hosts` include this host."""
        return self.host.is_quorum(sum(status.has_new_server and status.vote.head == head for status in hosts))
