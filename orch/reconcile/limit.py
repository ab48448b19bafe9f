"""`max_parallel` of a batch job: a limit on how many of its allocations are on nodes at once."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from orch.model.allocs.alloc import LOST, Allocation
from orch.model.allocs.gang import is_on_node
from orch.reconcile.changes import Changes, GroupResult, Placement, ReconcileResult, Replacement, merged


def limited(
    result: ReconcileResult,
    allocs: Iterable[Allocation],
    limit: int,
    unfit: frozenset[str] = frozenset(),
    unfit_updates: frozenset[str] = frozenset(),
) -> tuple[ReconcileResult, Mapping[str, int]]:
    """The result with only as many placements as there are free slots, and how many of each group must wait.

    A stopped allocation keeps its slot until its node reports the exit, or until the allocation is lost. Every exit
    creates an evaluation, which fills the slot. The `unfit` names find no node, and come last. `unfit_updates` are the
    IDs of the outdated allocations whose successors find no node.
    """
    gone = {stop.alloc.id for stop in (*result.lost, *result.stops) if stop.client_status == LOST}
    taken = sum((is_on_node(alloc) or not alloc.is_terminal) and alloc.id not in gone for alloc in allocs)
    free = max(limit - taken, 0)
    places = sorted(result.places, key=lambda place: (place.name in unfit, not place.is_reschedule))
    starting = tuple(places[:free])
    no_update_fits = all(update.stop.id in unfit_updates for update in result.destructive_updates)

    groups: dict[str, GroupResult] = {}
    for name, group in result.groups.items():
        changes = Changes()
        start_only([place for place in starting if place.group.name == name], group, into=changes)
        stop_outdated(group.destructive_updates, unfit_updates, no_update_fits=no_update_fits, into=changes)
        groups[name] = changes.freeze()
    deferred = {
        name: len(group.places) - len(groups[name].places) + len(group.destructive_updates)
        for name, group in result.groups.items()
    }
    together = merged(groups)
    within_limit = replace(
        result, groups=groups, places=starting, stops=together.stops, destructive_updates=together.destructive_updates
    )
    return within_limit, deferred


def start_only(starting: Sequence[Placement], group: GroupResult, *, into: Changes) -> None:
    """Record one group's changes without its destructive updates, and without the placements that wait."""
    # A failed allocation carries its reschedule history until its replacement is placed.
    waiting = _rescheduled(group.places) - _rescheduled(starting)
    stops = [stop for stop in group.stops if stop.alloc.id not in waiting or not stop.alloc.is_client_terminal]
    into.carry_over(group, stops=stops)
    into.place(starting)


def stop_outdated(
    updates: Sequence[Replacement], unfit: frozenset[str], *, no_update_fits: bool, into: Changes
) -> None:
    """Stop the outdated allocations whose successors fit. The evaluation after each exit places a successor.

    That evaluation also tries the `unfit` updates again. If no update of the job fits, no exit follows. The updates
    then stay replacements, whose failure gives the job a blocked evaluation.
    """
    if no_update_fits:
        into.replace(updates)
        return
    for update in updates:
        if update.stop.id in unfit:
            into.ignore([update.stop], because="its update finds no node")
        else:
            into.stop([update.stop], because=update.because)


def _rescheduled(places: Iterable[Placement]) -> frozenset[str]:
    return frozenset([place.previous.id for place in places if place.previous is not None and place.is_reschedule])
