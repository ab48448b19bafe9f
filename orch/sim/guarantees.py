"""Guarantees 2 to 5 of `docs/reference/guarantees.md`, which simulator and model checker check after every command.

The checks read only stored records, and share no code with the reconciler. They know a release by its content.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import final

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import COMPLETE, LOST, RUN, STOP, UNKNOWN, Allocation
from orch.model.allocs.slots import SURPLUS_DESCRIPTION
from orch.model.allocs.termination import Reason
from orch.model.command import Event
from orch.model.jobs.job import BATCH, DEAD, SERVICE, SYSTEM, Job
from orch.model.scheduling.deployment import FAILED, PAUSED, SUCCESSFUL, Deployment
from orch.sim.checkers import Violation


@final
class Guarantees:
    """Checks the events of each command against guarantees 2 to 5.

    `is_concurrent`: a plan may be committed after a pause or a failure that its scheduler has not seen.
    """

    def __init__(self, *, is_concurrent: bool) -> None:
        self.is_concurrent = is_concurrent
        self._status_since: dict[str, int] = {}
        self._release_since: dict[int, int] = {}
        """The first version with each job's current content, by the job's create index."""
        self.rejected: dict[int, int] = {}
        """The index at which a job's current content was found bad, by the job's create index."""
        self._overdue: set[int] = set()
        """The rejected jobs that have only missed a deadline. A new count may try their content again."""
        self.failed_groups: dict[int, dict[str, bool]] = {}
        """The groups that are unchanged since a failed deployment, and whether they had unhealthy allocations."""
        self.proven: dict[int, set[str]] = {}
        """The groups that were wholly healthy when another group failed the job's current content."""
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
                    self._note_version(before, job)
                case Deployment() as deployment if before is None or before.status != deployment.status:
                    self._check_pause(before, deployment)
                    self._status_since[deployment.id] = state.index
                    if before is None and deployment.job_create_index in self._overdue:
                        self._overdue.remove(deployment.job_create_index)
                        self.rejected.pop(deployment.job_create_index, None)
                    self._note_verdict(deployment, state)
                case Allocation() as alloc:
                    self._check_alloc(before, alloc, state)

    def is_current(self, record: Allocation | Deployment) -> bool:
        """Whether the job's content has not changed since the record's version."""
        return record.job_version >= self._release_since.get(record.job_create_index, 0)

    def _note_version(self, before: Job, job: Job) -> None:
        key = job.create_index
        if before.stop or before.status == DEAD or _work(job) != _work(before):
            self._run_since[key] = job.version
        if (job.is_multiregion and not job.rollout_time) or content(job) != content(before):
            self._release_since[key] = job.version
            self.rejected.pop(key, None)
            self.proven.pop(key, None)
        failed = self.failed_groups[key] = {
            name: was_unhealthy
            for name, was_unhealthy in self.failed_groups.get(key, {}).items()
            if content(job, name) == content(before, name)
        }
        if innocent := set(job.rejected_groups) - failed.keys():
            raise Violation("guarantee 1", f"{sorted(innocent)} are not updated, and their content has not failed")

    def _check_pause(self, before: Deployment | None, deployment: Deployment) -> None:
        if before is not None and before.status == PAUSED and deployment.status == SUCCESSFUL:
            raise Violation("guarantee 2", f"the paused deployment of {deployment.job_id} has succeeded")

    def _note_verdict(self, deployment: Deployment, state: Snapshot) -> None:
        if deployment.status != FAILED or not self.is_current(deployment):
            return
        has_unhealthy = any(group.unhealthy_allocs for group in deployment.task_groups.values())
        if "capacity" not in deployment.status_description or (has_unhealthy and not self.is_concurrent):
            self.rejected[deployment.job_create_index] = state.index
            failed = self.failed_groups.setdefault(deployment.job_create_index, {})
            failed.update({name: group.unhealthy_allocs > 0 for name, group in deployment.task_groups.items()})
            if has_unhealthy and not deployment.is_multiregion:
                self.proven[deployment.job_create_index] = _wholly_healthy(deployment)
            if not has_unhealthy and "deadline" in deployment.status_description:
                self._overdue.add(deployment.job_create_index)
            else:
                self._overdue.discard(deployment.job_create_index)
        if self.is_concurrent or has_unhealthy:
            return
        is_sound = all(_is_healthy(alloc) for alloc in state.allocs_by_deployment(deployment.id))
        is_blocked = state.blocked_evals_by_job(deployment.namespace, deployment.job_id)
        if is_sound and is_blocked and deployment.status_description.endswith("deadline"):
            raise Violation("guarantee 1", "a release is rejected for lack of capacity")

    def _check_alloc(self, before: Allocation | None, alloc: Allocation, state: Snapshot) -> None:
        job = state.job(alloc.namespace, alloc.job_id)
        if job is None or job.stop or job.is_gang or job.create_index != alloc.job_create_index:
            return
        if job.type == BATCH:
            self._check_repeat(before, alloc)
        elif before is None or before.job_version != alloc.job_version:
            self._check_admitted(before, alloc, job, state)
            self._check_failed_group(before, alloc, job, state)
        if before is None:
            return
        if job.type != SYSTEM:
            _check_single_copy(before, alloc, state)
        if job.type in (SERVICE, SYSTEM) and not before.is_terminal and alloc.desired_status == STOP:
            _check_successor(alloc, job, state, is_concurrent=self.is_concurrent)

    def _check_admitted(self, before: Allocation | None, alloc: Allocation, job: Job, state: Snapshot) -> None:
        deployment = state.latest_deployment(job.namespace, job.id)
        if deployment is None or not self.is_current(deployment):
            return
        stable = stable_version(job, state, alloc.task_group)
        if stable is None or content(stable) == content(job) or alloc.task_group in job.rejected_groups:
            return
        others = _others_in_slot(alloc, job, state)
        is_proven = alloc.task_group in self.proven.get(job.create_index, ())
        is_rejected = job.create_index in self.rejected and not is_proven
        group = deployment.task_groups.get(alloc.task_group)
        is_unpromoted = group is not None and group.desired_canaries > 0 and not group.promoted
        if not self.is_current(alloc):
            if before is None and not (is_rejected or is_unpromoted or self.is_concurrent):
                self._check_no_return(alloc, others)
            return
        if before is not None and self.is_current(before):
            return
        if before is None and is_unpromoted and not alloc.is_canary:
            raise Violation("guarantee 2", f"{_name(alloc)} is no canary, and its version is not promoted")
        evaluation = state.eval(alloc.eval_id)
        if self.is_concurrent and evaluation and evaluation.create_index < self._status_since.get(deployment.id, 0):
            return
        if is_rejected:
            raise Violation("guarantee 2", f"{_name(alloc)} takes a slot, and its release has failed")
        if deployment.status == PAUSED and not any(map(self.is_current, others)):
            raise Violation("guarantee 2", f"{_name(alloc)} takes a slot, and its deployment is paused")

    def _check_failed_group(self, before: Allocation | None, alloc: Allocation, job: Job, state: Snapshot) -> None:
        name = alloc.task_group
        if not self.failed_groups.get(job.create_index, {}).get(name) or job.is_multiregion:
            return
        stable, version = stable_version(job, state, name), state.job_of(alloc)
        if before is not None or stable is None or version is None:
            return
        if self.is_concurrent and (version.version != job.version or job.create_index in self.rejected):
            return  # the plan may be older than the failure
        if content(version, name) == content(job, name) != content(stable, name):
            raise Violation("guarantee 2", f"{_name(alloc)} takes a slot, and its group's content has failed")

    def _check_no_return(self, alloc: Allocation, others: Sequence[Allocation]) -> None:
        last = max(others, key=lambda other: other.create_index, default=None)
        if (
            last is not None
            and self.is_current(last)
            and _is_healthy(last)
            and last.deployment_id
            and not last.is_canary
            and not (alloc.previous_allocation == last.id and last.desired_description == SURPLUS_DESCRIPTION)
        ):
            raise Violation("guarantee 1", f"{_name(alloc)} returns a healthy slot to an older release")

    def _check_repeat(self, before: Allocation | None, alloc: Allocation) -> None:
        slot = (alloc.job_create_index, alloc.name)
        if before is None and self.finished.get(slot, -1) >= self._run_since.get(alloc.job_create_index, 0):
            raise Violation("guarantee 5", f"{_name(alloc)} repeats work that has succeeded")
        if alloc.client_status == COMPLETE and alloc.desired_status == RUN and not alloc.desired_transition.migrate:
            self.finished[slot] = alloc.job_version


