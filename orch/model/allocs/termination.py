"""Why an allocation terminated: the one enumeration of reasons, and the one function that chooses among them.

The state store records the reason in the log entry that makes the allocation terminal, and never changes it: a task
that is killed by a drain and then exits with an error was drained. The one exception is a member of a gang that turns
out to be lost (`core/state/workloads/gangs.py`). A node gives a reason through a task event of `EVENT_REASONS`, and a
server through `DesiredTransition.reason`. A held allocation has the reason for its hold, whatever ends that hold.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import Final, NamedTuple

from msgspec.structs import replace

from orch.model.allocs.alloc import COMPLETE, EVICT, FAILED, LOST, Allocation, TaskEvent, TaskState
from orch.model.record import Record


class Reason(StrEnum):
    """Why an allocation terminated. The values are stored, and are part of the API."""

    SUCCESS = "success"
    EXIT_CODE = "exit code"
    SIGNAL = "signal"
    OOM = "OOM"
    START_FAILURE = "start failure"
    FAILED_CHECK = "failed check"
    DEVICE_FAILURE = "device failure"
    TASK_FAILURE = "task failure"
    TIME_LIMIT = "time limit"
    IDLE_GPU = "idle GPU"
    STALLED = "stalled"
    DISK_PRESSURE = "disk pressure"
    PID_PRESSURE = "PID pressure"
    DRAINED = "drained"
    QUARANTINED = "quarantined"
    PREEMPTED = "preempted"
    DISPLACED = "displaced"
    LOST = "lost"
    INTERRUPTED = "interrupted"
    STOPPED = "stopped"
    SUPERSEDED = "superseded"
    GANG = "gang"
    # The reasons of a job that has no allocation to blame.
    DEPENDENCY = "dependency"
    UNPLACED = "unplaced"
    UNKNOWN = "unknown"


MESSAGES: Final[Mapping[Reason, str]] = {
    Reason.SUCCESS: "all tasks have completed",
    Reason.TIME_LIMIT: "exceeded max_run_duration",
    Reason.IDLE_GPU: "its GPUs were idle for too long",
    Reason.DRAINED: "its node was drained",
    Reason.DISPLACED: "Ray's own tasks or actors took the resources that it was placed on",
    Reason.LOST: "its node is down",
    Reason.INTERRUPTED: "its node stopped it, because the agent shut down or lost the servers",
    Reason.STOPPED: "it was stopped on request",
    Reason.SUPERSEDED: "the job no longer needs it after an update, a scale-down or a reconnect",
}
"""The message of a reason, unless a task event or the desired description says more."""

EVENT_REASONS: Final[Mapping[str, Reason]] = {
    "Max Run Duration": Reason.TIME_LIMIT,
    "Idle GPU": Reason.IDLE_GPU,
    "Stalled": Reason.STALLED,
    "Disk Pressure": Reason.DISK_PRESSURE,
    "PID Pressure": Reason.PID_PRESSURE,
    "Device Failure": Reason.DEVICE_FAILURE,
    "Setup Failure": Reason.START_FAILURE,
    "Failed Validation": Reason.START_FAILURE,
    "Driver Failure": Reason.START_FAILURE,
    "Failed Artifact Download": Reason.START_FAILURE,
}
"""The types of task events that decide the reason, if they come after the task's last restart."""

LIMITS: Final = (Reason.TIME_LIMIT, Reason.IDLE_GPU)
"""The reasons for which a node stops an allocation whose client status may then be `complete`."""
OUT_OF_TIME: Final = "allocation exceeded max_run_duration"
"""The client description of an allocation that its node stopped at the time limit. Stored, and so never reworded."""
TIMED_OUT: Final = 124
"""The exit code for an exceeded time limit, as with timeout(1)."""


class Termination(Record):
    """How an allocation terminated. `exit_code` is for a program that waited: 0 only for success."""

    reason: Reason
    message: str = ""
    task: str = ""
    exit_code: int = 0


class _Cause(NamedTuple):
    reason: Reason
    task: str
    event: TaskEvent


def reason_of(alloc: Allocation) -> Reason | None:
    """The recorded reason, or a derived reason if the state store has recorded none; None unless terminal."""
    if not alloc.is_terminal:
        return None
    return Reason(alloc.termination_reason) if alloc.termination_reason else _derive(alloc, Reason.STOPPED)


def with_reason(alloc: Allocation, before: Allocation, unexplained_stop: Reason = Reason.STOPPED) -> Allocation:
    """The new form of the stored allocation `before`, with its reason recorded.

    `unexplained_stop` is the reason of a stop by the servers that the allocation's own fields do not explain.
    """
    reason = (reason_of(before) or _derive(alloc, unexplained_stop)).value if alloc.is_terminal else ""
    return alloc if reason == alloc.termination_reason else replace(alloc, termination_reason=reason)


