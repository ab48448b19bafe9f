"""The events that an agent observes, and the actions with which `head_move.py` responds.

The actions `StartRay` and `ReturnTo` can fail, so the state changes only with the event that reports their success.
"""

from __future__ import annotations

from typing import TypeAlias

from orch.cluster.agent.election import Head
from orch.cluster.agent.status import Status
from orch.model.record import Record

# --- events -----------------------------------------------------------------------------------------------------------


class Resumed(Record):
    """The agent has re-executed itself, and has inherited a running Ray."""

    head: Head
    run: str
    has_server: bool


class Spawned(Record):
    """`StartRay` has succeeded."""

    head: Head


class Returned(Record):
    """`ReturnTo` has succeeded."""


class Started(Record):
    """The newest Ray has completed its start."""

    run: str


class Probed(Record):
    """Whether the newest Ray's daemons have responded. A probe that they miss has taken `seconds`."""

    head_responds: bool
    raylet_responds: bool
    seconds: float


class Failed(Record):
    """The newest Ray has exited or hangs, or a process could not start. `elected` is the election's head."""

    elected: Head | None
    has_raylet: bool


class Polled(Record):
    """These other server hosts have responded, and servers run on this host on the Rays of `server_heads`."""

    others: tuple[Status, ...]
    server_heads: tuple[Head, ...]


class Elected(Record):
    """The election has chosen or confirmed a head. `has_raylet` describes the newest Ray."""

    head: Head
    others: tuple[Status, ...]
    has_raylet: bool


class HeadChecked(Record):
    """Follows `Elected`."""

    head: Head
    may_join: bool
    """The head's Ray runs, and this host's wave has come."""
    is_published: bool
    """A file tells the other commands on this host which Ray to join."""


class StandbyChecked(Record):
    """This host runs `head` as a standby. `hosts` are this host and the other server hosts that respond."""

    head: Head
    hosts: tuple[Status, ...]
    has_up_ended: bool
    awaits_hosts: bool
    """Many client hosts have yet to join."""
    hosts_settled_at: float


class OldRayChecked(Record):
    """Whether the old Ray still has its raylet. `hosts` are this host and the other server hosts that respond."""

    elected: Head | None
    hosts: tuple[Status, ...]
    has_raylet: bool


Event: TypeAlias = (
    Resumed
    | Spawned
    | Returned
    | Started
    | Probed
    | Failed
    | Polled
    | Elected
    | HeadChecked
    | StandbyChecked
    | OldRayChecked
)

# --- actions ----------------------------------------------------------------------------------------------------------


class StartRay(Record):
    """Publish the head, and start a Ray that is this head or joins it."""

    head: Head


class ReturnTo(Record):
    """Publish the old Ray's head again."""

    head: Head


class Publish(Record):
    """Tell the other commands on this host which Ray to join."""

    head: Head


class ReportMove(Record):
    """Log that this host follows another head."""

    old: Head
    new: Head


class ReportHang(Record):
    """Treat the newest Ray as failed."""

    reason: str


class Resign(Record):
    """Withdraw this host's head from the election."""


class Release(Record):
    """End what refers to the newest Ray: `orch up`, the start of the node agent, and the published head."""


class KillHead(Record):
    """Kill the GCS of this head's Ray, if it runs here, and leave the raylet and the actors running."""

    head: Head


class StopRay(Record):
    """Stop the newest Ray."""

    head: Head


class StopOldRay(Record):
    """Stop the old Ray, whose actors thereby free their data directories."""

    head: Head


class EndStandby(Record):
    """Tell all hosts to stop their old Ray."""


Action: TypeAlias = (
    StartRay
    | ReturnTo
    | Publish
    | ReportMove
    | ReportHang
    | Resign
    | Release
    | KillHead
    | StopRay
    | StopOldRay
    | EndStandby
)
