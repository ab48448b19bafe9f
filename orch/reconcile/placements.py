"""Moves occupied slots to the current version: in place, with canaries, or by replacement (R-243 to R-250).

`find_updates` says what each allocation needs, `start_canaries` whether the release must first prove itself, and
`update_slots` makes the updates that the rollout admits. Each slot that gets the current version takes one of the
rollout's *turns*. With `max_parallel = 2` and one empty slot, for example, repair takes one turn, one outdated
allocation is replaced, and the others are on standby in case either placement finds no node.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from orch.model.allocs.alloc import Allocation
from orch.model.allocs.slots import is_pinned
from orch.model.jobs.job import Job, TaskGroup
from orch.model.nodes.node import is_unreachable
from orch.model.record import Record
from orch.reconcile import descriptions
from orch.reconcile.admission import Admission
from orch.reconcile.alloc_status import ClassifiedAllocs
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.changes import Changes, Placement, Replacement, Standby
from orch.reconcile.facts import health_of, in_order, indexes_of, is_substituted
from orch.reconcile.group import GroupView
from orch.reconcile.history import GroupHistory
from orch.reconcile.in_place import updated_in_place
from orch.reconcile.indexes import new_names, strays_to_move
from orch.reconcile.repair import Repairs, slot_occupants, without_substituted
from orch.reconcile.rollout import Progress, Rollout, is_rolling, progress_of
from orch.reconcile.surplus import Kept


class UpdateDecisions(Record):
    """How the allocations that a group keeps are updated to the current job version."""

    in_place: AllocSet = NOTHING
    """The *updated* allocations."""
    destructive: AllocSet = NOTHING
    """The allocations that must be replaced, unmodified."""
    pinned_in_place: AllocSet = NOTHING
    pinned_destructive: AllocSet = NOTHING
    """The updates that the deployment waits for, because their allocations are pinned to unreachable nodes (R-144)."""
    unchanged: AllocSet = NOTHING
    """The allocations that get neither kind of update now."""
    new_names: Mapping[str, str] = {}
    """By allocation ID, the destructive updates that move to another slot; filled by `with_strays_moved`."""


NO_UPDATES: Final = UpdateDecisions()


# --- what each allocation needs ----------------------------------------------------------------------------


def find_updates(kept: Kept, classified: ClassifiedAllocs, view: GroupView, job: Job) -> UpdateDecisions:
    """Split the allocations that stay into in-place updates, destructive updates, and the rest (R-243)."""
    if not kept.untainted:
        return NO_UPDATES
    allocs = kept.untainted.updated(classified.silent)  # an update in place must not undo the status unknown
    updates = UpdateDecisions(
        in_place=updated_in_place(allocs, view.updates, job, view.eval_id),
        destructive=allocs & view.updates.destructive,
    )
    if view.tainted:
        updates = without_unreachable(updates, view)
    destructive = updates.destructive - kept.covers  # a cover is about to stop, and must serve until then
    return replace(updates, destructive=destructive, unchanged=allocs - updates.in_place - destructive)


def without_unreachable(updates: UpdateDecisions, view: GroupView) -> UpdateDecisions:
    """Leave out the allocations on unreachable nodes that are pinned, or that already have a replacement."""
    waiting = [
        alloc
        for alloc in view.allocs
        if _is_out_of_reach(alloc, view)
        and not alloc.is_terminal
        and (is_substituted(alloc) or is_pinned(alloc, view.group_of(alloc)))
    ]
    pinned = frozenset(alloc.id for alloc in waiting if is_pinned(alloc, view.group_of(alloc)))
    is_proven = view.job is not None and view.job.stable
    return UpdateDecisions(
        in_place=updates.in_place - waiting,
        destructive=updates.destructive - waiting,
        pinned_in_place=NOTHING if is_proven else updates.in_place & pinned,
        pinned_destructive=NOTHING if is_proven else updates.destructive & pinned,
    )


# --- canaries ----------------------------------------------------------------------------------------------


def start_canaries(
    kept: Kept,
    canaries: AllocSet,
    updates: UpdateDecisions,
    history: GroupHistory,
    stored: Progress,
    rollout: Rollout,
    *,
    into: Changes,
) -> tuple[Kept, Progress]:
    """Place the canaries that are missing. Returns what is kept apart from unpromoted canaries, and the progress."""
    if stored.is_canarying:
        kept = replace(kept, untainted=kept.untainted - canaries)
    if not needs_canaries(history, stored, canaries, updates.destructive or updates.pinned_destructive):
        return kept, stored
    if not stored.is_canarying and history.is_stalled(without_substituted(kept.untainted)):
        # The release began with nothing to replace. Its stall has since given empty slots to the stable version.
        return kept, stored
    is_only_pinned = bool(updates.pinned_destructive) and not updates.destructive
    if not is_only_pinned:  # beside a pinned allocation, a canary would be a second copy
        kept = place_canaries(history.group, canaries, updates.destructive, kept, rollout, into=into)
    return kept, stored.wanting(history.group)


def needs_canaries(history: GroupHistory, progress: Progress, canaries: AllocSet, destructive: AllocSet) -> bool:
    """Whether the new version requires canaries, and some are missing (R-210/18)."""
    update = history.group.update
    if update is None or len(canaries) >= update.canary or progress.state.promoted:
        return False
    if progress.is_canarying or (history.follows_sleep and not progress.is_known):
        return True
    return bool(destructive) and not history.job.stable


def place_canaries(
    group: TaskGroup, canaries: AllocSet, destructive: AllocSet, kept: Kept, rollout: Rollout, *, into: Changes
) -> Kept:
    """Place the canaries that the `update` block requires and that do not exist yet (R-249).

    Canaries take the names of allocations that will be replaced, so that names are unique after promotion.
    """
    if rollout.is_held or group.update is None:
        return kept
    chosen, names = kept.names.take_canaries(
        group.update.canary - len(canaries),
        frozenset(indexes_of(canaries)),
        frozenset(indexes_of(destructive)),
        is_repair=progress_of(group, rollout).is_canarying,
    )
    into.place_canaries([Placement(name=name, group=group, is_canary=True) for name in chosen])
    return replace(kept, names=names)


# --- updates -----------------------------------------------------------------------------------------------


def with_strays_moved(
    updates: UpdateDecisions, kept: Kept, repairs: Repairs, awaited: AllocSet, view: GroupView, admission: Admission
) -> UpdateDecisions:
    """The updates, with a replacement in a vacant slot for each allocation beyond the count (`indexes.py`).

    The slots of the `awaited` allocations are not vacant, because their tasks may still run.
    """
    strays = strays_to_move(kept.untainted, admission, view) - kept.covers
    if view.tainted:  # no replacement can make an allocation on an unreachable node stop
        strays = strays.where(lambda alloc: not _is_out_of_reach(alloc, view))
    if not strays:
        return updates
    holders = slot_occupants((*kept.untainted, *kept.migrating, *awaited), admission)
    taken = [alloc.name for alloc in holders] + [placement.name for placement in repairs.missing]
    names = new_names(strays, taken, admission)
    moving = strays & frozenset(names)
    return replace(
        updates,
        in_place=updates.in_place - moving,
        destructive=updates.destructive | moving,
        unchanged=updates.unchanged - moving,
        new_names=names,
    )


def _is_out_of_reach(alloc: Allocation, view: GroupView) -> bool:
    return alloc.node_id in view.tainted and is_unreachable(view.tainted[alloc.node_id])


def update_slots(
    updates: UpdateDecisions, kept: Kept, repairs: Repairs, admission: Admission, *, into: Changes
) -> None:
    """Make the updates that the rollout admits now, and leave the other allocations alone."""
    if admission.admits_in_place:
        into.update_in_place(updates.in_place)
    else:
        into.ignore(kept.untainted & updates.in_place.ids, because="its update waits for the deployment")
    into.ignore(updates.unchanged - kept.covers, because="it is up to date")
    into.ignore(updates.unchanged & kept.covers.ids, because="it stops when the repair of a lower slot runs")
    if updates.destructive:
        joining = joining_in_place(updates.in_place, admission)
        turns = update_turns(admission, kept) - unproven(joining, admission)
        replace_outdated(updates, admission.group, turns, len(repairs.missing), into=into)


def update_turns(admission: Admission, kept: Kept) -> int:
    """How many more slots may get the current release before their health is known."""
    if admission.is_canarying:
        return 0
    group = admission.group
    max_parallel = group.update.max_parallel if group.update and is_rolling(group.update) else group.count
    limit = admission.update_limit(max_parallel, slot_occupants(kept.untainted, admission))
    return min(limit, group.count)


def joining_in_place(in_place: AllocSet, admission: Admission) -> AllocSet:
    """The in-place updates that the deployment must wait for. The others only follow a change of the count."""
    deployment = admission.deployment
    if deployment is None or not admission.admits_in_place:
        return in_place
    return in_place.where(lambda alloc: alloc.deployment_id != deployment.id)


def unproven(joining: AllocSet, admission: Admission) -> int:
    """How many of the joining allocations were not healthy in their own deployment. Each takes a turn."""
    if not is_rolling(admission.group.update):
        return 0
    return sum(bool(alloc.deployment_id) and not health_of(alloc) for alloc in joining)


def replace_outdated(updates: UpdateDecisions, group: TaskGroup, turns: int, empty: int, *, into: Changes) -> None:
    """Replace allocations with the new version, in the turns that the `empty` slots leave (R-210/22)."""
    replacements = [
        Replacement(
            name=updates.new_names.get(alloc.id, alloc.name), group=group, stop=alloc, because=descriptions.UPDATING
        )
        for alloc in update_order(updates.destructive)
    ]
    limit = max(0, turns - empty)
    into.replace(replacements[:limit])
    into.stand_by(Standby(updates=tuple(replacements[limit:]), turns=turns))


def update_order(outdated: AllocSet) -> list[Allocation]:
    """Unhealthy allocations first, so that a further bad release costs no good copy; then the lowest index."""
    return sorted(in_order(outdated), key=lambda alloc: health_of(alloc) is not False)