def termination_of(alloc: Allocation) -> Termination | None:
    """The reason with its message and exit code; None unless the allocation is terminal."""
    reason = reason_of(alloc)
    if reason is None:
        return None
    if reason is Reason.SUCCESS:
        return Termination(reason=reason, message=MESSAGES[reason])
    if reason is Reason.QUARANTINED:
        return Termination(reason=reason, message=quarantine_cause(alloc), exit_code=1)
    cause = None if reason is Reason.TIME_LIMIT else _cause(alloc)
    if cause is not None and cause.reason is reason:
        code = cause.event.exit_code if 0 < cause.event.exit_code < 256 else 1
        message = " ".join(cause.event.display_message.split())
        return Termination(reason=reason, message=message, task=cause.task, exit_code=code)
    described = alloc.desired_description if reason in (Reason.GANG, Reason.PREEMPTED) else alloc.client_description
    message = MESSAGES.get(reason) or described or reason.value
    return Termination(reason=reason, message=message, exit_code=TIMED_OUT if reason is Reason.TIME_LIMIT else 1)


def quarantine_cause(alloc: Allocation) -> str:
    """The fault for which the servers have asked the allocation to move; empty if there is none."""
    return alloc.desired_transition.cause or ""


def reason_for_hold(alloc: Allocation) -> Reason | None:
    """How the program of a held allocation has ended; None for an allocation that was never held."""
    if not alloc.held_since:
        return None
    cause = None if alloc.desired_transition.hold else _cause(alloc)
    return Reason.GANG if cause is None else cause.reason


def _derive(alloc: Allocation, unexplained_stop: Reason) -> Reason:
    if (held := reason_for_hold(alloc)) is not None:
        return held
    if alloc.client_status in (LOST, FAILED) and quarantine_cause(alloc):
        return Reason.QUARANTINED
    if alloc.client_status == LOST:
        return Reason.LOST
    if alloc.client_status == FAILED:
        cause = _cause(alloc)
        return Reason.TASK_FAILURE if cause is None else cause.reason
    if (cause := _cause(alloc)) is not None:
        return cause.reason
    if alloc.client_description == OUT_OF_TIME:
        return Reason.TIME_LIMIT
    states = alloc.task_states.values()
    if alloc.client_status == COMPLETE and not any(map(_was_cut_short, states)):
        has_exited = any(state.events and state.events[-1].type == "Terminated" for state in states)
        if has_exited or not alloc.is_server_terminal:
            return Reason.SUCCESS
    if alloc.desired_status == EVICT:
        return Reason.PREEMPTED
    if quarantine_cause(alloc):
        return Reason.QUARANTINED
    transition = alloc.desired_transition
    if transition.migrate and transition.reason:
        return Reason(transition.reason)
    if transition.migrate and transition.reschedule is None:  # a drain; `alloc stop` always sets `reschedule`
        return Reason.DISPLACED if transition.no_shutdown_delay else Reason.DRAINED
    if transition.migrate:
        return Reason.STOPPED
    return unexplained_stop if alloc.is_server_terminal else Reason.INTERRUPTED


def _was_cut_short(state: TaskState) -> bool:
    """Whether the task was killed, other than because the work of its allocation was done."""
    for event in state.events:
        if event.type in ("Leader Task Dead", "Main Tasks Dead"):
            return False
        if event.type in ("Killing", "Killed"):
            return True
    return False


def _cause(alloc: Allocation) -> _Cause | None:
    """The earliest event that failed a task or stopped the allocation at a limit."""
    found = (next(_causes(name, state), None) for name, state in alloc.task_states.items())
    return min(filter(None, found), key=lambda cause: cause.event.time, default=None)


def _causes(task: str, state: TaskState) -> Iterator[_Cause]:
    restarts = [number for number, event in enumerate(state.events) if event.type == "Restarting"]
    for event in state.events[restarts[-1] + 1 :] if restarts else state.events:
        reason = EVENT_REASONS.get(event.type) or _failure(event)
        if reason is not None and (state.failed or reason in LIMITS):
            yield _Cause(reason, task, event)
    if state.failed:
        yield _Cause(Reason.TASK_FAILURE, task, TaskEvent(time=state.finished_at, display_message="no cause on record"))


def _failure(event: TaskEvent) -> Reason | None:
    """What an event in the last run of a failed task means."""
    if event.type == "Terminated":
        if event.details.get("oom_killed") == "true":
            return Reason.OOM
        return Reason.SIGNAL if event.signal else Reason.EXIT_CODE
    if event.type == "Restart Signaled":  # any other request for a restart is followed by the restart
        return Reason.FAILED_CHECK
    return Reason.TASK_FAILURE if event.fails_task else None
