"""Whether a job has reached the goal of a wait, may still reach it, or never will."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from operator import attrgetter
from typing import final

from orch.core.job_state.allocs import failing_task, failure_of
from orch.core.job_state.condition import Condition
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.outcome import COMPLETE, standing_allocs
from orch.model.allocs import alloc as statuses
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import BATCH, DEAD, SERVICE, SYSBATCH, SYSTEM
from orch.model.jobs.state import Goal, Reach, State
from orch.model.record import Record
from orch.model.runs.holding import has_failed_into_hold
from orch.model.runs.kinds import has_calls, has_items
from orch.model.scheduling import deployment as deployments
from orch.model.scheduling import evaluation as evaluations
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Evaluation


class GoalState(Record):
    """`why` explains an impossible goal. `is_replaced`: a later version has replaced the submitted version."""

    reach: Reach
    why: str = ""
    is_replaced: bool = False


@final
class Goals:
    """Judges the present version of a job."""

    def __init__(self, view: Snapshot, condition: Condition) -> None:
        self._view = view
        self._condition = condition
        self._job = job = condition.job
        self._evals = view.evals_by_job(job.namespace, job.id)
        self.allocs = view.allocs_by_job(job.namespace, job.id, any_create_index=False)
        self._counts = {group.name: group.count for group in job.task_groups if group.name not in job.rejected_groups}
        """Without the groups that this version does not update, because their content has failed."""

    def state_of(self, goal: Goal) -> GoalState:
        if self._has_reached(goal):
            return GoalState(reach=Reach.REACHED)
        why = self._dead_end
        return GoalState(reach=Reach.IMPOSSIBLE if why else Reach.PENDING, why=why)

    @cached_property
    def slots(self) -> list[Allocation]:
        """The allocation that stands for each slot that this version wants."""
        return [alloc for alloc in standing_allocs(self._view, self._job) if self._is_wanted(alloc)]

    def _is_wanted(self, alloc: Allocation) -> bool:
        """Not scaled away, nor a system allocation whose node has left."""
        if self._job.type == SYSTEM:
            return not alloc.is_server_terminal
        if self._job.type == SERVICE and _holds_slot(alloc):  # scaling down can leave gaps in the indexes
            return True
        return alloc.index < self._counts.get(alloc.task_group, 0)

    @cached_property
    def _is_scheduling(self) -> bool:
        """Whether a scheduler has yet to place something, now or later."""
        return any(one.status in (evaluations.PENDING, evaluations.BLOCKED) for one in self._evals)

    @property
    def _may_place(self) -> bool:
        """Whether more allocations may come. A job that is held, or waits for an exit, has no open evaluation."""
        options = self._job.orch
        may_wait = options is not None and bool(options.gang or options.after or options.max_parallel)
        return self._is_scheduling or (may_wait and self._job.status != DEAD)

    @property
    def is_finished(self) -> bool:
        """Whether no program of the job runs, and nothing more will be placed."""
        if self._condition.is_held_failure:
            return True
        is_wanted = self._job.status != DEAD and not self._job.stop
        return not is_wanted and all(alloc.is_client_terminal for alloc in self.allocs)

    @cached_property
    def unplaced(self) -> Evaluation | None:
        """The evaluation that explains why allocations are missing."""
        is_missing = len(self.slots) < sum(self._counts.values()) or self._is_scheduling
        is_held = bool(self._job.status_description) and not self._is_scheduling
        if is_held or not is_missing:
            return None
        return max((one for one in self._evals if one.failed_tg_allocs), key=attrgetter("modify_index"), default=None)

    @property
    def is_waiting(self) -> bool:
        """Whether work waits to be placed. One worker of a map or an array is enough to do all the work."""
        if has_failed_into_hold(self._job) or self._condition.is_ending:
            return False
        if self._job.is_gang:
            # Only when the members of a broken gang have exited is it known whether the gang restarts.
            if any(alloc.is_server_terminal and not alloc.is_client_terminal for alloc in self.slots):
                return False
        elif has_calls(self._job) and any(_is_live(alloc) or _has_succeeded(alloc) for alloc in self.slots):
            return False
        return bool(self.unplaced or self._job.status_description)

    @cached_property
    def _own_deployment(self) -> Deployment | None:
        deployment = self._condition.deployment
        is_own = deployment is not None and deployment.job_version == self._job.version
        return deployment if is_own and any(self._counts.values()) else None  # at a count of 0, a deployment only waits

    def _has_reached(self, goal: Goal) -> bool:
        job, outcome = self._job, self._condition.outcome
        if goal is Goal.RUNNING and self._condition.is_held_failure:  # for a client that is about to enter
            return True
        if outcome is not None and (goal is Goal.COMPLETE or not job.stop):
            return outcome.status == COMPLETE
        if job.stop or job.is_template or (goal is Goal.COMPLETE and job.type in (BATCH, SYSBATCH)):
            return False
        if goal is Goal.HEALTHY and self._own_deployment is not None:
            return self._own_deployment.status == deployments.SUCCESSFUL
        if goal is Goal.HEALTHY and self._condition.state is State.FAILED:  # an endpoint that sleeps after a failure
            return False
        if job.is_gang and any(alloc.is_server_terminal for alloc in self.slots):
            return False
        wanted = sum(self._counts.values())
        if has_items(job):  # the count is only an upper limit
            wanted = min(wanted, 1)
        if len(self.slots) < wanted:
            return False
        may_run = goal is not Goal.COMPLETE
        return all(
            _has_succeeded(alloc) or (may_run and alloc.client_status == statuses.RUNNING) for alloc in self.slots
        )

    @cached_property
    def _dead_end(self) -> str:
        """Why no further goal can be reached; empty while one can."""
        job, outcome = self._job, self._condition.outcome
        if job.stop and self._condition.state is not State.FAILED:
            return "it was stopped"
        if job.is_template:
            return "a periodic or parameterized job runs nothing itself; wait for a job that it launches"
        if job.status_description and job.status == DEAD:
            return job.status_description
        if has_items(job) and self._condition.state is State.STOPPED:
            return "it was scaled to 0 workers"
        if has_items(job) and outcome is not None and not outcome.failures:  # the items have decided
            return outcome.message
        if job.is_gang and outcome is None and job.status != DEAD:
            return ""
        if why := self._failed_gang() or self._ended_deployment() or self._lost_slot():
            return why
        if outcome is not None:
            return outcome.message
        if job.status == DEAD:
            return "it has finished, and not all of its allocations are on record"
        return ""

    def _failed_gang(self) -> str:
        culprit = culprit_of(self.slots, ()) if self._job.is_gang else None
        if culprit is None or not (reason := failure_of(culprit)):
            return ""
        return f"the gang will not be restarted after {culprit.name}: {reason}"

    def _ended_deployment(self) -> str:
        deployment = self._own_deployment
        if self._job.endpoint is not None and self._condition.state is State.FAILED:
            deployment = self._condition.deployment  # that of the version before the endpoint went to sleep
        if deployment is None or deployment.status not in (deployments.FAILED, deployments.CANCELLED):
            return ""
        return f"its deployment finished: {deployment.status_description}"

    def _lost_slot(self) -> str:
        """Names a slot whose allocation has failed, and that nothing will fill."""
        job, deployment = self._job, self._own_deployment
        is_rolling = deployment is not None and deployment.status != deployments.SUCCESSFUL
        may_replace = any(
            one.status == evaluations.BLOCKED or (one.status == evaluations.PENDING and not one.wait_until)
            for one in self._evals
        )
        others_take_over = has_items(job) and job.status != DEAD
        if self._condition.outcome is None and (may_replace or is_rolling or others_take_over):
            return ""
        for alloc in self.slots:
            if (reason := failure_of(alloc)) and not (alloc.followup_eval_id and self._may_place):
                fate = "has failed" if job.type == SYSTEM else "will not be rescheduled"
                return f"{alloc.name} {fate}: {reason}"
        return ""


def culprit_of(slots: Sequence[Allocation], attempts: Sequence[Allocation]) -> Allocation | None:
    """The allocation that best explains a failure or a delay. `attempts` are all allocations of the slots' version."""
    failed = [alloc for alloc in slots if failure_of(alloc)]
    if failed:
        return min(failed, key=lambda alloc: (bool(alloc.followup_eval_id), alloc.is_server_terminal))
    troubled = max(filter(failing_task, attempts), key=attrgetter("create_index"), default=None)
    return troubled or next((alloc for alloc in slots if alloc.failing_checks), None)


def _holds_slot(alloc: Allocation) -> bool:
    has_left = alloc.is_server_terminal or alloc.client_status in (statuses.COMPLETE, statuses.LOST)
    return not has_left and not alloc.is_canary


def _is_live(alloc: Allocation) -> bool:
    return alloc.client_status in (statuses.PENDING, statuses.RUNNING)


def _has_succeeded(alloc: Allocation) -> bool:
    return alloc.client_status == statuses.COMPLETE and not failure_of(alloc)
