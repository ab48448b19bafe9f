"""Reconciles service and batch jobs: compares the job with its allocations, group by group.

`reconcile_cluster` (R-206) opens the job's deployment, reconciles each group, and closes the deployment.
`reconcile_group` (R-210) lists the steps for one group, each of which is a separate function.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import chain

from msgspec.structs import replace

from orch.model.allocs.alloc import LOST, UNKNOWN
from orch.model.jobs.job import Job, TaskGroup, is_stopped
from orch.model.record import Record
from orch.model.scheduling.deployment import INITIALIZING, DeploymentStatusUpdate
from orch.reconcile import descriptions
from orch.reconcile.admission import Admission, admission_of
from orch.reconcile.alloc_status import (
    ClassifiedAllocs,
    cancel_unneeded_canaries,
    classify_allocs,
    drop_stopped,
    ignore_old_results,
)
from orch.reconcile.allocs import NOTHING, AllocSet, by_group
from orch.reconcile.changes import Changes, GroupResult, Reason, ReconcileResult, merged
from orch.reconcile.classify import classify, rule_for
from orch.reconcile.group import GroupView
from orch.reconcile.history import GroupHistory, history_of
from orch.reconcile.in_place import join_deployment
from orch.reconcile.names import NameIndex
from orch.reconcile.placements import find_updates, start_canaries, update_slots, with_strays_moved
from orch.reconcile.progress import advance_rollout, backlog_of, is_done, is_emptied_midway, stored_progress
from orch.reconcile.repair import drop_excess, migrate, repair_slots
from orch.reconcile.rollout import Rollout, close_rollout, open_rollout
from orch.reconcile.stopped import lose_stopped
from orch.reconcile.surplus import stop_surplus
from orch.reconcile.view import ClusterReconcileInput


class GroupOutcome(Record):
    """One group's changes, the deployment updated for the group, and whether the group's rollout is complete."""

    result: GroupResult
    rollout: Rollout
    is_complete: bool = True
    names: NameIndex | None = None
    admission: Admission | None = None


def reconcile_cluster(view: ClusterReconcileInput, *, explain: bool = False) -> ReconcileResult:
    """Compute the changes that a service or batch job needs. Does not modify `view`.

    `explain` also fills `reasons`: for each allocation, the rule that classified it and the decisions made.
    """
    rollout, updates = open_rollout(view.job, view.deployment)
    groups = groups_of(view, rollout)
    outcomes: dict[str, GroupOutcome] = {}
    for group in groups:
        outcomes[group.name] = reconcile_group(group, rollout, explain=explain)
        rollout = outcomes[group.name].rollout
    if view.job is not None:
        is_complete = all(outcome.is_complete for outcome in outcomes.values())
        rollout, closing = close_rollout(rollout, view.job, is_complete=is_complete)
        updates = (*updates, *closing)
    # Any group may create the deployment, so only now is it known which deployment the updates in place join.
    newest = rollout.current or view.deployment
    outcomes = {name: _in_deployment(outcome, newest.id if newest else "") for name, outcome in outcomes.items()}
    explained = groups if explain else ()
    reasons = chain.from_iterable(_reasons(group, outcomes[group.name].result) for group in explained)
    return _joined(outcomes, rollout, updates, tuple(reasons))


def groups_of(view: ClusterReconcileInput, rollout: Rollout) -> tuple[GroupView, ...]:
    """The job's groups, and the groups that only allocations refer to, by name. A stopped job has none."""
    groups = view.job.task_groups if view.job is not None else ()
    wanted = {group.name: None if is_stopped(view.job) else group for group in groups}
    members = by_group(view.allocs)
    return tuple(
        GroupView(
            name=name,
            group=wanted.get(name),
            job=view.job,
            allocs=members.get(name, NOTHING),
            now=view.now,
            seed=view.seed,
            updates=view.updates,
            eval_id=view.eval.id,
            eval_priority=view.eval.priority,
            wait_until=view.wait_until,
            is_batch=view.is_batch,
            deployment=rollout.current,
            versions=view.versions,
            tainted=view.tainted,
            window=view.windows.get(name),
            releases=view.releases,
            is_unplaced=name in view.unplaced,
            workers=view.workers,
        )
        for name in sorted(wanted.keys() | members.keys())
    )


