"""Task events: one function for each. Types and details are those of Nomad's API; the display messages are orch's."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from orch.core.lifecycle.restart import WITHIN_POLICY, ExitResult
from orch.model.allocs.alloc import NETWORK_FAILURE, TaskEvent, TaskState
from orch.model.allocs.exit_rules import FAIL, HOST_FAULT, OUT_OF_TIME, REBOOTED, REQUEUE, UNPUBLISHED
from orch.model.run_data.names import LOST_OUTPUT_KEY
from orch.model.spec.files.durations import format_duration

STORE_FAILURE: Final = "Store Failure"
STORE_RECOVERED: Final = "Store Recovered"
MAX_RUN_DURATION: Final = "Max Run Duration"
HELD: Final = "Held"
HOLD_ENDED: Final = "Hold Ended"
MAX_EVENTS: Final = 10
"""A task keeps only its latest events, and all that led to its hold."""

SIGNAL_WORDS: Final = {
    "SIGHUP": "hangup", "SIGINT": "interrupt", "SIGQUIT": "quit", "SIGILL": "illegal instruction",
    "SIGTRAP": "trace/breakpoint trap", "SIGABRT": "aborted", "SIGBUS": "bus error",
    "SIGFPE": "floating point exception", "SIGKILL": "killed", "SIGUSR1": "user defined signal 1",
    "SIGSEGV": "segmentation fault", "SIGUSR2": "user defined signal 2", "SIGPIPE": "broken pipe",
    "SIGALRM": "alarm clock", "SIGTERM": "terminated", "SIGCHLD": "child exited", "SIGCONT": "continued",
    "SIGSTOP": "stopped (signal)", "SIGTSTP": "stopped", "SIGWINCH": "window changed",
}  # fmt: skip
"""Names of signals as task events show them."""


def received() -> TaskEvent:
    """The node has received the task."""
    return TaskEvent(type="Received", display_message="The node received the task")


def _with_message(kind: str, message: str) -> TaskEvent:
    return TaskEvent(type=kind, message=message, display_message=message, details={"message": message})


def setup(message: str = "Building Task Directory") -> TaskEvent:
    """A step of the task's setup."""
    return _with_message("Task Setup", message)


def waiting_for_path(path: str) -> TaskEvent:
    """A host path that the task needs is on a mount that hangs."""
    return setup(f"Waiting for {path}: its file system does not respond")


def setup_failure(error: str) -> TaskEvent:
    """A hook failed to prepare the task or its allocation."""
    details = {"setup_error": error}
    return TaskEvent(type="Setup Failure", setup_error=error, display_message=error, details=details)


def failed_validation(error: str) -> TaskEvent:
    """The driver rejected the task's configuration."""
    details = {"validation_error": error}
    return TaskEvent(type="Failed Validation", validation_error=error, display_message=error, details=details)


def driver_failure(error: str) -> TaskEvent:
    """The driver could not start the task."""
    details = {"driver_error": error}
    return TaskEvent(type="Driver Failure", driver_error=error, display_message=error, details=details)


def driver_message(message: str) -> TaskEvent:
    """A driver's progress, such as an image pull."""
    details = {"driver_message": message}
    return TaskEvent(type="Driver", driver_message=message, display_message=message, details=details)


def lost_output(size: int) -> TaskEvent:
    """The task's logs lack this many bytes."""
    event = driver_message(f"{size} bytes of the task's output are lost: writing to the disk failed")
    return replace(event, details={**event.details, LOST_OUTPUT_KEY: str(size)})


def downloading_artifacts() -> TaskEvent:
    """The artifact download has started."""
    return TaskEvent(type="Downloading Artifacts", display_message="The node is fetching the task's artifacts")


def artifact_failure(error: str) -> TaskEvent:
    """An artifact download failed."""
    details = {"download_error": error}
    return TaskEvent(type="Failed Artifact Download", download_error=error, display_message=error, details=details)


def template_message(message: str) -> TaskEvent:
    """Reports what the task's templates are waiting for."""
    return TaskEvent(type="Template", display_message=message)


def hook_message(message: str) -> TaskEvent:
    """A message from a hook, such as the result of a `change_script`."""
    return TaskEvent(type="Task hook message", display_message=message)


def store_failure(message: str) -> TaskEvent:
    """The task's run data cannot be stored or fetched. The job is degraded until `store_recovered`."""
    return TaskEvent(type=STORE_FAILURE, display_message=message)


