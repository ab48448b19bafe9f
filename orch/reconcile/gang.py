"""The reconciler for gangs, whose allocations start and stop together.

An attempt that has lost a member is stopped completely. The next attempt is placed only when every earlier allocation
has exited or is lost, so two attempts never write one checkpoint. After a failure, the failed task's restart policy
and then its group's reschedule policy decide whether and when the whole gang runs again. Preemption, a drain, a
quarantine, a lost node and an operator's request use up no attempt of either policy. An exit-code rule overrides both.

A member usually fails as soon as its peer's host dies, long before that host's heartbeats expire. So a failure counts
only once every other member has reported its exit, and not at all if a member is lost instead.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from orch.model.allocs.alloc import FAILED, LOST, RUN, Allocation, GangAttempt, RescheduleTracker, alloc_name
from orch.model.allocs.exit_rules import REQUEUE, failed_by_host, requeue_time, rule_of
from orch.model.allocs.gang import (
    UNRECOVERABLE,
    gang_size,
    has_lost_member,
    has_timed_out,
    latest_attempt,
    moves_because,
    reported_break,
    stop_description,
)
from orch.model.allocs.reschedule import last_event_time, time_after
from orch.model.allocs.termination import Reason, reason_of
from orch.model.jobs.job import Job
from orch.model.jobs.policies import RestartPolicy
from orch.model.nodes.node import is_unreachable
from orch.model.record import Record
from orch.model.scheduling.evaluation import ALLOC_FAILURE, PENDING, Evaluation
from orch.reconcile import descriptions
from orch.reconcile.allocs import NOTHING, AllocSet, by_group
from orch.reconcile.changes import Changes, GroupResult, Placement, ReconcileResult, merged
from orch.reconcile.facts import is_asked_to_move
from orch.reconcile.in_place import join_deployment, updated_in_place
from orch.reconcile.reschedule import CLOCK_SLACK, tracker_of_replacement
from orch.reconcile.stopped import lose_stopped, stopped_and_lost
from orch.reconcile.view import ClusterReconcileInput, new_id, version_of

NO_RESTARTS: Final = RestartPolicy.model_construct()
NODE_FAULTS: Final = frozenset(
    {Reason.START_FAILURE, Reason.DEVICE_FAILURE, Reason.DISK_PRESSURE, Reason.PID_PRESSURE, Reason.QUARANTINED,
     Reason.DISPLACED}
)  # fmt: skip
"""The reasons after which a member does not prefer its previous node."""


class NextAttempt(Record):
    """When the gang runs again, and the history that its members carry. The scheduler adds the master's address."""

    attempt: GangAttempt
    tracker: RescheduleTracker | None = None
    due: int = 0
    requeues: int = 0
    returning: frozenset[str] = frozenset()
    """The names of the members that should run on their previous nodes again."""


class GangResult(Record):
    """The changes that are due. `next` is set if another attempt follows, now (`changes.places`) or later."""

    changes: ReconcileResult
    next: NextAttempt | None = None


def reconcile_gang(view: ClusterReconcileInput, job: Job) -> GangResult:
    """Decide what a gang that is not stopped needs."""
    members = _members(view, job)
    is_current = all(alloc.job_version == job.version for alloc in members)
    broken = _first_break(members, view)
    if members and not broken:
        updated = NOTHING if is_current else _in_place(members, view, job)
        if updated is not None:
            return GangResult(changes=merged(_continued(view, job, members, updated)))
    present = AllocSet([alloc for alloc in view.allocs if not alloc.is_client_terminal])
    lost = present.where(lambda alloc: is_lost(alloc, view))
    has_lost = has_lost_member(members) or bool(AllocSet(members) & lost.ids)
    following = _next_attempt(members if is_current else (), job, view.now, has_lost=has_lost)
    if following is not None and members and is_current:
        following = replace(following, returning=_returning(members, following))
    # `job plan` looks past the exits, to say whether the new version will fit.
    upcoming = following if view.eval.annotate_plan or len(lost) == len(present) else None
    # The leader releases a delayed evaluation when the attempt is due, even if this clock disagrees.
    is_early = upcoming is not None and upcoming.due > view.now + CLOCK_SLACK and not view.eval.wait_until
    running = by_group((present - lost).where(lambda alloc: not alloc.is_server_terminal))
    gone = by_group(lost)
    results: dict[str, GroupResult] = {}
    for name in dict.fromkeys([*(group.name for group in job.task_groups), *running, *gone]):
        changes = Changes()
        stop_members(running.get(name, NOTHING), gone.get(name, NOTHING), broken or descriptions.UPDATING, into=changes)
        if upcoming is not None and not is_early:
            place_members(job, name, members, into=changes)
        elif upcoming is not None and not results:  # one evaluation serves all groups
            restart_later(view, job, upcoming.due, into=changes)
        results[name] = changes.freeze()
    return GangResult(changes=merged(results), next=following)


