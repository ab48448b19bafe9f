"""`fail_on_exit_codes`, `requeue_on_exit_codes`, and the other requeues: at the time limit, and for a host's fault.

The node matches a task's exit code, and gives the rule as the reason not to restart the task. The servers read that
reason from the task's events, so a task that was killed never matches, whatever its exit code. A node gives
the reason `REQUEUE` for the other requeues too, because the servers act on that reason.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from orch.model.allocs.alloc import Allocation, TaskState
from orch.model.jobs.job import JobOptions
from orch.model.util.backoff import delay_after
from orch.model.values import MINUTE, SECOND

FAIL: Final = "The exit code is in fail_on_exit_codes"
REQUEUE: Final = "The exit code is in requeue_on_exit_codes"
UNPUBLISHED: Final = "An error of publishing is not retried"
"""Shown to users. The event has the reason `FAIL`, on which the servers act."""
REBOOTED: Final = "Host Rebooted"
HOST_FAULT: Final = "Host Fault"
OUT_OF_TIME: Final = "Requeued"
"""The types of the task events that give the reason `REQUEUE` without an exit code."""

MAX_REQUEUES: Final = 100
"""After this many, a further exit with such a code is an ordinary failure."""
MAX_BACKOFF: Final = 5 * MINUTE


def rule_for(options: JobOptions | None, exit_code: int) -> str:
    """`FAIL`, `REQUEUE`, or empty if no rule names the code."""
    if options is None:
        return ""
    return (
        FAIL
        if exit_code in options.fail_on_exit_codes
        else REQUEUE
        if exit_code in options.requeue_on_exit_codes
        else ""
    )


def rule_of(allocs: Iterable[Allocation]) -> str:
    """The rule that applies to an allocation, or to the members of a gang. `FAIL` wins over `REQUEUE`."""
    found = ""
    for alloc in allocs:
        failed = (state for state in alloc.task_states.values() if state.failed)
        reasons = {event.restart_reason for state in failed for event in state.events}
        if FAIL in reasons:
            return FAIL
        if REQUEUE in reasons and alloc.requeues < MAX_REQUEUES:
            found = REQUEUE
    return found


def ended_by_reboot(states: Iterable[TaskState]) -> bool:
    """Whether these tasks of one allocation ended because their host had rebooted."""
    return any(event.type == REBOOTED for state in states for event in state.events)


def was_interrupted(alloc: Allocation) -> bool:
    """Whether the allocation has failed only in order to be requeued, through no fault of its tasks."""
    events = (event for state in alloc.task_states.values() if state.failed for event in state.events)
    return any(event.type in (REBOOTED, OUT_OF_TIME) for event in events)


def failed_by_host(alloc: Allocation) -> bool:
    """Whether the allocation has failed because of its node's disk."""
    events = (event for state in alloc.task_states.values() if state.failed for event in state.events)
    return any(event.type == HOST_FAULT for event in events)


def requeue_time(alloc: Allocation, failed_at: int) -> int:
    """When a requeued allocation runs again. The delay doubles with each requeue, unless the run was long."""
    has_run_long = failed_at - alloc.create_time > MAX_BACKOFF
    return failed_at + (SECOND if has_run_long else delay_after(alloc.requeues, SECOND, MAX_BACKOFF))