def store_recovered(message: str) -> TaskEvent:
    """The problem of `store_failure` is over."""
    return TaskEvent(type=STORE_RECOVERED, display_message=message)


def store_problem(task: TaskState) -> str:
    """Why the task's run data is not being stored or fetched; empty if there is no such problem."""
    for event in reversed(task.events):
        if event.type in (STORE_FAILURE, STORE_RECOVERED):
            return event.display_message if event.type == STORE_FAILURE else ""
    return ""


def over_share(reason: str) -> TaskEvent:
    """The task's allocation has lost, or was denied, a connection or a stream."""
    return TaskEvent(type="Over Share", display_message=reason)


def disk_pressure(text: str) -> TaskEvent:
    """The allocation must go before the node's disk is full, which fails the task."""
    return TaskEvent(type="Disk Pressure", fails_task=True, display_message=text, details={"fails_task": "true"})


def pid_pressure(text: str) -> TaskEvent:
    """The allocation must go before the node is out of process IDs, which fails the task."""
    return TaskEvent(type="PID Pressure", fails_task=True, display_message=text, details={"fails_task": "true"})


def started() -> TaskEvent:
    """The task has started."""
    return TaskEvent(type="Started", display_message="The node started the task")


def terminated(result: ExitResult) -> TaskEvent:
    """The task has exited."""
    details = {
        "exit_code": str(result.exit_code),
        "signal": str(result.signal),
        "oom_killed": "true" if result.oom_killed else "false",
    }
    parts = [f"Exit Code: {result.exit_code}"]
    if result.signal:
        parts.append(f"Signal: {result.signal}")
    message = result.error or ("OOM Killed" if result.oom_killed else "")
    if message:
        parts.append(f'Exit Message: "{message}"')
        details["exit_message"] = message
    return TaskEvent(
        type="Terminated",
        exit_code=result.exit_code,
        signal=result.signal,
        message=message,
        display_message=", ".join(parts),
        details=details,
    )


def restarting(reason: str, delay: int) -> TaskEvent:
    """The task restarts after `delay` ns."""
    when = f"The task is restarting in {format_duration(delay)}"
    return TaskEvent(
        type="Restarting",
        restart_reason=reason,
        start_delay=delay,
        display_message=f"{reason}. {when}" if reason and reason != WITHIN_POLICY else when,
        details={"restart_reason": reason, "start_delay": str(delay)},
    )


def not_restarting(reason: str) -> TaskEvent:
    """The task has failed permanently."""
    return TaskEvent(
        type="Not Restarting",
        restart_reason=FAIL if reason == UNPUBLISHED else reason,
        fails_task=True,
        display_message=reason,
        details={"restart_reason": reason, "fails_task": "true"},
    )


def restart_signaled(reason: str) -> TaskEvent:
    """An operator, a hook or a health check requested a restart."""
    details = {"restart_reason": reason}
    return TaskEvent(type="Restart Signaled", restart_reason=reason, display_message=reason, details=details)


def templates_changed() -> TaskEvent:
    """A template with `change_mode = "restart"` was re-rendered."""
    return TaskEvent(type="Restart Signaled", display_message="A template changed, so the task restarts")


def signal_asked(signal: str) -> TaskEvent:
    """A user sends a signal to the task."""
    return TaskEvent(type="Signaling", display_message="A user is signaling the task", details={"signal": signal})


def signaling(signal: str) -> TaskEvent:
    """A template with `change_mode = "signal"` was re-rendered."""
    return signaled_for("A template changed", signal)


def signaled_for(reason: str, signal: str) -> TaskEvent:
    """The task is sent a `change_signal`."""
    word = SIGNAL_WORDS.get(signal, signal)
    details = {"task_signal": word}
    return TaskEvent(type="Signaling", task_signal=word, display_message=reason, details=details)


def killing(timeout: int, *, reason: str = "") -> TaskEvent:
    """The task is being stopped, and is killed after `timeout` ns."""
    wait = format_duration(timeout)
    details = {"kill_timeout": wait}
    if reason:
        details["kill_reason"] = reason
    return TaskEvent(
        type="Killing",
        kill_timeout=timeout,
        kill_reason=reason,
        display_message=f"{reason or 'Stopping the task'}. It has {wait} to exit before it is killed",
        details=details,
    )


def killing_failed_task(reason: str) -> TaskEvent:
    """The task is failed without a restart."""
    return TaskEvent(type="Killing", fails_task=True, display_message=reason, details={"fails_task": "true"})