def continuing_members(view: ClusterReconcileInput, job: Job) -> AllocSet:
    """The members of an attempt that continues at the job's version, provided that all can be updated in place."""
    members = _members(view, job)
    if not members or _first_break(members, view) or not _may_update(members, view, job):
        return NOTHING
    return AllocSet(members)


def _members(view: ClusterReconcileInput, job: Job) -> Sequence[Allocation]:
    return latest_attempt(alloc for alloc in view.allocs if alloc.job_create_index == job.create_index)


def _continued(
    view: ClusterReconcileInput, job: Job, members: Sequence[Allocation], updated: AllocSet
) -> Mapping[str, GroupResult]:
    """The changes of each group of an attempt that continues. `updated` has all members or none."""
    left_over = by_group(stopped_and_lost(view.allocs, view))
    results = {}
    for name in dict.fromkeys([*(group.name for group in job.task_groups), *sorted(left_over)]):
        changes = Changes()
        lose_stopped(left_over.get(name, NOTHING), view, into=changes)
        keep_members(name, members, updated, into=changes)
        results[name] = changes.freeze()
    return results


def keep_members(group: str, members: Sequence[Allocation], updated: AllocSet, *, into: Changes) -> None:
    """Leave one group's members running, with their updates in place if there are any."""
    if updated:
        join_deployment(updated.where(lambda alloc: alloc.task_group == group), "", into=into)  # a gang has none
    else:
        into.ignore([alloc for alloc in members if alloc.task_group == group], because="its gang is running")


def stop_members(running: AllocSet, lost: AllocSet, because: str, *, into: Changes) -> None:
    """Stop what is left of one group's earlier attempts."""
    into.stop(lost, because=descriptions.NODE_DOWN, client_status=LOST)
    into.stop(running, because=because)


def is_lost(alloc: Allocation, view: ClusterReconcileInput) -> bool:
    """Whether the allocation's node is down, disconnected or gone."""
    return alloc.node_id in view.tainted and is_unreachable(view.tainted[alloc.node_id])


def _first_break(members: Sequence[Allocation], view: ClusterReconcileInput) -> str:
    return next((reason for alloc in members if (reason := _break(alloc, view))), "")


def _break(member: Allocation, view: ClusterReconcileInput) -> str:
    """Why this member ends its attempt; empty if the member runs or has succeeded."""
    if member.is_server_terminal:
        return member.desired_description or stop_description(member, "was stopped")
    what = reported_break(member)
    if member.client_status == LOST or (not member.is_client_terminal and is_lost(member, view)):
        what = "lost its node"
    elif is_asked_to_move(member) and not member.is_client_terminal:
        what = moves_because(member) or ("is on a draining node" if member.node_id in view.tainted else "was stopped")
    return what and stop_description(member, what)


def _in_place(members: Sequence[Allocation], view: ClusterReconcileInput, job: Job) -> AllocSet | None:
    """The members updated to the job's version; None if the gang must restart for the new version."""
    if not _may_update(members, view, job):
        return None
    updated = updated_in_place(members, view.updates, job, view.eval.id)
    return updated if len(updated) == len(members) else None


def _may_update(members: Sequence[Allocation], view: ClusterReconcileInput, job: Job) -> bool:
    old = version_of(members[0], None, view.versions)
    return old is not None and _shape(old) == _shape(job) and not any(alloc.is_terminal for alloc in members)


def _shape(job: Job) -> tuple[object, ...]:
    """What the ranks and the choice of nodes depend on."""
    return job.orch and job.orch.gang_within, [(group.name, group.count) for group in job.task_groups]


