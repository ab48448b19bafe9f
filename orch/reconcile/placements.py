"""Placements: canaries, replacements of failed, lost and migrating allocations, new allocations (R-249 to R-258)."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from orch.model.alloc import UNKNOWN, Allocation
from orch.model.job import TaskGroup
from orch.reconcile import descriptions
from orch.reconcile.alloc_status import ClassifiedAllocs
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.changes import Changes, Placement, Replacement
from orch.reconcile.facts import doubles_last, in_order, indexes_of
from orch.reconcile.group import GroupView
from orch.reconcile.names import NameIndex
from orch.reconcile.rollout import Progress, Rollout
from orch.reconcile.surplus import Kept
from orch.reconcile.view import NO_UPDATES, UpdateDecisions


def update_outdated(untainted: AllocSet, group: TaskGroup, view: GroupView, *, into: Changes) -> UpdateDecisions:
    """Split outdated allocations into in-place and destructive updates (R-243)."""
    if not untainted:
        return NO_UPDATES
    updates = view.decide_updates(group, untainted)
    into.update_in_place(updates.in_place)
    into.ignore(untainted - updates.in_place - updates.destructive, because="it is up to date")
    return updates


def needs_canaries(group: TaskGroup, progress: Progress, canaries: AllocSet, destructive: AllocSet) -> bool:
    """Whether the new version requires canaries, and some are missing (R-210/18)."""
    wanted = group.update.canary if group.update is not None else 0
    return bool(destructive) and len(canaries) < wanted and not progress.state.promoted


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
    )
    into.place_canaries([Placement(name=name, group=group, is_canary=True) for name in chosen])
    return replace(kept, names=names)


def find_owed(view: GroupView) -> AllocSet:
    """The allocations that migrated or were lost earlier, and whose replacement found no node.

    Canaries do not count, since missing canaries are placed anyway. The newest allocation of each name decides.
    """
    newest = {
        alloc.name: alloc for alloc in sorted(view.allocs, key=lambda alloc: alloc.create_index) if not alloc.is_canary
    }
    return AllocSet(
        [
            alloc
            for alloc in newest.values()
            if alloc.is_server_terminal
            and alloc.desired_description in (descriptions.MIGRATING, descriptions.NODE_DOWN)
            and not alloc.next_allocation
        ]
    )


def find_missing(
    group: TaskGroup, kept: Kept, classified: ClassifiedAllocs, owed: AllocSet = NOTHING, *, is_canarying: bool
) -> tuple[tuple[Placement, ...], NameIndex]:
    """The placements that reach the count: replacements of failed, then of lost allocations, then new ones (R-252).

    Every due failure is replaced, even beyond the count. Returns the placements and the remaining names. `owed` are
    lost allocations whose replacement found no capacity earlier.
    """
    if classified.is_blocked:
        return (), kept.names
    failed = [
        replacement_of(alloc, group, is_canarying=is_canarying, is_reschedule=True)
        for alloc in doubles_last(in_order(classified.due))
    ]
    missing = max(0, group.count - len(kept.untainted) - len(kept.migrating) - len(failed))
    lost = [
        replacement_of(alloc, group, is_canarying=is_canarying, is_lost=True)
        for alloc in [*doubles_last(in_order(classified.lost)), *in_order(owed)][:missing]
    ]
    fresh, names = kept.names.take(missing - len(lost))
    new = [Placement(name=name, group=group, is_downgrade=is_canarying) for name in fresh]
    return (*failed, *lost, *new), names


def replacement_of(
    alloc: Allocation, group: TaskGroup, *, is_canarying: bool, is_reschedule: bool = False, is_lost: bool = False
) -> Placement:
    """A placement under the same name.

    While canaries are unpromoted, only a canary's replacement gets the new version.
    """
    return Placement(
        name=alloc.name,
        group=group,
        previous=alloc,
        is_canary=alloc.is_canary,
        is_reschedule=is_reschedule,
        is_lost=is_lost,
        is_downgrade=is_canarying and not alloc.is_canary,
        min_job_version=alloc.job_version,
    )


def place_all(missing: Sequence[Placement], kept: Kept, classified: ClassifiedAllocs, *, into: Changes) -> None:
    """Place all missing allocations and stop those due for rescheduling (R-254, when nothing blocks the group)."""
    if classified.is_blocked:  # nothing is placed yet, and a stop would drop the reschedule history
        return
    into.place(missing)
    moving = kept.migrating.ids | classified.silent.ids
    failed = classified.due.where(lambda alloc: alloc.id not in moving and alloc.client_status != UNKNOWN)
    into.stop(failed, because=descriptions.RESCHEDULED)


def place_urgent(
    missing: Sequence[Placement], classified: ClassifiedAllocs, view: GroupView, rollout: Rollout, *, into: Changes
) -> None:
    """Replace only lost and failed allocations, while the deployment or its canaries hold back the rest (R-254).

    A failure in a failed deployment is not retried. Nomad takes the placements for lost allocations from the front of
    the list, where the failures are, so with both present it replaces failures twice and lost allocations never.
    """
    into.place([place for place in missing if place.is_lost])
    disconnected = classified.silent.ids
    for placement in missing:
        previous = placement.previous
        if previous is None or not placement.is_reschedule:
            continue
        if rollout.current is not None and rollout.has_failed and previous.deployment_id == rollout.current.id:
            continue
        into.place((placement,))
        if previous.id not in disconnected:
            into.stop((previous,), because=descriptions.RESCHEDULED)


def replace_outdated(destructive: AllocSet, group: TaskGroup, limit: int, *, into: Changes) -> None:
    """Replace up to `limit` allocations with the new version, lowest index first (R-210/22)."""
    ordered = in_order(destructive)
    into.replace(
        [
            Replacement(name=alloc.name, group=group, stop=alloc, because=descriptions.UPDATING)
            for alloc in ordered[:limit]
        ]
    )
    into.ignore(ordered[limit:], because="its update waits for max_parallel")


def migrate(migrating: AllocSet, view: GroupView, group: TaskGroup, *, is_canarying: bool, into: Changes) -> None:
    """Stop the migrating allocations and place replacements on other nodes (R-258).

    A batch allocation that was drained or stopped manually is not replaced here: either its work is done, or its
    reschedule policy decides.
    """
    ordered = in_order(migrating)
    replaced = [
        alloc
        for alloc in ordered
        if not view.is_of_batch_job(alloc)
        or not (alloc.desired_transition.reschedule or alloc.desired_transition.migrate_disable_placement)
    ]
    into.migrate(
        ordered,
        [replacement_of(alloc, group, is_canarying=is_canarying) for alloc in replaced],
        because=descriptions.MIGRATING,
    )
