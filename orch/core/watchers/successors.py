"""Order across nodes: a replacement is withheld from its node until its predecessor has stopped.

A predecessor is a replaced allocation, or an earlier allocation of the same name. A job with one copy, such as a single
writer, thus never has two. A predecessor whose node is down or disconnected cannot report its end, and is awaited
only with `disconnect { replace = false }`. That hold is stored in `Allocation.held_for`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final, final

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import PENDING, UNKNOWN, Allocation
from orch.model.allocs.slots import is_single_copy
from orch.model.command import Event
from orch.model.jobs.job import SYSBATCH, SYSTEM
from orch.model.nodes.node import READY

MAX_CHAIN: Final = 32
"""How many replacements in a row that never started are followed back to the allocation that ran."""


def is_new(alloc: Allocation) -> bool:
    """Whether the allocation should run, and its node has not reported on it yet."""
    return alloc.client_status in (PENDING, UNKNOWN) and not alloc.task_states and not alloc.is_server_terminal


def awaited(snapshot: Snapshot, alloc: Allocation) -> Allocation | None:
    """The allocation that must stop before `alloc` is sent to its node."""
    if alloc.held_for and not alloc.is_server_terminal:
        for before in filter(None, map(snapshot.alloc, alloc.held_for)):
            if may_still_run(snapshot, before) and not _is_left_to_node(before, alloc):
                return before
    if not is_new(alloc):
        return None
    for before in chain(_predecessors(snapshot, alloc), _namesakes(snapshot, alloc)):
        if not _is_left_to_node(before, alloc) and _is_stopping(snapshot, before):
            return before
    return None


def _is_left_to_node(before: Allocation, alloc: Allocation) -> bool:
    """The node itself waits for a direct predecessor that it runs, and may take over that predecessor's disk."""
    return before.id == alloc.previous_allocation and before.node_id == alloc.node_id


def has_stopping_namesake(snapshot: Snapshot, alloc_id: str) -> bool:
    """Whether an earlier allocation of the same name is still stopping."""
    alloc = snapshot.alloc(alloc_id)
    return alloc is not None and any(_is_stopping(snapshot, other) for other in _namesakes(snapshot, alloc))


def _predecessors(snapshot: Snapshot, alloc: Allocation) -> Iterator[Allocation]:
    """The allocations that `alloc` replaces, back to the first that started, whose own predecessor had stopped."""
    before = snapshot.alloc(alloc.previous_allocation)
    for _ in range(MAX_CHAIN):
        if before is None:
            return
        yield before
        if any(state.started_at for state in before.task_states.values()):
            return
        before = snapshot.alloc(before.previous_allocation)


def _namesakes(snapshot: Snapshot, alloc: Allocation) -> Iterable[Allocation]:
    """Earlier allocations that may hold the place of `alloc`. No link remains after a preemption or a job's stop."""
    key = (alloc.namespace, alloc.job_id, alloc.name)
    if not snapshot.has_stopping_allocs(*key) or alloc.is_canary:
        return ()
    job = snapshot.job_of(alloc)
    if job is not None and job.type in (SYSTEM, SYSBATCH):  # such a job has the same name on every node
        purged = snapshot.purged_allocs().get(alloc.node_id, {})
        found = (*snapshot.allocs_by_node(alloc.node_id), *(row.alloc for row in purged.values()))
    else:
        found = snapshot.stopping_allocs(*key)
    return (
        other
        for other in found
        if (other.namespace, other.job_id, other.name) == key and other.create_index < alloc.create_index
    )


def _is_stopping(snapshot: Snapshot, alloc: Allocation) -> bool:
    node = snapshot.node(alloc.node_id)
    if not alloc.is_server_terminal or alloc.is_client_terminal or node is None:
        return False
    return (node.status == READY and alloc.client_status != UNKNOWN) or may_still_run(snapshot, alloc)


def may_still_run(snapshot: Snapshot, alloc: Allocation) -> bool:
    """Whether the allocation allows no second copy, and neither its node nor an operator has said that it ended."""
    if alloc.is_client_terminal or snapshot.alloc(alloc.id) is None or snapshot.node(alloc.node_id) is None:
        return False
    job = snapshot.job_of(alloc)
    return job is not None and is_single_copy(alloc, job.group(alloc.task_group))


@final
class Successors:
    """What one leader withholds. A new leader finds it again when each node first polls."""

    def __init__(self) -> None:
        self._waiting: dict[str, dict[str, None]] = {}
        """The nodes that wait, by the IDs of the awaited allocation and of its node."""
        self._woken: dict[str, int] = {}

    def to_send(self, snapshot: Snapshot, allocs: Iterable[Allocation]) -> tuple[Allocation, ...]:
        """The allocations that their nodes may have now."""
        return tuple(alloc for alloc in allocs if not self._withholds(snapshot, alloc))

    def _withholds(self, snapshot: Snapshot, alloc: Allocation) -> bool:
        before = awaited(snapshot, alloc)
        for key in (before.id, before.node_id) if before else ():
            self._waiting.setdefault(key, {})[alloc.node_id] = None
        return before is not None

    def wake(self, event: Event) -> tuple[str, ...]:
        """The nodes for which this event may have released a replacement."""
        nodes = tuple(self._waiting.pop(event.key, ()))
        self._woken.update(dict.fromkeys(nodes, event.index))
        return nodes

    def resume(self, snapshot: Snapshot, node_id: str) -> bool:
        """Whether a node that is new to this leader may lack a replacement that an earlier leader withheld."""
        is_released = bool(self.to_send(snapshot, filter(is_new, snapshot.allocs_by_node(node_id))))
        if is_released:
            self._woken[node_id] = snapshot.index
        return is_released

    def may_lack(self, alloc: Allocation, since: int) -> bool:
        """Whether a node that is up to date as of an index may lack the allocation, although it has not changed."""
        return self._woken.get(alloc.node_id, 0) > since and is_new(alloc)
