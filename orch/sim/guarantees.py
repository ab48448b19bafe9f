"""Guarantees 2 to 5 of `docs/guarantees.md`, checked after every command by the simulator and the model checker.

The checks read only stored records, and share no code with the reconciler.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import final

from orch.model.alloc import COMPLETE, LOST, RUN, STOP, UNKNOWN, Allocation
from orch.model.command import Event
from orch.model.deployment import FAILED, PAUSED, Deployment
from orch.model.job import BATCH, DEAD, SERVICE, SYSTEM, Job
from orch.model.termination import Reason
from orch.sim.checkers import Violation
from orch.state.snapshot import Snapshot


@final
class Guarantees:
    """`is_concurrent`: a plan may be committed after a pause or a failure that its scheduler has not seen."""

    def __init__(self, *, is_concurrent: bool) -> None:
        self._is_concurrent = is_concurrent
        self._status_since: dict[str, int] = {}
        self._run_since: dict[int, int] = {}
        """The first version of each batch job's current run, by the job's create index."""
        self.finished: dict[tuple[int, str], int] = {}
        """The version under which a slot last succeeded, by the job's create index and the slot's name."""

    def check(self, events: Sequence[Event], state: Snapshot) -> None:
        """Raises: Violation."""
        for event in events:
            before = event.previous
            match None if event.deleted else event.payload:
                case Job() as job if before is not None and job.version != before.version:
                    if before.stop or before.status == DEAD or _work(job) != _work(before):
                        self._run_since[job.create_index] = job.version
                case Deployment() as deployment if before is None or before.status != deployment.status:
                    self._status_since[deployment.id] = state.index
                case Allocation() as alloc:
                    self._check_alloc(before, alloc, state)

    def _check_alloc(self, before: Allocation | None, alloc: Allocation, state: Snapshot) -> None:
        job = state.job(alloc.namespace, alloc.job_id)
        if job is None or job.stop or job.is_gang or job.create_index != alloc.job_create_index:
            return
        if job.type == BATCH:
            self._check_repeat(before, alloc)
        elif before is None or before.job_version != alloc.job_version:
            self._check_admitted(before, alloc, job, state)
        if before is None:
            return
        if job.type != SYSTEM:
            _check_single_copy(before, alloc, state)
        if job.type in (SERVICE, SYSTEM) and not before.is_terminal and alloc.desired_status == STOP:
            _check_successor(alloc, job, state, is_concurrent=self._is_concurrent)

    def _check_admitted(self, before: Allocation | None, alloc: Allocation, job: Job, state: Snapshot) -> None:
        deployment = state.latest_deployment(job.namespace, job.id)
        if deployment is None or not deployment.job_version == alloc.job_version == job.version:
            return
        stable = stable_version(job, state)
        if stable is None or stable.version == job.version or stable.group(alloc.task_group) is None:
            return
        group = deployment.task_groups.get(alloc.task_group)
        if before is None and group and group.desired_canaries and not group.promoted and not alloc.is_canary:
            raise Violation("guarantee 2", f"{_name(alloc)} is no canary, and its version is not promoted")
        evaluation = state.eval(alloc.eval_id)
        if self._is_concurrent and evaluation and evaluation.create_index < self._status_since.get(deployment.id, 0):
            return
        had_slot = any(other.job_version == job.version for other in _others_in_slot(alloc, job, state))
        if deployment.status == FAILED or (deployment.status == PAUSED and not had_slot):
            raise Violation("guarantee 2", f"{_name(alloc)} takes a slot, and its deployment is {deployment.status}")

    def _check_repeat(self, before: Allocation | None, alloc: Allocation) -> None:
        slot = (alloc.job_create_index, alloc.name)
        if before is None and self.finished.get(slot, -1) >= self._run_since.get(alloc.job_create_index, 0):
            raise Violation("guarantee 5", f"{_name(alloc)} repeats work that has succeeded")
        if alloc.client_status == COMPLETE and alloc.desired_status == RUN and not alloc.desired_transition.migrate:
            self.finished[slot] = alloc.job_version


def stable_version(job: Job, state: Snapshot) -> Job | None:
    """The newest version that is marked stable, since the job was last stopped."""
    for version in state.job_versions(job.namespace, job.id):
        if version.stop:
            return None
        if version.stable:
            return version
    return None


def allows_no_second_copy(alloc: Allocation, state: Snapshot) -> bool:
    """Whether the allocation has `replace = false`, and no operator has stopped it."""
    job = state.job_of(alloc)
    group = job.group(alloc.task_group) if job else None
    if group is None or group.disconnect is None or state.node(alloc.node_id) is None:
        return False
    return group.disconnect.replace is False and alloc.desired_transition.reason != Reason.STOPPED.value


def _check_single_copy(before: Allocation, alloc: Allocation, state: Snapshot) -> None:
    is_lost = alloc.client_status == LOST and before.client_status != LOST
    is_replaced = alloc.client_status == UNKNOWN and alloc.desired_status == RUN and bool(alloc.next_allocation)
    if (is_lost or is_replaced) and allows_no_second_copy(alloc, state):
        raise Violation("guarantee 4", f"{_name(alloc)} may still run, and has lost its slot")


def _check_successor(alloc: Allocation, job: Job, state: Snapshot, *, is_concurrent: bool) -> None:
    group = job.group(alloc.task_group)
    is_leaving = alloc.client_status in (LOST, UNKNOWN) or alloc.desired_transition.migrate
    if group is None or is_leaving or alloc.job_version == job.version or (alloc.is_canary and job.type == SERVICE):
        return
    if any(other.desired_status == RUN for other in _others_in_slot(alloc, job, state)):
        return
    old = state.job_of(alloc)
    if job.type == SYSTEM and old and (old.constraints, old.datacenters) != (job.constraints, job.datacenters):
        return  # the version may have removed the slot
    count = group.count
    if is_concurrent:  # the plan may be that of an earlier version
        for version in state.job_versions(job.namespace, job.id):
            earlier = None if version.stop else version.group(group.name)
            if version.version >= alloc.job_version:
                count = min(count, earlier.count if earlier else 0)
    allocs = state.allocs_by_job(job.namespace, job.id)
    left = sum(other.task_group == group.name and other.desired_status == RUN for other in allocs)
    if count and (job.type == SYSTEM or left < count):
        raise Violation("guarantee 3", f"{_name(alloc)} is stopped for an update, and has no successor")


def _others_in_slot(alloc: Allocation, job: Job, state: Snapshot) -> list[Allocation]:
    return [
        other
        for other in state.allocs_by_job(job.namespace, job.id)
        if other.id != alloc.id and other.name == alloc.name and (job.type != SYSTEM or other.node_id == alloc.node_id)
    ]


def _work(job: Job) -> object:
    return job.meta, [group.changed(count=0) for group in job.task_groups]


def _name(alloc: Allocation) -> str:
    return f"{alloc.name} v{alloc.job_version} on {alloc.node_name}"