def reconcile_group(view: GroupView, rollout: Rollout, *, explain: bool = False) -> GroupOutcome:
    """Decide what one task group needs (R-210). The package's docstring describes the numbered steps."""
    changes = Changes(explain=explain)
    lose_stopped(view.allocs, view, into=changes)
    job, group, allocs = view.job, view.group, drop_stopped(view.allocs, view)
    if job is None or group is None or group.count == 0:
        stop_all(allocs, view, into=changes)
        return GroupOutcome(result=changes.freeze(), rollout=rollout, is_complete=not is_emptied_midway(view))
    history = group_history(job, group, view, rollout)
    stored = stored_progress(history, rollout)

    # 1. Classify.
    allocs, canaries, classified = classify_group(allocs, view, rollout, into=changes)

    # 2. Scale down.
    kept = stop_surplus(classified, canaries, view, history, stored, into=changes)

    # 3. Admit.
    outdated = find_updates(kept, classified, view, job)
    kept, progress = start_canaries(kept, canaries, outdated, history, stored, rollout, into=changes)
    admission = admission_of(history, is_canarying=progress.is_canarying)

    # 4. Repair, update and migrate.
    repairs = repair_slots(kept, classified, view, admission, into=changes)
    updates = with_strays_moved(outdated, kept, repairs, classified.awaited, view, admission)
    update_slots(updates, kept, repairs, admission, into=changes)
    migrate(kept.migrating, view, admission, into=changes)
    drop_excess(admission, into=changes)
    result = changes.freeze()

    # 5. Account to the deployment.
    backlog = backlog_of(updates, repairs, kept, admission)
    rollout = advance_rollout(rollout, progress, backlog, allocs, view, admission)
    complete = is_done(rollout, backlog, result, kept, classified, admission)
    return GroupOutcome(result=result, rollout=rollout, is_complete=complete, names=repairs.names, admission=admission)


def classify_group(
    allocs: AllocSet, view: GroupView, rollout: Rollout, *, into: Changes
) -> tuple[AllocSet, AllocSet, ClassifiedAllocs]:
    """Returns the allocations that still matter, the canaries among them, and their classes."""
    allocs = ignore_old_results(allocs, view, into=into)
    allocs, canaries = cancel_unneeded_canaries(allocs, view, rollout, into=into)
    return allocs, canaries, classify_allocs(allocs, view, into=into)


def group_history(job: Job, group: TaskGroup, view: GroupView, rollout: Rollout) -> GroupHistory:
    """The history of a group that the job wants to run."""
    return history_of(
        job, group, rollout.current, view.allocs, view.versions, view.releases, is_unplaced=view.is_unplaced
    )


def stop_all(allocs: AllocSet, view: GroupView, *, into: Changes) -> None:
    """Stop all allocations of a removed or stopped group (R-209).

    All are counted, although terminal allocations need no stop.
    """
    buckets = classify(allocs, view)
    hidden = (buckets.ignored | buckets.expired).where(lambda alloc: alloc.client_status == UNKNOWN)
    present = (buckets.untainted, buckets.migrating, buckets.disconnecting, buckets.reconnecting, hidden)
    for members in present:
        into.stop(members, because=descriptions.NOT_NEEDED)
    into.stop(buckets.lost, because=descriptions.NODE_DOWN, client_status=LOST)
    into.count_stopped(len(allocs) - len(buckets.lost) - sum(map(len, present)))


def _in_deployment(outcome: GroupOutcome, deployment_id: str) -> GroupOutcome:
    """The outcome with its updates in place in the newest deployment.

    That holds even for a terminal deployment, so that the allocations which it has judged keep their health.
    """
    if not outcome.result.in_place_updates:
        return outcome
    changes = Changes()
    join_deployment(outcome.result.in_place_updates, deployment_id, into=changes)
    return replace(outcome, result=replace(outcome.result, in_place_updates=changes.freeze().in_place_updates))


def _joined(
    outcomes: Mapping[str, GroupOutcome],
    rollout: Rollout,
    updates: tuple[DeploymentStatusUpdate, ...],
    reasons: tuple[Reason, ...],
) -> ReconcileResult:
    """Merge the groups' results into the result for the job."""
    current = rollout.current
    is_starting = current is not None and current.status == INITIALIZING
    had_work = any(outcome.names is not None for outcome in outcomes.values())
    return replace(
        merged({name: outcome.result for name, outcome in outcomes.items()}),
        deployment=current if rollout.is_new or (is_starting and had_work) else None,
        current_deployment=current,
        deployment_updates=updates,
        name_indexes={name: outcome.names for name, outcome in outcomes.items() if outcome.names is not None},
        admissions={name: outcome.admission for name, outcome in outcomes.items() if outcome.admission is not None},
        reasons=reasons,
    )


def _reasons(view: GroupView, result: GroupResult) -> tuple[Reason, ...]:
    """The rule that classified each allocation, and what was decided about it."""
    return tuple(
        Reason(
            alloc_id=alloc.id,
            group=view.name,
            rule=rule_for(alloc, view).because,
            decisions=result.decisions.get(alloc.id, ()),
        )
        for alloc in view.allocs
    )