def network_failure(text: str) -> TaskEvent:
    """A change of the host has made the allocation unreachable, which fails the task."""
    return TaskEvent(type=NETWORK_FAILURE, fails_task=True, display_message=text, details={"fails_task": "true"})


def device_failure(problem: str) -> TaskEvent:
    """A device of the running task has failed, which fails the task."""
    return TaskEvent(
        type="Device Failure",
        fails_task=True,
        display_message=problem,
        details={"device_error": problem, "fails_task": "true"},
    )


def killed() -> TaskEvent:
    """The task has exited after a stop request."""
    return TaskEvent(type="Killed", display_message="The task has stopped")


def shutdown_delay(delay: int) -> TaskEvent:
    """The task keeps running for `shutdown_delay` after its services were deregistered."""
    message = f"The task keeps running for its shutdown_delay, {format_duration(delay)}"
    return TaskEvent(type="Waiting for shutdown delay", display_message=message)


def sibling_failed(task: str) -> TaskEvent:
    """Another task of the allocation failed, so this task is stopped."""
    return TaskEvent(
        type="Sibling Task Failed",
        failed_sibling=task,
        display_message=f'Task "{task}" of the same allocation failed',
        details={"failed_sibling": task},
    )


def leader_dead() -> TaskEvent:
    """The leader is dead, so the other tasks are stopped."""
    return TaskEvent(type="Leader Task Dead", display_message="The group's leader task has exited")


def main_tasks_dead() -> TaskEvent:
    """All main tasks are dead, so the sidecars are stopped."""
    return TaskEvent(type="Main Tasks Dead", display_message="All main tasks of the group have exited")


def run_duration_exceeded(limit: int) -> TaskEvent:
    """The allocation has run for its `max_run_duration`."""
    return _with_message(MAX_RUN_DURATION, f"Allocation exceeded its max_run_duration of {format_duration(limit)}")


def held(duration: int) -> TaskEvent:
    """The program has ended for good, and the task stays for inspection."""
    return _with_message(HELD, f"The run has failed, and the task is held for {format_duration(duration)}")


def hold_ended() -> TaskEvent:
    """The hold's time, or the allocation's time limit, has passed."""
    return _with_message(HOLD_ENDED, "The hold has reached its end")


def requeued_at_time_limit() -> TaskEvent:
    """The tasks have exited after the stop at the time limit, and their files are stored."""
    return _requeue(OUT_OF_TIME, "The allocation has reached its time limit, and returns to the queue")


def host_rebooted(*, is_requeued: bool) -> TaskEvent:
    """The host rebooted before the task's files were stored."""
    message = "The host rebooted before the task had finished and stored its files"
    if not is_requeued:
        return _with_message(REBOOTED, message)
    return _requeue(REBOOTED, f"{message}. A new allocation starts from the stored files")


def host_fault(cause: str, *, is_requeued: bool) -> TaskEvent:
    """The task cannot run because of its host."""
    message = f"The node's disk has failed: {cause}"
    if not is_requeued:
        return _with_message(HOST_FAULT, message)
    return _requeue(HOST_FAULT, f"{message}. The allocation is replaced without using an attempt")


def _requeue(kind: str, message: str) -> TaskEvent:
    details = {"message": message, "fails_task": "true"}
    return TaskEvent(
        type=kind, message=message, display_message=message, restart_reason=REQUEUE, fails_task=True, details=details
    )


def waiting_for_servers() -> TaskEvent:
    """The task exited while the agent was down, and may have been replaced meanwhile."""
    return _with_message("Restoring", "Task exited while the node agent was down. Waiting for the servers")


def reconnected() -> TaskEvent:
    """The node has reconnected to the servers."""
    return TaskEvent(type="Reconnected", display_message="The node reached the servers again")


def unhealthy(message: str) -> TaskEvent:
    """The allocation did not become healthy in its deployment."""
    return _with_message("Alloc Unhealthy", message)


def plugin_healthy() -> TaskEvent:
    """The task's CSI plugin has passed its probe."""
    return TaskEvent(type="Plugin became healthy", display_message="The CSI plugin is healthy")


def plugin_unhealthy(problem: str) -> TaskEvent:
    """The task's CSI plugin has failed its probe."""
    return _with_message("Plugin became unhealthy", f"The CSI plugin is unhealthy: {problem}")
