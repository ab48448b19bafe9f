"""The invariant "one copy": a replacement does not start while its predecessor still runs on another node.

A predecessor is a replaced allocation, or an allocation of the same name that was stopping when the other was placed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import final

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import RUNNING, Allocation
from orch.model.command import Event
from orch.model.jobs.job import SYSBATCH, SYSTEM
from orch.model.nodes.node import READY, Node
from orch.sim.checkers import Violation


@final
class OrderChecker:
    """Allocations whose node has been down or disconnected are exempt: the servers could not know of their end."""

    def __init__(self) -> None:
        self._exempt: set[str] = set()
        self._namesakes: dict[str, tuple[str, ...]] = {}

    def check(self, events: Iterable[Event], state: Snapshot) -> None:
        """Check the events of one command."""
        for event in events:
            after = event.payload
            if isinstance(after, Node) and (event.deleted or after.status != READY):
                self._exempt.update(alloc.id for alloc in state.allocs_by_node(after.id))
            elif isinstance(after, Allocation) and after.create_index == event.index:
                self._namesakes[after.id] = _stopping_namesakes(after, state)
            elif isinstance(after, Allocation) and after.client_status == RUNNING:
                self._check_start(after, state)

    def _check_start(self, alloc: Allocation, state: Snapshot) -> None:
        earlier = [state.alloc(one) for one in self._namesakes.pop(alloc.id, ()) if one not in self._exempt]
        before = state.alloc(alloc.previous_allocation)
        while before is not None and before.id not in self._exempt:
            earlier.append(before)
            before = state.alloc(before.previous_allocation)
        for other in filter(None, earlier):
            if other.client_status == RUNNING and other.node_id != alloc.node_id:
                raise Violation("one copy", f"{alloc.name} runs on {alloc.node_name} and still on {other.node_name}")


def _stopping_namesakes(alloc: Allocation, state: Snapshot) -> tuple[str, ...]:
    """A canary has none, and neither has an allocation of a job that runs on every node."""
    job = state.job_of(alloc)
    if job is None or job.type in (SYSTEM, SYSBATCH) or (alloc.deployment_status and alloc.deployment_status.canary):
        return ()
    others = state.allocs_by_job(alloc.namespace, alloc.job_id)
    return tuple(other.id for other in others if other.name == alloc.name and other.is_server_terminal)
