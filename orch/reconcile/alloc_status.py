"""Classifies a group's allocations by their current status, before anything new is planned."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from orch.model.allocs.alloc import COMPLETE, LOST, RUN, UNKNOWN, Allocation
from orch.model.jobs.job import is_stopped
from orch.model.record import Record
from orch.model.runs.kinds import has_items
from orch.model.scheduling.evaluation import ALLOC_FAILURE, ALLOC_RESCHEDULE
from orch.reconcile import descriptions
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.changes import Changes
from orch.reconcile.classify import classify, split_steady
from orch.reconcile.facts import client_stop_time, is_older, lost_after
from orch.reconcile.finished import beside_workers, carried_over
from orch.reconcile.followups import plan_reschedules, plan_timeouts
from orch.reconcile.group import GroupView
from orch.reconcile.reconnect import decide_reconnects, reconnecting_updates, with_status_noted
from orch.reconcile.reschedule import Due, split_reschedulable
from orch.reconcile.rollout import Rollout


class ClassifiedAllocs(Record):
    """The allocations of one group, classified by the action that they need. Each is in at most one set.

    The exception is a batch allocation that is marked for migration: it is in `migrating`, and also in `due` or
    `waiting` when its reschedule policy decides on the replacement.
    """

    untainted: AllocSet = NOTHING
    """Allocations that keep their name and slot, running or waiting."""
    migrating: AllocSet = NOTHING
    """Allocations that must leave their node."""
    lost: AllocSet = NOTHING
    """Allocations that were lost with their node."""
    disconnecting: AllocSet = NOTHING
    """Allocations whose node has just disconnected; `reconcile_disconnecting` handles them."""
    due: AllocSet = NOTHING
    """Failed allocations that are replaced now."""
    waiting: tuple[Due, ...] = ()
    """Failed allocations that are replaced after their reschedule delay."""
    silent: AllocSet = NOTHING
    """Updated copies with the status unknown."""
    followup_of: Mapping[str, str] = {}
    """The follow-up evaluation of each lost allocation."""
    awaited: AllocSet = NOTHING
    """Lost allocations, of this or an earlier pass, that keep their slots until their nodes must have stopped them."""


NO_ALLOCS: Final = ClassifiedAllocs()


def drop_stopped(allocs: AllocSet, view: GroupView) -> AllocSet:
    """Drop the allocations that the servers already stopped (R-210/1), and all terminal allocations of a stopped job.

    Batch jobs differ: completed work stays done even after a stop, unless it is to be rescheduled.
    """
    if is_stopped(view.job):
        return allocs.where(lambda alloc: not alloc.is_terminal)
    stopped = [alloc for alloc in allocs if alloc.desired_status != RUN]
    return allocs - [
        alloc for alloc in stopped if not view.is_of_batch_job(alloc) or alloc.desired_transition.reschedule
    ]


def ignore_old_results(allocs: AllocSet, view: GroupView, *, into: Changes) -> AllocSet:
    """Ignore the terminal allocations of a batch job's older versions, and return the others (R-210/4).

    Work that the current version takes over is updated in place, and keeps its slot. A dismissed worker of an
    older version is stopped, because that worker would fill a slot without making another call.
    """
    job = view.job
    if not view.is_batch or job is None or not allocs:
        return allocs
    old = allocs.where(lambda alloc: alloc.is_terminal and is_older(alloc, job))
    done = carried_over(old, view)
    if has_items(job):
        dismissed = (allocs - old).where(lambda one: bool(one.desired_transition.dismissed) and is_older(one, job))
        lost = classify(dismissed, view).lost
        into.stop(dismissed - lost, because=descriptions.NOT_NEEDED)
        into.stop(lost, because=descriptions.NODE_DOWN, client_status=LOST)
        allocs = allocs - dismissed
        done = beside_workers(done, allocs - old, view)
    into.update_in_place(done)
    into.ignore(old - done, because="it finished under an older job version")
    return (allocs - old).joined(done)


def cancel_unneeded_canaries(
    allocs: AllocSet, view: GroupView, rollout: Rollout, *, into: Changes
) -> tuple[AllocSet, AllocSet]:
    """Stop unneeded canaries. Returns the remaining allocations, and the canaries among them (R-216).

    A canary is unneeded if its deployment became terminal before promotion. A current canary whose node is lost or
    draining is stopped too, and replaced by another canary.
    """
    if not allocs:
        return NOTHING, NOTHING
    abandoned = [rollout.old] if rollout.old is not None else []
    if rollout.current is not None and rollout.has_failed:
        abandoned.append(rollout.current)
    unneeded = allocs & frozenset(
        alloc_id
        for deployment in abandoned
        for state in deployment.task_groups.values()
        if not state.promoted
        for alloc_id in state.placed_canaries
    )
    into.stop(unneeded, because=descriptions.NOT_NEEDED)
    allocs = allocs - unneeded
    if rollout.current is None:
        return allocs, NOTHING
    placed = (state.placed_canaries for state in rollout.current.task_groups.values())
    buckets = classify(allocs & frozenset(alloc_id for ids in placed for alloc_id in ids), view)
    into.give_up(buckets.migrating, because=descriptions.MIGRATING)
    into.give_up(buckets.lost, because=descriptions.NODE_DOWN, client_status=LOST)
    return allocs - buckets.migrating - buckets.lost, buckets.untainted.where(counts_as_canary)


def counts_as_canary(alloc: Allocation) -> bool:
    """A canary that its node has ended is missing. A failed canary counts, since its reschedule policy replaces it."""
    return alloc.client_status != COMPLETE


def classify_allocs(allocs: AllocSet, view: GroupView, *, into: Changes) -> ClassifiedAllocs:
    """Classify each allocation, and handle reconnects, disconnects, failures and losses."""
    awaited = still_awaited(view)
    if not allocs:
        return ClassifiedAllocs(awaited=awaited) if awaited else NO_ALLOCS
    steady, others = split_steady(allocs, view)
    buckets = classify(others, view)
    into.ignore(buckets.ignored, because="it needs no action")
    failed = split_reschedulable(buckets.untainted, view)
    moved = split_reschedulable(buckets.migrating, view)
    classified = ClassifiedAllocs(
        untainted=steady.joined(failed.stay),
        migrating=buckets.migrating,
        lost=buckets.lost,
        disconnecting=buckets.disconnecting,
        due=failed.now | moved.now,
        waiting=failed.later + moved.later,
        awaited=awaited,
    )
    if buckets.reconnecting:
        classified = reconcile_reconnecting(classified, buckets.reconnecting, allocs, view, into=into)
    classified = replace(classified, lost=classified.lost | buckets.expired)
    if classified.disconnecting:
        classified = reconcile_disconnecting(classified, view, into=into)
    if classified.lost:
        classified = await_client_stops(classified, view, into=into)
    if classified.waiting:
        classified = reschedule_later(classified, allocs, view, into=into)
    into.mark_unknown(classified.silent)
    return classified


def reconcile_reconnecting(
    classified: ClassifiedAllocs, reconnecting: AllocSet, allocs: AllocSet, view: GroupView, *, into: Changes
) -> ClassifiedAllocs:
    """Choose between each reconnecting allocation and its replacements.

    Returns the classification without the losers.
    """
    returns = decide_reconnects(reconnecting, allocs, view)
    for stop in returns.stops:
        into.stop((stop.alloc,), because=stop.because, client_status=stop.client_status)
    returned = reconnecting_updates(returns.back, view)
    into.mark_returned(returned)
    losers = AllocSet([stop.alloc for stop in returns.stops])
    return replace(
        classified,
        untainted=(classified.untainted - losers) | returns.back.updated(returned),
        migrating=classified.migrating - losers,
        lost=classified.lost - losers,
        disconnecting=classified.disconnecting - losers,
    )


def reconcile_disconnecting(classified: ClassifiedAllocs, view: GroupView, *, into: Changes) -> ClassifiedAllocs:
    """Mark allocations on disconnected nodes as unknown, and give them time to reconnect (R-227).

    They keep their slot. If their group allows it, the reschedule policy replaces them meanwhile.
    """
    split = split_reschedulable(classified.disconnecting, view, is_disconnecting=True)
    timeouts = plan_timeouts(
        [Due(alloc=alloc, at=view.now + lost_after(view.group_of(alloc))) for alloc in classified.disconnecting], view
    )
    into.follow_up(timeouts.evals)
    disconnected = disconnecting_updates(classified.disconnecting, timeouts.eval_of, view.now)
    due = classified.due | split.now
    into.count_reschedules(now=len(due))
    return replace(
        classified,
        untainted=classified.untainted | split.stay,
        due=due.updated(disconnected),
        waiting=classified.waiting + split.later,
        silent=disconnected,
        followup_of=timeouts.eval_of,
    )


def disconnecting_updates(allocs: AllocSet, followup_of: Mapping[str, str], now: int) -> AllocSet:
    """Updated copies with the status unknown, and the evaluation that will mark them lost, if any (R-229)."""
    return AllocSet(
        [
            replace(
                with_status_noted(alloc, UNKNOWN, now),
                client_status=UNKNOWN,
                client_description=descriptions.NODE_DISCONNECTED,
                followup_eval_id=followup_of.get(alloc.id, alloc.followup_eval_id),
            )
            for alloc in allocs
        ]
    )


def await_client_stops(classified: ClassifiedAllocs, view: GroupView, *, into: Changes) -> ClassifiedAllocs:
    """Wait for unreachable nodes to stop their lost allocations by themselves (stop_on_client_after; R-210/12)."""
    stops = [(alloc, client_stop_time(alloc, view.group_of(alloc), view.now)) for alloc in classified.lost]
    dues = [Due(alloc=alloc, at=at) for alloc, at in stops if at > view.now]
    followups = plan_reschedules(dues, view, trigger=ALLOC_FAILURE)
    into.follow_up(followups.evals)
    return replace(
        classified,
        followup_of={**followups.eval_of, **classified.followup_of},
        awaited=classified.awaited | AllocSet([due.alloc for due in dues]),
    )


def still_awaited(view: GroupView) -> AllocSet:
    """The allocations that an earlier evaluation marked as lost, and that may still run on their nodes (R-142)."""
    if not view.allocs:
        return NOTHING
    return view.allocs.where(
        lambda alloc: (
            alloc.client_status == LOST
            and alloc.is_server_terminal
            and alloc.followup_eval_id not in ("", view.eval_id)
            and client_stop_time(alloc, view.group_of(alloc), alloc.modify_time) > view.now
        )
    )


def reschedule_later(
    classified: ClassifiedAllocs, allocs: AllocSet, view: GroupView, *, into: Changes
) -> ClassifiedAllocs:
    """Plan follow-up evaluations for delayed replacements, and record each allocation's evaluation (R-231)."""
    followups = plan_reschedules(classified.waiting, view, trigger=ALLOC_RESCHEDULE)
    into.follow_up(followups.evals)
    into.count_reschedules(later=len(classified.waiting))

    def noted(members: AllocSet) -> AllocSet:
        mine = (alloc for alloc in members if alloc.id in followups.eval_of)
        return AllocSet([replace(alloc, followup_eval_id=followups.eval_of[alloc.id]) for alloc in mine])

    into.annotate(noted(allocs - classified.silent - classified.migrating))
    return replace(
        classified,
        silent=classified.silent.updated(noted(classified.silent)),
        migrating=classified.migrating.updated(noted(classified.migrating)),
    )
