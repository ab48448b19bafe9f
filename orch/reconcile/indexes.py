"""Keeps a service's indexes at 0 to count - 1, because programs choose their shard or their role by the index.

An allocation whose index is not below the count is a *stray*. Scaling down leaves a stray when a lower slot is bad or
empty. Two rules remove strays without costing a good copy (R-2381):

- A bad copy below the count is replaced in its slot. A stray *covers* for that slot, and stops once the repair runs.
- A release moves each remaining stray to a vacant slot, as one of its rolling updates.

For example, a release fails in slot 0 of three, and the group is scaled to 2. The first pass stops the bad copy, and
places the stable version in slot 0. When that allocation runs, a second pass stops slot 2. If slot 0 finds no node,
slots 1 and 2 stay, and the next release replaces the allocation of slot 2 with an allocation in slot 0.

A batch job's index names a piece of work, so no batch allocation moves. An endpoint's stray stays until the next
release, because requests would wait while the repair loads. For the same reason, a new range of replicas moves none.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from orch.model.allocs.alloc import PENDING, RUNNING, Allocation, alloc_name
from orch.model.allocs.slots import is_repair_of_bad_copy
from orch.model.jobs.job import Job
from orch.model.jobs.releases import differ_only_in_counts, differ_only_in_range
from orch.model.scheduling import deployment
from orch.reconcile.admission import Admission
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.facts import in_order, indexes_of, is_older
from orch.reconcile.group import GroupView

# --- scaling down ------------------------------------------------------------------------------------------


def possible_covers(good: AllocSet, count: int, view: GroupView) -> list[Allocation]:
    """The running strays among the `good` copies, lowest index first."""
    if view.is_batch:
        return []
    return in_order([alloc for alloc in good if alloc.client_status == RUNNING and alloc.index >= count])


def starting_repairs(good: AllocSet, view: GroupView) -> AllocSet:
    """Among the `good` copies, the repairs of bad copies that an earlier pass has placed, and that do not run yet."""
    pending = good.where(lambda alloc: alloc.client_status == PENDING)
    by_id = {alloc.id: alloc for alloc in view.allocs} if pending else {}
    return pending.where(lambda alloc: is_repair_of_bad_copy(alloc, by_id.get(alloc.previous_allocation)))


def emptied_slots(stopped: AllocSet, staying: AllocSet, count: int) -> list[Allocation]:
    """One of the `stopped` allocations for each slot below the count that has no other allocation, lowest first."""
    filled = {alloc.name for alloc in staying}
    by_name = {alloc.name: alloc for alloc in in_order(stopped) if alloc.index < count}
    return [alloc for name, alloc in by_name.items() if name not in filled]


# --- releases ----------------------------------------------------------------------------------------------


def strays_to_move(allocs: AllocSet, admission: Admission, view: GroupView) -> AllocSet:
    """The live strays that the rollout must move. A new count of a stable release restarts no allocation."""
    if view.is_batch:
        return NOTHING
    count = max(admission.group.count, admission.slot_count)
    strays = [alloc for alloc, index in zip(allocs, indexes_of(allocs), strict=True) if index >= count]
    live = AllocSet([alloc for alloc in strays if not alloc.is_terminal and not alloc.is_canary])
    if live and _changes_only_the_range(view):
        live = live.where(lambda alloc: not _differ_only_in_size(admission.job, view.job_of(alloc) or admission.job))
    is_stable = view.releases[0].is_stable if view.releases else admission.job.stable
    if admission.status == deployment.RUNNING and not is_stable:
        # A repair may have given the release to a stray. The evaluation after that stray's health report moves it.
        return live.where(lambda alloc: not _awaits_health(alloc, admission))
    return live.where(lambda alloc: _runs_earlier_release(alloc, admission, view))


def _awaits_health(alloc: Allocation, admission: Admission) -> bool:
    return admission.healths([alloc]) == [None]


def _changes_only_the_range(view: GroupView) -> bool:
    return len(view.releases) > 1 and differ_only_in_range(view.releases[0].newest, view.releases[1].newest)


def _differ_only_in_size(job: Job, other: Job) -> bool:
    return differ_only_in_range(job, other) or differ_only_in_counts(job, other)


def _runs_earlier_release(alloc: Allocation, admission: Admission, view: GroupView) -> bool:
    if view.releases:
        return not view.releases[0].includes(alloc.job_version, alloc.job_create_index)
    return is_older(alloc, admission.job)


def new_names(strays: AllocSet, taken: Sequence[str], admission: Admission) -> Mapping[str, str]:
    """By allocation ID, the vacant slot that each stray moves to. `taken` are the names that are filled or reserved."""
    group = admission.group
    slots = [alloc_name(admission.job.id, group.name, index) for index in range(min(group.count, admission.slot_count))]
    filled = frozenset(taken)
    vacant = [name for name in slots if name not in filled]
    return {alloc.id: name for alloc, name in zip(in_order(strays), vacant, strict=False)}
