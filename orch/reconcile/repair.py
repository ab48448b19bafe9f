"""Repair: fills every empty slot of a service or batch group, whatever emptied the slot (R-252, R-254, R-258)."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from orch.model.allocs.alloc import LOST, UNKNOWN, Allocation
from orch.model.record import Record
from orch.model.scheduling.bundle import SlotWindow
from orch.model.scheduling.deployment import INITIALIZING, PENDING
from orch.reconcile import descriptions
from orch.reconcile.admission import Admission
from orch.reconcile.alloc_status import NO_ALLOCS, ClassifiedAllocs
from orch.reconcile.allocs import AllocSet
from orch.reconcile.changes import Changes, Placement
from orch.reconcile.facts import doubles_last, in_order, is_older, is_substituted
from orch.reconcile.group import GroupView
from orch.reconcile.names import NameIndex
from orch.reconcile.rollout import is_held
from orch.reconcile.surplus import Kept


class Repairs(Record):
    """The placements that a group's empty slots need, and the names in use once they are made."""

    missing: tuple[Placement, ...]
    names: NameIndex


def repair_slots(
    kept: Kept, classified: ClassifiedAllocs, view: GroupView, admission: Admission, *, into: Changes
) -> Repairs:
    """Fill every empty slot, with the version that the admission gives the slot."""
    missing, names = find_missing(admission.slot_count, kept, classified, admission, view.window)
    if view.workers is not None:
        if view.workers.is_finished:
            return Repairs(missing=(), names=names)
        missing = within_worker_limit(missing, view.allocs, admission.job.version, view.workers.slots)
    fill_slots(missing, kept, classified, admission, into=into)
    return Repairs(missing=missing, names=names)


def find_missing(
    count: int, kept: Kept, classified: ClassifiedAllocs, admission: Admission, window: SlotWindow | None = None
) -> tuple[tuple[Placement, ...], NameIndex]:
    """The placements that fill `count` slots: for failed allocations, bad copies and lost allocations, then the rest.

    Returns the placements and the remaining names. With a `window`, only its slots are filled.
    """
    if classified is NO_ALLOCS and admission.admits_all and window is None:  # a new group, the most frequent case
        fresh, names = kept.names.take(count)
        return tuple([Placement(name=name, group=admission.group) for name in fresh]), names
    failed = [replacement_of(alloc, admission, is_reschedule=True) for alloc in doubles_last(in_order(kept.due))]
    repaired = [repair_of(alloc, admission) for alloc in kept.to_repair]
    staying = (*(kept.untainted - kept.covers), *kept.migrating, *kept.due, *classified.awaited)
    occupants = (*slot_occupants(staying, admission), *kept.to_repair)
    slots = range(count) if window is None else window.indexes
    empty = max(0, len(slots) - len(occupants))
    lost = doubles_last(in_order(slot_occupants(classified.lost - classified.awaited, admission)))[:empty]
    fresh, names = take_free_names(empty - len(lost), slots, kept.names, (*occupants, *lost))
    replacements = [replacement_of(alloc, admission, is_lost=True) for alloc in lost]
    if admission.admits_all:
        new = [Placement(name=name, group=admission.group) for name in fresh]
    else:
        new = [_refill(name, admission) for name in fresh]
    return (*failed, *repaired, *replacements, *new), names


def within_worker_limit(
    missing: Sequence[Placement], allocs: AllocSet, version: int, slots: int
) -> tuple[Placement, ...]:
    """The placements in the slots that this job version has filled before, and in new slots up to `slots` in all.

    A preempted allocation is nobody's `previous`. A worker can outlast a scale-down in a slot beyond the count. After
    a preemption, that worker needs a lower slot.
    """
    own = [alloc for alloc in allocs if alloc.job_version == version]
    filled = {alloc.name for alloc in own}
    wanted = [placement for placement in missing if placement.previous is not None or placement.name in filled]
    vacated = filled - {alloc.name for alloc in own if not alloc.is_server_terminal} - {one.name for one in wanted}
    unfilled = [placement for placement in missing if placement.previous is None and placement.name not in filled]
    return (*wanted, *unfilled[: len(vacated) + max(slots - len(filled), 0)])


def _refill(name: str, admission: Admission) -> Placement:
    """The placement for a slot that was empty before this pass."""
    previous = moved_out(name, admission)
    if previous is not None:
        return replacement_of(previous, admission, is_lost=True)
    return Placement(name=name, group=admission.group, is_downgrade=not admission.admits((name, "")))


