"""How often servers and node agents read Ray's list of nodes."""

from __future__ import annotations

from typing import Final

PERIOD: Final = 2.0
HOSTS_PER_SECOND: Final = 250
"""How many of Ray's node records one loop of the leader reads in a second."""


def listing_period(shortest: float, hosts: int) -> float:
    """The seconds between two listings of Ray's nodes. The period grows with the fleet, so that the load does not."""
    return max(shortest, hosts / HOSTS_PER_SECOND) if hosts > HOSTS_PER_SECOND else shortest
