"""What an update in place changes in an allocation's record: its job version, its resources and its deployment."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from orch.model.allocs.alloc import COMPLETE, Allocation
from orch.model.jobs.job import Job
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.changes import Changes
from orch.reconcile.view import NeededUpdates


def updated_in_place(allocs: Iterable[Allocation], needed: NeededUpdates, job: Job, eval_id: str) -> AllocSet:
    """Copies at the job's current version, of those allocations that can be updated in place."""
    if not needed.in_place:
        return NOTHING
    return AllocSet(
        [
            replace(
                alloc,
                eval_id=eval_id,
                job_version=job.version,
                job_create_index=job.create_index,
                allocated_resources=needed.in_place[alloc.id],
            )
            for alloc in allocs
            if alloc.id in needed.in_place
        ]
    )


def join_deployment(updated: AllocSet, deployment_id: str, *, into: Changes) -> None:
    """Make the updates in place as part of this deployment, or of none if the ID is empty."""
    into.update_in_place(AllocSet([_joined(alloc, deployment_id) for alloc in updated]))


def _joined(alloc: Allocation, deployment_id: str) -> Allocation:
    """Each deployment resets an allocation's health status. Finished work has no health to check."""
    if alloc.deployment_id == deployment_id or alloc.client_status == COMPLETE:
        return alloc
    return replace(alloc, deployment_id=deployment_id, deployment_status=None)