def moved_out(name: str, admission: Admission) -> Allocation | None:
    """The allocation that was lost or migrated during a held rollout, and whose disk its replacement may take over."""
    holder = admission.holders.get((name, ""))
    if holder is None or holder.next_allocation or not (admission.is_canarying or is_held(admission.deployment)):
        return None
    has_moved = holder.client_status == LOST or holder.desired_transition.migrate
    return holder if has_moved and holder.is_server_terminal else None


def slot_occupants(allocs: Sequence[Allocation], admission: Admission) -> Sequence[Allocation]:
    """The allocations that fill a slot: neither unpromoted canaries, nor unknown allocations with a replacement."""
    if admission.is_canarying:
        allocs = [alloc for alloc in allocs if not (alloc.is_canary and admission.is_current(alloc))]
    return without_substituted(allocs)


def without_substituted(allocs: Sequence[Allocation]) -> Sequence[Allocation]:
    """The allocations, apart from the unknown allocations that have a replacement."""
    return [alloc for alloc in allocs if not (alloc.next_allocation and is_substituted(alloc))]


def take_free_names(
    wanted: int, slots: Sequence[int], names: NameIndex, occupants: Sequence[Allocation]
) -> tuple[tuple[str, ...], NameIndex]:
    """The names of empty slots. A canary or an unknown allocation may have such a name without filling the slot."""
    if wanted <= 0:
        return (), names
    fresh, filled = NameIndex.of(names.job_id, names.group, len(slots), occupants).take(wanted, slots)
    return fresh, replace(names, used=names.used | filled.used)


def replacement_of(
    alloc: Allocation, admission: Admission, *, is_reschedule: bool = False, is_lost: bool = False
) -> Placement:
    """A placement in the allocation's slot."""
    is_admitted = admission.admits((alloc.name, ""), alloc)
    return Placement(
        name=alloc.name,
        group=admission.group,
        previous=alloc,
        is_canary=is_admitted and is_own_canary(alloc, admission),
        is_reschedule=is_reschedule,
        is_lost=is_lost,
        is_downgrade=not is_admitted,
    )


def is_own_canary(alloc: Allocation, admission: Admission) -> bool:
    """Whether the allocation is a canary of the current release, so that its replacement is a canary too.

    An earlier release's canary remains if the plan that stopped it was partly rejected. No promotion would ever reach
    a canary in its place.
    """
    return alloc.is_canary and admission.is_current(alloc)


def repair_of(bad_copy: Allocation, admission: Admission) -> Placement:
    """A placement in the slot of a bad copy. The release has lost that slot, and must be readmitted to the slot."""
    is_admitted = not admission.is_canarying and admission.admits_without_canaries(None)
    return Placement(name=bad_copy.name, group=admission.group, previous=bad_copy, is_downgrade=not is_admitted)


def drop_excess(admission: Admission, *, into: Changes) -> None:
    """Drop the placements beyond the group's limit. Canaries and repairs were recorded first, and take precedence."""
    into.limit_placements(placement_limit(admission))


def placement_limit(admission: Admission) -> int:
    """The most allocations that one pass may place: one for each slot, and the canaries."""
    group = admission.group
    canaries = group.update.canary if admission.is_canarying and group.update else 0
    return max(group.count, admission.slot_count) + canaries


def fill_slots(
    missing: Sequence[Placement], kept: Kept, classified: ClassifiedAllocs, admission: Admission, *, into: Changes
) -> None:
    """Place the missing allocations, and stop the failed allocations that they replace."""
    if admission.status in (INITIALIZING, PENDING):  # the deployment has not started in this region
        missing = [placement for placement in missing if placement.previous is not None]
    into.place(missing)
    if not kept.due:
        return
    moving = kept.migrating.ids | classified.silent.ids
    failed = kept.due.where(lambda alloc: alloc.id not in moving and alloc.client_status != UNKNOWN)
    into.stop(failed, because=descriptions.RESCHEDULED)


def migrate(migrating: AllocSet, view: GroupView, admission: Admission, *, into: Changes) -> None:
    """Stop the migrating allocations and place replacements on other nodes (R-258).

    A batch allocation that was drained or stopped manually is not replaced here: either its work is done, or its
    reschedule policy decides.
    """
    if not migrating:
        return
    ordered = in_order(migrating)
    replaced = [
        alloc
        for alloc in ordered
        if not view.is_of_batch_job(alloc)
        or not (alloc.desired_transition.reschedule or ends_with_drain(alloc, admission))
    ]
    into.migrate(ordered, [replacement_of(alloc, admission) for alloc in replaced], because=descriptions.MIGRATING)


def ends_with_drain(alloc: Allocation, admission: Admission) -> bool:
    """Whether a drain ends the slot's batch work. The slot of an outdated allocation has yet to run the new version."""
    return bool(alloc.desired_transition.migrate_disable_placement) and not is_older(alloc, admission.job)
