"""Computes how many of a job's allocations may migrate off draining nodes now."""

from __future__ import annotations

from collections.abc import Container, Iterable
from dataclasses import dataclass

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import BATCH, Job, TaskGroup
from orch.model.runs.holding import has_failed_into_hold


@dataclass(frozen=True, slots=True)
class MigrationStep:
    """A job's next step: the allocations to migrate now, and whether none is left on a draining node."""

    moving: tuple[Allocation, ...] = ()
    is_done: bool = True


def plan_step(
    job: Job,
    allocs: Iterable[Allocation],
    *,
    draining: Container[str],
    marked: Container[str] = (),
    unreachable: Container[str] = (),
) -> MigrationStep:
    """The next allocations to migrate, so that no group is more than `max_parallel` below its count (R-761).

    Batch allocations are left to finish, unless their run has failed and is only held. Groups without a `migrate` block
    are left to the deadline.

    `marked`: allocations whose migration was proposed but is not yet in the state. `unreachable`: nodes that are down
    or disconnected. Their allocations look healthy but may not be running, so they do not count, or else migrate first.
    """
    counted = (alloc for alloc in allocs if alloc.node_id in draining or alloc.node_id not in unreachable)
    allocs = sorted(counted, key=lambda alloc: alloc.node_id not in unreachable)
    moving: list[Allocation] = []
    is_done = True
    for group in job.task_groups:
        if group.migrate is None and job.type != BATCH:
            continue
        members = [alloc for alloc in allocs if alloc.task_group == group.name]
        leaving = [alloc for alloc in members if alloc.node_id in draining and not alloc.is_client_terminal]
        is_done = is_done and not leaving
        staying = [alloc for alloc in leaving if not _is_marked(alloc, marked)]
        if has_failed_into_hold(job):
            moving.extend(staying)
        elif job.type != BATCH:
            moving.extend(staying[: _allowance(group, members, marked)])
    return MigrationStep(tuple(moving), is_done)


def _allowance(group: TaskGroup, members: Iterable[Allocation], marked: Container[str]) -> int:
    """How many more allocations may migrate.

    Any health result counts, so that an unhealthy allocation cannot block the drain.
    """
    judged = sum(
        not alloc.is_terminal
        and alloc.deployment_status is not None
        and alloc.deployment_status.healthy is not None
        and not _is_marked(alloc, marked)
        for alloc in members
    )
    parallel = 0 if group.migrate is None else group.migrate.max_parallel
    return max(judged - (group.count - parallel), 0)


def _is_marked(alloc: Allocation, marked: Container[str]) -> bool:
    return bool(alloc.desired_transition.migrate) or alloc.id in marked
