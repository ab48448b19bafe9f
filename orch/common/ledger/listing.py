"""One listing of the free resources and the demand of all Ray nodes, from which each host takes its part."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from orch.common.ledger import groups
from orch.common.protocols.ledger_messages import RayReading, RayView, WatchRay
from orch.common.rpc import ray_internals
from orch.core.ledger.keeping import demanded_of


class Listing(NamedTuple):
    """All nodes at one time. `demanded` is None unless a host has asked for the demand."""

    available: Mapping[str, Mapping[str, float]]
    demanded: Sequence[Mapping[str, float]] | None

    def reading_for(self, request: WatchRay) -> RayReading | None:
        """The part of one host; None if Ray does not list the host."""
        available = self.available.get(request.node_id)
        if available is None:
            return None
        waiting = self.demanded if request.wants_demand and self.demanded else ()
        if request.unused is None:
            demanded = {name for shape in waiting for name in shape}
        else:
            demanded = demanded_of(waiting, available, request.unused)
        view = RayView(
            available={name: available.get(name, 0.0) for name in request.resources},
            demanded=tuple(name for name in request.resources if name in demanded),
        )
        return RayReading(view=view, hosts=len(self.available))


def list_nodes(*, wants_demand: bool) -> Listing:
    """Blocks while Ray's head is unreachable. Raises: Ray's own exceptions."""
    return Listing(ray_internals.available_by_node(), groups.demanded() if wants_demand else None)
