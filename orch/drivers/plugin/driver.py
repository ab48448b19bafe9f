"""The adapter for task driver plugins."""

from __future__ import annotations

import base64
import contextlib
import os
import stat
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, final

import grpc  # type: ignore[import-untyped]  # it has no types

from orch.common.interfaces import (  # fmt: skip
    DriverNetwork,
    ExecResult,
    ExecSession,
    ExitResult,
    TaskConfig,
    TaskHandle,
    TaskStatus,
    TaskUsage,
)
from orch.drivers.plugin import schema
from orch.drivers.plugin.config import read_fields
from orch.drivers.plugin.process import MayPass, PluginProcess
from orch.drivers.plugin.request import task_message
from orch.drivers.plugin.session import PluginSession
from orch.drivers.processes.supervised import check_log_directory, log_spec, signal_number
from orch.drivers.schema import Written, check_config
from orch.model.errors import DriverError
from orch.model.nodes.node import DriverInfo
from orch.node.fs.confined import Confined, EscapesDirectory
from orch.node.processes.executor import SYSTEM_PATH, Supervisors
from orch.node.supervisor.messages import Launch

assert sys.platform == "linux"

LAST_OUTPUT: Final = 5.0
"""Seconds to wait for the last output after a task's exit."""
COLLECT: Final = """
follow() { while [ -p "$1" ] && [ ! -e "$1.end" ]; do cat "$1"; done; }
follow "$0" & follow "$1" >&2; wait
"""
"""Reads two FIFOs until they are marked as finished, because a restarted plugin keeps writing to them."""
SECOND: Final = 1_000_000_000
POLL_INTERVAL: Final = 0.02


