"""The base classes of the drivers whose tasks have a supervisor."""

from __future__ import annotations

import contextlib
import os
import stat
import subprocess
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache, partial
from pathlib import Path
from typing import Final

import psutil

from orch.common.interfaces import ExecResult, ExecSession, ExitResult, TaskConfig, TaskHandle, TaskStatus, TaskUsage
from orch.common.limits.deadlines import which
from orch.common.platform import LINUX, processes, users
from orch.drivers.cores import Cores
from orch.drivers.policy import check_user
from orch.drivers.processes.session import SupervisedSession, run_to_end
from orch.drivers.resources import locked_memory
from orch.drivers.schema import Field, Written, check_config, typed
from orch.model.errors import DriverError
from orch.model.nodes.node import DriverInfo
from orch.node.fs.confined import Confined, EscapesDirectory
from orch.node.metering import usage
from orch.node.processes import cgroups
from orch.node.processes.executor import SYSTEM_PATH, Supervisors
from orch.node.processes.run_directory import is_alive, is_supervised, read_exit, read_exit_time, read_state
from orch.node.supervisor.messages import Command, Confinement, Launch, Logs

VERSION_TIMEOUT: Final = 10
"""Seconds that a program may take to print its version."""


class WatchedDriver:
    """Has a supervisor for each task, which outlives the agent and records the task's exit."""

    fields: Mapping[str, Field]

    def __init__(self, supervisors: Supervisors, *, cores: Cores | None = None) -> None:
        self._supervisors = supervisors
        self._meter = usage.Meter()
        self._cores = cores or Cores()

    def validate(self, config: Written) -> tuple[str, ...]:
        return check_config(config, self.fields)

    def set_cpuset(self, handle: TaskHandle, cpuset: str) -> None:
        """Change the cores of a running task."""
        cgroups.set_cpuset(handle.id, cpuset)

    def share_cores(self, handle: TaskHandle, current: str) -> None:
        """Register a task's reserved cores, or its use of the shared cores. Handles without `cores` take no part."""
        if "cores" in handle.state:
            self._cores.join(handle.id, handle.state["cores"], partial(self.set_cpuset, handle), current)

    def recover_task(self, handle: TaskHandle) -> bool:
        is_found = self._supervisors.recover(handle.id)
        if is_found:
            self.share_cores(handle, "")  # recovering a task with reserved cores updates the others
        return is_found

    def watch_task(self, handle: TaskHandle, on_exit: Callable[[ExitResult], None]) -> None:
        self._supervisors.watch(handle.id, on_exit)

    def wait_task(self, handle: TaskHandle, timeout: float | None = None) -> ExitResult | None:
        return self._supervisors.wait(handle.id, timeout)


