"""When a worker that is between two items gives its capacity or quota to a job that is ahead in the queue.

The worker is replaced as after a preemption, and no work is lost. Only a reservation keeps the replacement off the
freed capacity, so only the workers on reserved nodes give way. For a job that waits for quota, the job's scheduler
chooses the workers (`core/scheduling/waiting/quota_workers.py`), and `kept_quota.py` holds back their replacements.
"""

from __future__ import annotations

from typing import Final

from orch.core.broker.order import heads_of, reservation_of, share_nodes, standing_of, waiting_job
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quotas import share_of
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.nodes.fit import DevicesInUse, amounts_of, capacity_of
from orch.model.runs.kinds import has_items
from orch.model.scheduling.waiting import WORKER_KEY, Claim
from orch.model.values import MINUTE

MIN_TURN: Final = MINUTE
"""Two arrays with the same priority and similar shares would otherwise replace their workers after every item."""


def should_give_way(snapshot: Snapshot, job: Job, worker: Allocation, *, now: int) -> bool:
    """Whether a job that is ahead lacks the worker's quota, or the worker's capacity on a reserved node."""
    if job.orch is not None and now < worker.create_time + job.orch.min_run_duration:
        return False
    group = job.group(worker.task_group)
    proposed = list(filter(None, (waiting_job(snapshot, key) for key in snapshot.reserving_jobs())))
    for other, blocked in proposed:
        if other.priority > job.priority and blocked.waiting and WORKER_KEY + worker.id in blocked.waiting.keys:
            return True
    for pool, (head, evaluation) in heads_of(proposed).items():
        reservation = reservation_of(evaluation)
        if reservation is None or not share_nodes(pool, job.node_pool):
            continue
        if group is not None and group.max_run_duration and now + group.max_run_duration <= reservation.start:
            continue  # backfill would place the replacement here again
        claims = [claim for claim in reservation.claims if claim.node_id == worker.node_id]
        if claims and _is_ahead(snapshot, head, job, worker, now) and _is_in_the_way(snapshot, worker, claims):
            placed = snapshot.allocs_by_job(head.namespace, head.id)
            return all(alloc.create_index < evaluation.modify_index for alloc in placed)  # or the claims are outdated
    return False


def _is_ahead(snapshot: Snapshot, head: Job, job: Job, worker: Allocation, now: int) -> bool:
    if standing_of(snapshot, head).outranks(standing_of(snapshot, job)):
        return True
    if head.priority < job.priority or (has_items(head) and now < worker.create_time + MIN_TURN):
        return False
    return share_of(snapshot, head.namespace, now) < share_of(snapshot, job.namespace, now)


def _is_in_the_way(snapshot: Snapshot, worker: Allocation, claims: list[Claim]) -> bool:
    """The allocations that are leaving already do not count, so no more workers leave than the claims need."""
    node = snapshot.node(worker.node_id)
    if node is None or worker.allocated_resources is None:
        return False
    present = snapshot.present_allocs(node.id)
    staying = [alloc for alloc in present if not (alloc.is_terminal or alloc.desired_transition.migrate)]
    capacity = capacity_of(node)
    amounts = [amounts_of(alloc.allocated_resources) for alloc in staying]
    amounts += [(claim.cpu, claim.memory_mb, claim.disk_mb) for claim in claims]
    cpu, memory, disk = map(sum, zip(*amounts, strict=True))
    if cpu > capacity.cpu or memory > capacity.memory or disk > capacity.disk:
        return True
    in_use = DevicesInUse(node)
    in_use.add_allocs(staying)
    held = [device for task in worker.allocated_resources.tasks.values() for device in task.devices]
    claimed = [device for claim in claims for device in claim.devices]
    for key in {(device.vendor, device.type, device.name) for device in held}:
        wanted = [device for device in claimed if (device.vendor, device.type, device.name) == key]
        share_mb = min((device.memory_mb for device in wanted), default=0)
        free = sum(in_use.has_capacity(key, device_id, share_mb) for device_id in in_use.counts.get(key, ()))
        if free < len({device_id for device in wanted for device_id in device.device_ids}):
            return True
    return False