@final
class PluginDriver:
    """Delegates everything to a plugin. Its tasks' output goes through pipes that a supervisor reads."""

    default_signal = "SIGINT"
    starts_quickly = False

    def __init__(self, supervisors: Supervisors, plugin: PluginProcess, settings: Written | None = None) -> None:
        self._supervisors = supervisors
        self._plugin = plugin
        self.name = plugin.introduce(settings)
        self._spec = self._ask("TaskConfigSchema", schema.make("Nothing"), "ConfigSchema").spec
        able = self._ask("Capabilities", schema.make("Nothing"), "Capabilities").capabilities
        if lacking := list(_lacking(able)):
            raise DriverError(f"the driver {self.name} needs what orch does not provide: {'; '.join(lacking)}")
        self._capabilities = able
        self.has_own_root = self.is_isolated = able.fs_isolation == schema.IMAGE
        self.mounts_volumes = able.mount_configs != schema.NO_MOUNTS

    def shut_down(self) -> None:
        """End the plugin's process, on a node that has stopped all tasks."""
        self._plugin.close(stop=True)

    def _ask(self, method: str, request: Any, response: str = "Nothing", timeout: float | None = 60.0) -> Any:
        return self._plugin.call(schema.DRIVER, method, request, response, timeout)

    def fingerprint(self) -> DriverInfo:
        found = self._plugin.first(schema.DRIVER, "Fingerprint", schema.make("Nothing"), "Fingerprint")
        attributes = {name: _attribute(value) for name, value in found.attributes.items()}
        return DriverInfo(
            attributes=attributes | {f"driver.{self.name}": "1"} if found.health != schema.UNDETECTED else attributes,
            detected=found.health != schema.UNDETECTED,
            healthy=found.health == schema.HEALTHY,
            health_description=found.health_description,
        )

    def validate(self, config: Written) -> tuple[str, ...]:
        return check_config(config, read_fields(self._spec))

    def start_task(self, task: TaskConfig) -> TaskHandle:
        return self.start_telling(task, lambda text: None, threading.Event())

    def start_telling(self, task: TaskConfig, tell: Callable[[str], None], cancellation: threading.Event) -> TaskHandle:
        """The plugin protocol cannot cancel a start, so `cancellation` has no effect."""
        problems = self.validate(task.config)
        if problems:
            raise DriverError("; ".join(problems))
        self._check_network(task)
        self._check_mounts(task)
        pipes = self._collect_output(task)
        request = schema.make("StartTask", task=task_message(task, self._spec, pipes))
        try:
            with self._reporting_events(task.id, tell):
                started = self._ask("StartTask", request, "Started", None)
            if started.result != schema.SUCCESS:
                raise DriverError(started.driver_error_msg, recoverable=started.result == schema.RETRY)
        except DriverError as error:
            self._stop_collector(task.id)
            error.recoverable |= isinstance(error, MayPass)
            raise
        packed = base64.b64encode(started.handle.SerializeToString()).decode()
        return TaskHandle(driver=self.name, id=task.id, state={"handle": packed}, network=_network_of(started))

    def _check_network(self, task: TaskConfig) -> None:
        """A driver that cannot join the group's network would run the task on the host's network."""
        if not task.network.namespace:
            return
        if self._capabilities.must_create_network:
            reason = "must create its own networks, which orch does not support"
        elif schema.GROUP_NETWORK not in self._capabilities.network_isolation_modes:
            reason = "cannot join a group's network"
        else:
            return
        raise DriverError(f'the driver {self.name} {reason}: use network {{ mode = "host" }}')

    def _check_mounts(self, task: TaskConfig) -> None:
        """The plugin would start the task without its inputs or its devices' files."""
        if task.mounts and self.has_own_root and not self.mounts_volumes:
            paths = ", ".join(mount.task_path for mount in task.mounts)
            raise DriverError(
                f"the driver {self.name} supports no mounts, and the task needs {paths}: use another driver"
            )

    def _check_exec(self) -> None:
        if not self._capabilities.exec:
            raise DriverError(f"the driver {self.name} cannot run commands in a task: its plugin does not offer exec")

    @contextlib.contextmanager
    def _reporting_events(self, task_id: str, report: Callable[[str], None]) -> Iterator[None]:
        """Forward the plugin's events for a task, such as the progress of an image pull."""
        events = self._plugin.stream(schema.DRIVER, "TaskEvents", schema.make("Nothing"), "TaskEvent", None)

        def listen() -> None:
            with contextlib.suppress(grpc.RpcError):  # cancelled, or the plugin has no event stream
                for event in events:
                    if event.task_id == task_id:
                        report(event.message)

        threading.Thread(target=listen, daemon=True).start()
        try:
            yield
        finally:
            events.cancel()

    def _collect_output(self, task: TaskConfig) -> tuple[str, str]:
        """Create the FIFOs that the plugin writes to, and start their reader, which outlives the agent."""
        if task.logs.disabled:
            return os.devnull, os.devnull
        check_log_directory(task)
        self._stop_collector(task.id)
        directory = self._supervisors.pipe_directory(task.id)
        directory.mkdir(mode=0o700, parents=True)
        pipes = [directory / stream for stream in ("stdout", "stderr")]
        for pipe in pipes:
            os.mkfifo(pipe, 0o600)
        spec: Launch = {
            "argv": ["sh", "-c", COLLECT, *map(str, pipes)],
            "path": "/bin/sh",
            "env": {"PATH": SYSTEM_PATH},
            "cwd": "/",
            "logs": log_spec(task),
        }
        self._supervisors.start(_collector(task.id), spec)
        return str(pipes[0]), str(pipes[1])

    def _stop_collector(self, task_id: str) -> None:
        self._supervisors.destroy(_collector(task_id))
        Confined(self._supervisors.pipe_directory(task_id).parent).remove(task_id)

    def recover_task(self, handle: TaskHandle) -> bool:
        if "handle" not in handle.state:
            return False
        known = schema.kind("Handle").FromString(base64.b64decode(handle.state["handle"]))
        self._supervisors.recover(_collector(handle.id))
        try:
            self._ask("RecoverTask", schema.make("RecoverTask", task_id=handle.id, handle=known))
        except DriverError as error:
            if error.recoverable:  # the plugin is unreachable, so the task may still be running
                raise
            return False
        return True

    def wait_task(self, handle: TaskHandle, timeout: float | None = None) -> ExitResult | None:
        while True:
            try:
                waited = self._ask("WaitTask", schema.make("TaskId", task_id=handle.id), "Waited", timeout)
                break
            except DriverError as error:
                if timeout is not None and self.inspect(handle).state == "running":
                    return None
                if not error.recoverable or not self.recover_task(handle):
                    raise
        self._end_output(handle)
        return _result(waited.result, waited.err)

    def _end_output(self, handle: TaskHandle) -> None:
        """Wait until the last output of an exited task is written."""
        pipes = schema.kind("Handle").FromString(base64.b64decode(handle.state["handle"])).config
        deadline = time.monotonic() + LAST_OUTPUT
        paths = [Path(path) for path in (pipes.stdout_path, pipes.stderr_path) if path != os.devnull]
        for path in paths:  # confined, because the FIFOs of an adopted task can be in its log directory
            with contextlib.suppress(OSError, EscapesDirectory):
                Confined(path.parents[1], follow=False).write(f"{path}.end", b"")
        while self._supervisors.wait(_collector(handle.id), POLL_INTERVAL) is None and time.monotonic() < deadline:
            for path in paths:
                _wake_reader(path)

    def stop_task(self, handle: TaskHandle, signal: str, timeout: float) -> None:
        wanted = signal or self.default_signal
        signal_number(wanted)
        request = schema.make("StopTask", task_id=handle.id, timeout=_moment(timeout), signal=wanted)
        self._ask("StopTask", request, timeout=timeout + 30)

    def destroy_task(self, handle: TaskHandle) -> None:
        with contextlib.suppress(DriverError):  # a forced DestroyTask may first give the task a minute to stop
            if self.inspect(handle).state == "running":
                self.stop_task(handle, "SIGKILL", 0)
        try:
            self._ask("DestroyTask", schema.make("DestroyTask", task_id=handle.id, force=True))
        except DriverError as error:
            if error.recoverable:  # the plugin is unreachable; any other error means that the task is gone
                raise
        finally:
            self._stop_collector(handle.id)

    def inspect(self, handle: TaskHandle) -> TaskStatus:
        found = self._ask("InspectTask", schema.make("TaskId", task_id=handle.id), "Inspected")
        started = found.task.started_at.seconds * SECOND + found.task.started_at.nanos
        if found.task.state != schema.EXITED:
            return TaskStatus(state="running", started_at=started, attributes=dict(found.driver.attributes))
        finished = found.task.completed_at.seconds * SECOND + found.task.completed_at.nanos
        return TaskStatus(state="exited", started_at=started, finished_at=finished, exit=_result(found.task.result))

    def stats(self, handle: TaskHandle) -> TaskUsage:
        request = schema.make("TaskStats", task_id=handle.id, collection_interval=_moment(1))
        found = self._plugin.first(schema.DRIVER, "TaskStats", request, "StatsAnswer").stats
        usage = found.agg_resource_usage
        return TaskUsage(
            timestamp=found.timestamp.seconds * SECOND + found.timestamp.nanos,
            cpu_percent=usage.cpu.percent,
            cpu_user_percent=usage.cpu.user_mode,
            cpu_system_percent=usage.cpu.system_mode,
            memory_rss=usage.memory.rss,
            memory_cache=usage.memory.cache,
            memory_usage=usage.memory.usage or usage.memory.rss,
            memory_max=usage.memory.max_usage,
            memory_swap=usage.memory.swap,
            throttled_periods=usage.cpu.throttled_periods,
            throttled_ns=usage.cpu.throttled_time,
        )

    def signal(self, handle: TaskHandle, signal: str) -> None:
        signal_number(signal)
        if not self._capabilities.send_signals:
            raise DriverError(f"the driver {self.name} cannot send signals: restart or stop the task instead")
        self._ask("SignalTask", schema.make("SignalTask", task_id=handle.id, signal=signal))

    def exec(self, handle: TaskHandle, command: Sequence[str], timeout: float) -> ExecResult:
        self._check_exec()
        request = schema.make("ExecTask", task_id=handle.id, command=list(command), timeout=_moment(timeout))
        deadline = time.monotonic() + timeout
        try:
            done = self._ask("ExecTask", request, "Executed", timeout + 5)
        except DriverError as error:
            if error.recoverable or time.monotonic() < deadline:
                raise
            raise DriverError(f"the command took longer than {timeout:g} s") from None
        return ExecResult(exit_code=done.result.exit_code, stdout=done.stdout, stderr=done.stderr)

    def exec_session(self, handle: TaskHandle, command: Sequence[str], tty: bool) -> ExecSession:
        self._check_exec()
        setup = schema.make("ExecInput", setup={"task_id": handle.id, "command": list(command), "tty": tty})
        return PluginSession(self._plugin, setup)


