"""The deployment watcher: advances, promotes, unblocks or fails deployments by the health of their allocations.

Every decision follows from the state (`rollout.py`); the watcher only keeps the time of each deployment's next check. A
change of a deployment or its allocations triggers a check at once. Failures and promotions are written immediately. The
evaluation for the next step of a rolling update waits for the outstanding health reports, for at most `PUSH_DELAY`.

A command that is not in the state after `RETRY_DELAY` was lost, and is decided again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, final

from orch.core.state.apply.multiregion import is_in_rollout, part_of
from orch.core.state.snapshot import Snapshot
from orch.core.watchers import overdue, rollout
from orch.model.allocs.alloc import FAILED, RUN, Allocation, DesiredTransition
from orch.model.command import (
    AllocUpdateDesiredTransition,
    DeploymentPromote,
    DeploymentStatusUpdateRequest,
    EvalUpdate,
    Event,
)
from orch.model.command_base import Command
from orch.model.jobs.job import SYSTEM
from orch.model.scheduling.deployment import (
    BLOCKED,
    FAILED_CAPACITY,
    MISSED_DEADLINE,
    SUCCESSFUL,
    Deployment,
    DeploymentStatusUpdate,
)
from orch.model.scheduling.evaluation import CANCELED
from orch.model.util.timer_heap import TimerHeap
from orch.model.values import MILLISECOND, SECOND
from orch.reconcile.system_rollout import next_batch_time

PUSH_DELAY: Final = 1250 * MILLISECOND
"""The longest time that a deployment's health reports are batched before its job is re-evaluated (R-765)."""
PUSH_STEP: Final = 50 * MILLISECOND
PUSHES_AT_ONCE: Final = 256
RETRY_DELAY: Final = 10 * SECOND
MAX_ALLOCS: Final = 10_000
"""Allocations checked in one tick, which takes a few milliseconds. A new leader checks every deployment."""

FAILED_ALLOCS: Final = "Failed due to unhealthy allocations"


