"""What agents tell each other, and the signed line in which a status travels."""

from __future__ import annotations

import hmac
import sys
from importlib import metadata

import msgspec

from orch.cluster.agent.election import Head, Vote
from orch.cluster.agent.settings import Address
from orch.cluster.agent.waves import Census
from orch.common.installation import own_release
from orch.model.levels import Release
from orch.model.record import Record


class Status(Record):
    """What an agent reports about itself."""

    vote: Vote
    address: Address
    is_server: bool
    versions: str
    ray_run: str = ""
    """Set while Ray runs here as part of the vote's head. It changes with every start of Ray."""
    server_head: Head | None = None
    """The head on whose Ray this host's server runs."""
    has_new_server: bool = False
    """A server has started on the Ray of the vote's head. It may still wait for its data directory."""
    servers: tuple[Address, ...] = ()
    """Server hosts that this agent has recently been in contact with."""
    name_taken_by: str = ""
    """In a response: the IP address of another host that already uses the caller's name."""
    nonce: str = ""
    runtime: str = ""
    release: Release = Release()
    is_dedicated: bool = False
    is_mode_open: bool = False
    """The host would still take `is_dedicated` from the cluster."""
    allows_tls: bool = False
    """On a server host: nothing that this host knows stands against a new head with TLS."""
    node_order: str = ""
    """On the host of a dedicated cluster's head: the name of the order from which the hosts start their nodes."""
    waves: int = 0
    """On a server host: in how many waves the client hosts join the vote's head; 0 if they join at once."""
    census: Census = Census()
    """In a response to a server host: the client hosts whose long polls this host holds."""
    is_watching: bool = False
    """In a client's request: keep the connection, and respond again whenever the view changes."""
    was_away: bool = False
    """In a client's request: its long poll has failed."""
    others: tuple[Status, ...] = ()
    """In a response to a client: the other server hosts that this host reaches."""
    has_quorum: bool = False
    """In a response to a client: whether this host and `others` are a quorum."""
    interval: float = 0.0
    """In a response to a client: the longest time until the client's next request."""

    @property
    def view(self) -> list[Status]:
        """The server hosts that a response describes."""
        return [self, *self.others]

    @property
    def runs_head(self) -> bool:
        """Whether this host runs the head of its vote."""
        return self.vote.head is not None and self.vote.head.host == self.vote.host

    def runs_beside(self, other: Status) -> bool:
        """Whether the two hosts can be in one cluster."""
        is_rolling = self.runtime == other.runtime and self.release.runs_beside(other.release)
        return is_rolling or self.versions == other.versions


def runtime() -> str:
    """The versions that must be equal on all hosts."""
    return f"Ray {metadata.version('ray')}, Python {sys.version_info.major}.{sys.version_info.minor}"


def versions() -> str:
    """The versions of orch, Ray and Python."""
    return f"orch {own_release().version}, {runtime()}"


def sign(status: Status, token: bytes, context: bytes) -> bytes:
    """One line of the protocol. `context` tells a request from a response."""
    body = msgspec.json.encode(status)
    return hmac.digest(token, context + body, "sha256").hex().encode() + b" " + body + b"\n"


def verify(line: bytes, token: bytes, context: bytes) -> Status | None:
    """The status in a line; None unless the line is well formed and signed with this token."""
    signature, _, body = line.rstrip(b"\n").partition(b" ")
    if not hmac.compare_digest(signature, hmac.digest(token, context + body, "sha256").hex().encode()):
        return None
    try:
        return msgspec.json.decode(body, type=Status)
    except msgspec.DecodeError:
        return None