def _network_of(started: Any) -> DriverNetwork | None:
    """The task's address in a network of the plugin, if the response to the start has an address."""
    own = started.network_override
    if not own.addr:
        return None
    return DriverNetwork(ip=own.addr, auto_advertise=own.auto_advertise, port_map=dict(own.port_map))


def _lacking(capabilities: Any) -> Iterator[str]:
    """What a driver needs from its node for every task, and orch does not have."""
    if capabilities.fs_isolation == schema.UNVEIL:
        yield "unveil isolation, with a cgroup and log pipes that the node prepares"
    elif capabilities.fs_isolation == schema.CHROOT:
        yield "chroot isolation, for which the node copies the host's programs into each task's directory"
    elif capabilities.fs_isolation not in (schema.NO_ISOLATION, schema.IMAGE):
        yield f"the file system isolation mode {capabilities.fs_isolation}"
    if capabilities.must_create_network and schema.HOST_NETWORK not in capabilities.network_isolation_modes:
        yield "networks that the driver creates"
    if capabilities.dynamic_workload_users:
        yield "dynamic workload users"
    if capabilities.remote_tasks:
        yield "remote tasks, which move between nodes"


def _collector(task_id: str) -> str:
    return f"{task_id}.output"


def _wake_reader(pipe: Path) -> None:
    """Unblock a reader that waits for a writer."""
    with contextlib.suppress(OSError, EscapesDirectory), Confined(pipe.parents[1], follow=False).open(pipe) as opened:
        if stat.S_ISFIFO(opened.handle.stat().st_mode):
            os.close(opened.handle.reopen(os.O_WRONLY | os.O_NONBLOCK))


def _moment(seconds: float) -> dict[str, int]:
    whole = int(seconds)
    return {"seconds": whole, "nanos": int((seconds - whole) * SECOND)}


def _attribute(value: Any) -> str:
    """A node attribute as a string, with its unit."""
    for field, found in value.ListFields():
        if field.name != "unit":
            return str(found).lower() if isinstance(found, bool) else f"{found}{value.unit}"
    return ""


def _result(found: Any, error: str = "") -> ExitResult:
    return ExitResult(exit_code=found.exit_code, signal=found.signal, oom_killed=found.oom_killed, error=error)