@final
class DeploymentWatcher:
    """Keeps the times at which active deployments must be checked."""

    def __init__(self, *, ids: Callable[[], str]) -> None:
        self._ids = ids
        self._next_check: TimerHeap[str] = TimerHeap()
        self._pushes: dict[str, int] = {}

    def restore(self, snapshot: Snapshot, *, now: int) -> None:
        """Schedule a check of every active or successful deployment."""
        self._next_check, self._pushes = TimerHeap(), {}
        for found in snapshot.deployments():
            if found.is_undecided or found.status == SUCCESSFUL:
                self._next_check.put(found.id, now)

    def observe(self, events: Iterable[Event], *, now: int) -> None:
        """Schedule a check of each deployment that changed, or whose allocations changed."""
        changed: dict[str, None] = {}
        for event in events:
            if event.topic == "Deployment":
                changed[event.key] = None
            elif event.topic == "Allocation":
                alloc: Allocation = event.payload
                if (
                    alloc.deployment_id
                    and alloc.deployment_id not in changed
                    and not _is_equivalent(event.previous, alloc)
                ):
                    changed[alloc.deployment_id] = None
        for deployment_id in changed:
            self._next_check.put(deployment_id, now)

    def next_wake(self) -> int | None:
        """When the next check is due."""
        return self._next_check.next_time()

    def tick(self, snapshot: Snapshot, *, now: int) -> tuple[Command, ...]:
        """Check the deployments that are due, up to `MAX_ALLOCS` allocations; returns the commands to write."""
        due: list[str] = []
        allocs = 0
        while allocs < MAX_ALLOCS and (deployment_id := self._next_check.take(now)) is not None:
            due.append(deployment_id)
            allocs += len(snapshot.allocs_by_deployment(deployment_id))
        return _joined([command for deployment_id in due for command in self._check(snapshot, deployment_id, now)])

    def _check(self, snapshot: Snapshot, deployment_id: str, now: int) -> Iterator[Command]:
        deployment = snapshot.deployment(deployment_id)
        if deployment is None or not deployment.is_undecided:
            self._pushes.pop(deployment_id, None)
            if deployment is not None and deployment.status == SUCCESSFUL:
                yield from self._catch_up(snapshot, deployment, now)
            return
        allocs = snapshot.allocs_by_deployment(deployment_id)
        if deployment.lacks_capacity:  # no deadline runs, but failed allocations are still replaced
            yield from self._push(snapshot, deployment, allocs, now)
            self._plan_next_check(deployment, ())
            return
        behind = _after_stagger(snapshot, deployment, allocs, rollout.deadlines(deployment, allocs))
        if deployment.is_multiregion and _waits_for_capacity(snapshot, deployment, allocs, behind, now):
            behind = {}  # a failure would end the rollout, and might revert the healthy regions
        command = self._end(snapshot, deployment, allocs, behind, now)
        if command is None and deployment.status == BLOCKED and not _is_held(snapshot, deployment):
            command = succeed(deployment, now)
        if command is None and rollout.may_promote(deployment, allocs):
            evaluation = rollout.push(snapshot, deployment, now=now, ids=self._ids)
            command = DeploymentPromote(deployment_id=deployment_id, all=True, eval=evaluation, promoted_at=now)
        if command is not None:
            self._next_check.put(deployment_id, now + RETRY_DELAY)
            yield command
            return
        yield from self._push(snapshot, deployment, allocs, now)
        note_time = None if behind else overdue.note_time(deployment)
        if command := overdue.note(snapshot, deployment, is_overdue=note_time is not None and note_time <= now):
            yield command
        self._plan_next_check(deployment, behind.values() if note_time is None else [max(note_time, now + RETRY_DELAY)])

    def _catch_up(self, snapshot: Snapshot, deployment: Deployment, now: int) -> Iterator[Command]:
        """Re-evaluate the job if an allocation failed after it had been healthy.

        The allocation was not replaced while its deployment was active (R-215), and its evaluation is complete.
        """
        allocs = snapshot.allocs_by_deployment(deployment.id)
        if not any(
            one.client_status == FAILED and one.desired_status == RUN and not one.next_allocation for one in allocs
        ):
            return
        evaluations = snapshot.evals_by_job(deployment.namespace, deployment.job_id)
        if any(one.create_index > deployment.modify_index and one.status != CANCELED for one in evaluations):
            return
        self._next_check.put(deployment.id, now + RETRY_DELAY)
        yield EvalUpdate(evals=(rollout.push(snapshot, deployment, now=now, ids=self._ids),))

    def _plan_next_check(self, deployment: Deployment, deadlines: Iterable[int]) -> None:
        times = list(deadlines)
        if deployment.id in self._pushes:
            times.append(self._pushes[deployment.id])
        if times:
            self._next_check.put(deployment.id, min(times))

    def _end(
        self,
        snapshot: Snapshot,
        deployment: Deployment,
        allocs: tuple[Allocation, ...],
        behind: Mapping[str, int],
        now: int,
    ) -> Command | None:
        """Fail the deployment for an unhealthy allocation without retries (R-766), or at its deadline (R-768)."""
        job = rollout.job_of(snapshot, deployment)
        groups = deployment.task_groups
        hopeless = {
            alloc.task_group
            for alloc in allocs
            if alloc.task_group in groups and rollout.ends_deployment(alloc, groups[alloc.task_group], job, now=now)
        }
        if hopeless:
            revert = any(groups[name].auto_revert for name in hopeless)
            return rollout.fail(snapshot, deployment, FAILED_ALLOCS, revert=revert, now=now, ids=self._ids)
        if all(deadline > now for deadline in behind.values()):
            return None
        if _waits_for_capacity(snapshot, deployment, allocs, behind, now):
            return rollout.fail(
                snapshot, deployment, FAILED_CAPACITY, revert=False, now=now, ids=self._ids, lacks_capacity=True
            )
        revert = _reverts(snapshot, deployment, behind)
        return rollout.fail(snapshot, deployment, MISSED_DEADLINE, revert=revert, now=now, ids=self._ids)

    def _push(
        self, snapshot: Snapshot, deployment: Deployment, allocs: tuple[Allocation, ...], now: int
    ) -> Iterator[Command]:
        """Re-evaluate the job when the update has a next step, or a failed allocation to replace."""
        replaceable = {
            alloc.id: DesiredTransition(reschedule=True)
            for alloc in allocs
            if (rollout.is_unhealthy(alloc) or _awaits_replacement(alloc)) and not alloc.desired_transition.reschedule
        }
        if not replaceable and not _has_new_health(snapshot, deployment, allocs):
            self._pushes.pop(deployment.id, None)
            return
        due = self._pushes.setdefault(deployment.id, _in_step(now + PUSH_DELAY))
        # Failures always wait, so that a release that crashes at once is not replaced in a tight loop.
        expects_more = bool(replaceable) or any(map(rollout.lacks_health, allocs))
        if expects_more and now < due:
            return
        del self._pushes[deployment.id]
        evaluation = rollout.push(snapshot, deployment, now=now, ids=self._ids)
        yield AllocUpdateDesiredTransition(allocs=replaceable, evals=(evaluation,))


def succeed(deployment: Deployment, now: int) -> DeploymentStatusUpdateRequest:
    """The command that marks a blocked deployment successful."""
    update = DeploymentStatusUpdate(
        deployment_id=deployment.id,
        status=SUCCESSFUL,
        status_description="Deployment completed successfully",
        updated_at=now,
    )
    return DeploymentStatusUpdateRequest(deployment_update=update)


