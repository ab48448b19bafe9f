"""Applies allocation commands: client updates and desired transitions."""

from __future__ import annotations

from sys import intern

from msgspec.structs import replace

from orch.core.state.apply.evals import cancel_eval, write_evals
from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.deployments import count_progress
from orch.core.state.workloads.gangs import held_with, stopped_with
from orch.core.state.workloads.status import count_changes, refresh_job
from orch.core.state.workloads.transitions import write_transition
from orch.model.allocs import alloc as states
from orch.model.allocs.alloc import Allocation, AllocDeploymentStatus
from orch.model.allocs.task_states import packed
from orch.model.allocs.termination import with_reason
from orch.model.command import AllocClientUpdate, AllocUpdateDesiredTransition
from orch.model.errors import UserError


def update_from_client(command: AllocClientUpdate, view: Snapshot, *, into: Tables) -> None:
    """Apply client updates to allocations; unknown allocations are skipped (R-138)."""
    changes: list[tuple[Allocation, Allocation]] = []
    newest: dict[str, Allocation] = {}
    for report in command.alloc:
        existing = newest.get(report.id) or view.alloc(report.id)
        if existing is None:
            continue
        updated = newest[report.id] = _reported(existing, report, view)
        if existing.followup_eval_id:  # allocations may share a follow-up, so each must see earlier reconnects
            updated = _reconnect(existing, updated, view, into=into)
            into.allocs.put(updated)
            del newest[report.id]
        changes.append((existing, updated))
    into.allocs.put_changed(tuple(newest.values()))
    into.allocs.put_changed(stopped_with((after for _, after in changes), view))
    into.allocs.put_changed(held_with((after for _, after in changes), view))
    for _, after in changes:
        if after.is_client_terminal:
            drop_services(after.id, view, into=into)
    count_progress(changes, view, into=into)
    count_changes(changes, view, into=into)
    for key in dict.fromkeys((after.namespace, after.job_id) for _, after in changes):
        refresh_job(key, view, into=into)
    into.allocs.touch()
    node_ids = dict.fromkeys([report.node_id for report in command.alloc])
    if "" in node_ids:
        raise UserError("a node ID has 36 characters: pass the full ID")
    nodes = [node for node_id in node_ids if (node := view.node(node_id)) is not None]
    into.nodes.put_changed([replace(node, last_alloc_update_index=view.index) for node in nodes])
    if command.evals:
        write_evals(command.evals, view, into=into)


def is_for_other_deployment(report: Allocation, existing: Allocation) -> bool:
    """Whether a plan, which was in the log when the leader checked the report, has moved the allocation."""
    return report.deployment_id != existing.deployment_id


def _reported(existing: Allocation, report: Allocation, view: Snapshot) -> Allocation:
    """The allocation with its client-reported fields updated."""
    index = view.index
    is_outdated = view.rule(is_for_other_deployment)(report, existing)
    health = None if is_outdated else report.deployment_status
    updated = replace(
        existing,
        client_status=intern(report.client_status),  # share one string object
        client_description=intern(report.client_description),
        task_states=packed(report.task_states),
        checks=report.checks,
        network_status=report.network_status,
        deployment_status=_reported_health(existing.deployment_status, health, index),
        modify_index=index,
        modify_time=report.modify_time,
    )
    return with_reason(updated, existing)


def _reported_health(
    old: AllocDeploymentStatus | None, new: AllocDeploymentStatus | None, index: int
) -> AllocDeploymentStatus | None:
    """Merge reported deployment health. A node reports only health and its time, and only changes count."""
    if new is None:
        return old
    if old is None:
        return replace(new, modify_index=index)
    if new.healthy is None or new.healthy == old.healthy:
        return old
    return replace(old, healthy=new.healthy, timestamp=new.timestamp, modify_index=index)


def _reconnect(existing: Allocation, updated: Allocation, view: Snapshot, *, into: Tables) -> Allocation:
    """Clear the follow-up evaluation of a reconnected allocation (R-754).

    The evaluation for its disconnect timeout is cancelled unless another allocation needs it.
    """
    followup = existing.followup_eval_id
    came_back = existing.client_status == states.UNKNOWN and updated.client_status in (
        states.RUNNING,
        states.COMPLETE,
        states.FAILED,
    )
    if not came_back:
        return updated
    evaluation = view.eval(followup)
    others = view.waiting_alloc_count(followup) - (not existing.is_terminal)
    if evaluation is not None and not evaluation.is_terminal and not others:
        cancel_eval(evaluation, "allocs reconnected", view, into=into)
    return replace(updated, followup_eval_id="")


def drop_services(alloc_id: str, view: Snapshot, *, into: Tables) -> None:
    """Deregister the services of a terminal allocation."""
    for service in view.services_by_alloc(alloc_id):
        into.service_registrations.delete((service.namespace, service.id))


def update_transitions(command: AllocUpdateDesiredTransition, view: Snapshot, *, into: Tables) -> None:
    """Merge desired transitions into allocations; unknown allocations are skipped."""
    for alloc_id, transition in command.allocs.items():
        existing = view.alloc(alloc_id)
        if existing is not None:
            write_transition(existing, transition, view, into=into)
    into.allocs.touch()
    if command.evals:
        write_evals(command.evals, view, into=into)