class SupervisedDriver(WatchedDriver, ABC):
    """Runs a task as the child of a supervisor; a subclass's `plan` says which process that is."""

    name: str
    has_own_root = False
    is_isolated = False
    starts_quickly = True
    default_signal: Final = "SIGINT"

    def __init__(
        self, supervisors: Supervisors, *, cores: Cores | None = None, denied_users: Sequence[str] = ()
    ) -> None:
        super().__init__(supervisors, cores=cores)
        self._denied_users = denied_users

    @abstractmethod
    def fingerprint(self) -> DriverInfo: ...

    @abstractmethod
    def plan(self, task: TaskConfig, cpuset: str = "") -> Launch:
        """The task's process. May create files that `clean_up` removes."""

    def has_cpuset(self, task: TaskConfig) -> bool:
        """Whether the driver decides on which cores this task runs."""
        return True

    def clean_up(self, handle: TaskHandle) -> None:
        """Remove what `plan` created, once the task is dead."""
        self._meter.forget(handle.id)

    def start_task(self, task: TaskConfig) -> TaskHandle:
        if problems := self.validate(task.config):
            raise DriverError("; ".join(problems))
        task = typed(task, self.fields)
        check_user(task.user, self._denied_users)
        check_log_directory(task)
        self._supervisors.destroy(task.id)
        reserved = task.resources.cpu.reserved_cores
        cores = {"cores": list(reserved)} if self.has_cpuset(task) else {}
        groups: list[str] = []
        cpuset = self._cores.cpuset(reserved)
        try:
            spec = self.plan(task, cpuset)
            groups = spec.get("cgroups", [])
            started = self._supervisors.start(task.id, {**spec, "logs": log_spec(task)})
        except DriverError, OSError:
            self.clean_up(TaskHandle(driver=self.name, id=task.id))
            cgroups.remove(tuple(groups))
            raise
        handle = TaskHandle(driver=self.name, id=task.id, state={**cores, "cgroups": groups, **started})
        self.share_cores(handle, cpuset)
        return handle

    def stop_task(self, handle: TaskHandle, signal: str, timeout: float) -> None:
        self._supervisors.stop(handle.id, signal_number(signal or self.default_signal), timeout)

    def destroy_task(self, handle: TaskHandle) -> None:
        groups = tuple(handle.state.get("cgroups") or cgroups.find(handle.id))
        self._supervisors.destroy(handle.id, groups)
        self._cores.leave(handle.id)
        self.clean_up(handle)
        cgroups.remove((*groups, cgroups.cpuset_group(handle.id), cgroups.freezer_group(handle.id)))

    def inspect(self, handle: TaskHandle) -> TaskStatus:
        directory = self._supervisors.run_folder(handle.id)
        state = read_state(directory)
        started = state.get("time", 0)
        if is_alive(state) or is_supervised(directory):
            attributes = {"pid": str(state["pid"])}
            if is_supervised(directory):
                attributes["supervisor_pid"] = str(state["supervisor"])
            is_reaped = not psutil.pid_exists(state["pid"])  # a zombie's other threads may still run
            return TaskStatus(state="running", started_at=started, attributes=attributes, is_exiting=is_reaped)
        return TaskStatus(
            state="exited", started_at=started, finished_at=read_exit_time(directory), exit=read_exit(directory)
        )

    def stats(self, handle: TaskHandle) -> TaskUsage:
        state = read_state(self._supervisors.run_folder(handle.id))
        if not is_alive(state):
            raise DriverError("the task is not running")
        return self._meter.measure(handle.id, state["pid"], time.time_ns())

    def signal(self, handle: TaskHandle, signal: str) -> None:
        self._supervisors.signal(handle.id, signal_number(signal))

    def exec(self, handle: TaskHandle, command: Sequence[str], timeout: float) -> ExecResult:
        return run_to_end(self.exec_session(handle, command, tty=False), timeout)

    def exec_session(self, handle: TaskHandle, command: Sequence[str], tty: bool) -> ExecSession:
        if not command:
            raise DriverError("no command given")
        spec = Command(argv=list(command), path=command[0], tty=tty, env={"TERM": "xterm"} if tty else {})
        if "cores" not in handle.state:  # the supervisor may be too old to search the task's PATH
            spec["path"] = which(command[0], path=search_path()) or command[0]
        return SupervisedSession(self._supervisors, handle.id, spec)


def signal_number(name: str) -> int:
    """Number of a signal by its name: SIGHUP, hup."""
    full = name.upper() if name.upper().startswith("SIG") else f"SIG{name.upper()}"
    if full not in processes.SIGNALS:
        known = ", ".join(sorted(one for one in processes.SIGNALS if not one.startswith("SIGRT")))
        raise DriverError(f'invalid signal "{name}": there is no signal of that name; use {known}')
    return processes.SIGNALS[full]


def log_spec(task: TaskConfig) -> Logs | None:
    """Where a supervisor writes the task's output; None if logs are disabled."""
    logs = task.logs
    if logs.disabled:
        return None
    return {"folder": logs.folder, "name": logs.name, "max_files": logs.max_files, "max_bytes": logs.max_bytes}


