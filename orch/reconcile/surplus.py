"""Scaling down: which allocations stop when there are more than the group's count (R-234, R-238, R-239)."""

from __future__ import annotations

from collections.abc import Container, Sequence

from orch.model.allocs.alloc import FAILED, LOST, RUNNING, UNKNOWN, Allocation
from orch.model.allocs.slots import slots_differ
from orch.model.jobs.releases import count_of
from orch.model.record import Record
from orch.reconcile import descriptions
from orch.reconcile.alloc_status import ClassifiedAllocs
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.changes import Changes
from orch.reconcile.facts import health_of, in_order
from orch.reconcile.group import GroupView
from orch.reconcile.history import GroupHistory
from orch.reconcile.indexes import emptied_slots, possible_covers, starting_repairs
from orch.reconcile.names import NameIndex
from orch.reconcile.rollout import Progress
from orch.reconcile.updates import tasks_updated


class Kept(Record):
    """The allocations left after scaling down, and the names still in use."""

    untainted: AllocSet
    migrating: AllocSet
    due: AllocSet
    names: NameIndex
    to_repair: AllocSet = NOTHING
    """The bad copies that this pass stops in slots below the count. Repair fills their slots."""
    covers: AllocSet = NOTHING
    """The members of `untainted` that are beyond the count, and stay only until such repairs run."""


def stop_surplus(
    classified: ClassifiedAllocs,
    canaries: AllocSet,
    view: GroupView,
    history: GroupHistory,
    stored: Progress,
    *,
    into: Changes,
) -> Kept:
    """Stop lost allocations and those beyond the count, and return the allocations that stay.

    Unpromoted canaries are in addition to the count. Unknown allocations do not count, as they may never reconnect, but
    they may be stopped. An unknown allocation whose substitute is due counts like that substitute.
    `stored` is the group's progress before this pass.
    """
    count = count_in_force(classified, view, history, stored)
    holders = classified.untainted | classified.migrating | classified.due | classified.lost
    names = NameIndex.of(view.job_id, view.name, count, holders)
    everything = Kept(untainted=classified.untainted, migrating=classified.migrating, due=classified.due, names=names)
    if not holders:
        return everything
    into.stop(classified.lost, because=descriptions.NODE_DOWN, client_status=LOST, followups=classified.followup_of)

    unpromoted, promoted = (canaries, NOTHING) if stored.is_canarying else (NOTHING, canaries)
    standing = (classified.untainted | due_in_slots(classified)) - unpromoted
    unknown = standing.where(lambda alloc: alloc.client_status == UNKNOWN) - classified.due
    surplus = len(standing) - len(unknown) + len(classified.migrating) - count
    if surplus <= 0:
        return everything

    stoppable = first_to_go(standing.where(lambda alloc: not alloc.is_server_terminal))
    superseded = superseded_by(promoted, stoppable)
    failed = (stoppable - superseded).where(lambda alloc: alloc.client_status == FAILED)
    bad = bad_copies(stoppable - superseded - failed, history)
    good = stoppable - superseded - failed - bad

    # A good copy beyond the count covers for each repair that is still starting (`indexes.py`).
    strays = possible_covers(good, count, view)
    covers = strays[: min(surplus, len(starting_repairs(good, view)))]
    candidates = [*superseded, *failed, *bad, *first_to_go(classified.migrating), *(good - covers)]
    if slots_differ(history.group):  # the slots below the count must stay, whatever they run
        candidates.sort(key=lambda alloc: alloc.index < count)
    stopped = first_stopped(candidates, surplus - len(covers), unknown.ids)
    into.stop(stopped, because=descriptions.NOT_NEEDED)

    # A bad copy's slot is repaired if a further good copy is left to cover for that slot.
    # An endpoint keeps the good copy instead: its repair would run long before it could take the requests.
    is_interchangeable = history.job.endpoint is not None and not slots_differ(history.group)
    spare = NOTHING if is_interchangeable else AllocSet(strays) - covers - stopped
    staying = (holders | classified.awaited) - unpromoted - stopped
    to_repair = emptied_slots(bad & stopped.ids, staying, count)[: len(spare)]
    return Kept(
        untainted=classified.untainted - stopped,
        migrating=classified.migrating - stopped,
        due=classified.due - stopped,
        names=names.holding((holders - stopped) | to_repair),
        to_repair=AllocSet(to_repair),
        covers=AllocSet([*covers, *spare[: len(to_repair)]]),
    )


