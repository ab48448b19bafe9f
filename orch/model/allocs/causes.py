"""How a task or an allocation has ended, in the user's words."""

from __future__ import annotations

from typing import Final

from orch.model.allocs.alloc import Allocation, TaskEvent, TaskState
from orch.model.allocs.termination import EVENT_REASONS, Reason, Termination
from orch.task.exception_report import EXIT_CODE, NOT_FOUND

TIME_LIMIT: Final = "reached its time limit"


def describe_event(alloc: Allocation, task: str, event: TaskEvent, *, with_exception: bool = False) -> str:
    """An event of the task, in the user's words. Nomad's text of an exit has only numbers."""
    if EVENT_REASONS.get(event.type) is Reason.TIME_LIMIT:
        return TIME_LIMIT
    if event.type != "Terminated":
        return event.display_message
    if event.details.get("oom_killed") == "true":
        return f"ran out of memory{_memory_limit(alloc, task)}"
    state = alloc.task_states[task]
    if with_exception and state.exception and event.exit_code in (EXIT_CODE, NOT_FOUND) and event == _last_exit(state):
        return state.exception
    if event.signal:
        return f"was killed by signal {event.signal}"
    if event.message:
        return f"exited with code {event.exit_code}: {event.message}" if event.exit_code else event.message
    return f"exited with code {event.exit_code}"


def _last_exit(task: TaskState) -> TaskEvent | None:
    """The first exit after the last start. That exit gives the reason, whatever a stop reports later."""
    found = None
    for event in reversed(task.events):
        if event.type == "Terminated":
            found = event
        elif found is not None and event.type in ("Started", "Restarting"):
            break
    return found


def _memory_limit(alloc: Allocation, task: str) -> str:
    given = alloc.allocated_resources.tasks.get(task) if alloc.allocated_resources else None
    if given is None or given.memory.memory_max_mb < 0:  # the task may use all that its node has
        return ""
    return f" at its limit of {max(given.memory.memory_mb, given.memory.memory_max_mb):,} MiB"


def describe_end(alloc: Allocation, how: Termination, *, with_exception: bool = False) -> str:
    """Why the allocation has terminated, in the user's words. An exception is only for a reader of the logs."""
    if how.reason is Reason.TIME_LIMIT:
        return TIME_LIMIT
    is_exit = how.reason in (Reason.EXIT_CODE, Reason.SIGNAL, Reason.OOM) and how.task in alloc.task_states
    event = _last_exit(alloc.task_states[how.task]) if is_exit else None
    return how.message if event is None else describe_event(alloc, how.task, event, with_exception=with_exception)
