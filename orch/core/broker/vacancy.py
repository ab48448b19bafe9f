"""What the end of an allocation on one node can change for the waiting jobs, as the leader reads it from the state.

A job that failed to place gains nothing from a node on which not even one of its allocations fits. Free amounts here
are upper bounds, so an error costs an evaluation and never skips a job: constraints, ports and disk are ignored, and
every allocation of a lower priority counts as preemptible.
"""

from __future__ import annotations

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.nodes.fit import DevicesInUse, amounts_of, capacity_of
from orch.model.nodes.node import Node
from orch.model.scheduling.waiting import Reservation


def free_on(snapshot: Snapshot, node: Node, *, priority: int, at: int = 0) -> tuple[int, int, int]:
    """The most MHz, MiB and whole devices that a job of this priority can get: now, or by time limits up to `at`."""
    staying = [alloc for alloc in snapshot.present_allocs(node.id) if _stays(snapshot, alloc, priority, at)]
    capacity, used = capacity_of(node), [amounts_of(alloc.allocated_resources) for alloc in staying]
    cpu, memory = capacity.cpu - sum(one[0] for one in used), capacity.memory - sum(one[1] for one in used)
    return max(cpu, 0), max(memory, 0), _free_devices(node, staying) if node.node_resources.devices else 0


def _stays(snapshot: Snapshot, alloc: Allocation, priority: int, at: int) -> bool:
    job = snapshot.job_of(alloc)
    if job is None or job.priority < priority or alloc.is_server_terminal:
        return False
    group = job.group(alloc.task_group) if at else None
    limit = 0 if group is None else alloc.extended_limit(group.max_run_duration)
    return not limit or alloc.create_time + limit > at


def _free_devices(node: Node, allocs: list[Allocation]) -> int:
    devices = DevicesInUse(node)
    devices.add_allocs(allocs)
    return sum(not holders for group in devices.counts.values() for holders in group.values())


def is_current(snapshot: Snapshot, reservation: Reservation, *, index: int, now: int) -> bool:
    """Whether a reservation has a known start in the future, and its nodes are as they were at `index`."""
    if reservation.is_open_ended or reservation.start <= now:
        return False
    for claim in reservation.claims:
        node = snapshot.node(claim.node_id)
        if node is None or node.modify_index > index or snapshot.changed_allocs(node.id, index):
            return False
    return True
