"""An allocation's health. The client status alone calls a crash loop `running` and a timeout `complete`."""

from __future__ import annotations

from itertools import chain, pairwise
from typing import Final

from orch.core.lifecycle.events import store_problem
from orch.model.allocs.alloc import (
    COMPLETE,
    FAILED,
    LOST,
    PENDING,
    TASK_RUNNING,
    UNKNOWN,
    Allocation,
    TaskEvent,
    TaskState,
)
from orch.model.allocs.causes import describe_end, describe_event
from orch.model.allocs.termination import Reason, reason_of, termination_of
from orch.model.values import MINUTE

CRASH_LOOP: Final = "crash loop"
UNHEALTHY: Final = "unhealthy"
FAILING_CHECK: Final = "failing check"
FAILING_STORE: Final = "failing store"
BROKEN: Final = (CRASH_LOOP, FAILING_CHECK, FAILING_STORE, FAILED, LOST, UNHEALTHY)
RECENT: Final = 10 * MINUTE
"""A running task counts as a crash loop for this long after its last crash."""
STATUSES: Final = {
    Reason.SUCCESS: COMPLETE,
    Reason.LOST: LOST,
    Reason.PREEMPTED: "preempted",
    Reason.DRAINED: "drained",
    **dict.fromkeys((Reason.STOPPED, Reason.SUPERSEDED, Reason.GANG, Reason.DISPLACED, Reason.INTERRUPTED), "stopped"),
}
"""What lists call a terminal allocation; `failed` for every other reason."""


def health(alloc: Allocation, now: int) -> str:
    """The client status, or a more exact status where the client status would mislead."""
    status = alloc.client_status
    if (reason := reason_of(alloc)) is not None:
        return STATUSES.get(reason, FAILED) if alloc.is_client_terminal else "stopping"
    if status == UNKNOWN:
        return status
    for task in alloc.task_states.values():
        if task.restarts > 1 and _is_looping(task, now):
            return CRASH_LOOP
        if store_problem(task):
            return FAILING_STORE
    if alloc.failing_checks:
        return FAILING_CHECK
    deployment = alloc.deployment_status
    return UNHEALTHY if deployment is not None and deployment.healthy is False else status


def _crashes(task: TaskState) -> list[TaskEvent]:
    """The events that made the restart policy restart the task. A restart that a user requested has no reason."""
    return [cause for cause, event in pairwise(task.events) if event.type == "Restarting" and event.restart_reason]


def _is_looping(task: TaskState, now: int) -> bool:
    crashes = _crashes(task)
    if len(crashes) < 2 or task.finished_at > task.last_restart:
        return False
    return task.state != TASK_RUNNING or crashes[-1].time > now - RECENT


def crash_loop(alloc: Allocation, now: int) -> str:
    """Describe a task that its restart policy has restarted repeatedly and recently; empty if there is none."""
    for name, task in alloc.task_states.items():
        if len(crashes := _crashes(task)) > 1 and crashes[-1].time > now - RECENT:
            return (
                f"crash loop: task {name} restarted {task.restarts} times; {describe_event(alloc, name, crashes[-1])}"
            )
    return ""


def cause(alloc: Allocation, now: int, *, with_exception: bool = False) -> tuple[str, str]:
    """The task that explains the allocation's health, and the explanation. The task is empty if none does."""
    if (termination := termination_of(alloc)) is not None:
        return termination.task, describe_end(alloc, termination, with_exception=with_exception)
    if alloc.client_status == UNKNOWN:
        return "", "its node is disconnected"
    for name, task in alloc.task_states.items():
        if _is_looping(task, now):
            crash = describe_event(alloc, name, _crashes(task)[-1], with_exception=with_exception)
            return name, f"restarted {task.restarts} times; {crash}"
        if problem := store_problem(task):
            return name, problem
    for check in alloc.failing_checks:
        failure = f'check "{check.check}" of service "{check.service}" fails: {check.output}'
        return check.task, _not_started(alloc) + failure
    latest = [(task.events[-1].time, name) for name, task in alloc.task_states.items() if task.events]
    if not latest:
        return "", alloc.client_description
    name = max(latest)[1]
    return name, describe_event(alloc, name, alloc.task_states[name].events[-1], with_exception=with_exception)


def _not_started(alloc: Allocation) -> str:
    """The start of a sentence on the task that holds up the allocation; empty if there is no such task."""
    waiting = [
        (task.events[-1].time, name, task.events[-1].display_message)
        for name, task in alloc.task_states.items()
        if not task.started_at
        and task.events
        and (alloc.client_status == PENDING or task.events[-1].type == "Template")
    ]
    return 'task "{1}" has not started ({2}), so '.format(*max(waiting)) if waiting else ""


def failure_of(alloc: Allocation) -> str:
    """Why an allocation whose tasks have ended did not finish its work; empty if it did, or still runs."""
    how = termination_of(alloc) if alloc.is_client_terminal else None
    if how is None or how.reason is Reason.SUCCESS:
        return ""
    if how.reason is Reason.TIME_LIMIT:
        return "it was stopped at its time limit"
    if how.task:
        return f"task {how.task!r}: {describe_end(alloc, how)}"
    status = "was stopped" if alloc.client_status == COMPLETE else f"is {alloc.client_status}"
    return f"it {status}: {how.message}"


def failing_task(alloc: Allocation) -> str:
    """The task that failed, else a task that was restarted or could not be set up; empty if there is none."""
    states = alloc.task_states.items()
    failed = (name for name, state in states if state.failed)
    restarted = (name for name, state in states if state.restarts)
    # A failed set-up of the whole allocation marks no task as failed, and leaves only this event.
    not_set_up = (name for name, state in states if any(event.type == "Setup Failure" for event in state.events))
    return next(chain(failed, restarted, not_set_up), "")


def last_error(alloc: Allocation, *, with_exception: bool = False) -> str:
    """The event that says why the failing task exited or did not start, or else a failing check."""
    task = failing_task(alloc)
    if not task:
        checks = alloc.failing_checks
        return f"check {checks[0].check!r} of service {checks[0].service!r} fails: {checks[0].output}" if checks else ""
    has_started_since = False
    for event in reversed(alloc.task_states[task].events):
        has_started_since |= event.type == "Started"
        is_start_failure = "Fail" in event.type and not has_started_since
        if event.type == "Terminated" or is_start_failure or (event.fails_task and event.type != "Not Restarting"):
            return f"task {task!r}: {describe_event(alloc, task, event, with_exception=with_exception)}"
    return ""
