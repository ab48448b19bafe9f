"""Reads a task's run directory, which its supervisor writes, and decides whether the task still runs."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from orch.common.platform import processes
from orch.core.lifecycle.restart import ExitResult
from orch.node.supervisor.kill import kill_cgroup
from orch.node.supervisor.messages import Exit, State


def read_state(directory: Path) -> State:
    """The state that the supervisor recorded at task start; empty if unreadable."""
    try:
        state: State = json.loads((directory / "state.json").read_text())
    except OSError, ValueError:
        return {}
    return state if isinstance(state, dict) else {}


def has_supervisor(state: State) -> bool:
    """Whether the task's supervisor process is still alive."""
    return is_alive({**state, "pid": state.get("supervisor", 0), "start": state.get("supervisor_start", 0)})


def is_supervised(directory: Path) -> bool:
    """Whether a supervisor has yet to record the exit. After the main process's exit it first cleans up."""
    return has_supervisor(read_state(directory)) and not (directory / "exit.json").exists()


def is_alive(state: State) -> bool:
    """Whether the recorded main process still runs: same PID, start time and boot ID.

    A task run by a container daemon has no recorded main process.
    """
    return (
        bool(state)
        and state.get("boot_id") == processes.boot_id()
        and processes.start_time(int(state.get("pid", 0))) == state.get("start", 0) != 0
    )


def kill_orphan(directory: Path, cgroups: Sequence[str] = ()) -> None:
    """Kill a task that lost its supervisor. An unrelated process that has reused the pid is not killed."""
    kill_cgroup(cgroups)
    state = read_state(directory)
    if is_alive(state):
        processes.kill_tree(state["pid"])
        processes.kill_group(state["pid"])


def read_exit(directory: Path) -> ExitResult:
    """The exit that this run directory records, once its supervisor is gone."""
    try:
        return exit_result(json.loads((directory / "exit.json").read_text()))
    except OSError, ValueError, KeyError:
        kill_orphan(directory)
        return ExitResult(error="the supervisor of the task exited unexpectedly: its exit code is lost")


def read_exit_time(directory: Path) -> int:
    """When the task's main process exited, in ns; 0 if that is not recorded."""
    try:
        recorded: Exit = json.loads((directory / "exit.json").read_text())
    except OSError, ValueError:
        return 0
    return recorded.get("time", 0)


def exit_result(recorded: Exit) -> ExitResult:
    """Decode a supervisor's exit record."""
    return ExitResult(
        exit_code=recorded["exit_code"],
        signal=recorded["signal"],
        oom_killed=recorded.get("oom_killed", False),
        lost_output=recorded.get("lost_output", 0),
        error=recorded.get("error", ""),
    )
