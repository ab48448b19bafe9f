"""Stores new allocations in blocks: those of one plan and group are counted and written together."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from itertools import groupby
from operator import attrgetter

from msgspec.structs import replace

from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.deployments import count_placed
from orch.core.state.workloads.status import count_started
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.packed_metric import packed_metric
from orch.model.allocs.slots import is_single_copy
from orch.model.errors import Conflict, NotFound
from orch.model.jobs.job import BATCH, SERVICE, is_stopped
from orch.model.volumes.volume import HostVolumeClaim, VolumeRequest

BLOCK = attrgetter("namespace", "job_id", "job_version", "job_create_index", "task_group", "deployment_id")
"""The fields that all allocations of a block share."""


def place_allocs(allocs: Sequence[Allocation], view: Snapshot, *, into: Tables) -> list[Allocation]:
    """Store new allocations, and return those that were stored.

    Allocations of a job that was stopped during planning are dropped, because they would revive the job (R-111).
    Raises: Conflict for a duplicate; NotFound if a previous allocation no longer exists.
    """
    if len({alloc.id for alloc in allocs}) < len(allocs):
        raise Conflict("the plan places the same allocation twice")
    placed = []
    for _, block in groupby(allocs, key=BLOCK):
        placed += _place_block(list(block), view, into=into)
    return placed


def _place_block(block: list[Allocation], view: Snapshot, *, into: Tables) -> list[Allocation]:
    first = block[0]
    if is_stopped(view.job(first.namespace, first.job_id)):
        return []
    add_hold = view.rule(with_hold)
    block = [_with_extension(add_hold(alloc, view), view) for alloc in block]
    born = _share(block, view)
    count_placed(born, view, into=into)
    count_started(born, view, into=into)
    into.allocs.put_new(born)
    for alloc in born:
        if alloc.previous_allocation:
            _link(alloc, view, into=into)
    sticky = _sticky_volumes(first, view)
    if sticky:
        for alloc in born:
            _claim_volumes(alloc, sticky, view, into=into)
    return born


def with_hold(alloc: Allocation, view: Snapshot) -> Allocation:
    """The allocation with the stopping allocations of its slot that allow no second copy (R-144)."""
    slot = (alloc.namespace, alloc.job_id, alloc.name)
    if not view.has_stopping_allocs(*slot) or alloc.is_canary:
        return alloc
    held_for = []
    for other in view.stopping_allocs(*slot):
        job = view.job_of(other)
        if job is not None and job.type in (SERVICE, BATCH) and is_single_copy(other, job.group(other.task_group)):
            held_for.append(other.id)
    return replace(alloc, held_for=tuple(sorted(held_for)))


def _with_extension(alloc: Allocation, view: Snapshot) -> Allocation:
    """An extension is for the run, so a replacement of the same job version has the extended time limit too."""
    previous = view.alloc(alloc.previous_allocation) if alloc.previous_allocation else None
    if previous is None or not previous.desired_transition.time_limit or previous.job_version != alloc.job_version:
        return alloc
    extended = replace(alloc.desired_transition, time_limit=previous.desired_transition.time_limit)
    return replace(alloc, desired_transition=extended)


def _share(block: list[Allocation], view: Snapshot) -> list[Allocation]:
    """The allocations with their indexes set, sharing equal values.

    Decoded from the log, each has its own strings and resources, which would take half of the memory.
    """
    first, index = block[0], view.index
    held = first.allocated_resources
    born = []
    for alloc in block:
        if alloc.allocated_resources != held:
            held = alloc.allocated_resources
        health, node = alloc.deployment_status, view.node(alloc.node_id)
        born.append(
            replace(
                alloc,
                namespace=first.namespace,
                job_id=first.job_id,
                task_group=first.task_group,
                deployment_id=first.deployment_id,
                eval_id=first.eval_id if alloc.eval_id == first.eval_id else alloc.eval_id,
                node_id=alloc.node_id if node is None else node.id,
                node_name=node.name if node is not None and node.name == alloc.node_name else alloc.node_name,
                allocated_resources=held,
                metrics=packed_metric(alloc.metrics),
                deployment_status=None if health is None else replace(health, modify_index=index),
                create_index=index,
                modify_index=index,
                alloc_modify_index=index,
            )
        )
    return born


def _link(alloc: Allocation, view: Snapshot, *, into: Tables) -> None:
    """Link the previous allocation to its replacement (R-136)."""
    previous = view.alloc(alloc.previous_allocation)
    if previous is None:
        raise NotFound(f'allocation "{alloc.previous_allocation}" not found')
    into.allocs.put(replace(previous, next_allocation=alloc.id, modify_index=view.index))


def _sticky_volumes(alloc: Allocation, view: Snapshot) -> list[VolumeRequest]:
    job = view.job_of(alloc)
    group = None if job is None else job.group(alloc.task_group)
    return [] if group is None else [request for request in group.volumes.values() if request.sticky]


def _claim_volumes(alloc: Allocation, sticky: list[VolumeRequest], view: Snapshot, *, into: Tables) -> None:
    """Claim a new allocation's sticky volumes for the allocation and its replacements (R-535)."""
    node = view.node(alloc.node_id)
    if node is None:
        return
    claims = {
        (claim.task_group_name, claim.volume_id): claim
        for claim in view.host_volume_claims(alloc.namespace, alloc.job_id)
    }
    for request in sticky:
        volume = node.host_volumes.get(request.source)
        if volume is None or not volume.id:
            continue
        old = claims.get((alloc.task_group, volume.id))
        into.task_volume.put(
            HostVolumeClaim(
                id=_claim_id(alloc, volume.id) if old is None else old.id,
                namespace=alloc.namespace,
                job_id=alloc.job_id,
                task_group_name=alloc.task_group,
                alloc_id=alloc.id,
                volume_id=volume.id,
                volume_name=request.source,
                create_index=view.index if old is None else old.create_index,
                modify_index=view.index,
            )
        )


def _claim_id(alloc: Allocation, volume_id: str) -> str:
    """A claim ID that is the same on every server."""
    text = hashlib.blake2b(f"{alloc.id} {volume_id}".encode(), digest_size=16).hexdigest()
    return "-".join((text[:8], text[8:12], text[12:16], text[16:20], text[20:]))
