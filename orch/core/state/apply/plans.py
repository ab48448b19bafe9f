"""Applies the accepted part of a plan: places, updates and stops allocations."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import groupby
from operator import attrgetter
from sys import intern
from typing import Final

from msgspec.structs import replace

from orch.core.state.apply.allocs import drop_services
from orch.core.state.apply.evals import write_evals
from orch.core.state.apply.nodes import write_eligibility
from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.deployments import count_progress, write_planned, write_status
from orch.core.state.workloads.gangs import evicted_with, with_loss
from orch.core.state.workloads.placing import place_allocs
from orch.core.state.workloads.status import count_changes, refresh_job
from orch.model.allocs import alloc as states
from orch.model.allocs.alloc import Allocation, AllocDeploymentStatus
from orch.model.allocs.packed_metric import packed_metric
from orch.model.allocs.termination import Reason, with_reason
from orch.model.command import ApplyPlanResults
from orch.model.errors import Conflict, NotFound, UserError
from orch.model.jobs.job import RUNNING, Job
from orch.model.nodes.node import INELIGIBLE, NodeEvent
from orch.model.values import SECOND

REJECTED_TOO_OFTEN: Final = "Node marked as ineligible for scheduling due to multiple plan rejections"
_JOB_VERSION: Final = attrgetter("namespace", "job_id", "job_version")


def apply_plan(command: ApplyPlanResults, view: Snapshot, *, into: Tables) -> None:
    """Apply the accepted part of a plan atomically, in the order of R-730.

    Raises: UserError if the plan refers to an evaluation, stopped allocation or previous allocation that no longer
    exists. The scheduler then retries on the latest state.
    """
    stopped = [_stop(change, view) for change in command.allocs_stopped]
    evicted = [_evict(change, view) for change in command.allocs_preempted]
    evicted += evicted_with(evicted, view)
    for node_id in command.ineligible_nodes:
        event = NodeEvent(message=REJECTED_TOO_OFTEN, subsystem="Scheduler", timestamp=command.updated_at)
        write_eligibility(node_id, INELIGIBLE, command.updated_at // SECOND, event, view, into=into)
    if command.deployment is not None:
        write_planned(command.deployment, view, into=into)
    _update_deployments(command, view, into=into)
    if command.eval_id:
        evaluation = view.eval(command.eval_id)
        if evaluation is None:
            raise NotFound(f'the plan\'s evaluation "{command.eval_id}" does not exist')
        if command.eval is None:
            # The next evaluation of the job waits for this index, and so sees what this plan placed.
            into.evals.put(replace(evaluation, modify_index=view.index))
    placed = [one if one.job_create_index else _attach_job(one, command.job, view) for one in command.allocs_updated]
    _keep_version(placed, command.job, view, into=into)
    write_allocs([*stopped, *placed, *evicted], view, into=into)
    if command.preemption_evals:
        write_evals(command.preemption_evals, view, into=into)
    if command.eval is not None:
        write_evals((command.eval,), view, into=into)


def _update_deployments(command: ApplyPlanResults, view: Snapshot, *, into: Tables) -> None:
    # As in Nomad, a failing update skips the remaining updates without failing the plan (T-115).
    for update in command.deployment_updates:
        try:
            write_status(update, view, into=into)
        except UserError:
            return


def _stop(change: Allocation, view: Snapshot) -> Allocation:
    """A stored allocation with a plan's stop applied.

    Its state history is replaced by the plan's, usually empty: a stopped allocation never reconnects (R-755).
    """
    existing = _planned(change, view)
    return replace(
        existing,
        desired_status=states.STOP,
        desired_description=intern(change.desired_description),
        client_status=change.client_status or existing.client_status,
        followup_eval_id=change.followup_eval_id or existing.followup_eval_id,
        alloc_states=change.alloc_states,
        modify_time=change.modify_time or existing.modify_time,
    )


def _evict(change: Allocation, view: Snapshot) -> Allocation:
    """A stored allocation, marked as preempted."""
    existing = _planned(change, view)
    return replace(
        existing,
        desired_status=states.EVICT,
        desired_description=change.desired_description or f"Preempted by alloc ID {change.preempted_by_allocation}",
        preempted_by_allocation=change.preempted_by_allocation,
        modify_time=change.modify_time or existing.modify_time,
    )


def _planned(change: Allocation, view: Snapshot) -> Allocation:
    existing = view.alloc(change.id)
    if existing is None:
        raise NotFound(f"the plan's allocation {change.id} does not exist")
    return existing


def _attach_job(alloc: Allocation, job: Job | None, view: Snapshot) -> Allocation:
    """Set an allocation's job version from its plan or its stored record, for an allocation that omits it.

    Raises: Conflict for a new allocation whose job was garbage-collected during planning (R-111).
    """
    if job is not None:
        return replace(alloc, job_version=job.version, job_create_index=job.create_index)
    existing = view.alloc(alloc.id)
    if existing is None:
        raise Conflict(f'the new allocation "{alloc.id}" has no job')
    return replace(alloc, job_version=existing.job_version, job_create_index=existing.job_create_index)


def _keep_version(placed: Iterable[Allocation], job: Job | None, view: Snapshot, *, into: Tables) -> None:
    """Retain a job version that was pruned during planning.

    Raises: Conflict if an allocation's version is unknown.
    """
    for _, (alloc, *_) in groupby(placed, key=_JOB_VERSION):
        if view.job_of(alloc) is not None or view.job(alloc.namespace, alloc.job_id) is None:
            continue
        if job is None or (job.id, job.version) != (alloc.job_id, alloc.job_version):
            raise Conflict(
                f'allocation "{alloc.id}" is of version {alloc.job_version} of job "{alloc.job_id}", which was pruned'
            )
        into.kept_version.put(job)


def write_allocs(allocs: Iterable[Allocation], view: Snapshot, *, into: Tables) -> None:
    """Store new and changed allocations, and update their deployments, summaries and jobs."""
    jobs: dict[tuple[str, str], str] = {}
    stored = into.allocs.rows
    for is_new, run in groupby(allocs, key=lambda alloc: alloc.id not in stored):
        if is_new:
            written = place_allocs(tuple(run), view, into=into)
        else:
            written = _rewrite(run, view, into=into)
        for alloc in written:
            jobs[alloc.namespace, alloc.job_id] = "" if alloc.is_terminal else RUNNING
    into.allocs.touch()
    for key, forced in jobs.items():
        refresh_job(key, view, forced=forced, into=into)


def _rewrite(allocs: Iterable[Allocation], view: Snapshot, *, into: Tables) -> list[Allocation]:
    """Update stored allocations together. A plan may change one allocation twice."""
    changes: list[tuple[Allocation, Allocation]] = []
    newest: dict[str, Allocation] = {}
    for alloc in allocs:
        existing = newest.pop(alloc.id, None) or view.alloc(alloc.id)
        assert existing is not None, f"allocation {alloc.id} was deleted while its plan was applied"
        if (alloc.namespace, alloc.job_id) != (existing.namespace, existing.job_id):
            raise Conflict(f'allocation "{alloc.id}" belongs to job "{existing.job_id}", not to "{alloc.job_id}"')
        written = _changed(alloc, existing, view.index)
        if written.is_terminal or written.termination_reason:
            written = view.rule(with_loss)(with_reason(written, existing, _why_stopped(existing, view)))
        newest[alloc.id] = written
        changes.append((existing, written))
    count_progress(changes, view, into=into)
    count_changes(changes, view, into=into)
    into.allocs.put_changed(tuple(newest.values()))
    for _, written in changes:
        if written.is_client_terminal:
            drop_services(written.id, view, into=into)
    return list(newest.values())


def _why_stopped(alloc: Allocation, view: Snapshot) -> Reason:
    """Why a scheduler stops an allocation that is neither lost, preempted nor marked for migration."""
    job = view.job(alloc.namespace, alloc.job_id)
    if job is None or job.stop or job.create_index != alloc.job_create_index:
        return Reason.STOPPED
    return Reason.GANG if alloc.gang is not None and job.version == alloc.job_version else Reason.SUPERSEDED


def _changed(alloc: Allocation, existing: Allocation, index: int) -> Allocation:
    """The planned allocation, keeping the fields set by its node or its replacement (R-137).

    A scheduler may mark an allocation lost after its node has reconnected and reported a terminal status; the reported
    status is final. A plan also does not revert health that the node has since reported for the same deployment.
    """
    if existing.gang is not None and existing.is_server_terminal:  # the gang broke during an in-place update
        alloc = replace(alloc, desired_status=existing.desired_status, desired_description=existing.desired_description)
    has_ended = existing.client_status in (states.COMPLETE, states.FAILED)
    planned = alloc.client_status in (states.LOST, states.UNKNOWN) and not has_ended
    return replace(
        alloc,
        client_status=alloc.client_status if planned else existing.client_status,
        client_description=alloc.client_description if planned else existing.client_description,
        metrics=packed_metric(alloc.metrics),
        task_states=existing.task_states,
        checks=() if planned else existing.checks,
        deployment_status=_newest_health(alloc, existing),
        previous_allocation=alloc.previous_allocation or existing.previous_allocation,
        next_allocation=alloc.next_allocation or existing.next_allocation,
        create_index=existing.create_index,
        modify_index=index,
        alloc_modify_index=index,
    )


def _newest_health(alloc: Allocation, existing: Allocation) -> AllocDeploymentStatus | None:
    known = existing.deployment_status
    has_health = known is not None and known.healthy is not None and alloc.deployment_id == existing.deployment_id
    return known if has_health and alloc.deployment_status is None else alloc.deployment_status
