"""The request and the response with which a host's ledger follows its part of Ray's resources."""

from __future__ import annotations

from collections.abc import Mapping

from orch.model.record import Record


class RayView(Record):
    """What is free on one Ray node, and the resources for which work of Ray waits that could use the node."""

    available: Mapping[str, float]
    demanded: tuple[str, ...] = ()


class WatchRay(Record):
    """Blocks until a reading of `resources` on this Ray node differs from `known`, or is made after `wait_ms`."""

    node_id: str
    resources: tuple[str, ...]
    known: RayView | None = None
    wait_ms: int = 0
    is_urgent: bool = False
    """An allocation waits, so the server reads twice as often."""
    wants_demand: bool = False
    unused: Mapping[str, float] | None = None
    """What the host could return. Only demand that would then fit counts; with None, all demand counts."""


class RayReading(Record):
    """A host's view of its Ray resources. `hosts` is the number of Ray's live nodes."""

    view: RayView
    hosts: int