def superseded_by(promoted: AllocSet, allocs: AllocSet) -> AllocSet:
    """The allocations whose name a promoted canary has taken."""
    names = {canary.name for canary in promoted}
    return (allocs - promoted).where(lambda alloc: alloc.name in names)


def due_in_slots(classified: ClassifiedAllocs) -> AllocSet:
    """The failed and unknown allocations whose replacement is due. Each counts like its replacement."""
    if not classified.due:
        return NOTHING
    due = classified.due - classified.migrating
    return due.where(lambda alloc: alloc.client_status in (FAILED, UNKNOWN) and not alloc.is_canary)


def bad_copies(allocs: AllocSet, history: GroupHistory) -> AllocSet:
    """The unhealthy allocations, and then the others of a failed or paused release."""
    return allocs.where(lambda alloc: health_of(alloc) is False) | allocs.where(history.is_distrusted)


def first_stopped(candidates: Sequence[Allocation], surplus: int, uncounted: Container[str]) -> AllocSet:
    """The first candidates that make up the surplus. A migrating allocation counts even if its status is unknown."""
    counted = [position for position, alloc in enumerate(candidates) if alloc.id not in uncounted][:surplus]
    return AllocSet(candidates[: counted[-1] + 1] if counted else ())


def count_in_force(classified: ClassifiedAllocs, view: GroupView, history: GroupHistory, stored: Progress) -> int:
    """The count above which `stop_surplus` stops allocations in this pass.

    The result is the group's count, unless a release lowers that count and has yet to prove itself. Such a release
    must not cost the service its working allocations. The earlier count therefore stays while the release finds no
    node, and while its canaries await promotion. A count that scaling has set applies at once.

    For example, the stable version has a count of 5, and a release with new tasks and one canary has a count of 3.
    The result is 5 until the promotion, and 3 afterwards. Scaling to 4 before the promotion makes the result 4.
    """
    group = history.group
    if history.is_unplaced:
        return history.earlier_count
    if not _may_need_canaries(history, stored):
        return group.count
    counts = _higher_counts_of_outdated(classified.untainted, view, history)
    if counts and history.is_scaled:  # scaling has overruled the counts of those versions
        counts = [max(group.count, history.earlier_count)]
    if history.earlier_count > group.count and (stored.is_canarying or classified.untainted & view.updates.destructive):
        counts = [*counts, history.earlier_count]  # repair fills that many slots while there are canaries
    return max(counts, default=group.count)


def count_depends_on_updates(history: GroupHistory, stored: Progress) -> bool:
    """Whether `count_in_force` must know if any allocation needs a destructive update, even one beyond the count."""
    is_lowered = history.earlier_count > history.group.count and not history.is_unplaced
    return is_lowered and _may_need_canaries(history, stored) and not stored.is_canarying


def _may_need_canaries(history: GroupHistory, stored: Progress) -> bool:
    update = history.group.update
    return update is not None and update.canary > 0 and not stored.state.promoted


def _higher_counts_of_outdated(allocs: AllocSet, view: GroupView, history: GroupHistory) -> list[int]:
    """The counts above the current count, of the running versions whose tasks the release changes."""
    name = history.group.name
    by_version = {alloc.job_version: alloc for alloc in allocs if not alloc.is_terminal}
    versions = [view.job_of(alloc) or history.job for alloc in by_version.values()]
    larger = [version for version in versions if count_of(version, name) > history.group.count]
    return [count_of(version, name) for version in larger if tasks_updated(history.job, version, name)]


def first_to_go(allocs: AllocSet) -> AllocSet:
    """The order in which to stop allocations: duplicate names, then the others, each by highest index first.

    Of one name, the newest running version stays. The remaining allocations thus have unique, contiguous names.
    """
    best_first = sorted(allocs, key=lambda alloc: (alloc.client_status != RUNNING, -alloc.job_version, alloc.id))
    keepers = {alloc.name: alloc.id for alloc in reversed(best_first)}
    highest_first = reversed(in_order(allocs))
    return AllocSet(sorted(highest_first, key=lambda alloc: keepers[alloc.name] == alloc.id))
