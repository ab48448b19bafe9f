"""Which outdated allocations of a system or sysbatch job are updated in place, and which are replaced (R-323).

Every allocation is bound to its node, where the stops of the same pass may free the capacity that an update needs.
The scheduler therefore checks the nodes after `reconcile_nodes`, and this step turns the answers into changes.
"""

from __future__ import annotations

from collections.abc import Mapping

from orch.model.jobs.job import Job, TaskGroup
from orch.reconcile import descriptions
from orch.reconcile.admission import Admission
from orch.reconcile.allocs import NOTHING, AllocSet, by_group
from orch.reconcile.changes import Changes, GroupResult, ReconcileResult, Replacement
from orch.reconcile.in_place import join_deployment, updated_in_place
from orch.reconcile.view import NeededUpdates


def system_candidates(result: ReconcileResult) -> AllocSet:
    """The allocations whose nodes must be checked: the outdated allocations, and those that have reconnected."""
    return AllocSet([*(update.stop for update in result.destructive_updates), *result.reconnect_updates])


def reconcile_updates(
    result: ReconcileResult, needed: NeededUpdates, job: Job, *, eval_id: str, deployment_id: str
) -> Mapping[str, GroupResult]:
    """The updates of each of the job's groups. `needed` has the answers for `system_candidates(result)`."""
    candidates = by_group(system_candidates(result))
    results = {}
    for group in job.task_groups:
        allocs, admission = candidates.get(group.name, NOTHING), result.admissions[group.name]
        changes = Changes()
        admit_in_place(updated_in_place(allocs, needed, job, eval_id), admission, deployment_id, into=changes)
        replace_on_nodes(allocs & needed.destructive, group, into=changes)
        results[group.name] = changes.freeze()
    return results


def admit_in_place(updated: AllocSet, admission: Admission, deployment_id: str, *, into: Changes) -> None:
    """Make the updates in place if the rollout admits them. A finished allocation's record stays as it is."""
    if admission.admits_in_place:
        join_deployment(updated.where(lambda alloc: not alloc.is_terminal), deployment_id, into=into)


def replace_on_nodes(allocs: AllocSet, group: TaskGroup, *, into: Changes) -> None:
    """Replace the allocations whose tasks must restart. The scheduler makes as many as the admission lets through."""
    because = descriptions.UPDATING
    into.replace([Replacement(name=alloc.name, group=group, stop=alloc, because=because) for alloc in allocs])