def check_log_directory(task: TaskConfig) -> None:
    """Restore the log directory if a task has removed it, or replaced it with a symlink or a file."""
    if not task.alloc_dir:
        return
    directory = f"{task.alloc_dir}/logs"
    with contextlib.suppress(FileNotFoundError):
        if stat.S_ISDIR(os.lstat(directory).st_mode):
            return
        os.unlink(directory)  # noqa: PTH108
    with Confined(task.alloc_dir, follow=False).directory("logs", create=True):
        return


def host_process(task: TaskConfig, limits: cgroups.Limits | None) -> Confinement:
    """The user, network and limits of a process that sees the host's files. None: the process gets no cgroup."""
    spec: Confinement = {"netns": task.network.namespace, **user_identity(task.user)}
    if task.resources.devices and LINUX:
        spec["memlock"] = locked_memory()
    if limits is not None:
        groups = cgroups.create(task.id, task.max_processes, limits=limits)
        spec |= {"cgroups": list(groups), "home_cgroups": list(cgroups.homes(groups))}
    return spec


def search_path(*first: str) -> str:
    """The absolute directories of the given PATH values, of the agent's PATH and of the system's, in this order."""
    directories = os.pathsep.join((*first, os.environ.get("PATH", ""), SYSTEM_PATH)).split(os.pathsep)
    return os.pathsep.join(dict.fromkeys(filter(os.path.isabs, directories)))


def make_executable(file: Path, task_dir: str) -> None:
    """Add the execute bits that a downloaded program lacks, but never to a file outside the task directory."""
    with contextlib.suppress(EscapesDirectory), Confined(task_dir).open(file) as opened:
        mode = opened.handle.stat().st_mode
        if mode & 0o111 != 0o111:
            opened.handle.chmod(stat.S_IMODE(mode) | 0o111)


def find_program(command: str, task_dir: str, path: str = "") -> str:
    """The file that a command names: in `local`, the task directory, the host, `path` or the agent's PATH."""
    directories = (f"{task_dir}/local", task_dir) if task_dir else ()
    if sys.platform == "win32":
        if program := processes.find_program(command.lstrip("/"), directories or ("/",), search_path(path)):
            return program
    for directory in directories:
        inside = f"{directory}/{command.lstrip('/')}"
        if os.path.isfile(inside):  # noqa: PTH113  # on the path of every task start
            make_executable(Path(inside), task_dir)
            return inside
    if command.startswith("/") and os.path.exists(command):  # noqa: PTH110
        return command
    if "/" not in command and (found := which(command, search_path(path))):
        return found
    raise DriverError(f'the command "{command}" does not exist on this node: check its path, or PATH')


def program_version(path: str, flag: str, changed_at: int) -> str:
    """A program's version output. A success is cached until the modification time `changed_at` differs."""
    try:
        return _version_output(path, flag, changed_at)
    except subprocess.CalledProcessError as error:
        return str(error.output)


@lru_cache(maxsize=8)
def _version_output(path: str, flag: str, changed_at: int) -> str:
    command = [path, flag]
    if sys.platform == "win32":  # after a timeout, `run` would wait there for every process that inherited a pipe
        with tempfile.TemporaryFile() as file:
            code = subprocess.call(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, timeout=VERSION_TIMEOUT)
            file.seek(0)
            text = file.read().decode(errors="replace")
    else:
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=VERSION_TIMEOUT, stdin=subprocess.DEVNULL, check=False
        )
        code, text = done.returncode, done.stdout + done.stderr
    if code:
        raise subprocess.CalledProcessError(code, command, text)
    return text


def user_identity(user: str) -> Confinement:
    """The uid, gid and groups of a user name or number; empty for the agent's own user."""
    if not user:
        return {}
    found = users.find(user)
    if found is None:
        raise DriverError(f'the user "{user}" does not exist on this node')
    return {"uid": found.uid, "gid": found.gid, "groups": users.groups(found)}
