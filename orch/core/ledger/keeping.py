"""How long a host keeps a group that no allocation uses, and which of Ray's waiting work ends that time.

Ray's head sends each change of a host's groups to every host, and never deletes the record of a removed group. So the
groups pass from one allocation to the next, and go back when Ray's own work can use their resources.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import starmap
from typing import Final

LINGER: Final = 2.0
"""Seconds for which a granted group is kept after it was last needed, at least."""
REMOVALS_PER_DOUBLING: Final = 32
MAX_DOUBLINGS: Final = 11
"""About an hour in a small cluster."""
SMALL_CLUSTER: Final = 8
"""Above this many hosts the time grows with their square, as the head's work for the same changes on each host does."""
LONGEST: Final = 86_400.0
"""There is a limit because a program that polls `ray.available_resources()` creates no demand that orch could see."""
HOSTS_PER_SECOND: Final = 25
"""Waiting work is seen by every host, so in a large cluster the gaps between allocations would flood the head."""
TOLERANCE: Final = 1e-5
"""Below the smallest amount that Ray can count."""
IMPLICIT: Final = "node:__internal_implicit_resource_"
"""Every Ray node has the resources with this prefix, and does not list them."""


def keep_time(removals: int, hosts: int) -> float:
    """The seconds for which an agent that has removed so many groups keeps a group that nothing waits for."""
    doublings = min(removals // REMOVALS_PER_DOUBLING, MAX_DOUBLINGS)
    return min(LINGER * (1 << doublings) * max(hosts / SMALL_CLUSTER, 1) ** 2, LONGEST)


def handover_time(hosts: int) -> float:
    """The seconds for which a group must have been unused before it goes to Ray's waiting work."""
    return max(LINGER, hosts / HOSTS_PER_SECOND)


def demanded_of(
    waiting: Iterable[Mapping[str, float]], available: Mapping[str, float], unused: Mapping[str, float]
) -> set[str]:
    """The resources of each waiting task, actor or bundle that would fit on a host without its unused groups."""

    def fits(name: str, amount: float) -> bool:
        return amount <= available.get(name, 0) + unused.get(name, 0) + TOLERANCE or name.startswith(IMPLICIT)

    return {name for shape in waiting if all(starmap(fits, shape.items())) for name in shape}