def _returning(members: Sequence[Allocation], following: NextAttempt) -> frozenset[str]:
    """All members but those whose node may be at fault. A reschedule, unlike a restart, moves the failed members."""
    is_reschedule = following.tracker != members[0].reschedule_tracker
    return frozenset(
        alloc.name
        for alloc in members
        if reason_of(alloc) not in NODE_FAULTS
        and not failed_by_host(alloc)
        and not (is_reschedule and alloc.client_status == FAILED and alloc.desired_status == RUN)
    )


def _next_attempt(members: Sequence[Allocation], job: Job, now: int, *, has_lost: bool) -> NextAttempt | None:
    """What follows an attempt that has ended; None if the gang has failed for good."""
    last = members[0].gang if members else None
    if last is None:
        return NextAttempt(attempt=GangAttempt(number=1, size=gang_size(job)))

    def following(
        restarts: tuple[int, ...], tracker: RescheduleTracker | None, due: int = 0, *, is_requeue: bool = False
    ) -> NextAttempt:
        attempt = GangAttempt(number=last.number + 1, size=gang_size(job), restarts=restarts)
        return NextAttempt(attempt=attempt, tracker=tracker, due=due, requeues=members[0].requeues + is_requeue)

    # The members that the servers stopped may fail too, but only as a consequence.
    causes = [alloc for alloc in members if alloc.desired_status == RUN]
    failed = [alloc for alloc in causes if alloc.client_status == FAILED]
    tracker = members[0].reschedule_tracker
    if (has_lost or any(map(moves_because, members))) and not any(map(has_timed_out, causes)):
        return following(last.restarts, tracker)
    if any(alloc.desired_transition.force_reschedule for alloc in failed):
        return following((), tracker)
    if any(map(has_timed_out, causes)):
        return None
    if not failed:
        return following(last.restarts, tracker)
    first = min(failed, key=lambda alloc: (last_event_time(alloc), alloc.id))
    failed_at, restart = last_event_time(first), _restart_policy(first, job)
    # A member that exited by itself has a rule even if another member's report came first.
    if rule := rule_of(members):
        return (
            following(last.restarts, tracker, requeue_time(first, failed_at), is_requeue=True)
            if rule == REQUEUE
            else None
        )
    restarts = tuple(time for time in last.restarts if failed_at - time < restart.interval)
    if len(restarts) < restart.attempts:
        return following((*restarts, failed_at), tracker, failed_at + restart.delay)
    if restart.attempts and restart.mode == "delay":
        return following((), tracker, restarts[0] + restart.interval)
    group = job.group(first.task_group)
    policy = group.reschedule_policy if group is not None else None
    due = time_after(first, policy, failed_at)
    return None if due is None else following((), tracker_of_replacement(first, policy, now), due)


def _restart_policy(alloc: Allocation, job: Job) -> RestartPolicy:
    """The policy of the task that failed. An error that a restart cannot fix gets no restart, as in other jobs."""
    group = job.group(alloc.task_group)
    if group is None:
        return NO_RESTARTS
    for task in group.tasks:
        state = alloc.task_states.get(task.name)
        if state is not None and state.failed:
            is_hopeless = any(event.restart_reason == UNRECOVERABLE for event in state.events)
            return NO_RESTARTS if is_hopeless else task.restart_policy or NO_RESTARTS
    return group.restart_policy or NO_RESTARTS


def place_members(job: Job, group_name: str, earlier: Sequence[Allocation], *, into: Changes) -> None:
    """Place all members of a group, in order of rank. `earlier` are the members of the previous attempt."""
    group = job.group(group_name)
    if group is None:
        return
    previous = {alloc.name: alloc for alloc in earlier}
    names = (alloc_name(job.id, group.name, index) for index in range(group.count))
    into.place([Placement(name=name, group=group, previous=previous.get(name)) for name in names])


def restart_later(view: ClusterReconcileInput, job: Job, due: int, *, into: Changes) -> None:
    """Evaluate the job again when its next attempt is due."""
    followup = Evaluation(
        id=new_id(view.seed, "gang/restart"),
        namespace=job.namespace,
        priority=view.eval.priority,
        type=job.type,
        triggered_by=ALLOC_FAILURE,
        job_id=job.id,
        job_modify_index=job.modify_index,
        status=PENDING,
        status_description=descriptions.RESTART_LATER,
        wait_until=due,
    )
    into.follow_up([followup])