def content(job: Job, group: str = "") -> object:
    """What a version or one of its groups runs, and where: all that the checked jobs vary, apart from their counts."""
    where = job.datacenters, job.node_pool, job.constraints
    return job.stop, job.priority, where, job.update, job.orch, job.rollout_time, _work(job, group)


def stable_version(job: Job, state: Snapshot, name: str) -> Job | None:
    """The newest version that is marked stable, since other content last left the group stopped or empty."""
    newer = job
    for version in state.job_versions(job.namespace, job.id):
        group = version.group(name)
        own = name if name in newer.rejected_groups else ""
        if version.stop or group is None or (not group.count and content(version, own) != content(newer, own)):
            return None
        newer = version
        if version.stable and name not in version.rejected_groups:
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
    job = state.job_of(alloc) if is_lost else None
    if job and (group := job.group(alloc.task_group)) and group.disconnect and group.disconnect.stop_on_client_after:
        return  # the node stops the tasks, so only a check of the processes can find a second copy
    if (is_lost or is_replaced) and allows_no_second_copy(alloc, state):
        raise Violation("guarantee 4", f"{_name(alloc)} may still run, and has lost its slot")


def _check_successor(alloc: Allocation, job: Job, state: Snapshot, *, is_concurrent: bool) -> None:
    group = job.group(alloc.task_group)
    is_leaving = alloc.client_status in (LOST, UNKNOWN) or alloc.desired_transition.migrate
    if group is None or is_leaving or alloc.job_version == job.version or (alloc.is_canary and job.type == SERVICE):
        return
    if any(other.desired_status == RUN for other in _others_in_slot(alloc, job, state)):
        return
    if any(other.previous_allocation == alloc.id for other in state.allocs_by_job(job.namespace, job.id)):
        return  # the successor has moved to a slot below the count
    old = state.job_of(alloc)
    if job.type == SYSTEM and old and (old.constraints, old.datacenters) != (job.constraints, job.datacenters):
        return  # the version may have removed the slot
    count = group.count
    if is_concurrent:  # the plan may be that of an earlier version
        for version in state.job_versions(job.namespace, job.id):
            earlier = None if version.stop else version.group(group.name)
            if version.version >= alloc.job_version:
                count = min(count, earlier.count if earlier else 0)
        if alloc.index >= count:
            return  # the count has removed the slot, and another slot may have been emptied since the plan was made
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


def _wholly_healthy(deployment: Deployment) -> set[str]:
    return {
        name
        for name, group in deployment.task_groups.items()
        if group.healthy_allocs >= group.desired_total > 0 == group.unhealthy_allocs
        and (group.promoted or not group.desired_canaries)
    }


def _is_healthy(alloc: Allocation) -> bool:
    return alloc.deployment_status is not None and alloc.deployment_status.healthy is True


def _work(job: Job, name: str = "") -> object:
    return job.meta, [group.changed(count=0) for group in job.task_groups if name in ("", group.name)]


def _name(alloc: Allocation) -> str:
    return f"{alloc.name} v{alloc.job_version} on {alloc.node_name}"
