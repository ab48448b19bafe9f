"""Describes Raft commands for the trace of a run."""

from __future__ import annotations

from collections.abc import Iterator

from orch.model.allocs.alloc import Allocation
from orch.model.command import Event
from orch.model.jobs.job import Job
from orch.model.nodes.node import Node
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Evaluation


def describe(event: Event) -> Iterator[str]:
    """What a command changed; empty if the change is not worth a trace line."""
    after, before = event.payload, event.previous
    if event.deleted:
        yield f"{event.type} of {event.key}: garbage-collected"
        return
    match after:
        case Allocation():
            name = f"{after.name} v{after.job_version} ({after.id[:8]})"
            if before is None:
                yield f"{name} is placed on {after.node_name}"
            else:
                yield from _changes(name, _alloc_facts(before), _alloc_facts(after))
        case Job():
            yield f"job {after.id} is version {after.version}, {after.status}{', to stop' if after.stop else ''}"
        case Evaluation():
            waits = " later" if after.wait or after.wait_until else ""
            yield f"evaluation {after.id[:8]} of {after.job_id} ({after.triggered_by}) is {after.status}{waits}"
        case Deployment():
            groups = ", ".join(
                f"{one.healthy_allocs}/{one.desired_total} healthy, {one.placed_allocs} placed"
                for one in after.task_groups.values()
            )
            yield f"deployment {after.id[:8]} of {after.job_id} v{after.job_version} is {after.status}: {groups}"
        case Node():
            drain = " and drained" if after.drain_strategy else ""
            if before is None or _node_facts(before) != _node_facts(after):
                yield f"{after.name} is {after.status}, {after.scheduling_eligibility}{drain}"


def _alloc_facts(alloc: Allocation) -> dict[str, object]:
    health = alloc.deployment_status
    return {
        "wanted": f"{alloc.desired_status} {alloc.desired_description}".strip(),
        "is": alloc.client_status,
        "healthy": None if health is None else health.healthy,
        "to move": bool(alloc.desired_transition.migrate),
        "to be rescheduled": bool(alloc.desired_transition.reschedule),
        "deployment": alloc.deployment_id[:8],
        "version": alloc.job_version,
    }


def _node_facts(node: Node) -> tuple[object, ...]:
    return node.status, node.scheduling_eligibility, node.drain_strategy


def _changes(name: str, before: dict[str, object], after: dict[str, object]) -> Iterator[str]:
    changed = [f"{key}: {before[key]} -> {value}" for key, value in after.items() if before[key] != value]
    if changed:
        yield f"{name} {'; '.join(changed)}"