def _after_stagger(
    snapshot: Snapshot, deployment: Deployment, allocs: Sequence[Allocation], behind: Mapping[str, int]
) -> Mapping[str, int]:
    """The deadlines, counted for a system job from the time at which its next batch may start."""
    job = rollout.job_of(snapshot, deployment)
    if job is None or job.type != SYSTEM:
        return behind
    postponed = dict(behind)
    for group in job.task_groups:
        state = deployment.task_groups.get(group.name)
        if group.name in behind and state is not None and not state.unhealthy_allocs:
            due = next_batch_time(group, deployment, allocs)
            postponed[group.name] = max(behind[group.name], due + state.progress_deadline)
    return postponed


def _reverts(snapshot: Snapshot, deployment: Deployment, names: Iterable[str]) -> bool:
    """Whether any of these groups has `auto_revert`."""
    job = rollout.job_of(snapshot, deployment)
    groups = () if job is None else map(job.group, names)
    return any(group is not None and group.update is not None and group.update.auto_revert for group in groups)


def _waits_for_capacity(
    snapshot: Snapshot, deployment: Deployment, allocs: Sequence[Allocation], behind: Mapping[str, int], now: int
) -> bool:
    """Whether a deadline has passed only for lack of capacity. A release without a healthy slot may still revert."""
    late = [name for name, deadline in behind.items() if deadline <= now]
    if not late or not overdue.lacks_only_capacity(snapshot, deployment, allocs, late):
        return False
    has_slots = any(rollout.is_healthy(alloc) and not alloc.is_canary for alloc in allocs)
    return has_slots or not _reverts(snapshot, deployment, behind)


def _is_held(snapshot: Snapshot, deployment: Deployment) -> bool:
    """Whether a multi-region rollout will unblock the deployment. No rollout follows a revert or a proven release."""
    key = deployment.namespace, deployment.job_id
    part = part_of(snapshot, *key)
    if part is None or not part.is_held:
        return False
    if (deployment.job_create_index, deployment.job_version) < (part.job_create_index, part.job_version):
        return True  # a newer rollout has started, and the scheduler has yet to cancel the deployment
    since = range(part.job_version, deployment.job_version)
    if any(job.stable and job.version in since for job in snapshot.job_versions(*key)):
        return False
    return is_in_rollout(snapshot, part, deployment.job_create_index, deployment.job_version)


def _awaits_replacement(alloc: Allocation) -> bool:
    """A deployment may be paused, blocked or unpromoted for any time, so no failure can wait for its end."""
    return alloc.client_status == FAILED and alloc.desired_status == RUN and not alloc.next_allocation


def _in_step(time: int) -> int:
    """The time rounded up to `PUSH_STEP`, so that evaluations that are due together share one write."""
    return -(-time // PUSH_STEP) * PUSH_STEP


def _joined(commands: Sequence[Command]) -> tuple[Command, ...]:
    """The commands with their evaluations batched, so that a thousand small jobs need few writes."""
    pushes = [command for command in commands if isinstance(command, AllocUpdateDesiredTransition)]
    others = [command for command in commands if not isinstance(command, AllocUpdateDesiredTransition)]
    for start in range(0, len(pushes), PUSHES_AT_ONCE):
        some = pushes[start : start + PUSHES_AT_ONCE]
        transitions = {alloc_id: change for push in some for alloc_id, change in push.allocs.items()}
        others.append(
            AllocUpdateDesiredTransition(allocs=transitions, evals=tuple(one for push in some for one in push.evals))
        )
    return tuple(others)


def _is_equivalent(before: Allocation | None, after: Allocation) -> bool:
    """Whether a change of an allocation is irrelevant to its deployment, as most status updates are."""
    return (
        before is not None
        and before.deployment_status is after.deployment_status
        and before.alloc_modify_index == after.alloc_modify_index
        and before.is_terminal == after.is_terminal
    )


def _has_new_health(snapshot: Snapshot, deployment: Deployment, allocs: tuple[Allocation, ...]) -> bool:
    """Whether an allocation became healthy after the latest state that any evaluation of the job has seen."""
    seen = max(
        (
            evaluation.snapshot_index or evaluation.create_index
            for evaluation in snapshot.evals_by_job(deployment.namespace, deployment.job_id)
            if evaluation.status != CANCELED
        ),
        default=0,
    )
    return any(
        rollout.is_healthy(alloc)
        and alloc.deployment_status is not None
        and alloc.deployment_status.modify_index > seen
        for alloc in allocs
    )
