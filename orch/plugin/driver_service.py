"""Serves the driver protocol for a `TaskDriver`: keeps the table of tasks, and implements waits and stops."""

from __future__ import annotations

import json
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, final

from orch.drivers.plugin import schema
from orch.drivers.plugin.schema import make
from orch.plugin import commands
from orch.plugin.base import DeviceFile, Mount, PluginError
from orch.plugin.calls import FINGERPRINT_SECONDS, Call, ticks
from orch.plugin.drivers import Exit, RunningTask, Task, TaskDriver
from orch.plugin.values import attribute_message, config_spec, now_message, read_config, seconds_of

assert sys.platform == "linux"

NOT_FOUND: Final = "task not found for given id"
"""Nomad matches on this phrase."""
HEALTH: Final = {"undetected": schema.UNDETECTED, "unhealthy": schema.UNHEALTHY, "healthy": schema.HEALTHY}
CPU_PERCENT, MEMORY_RSS, MEMORY_USAGE = 5, 0, 5
"""The protocol's codes of the measured fields."""
KILL_ATTEMPTS: Final = 20
"""SIGKILL is sent once a second, this many times at most."""
CALLER_POLL: Final = 1.0
"""Seconds between checks that the caller of a wait is still there."""


@final
class _Tracked:
    """A task with the thread that waits for its exit."""

    def __init__(self, running: RunningTask, started_at: Mapping[str, int]) -> None:
        self.running, self.started_at = running, started_at
        self.exited = threading.Event()
        self.result: dict[str, object] = {}
        self.error = ""
        self.completed_at: Mapping[str, int] = {}
        self._sample: tuple[float, float] | None = None
        threading.Thread(target=self._wait, daemon=True).start()

    def _wait(self) -> None:
        try:
            found = self.running.wait()
        except Exception as error:
            traceback.print_exc()
            found, self.error = Exit(-1), str(error) or type(error).__name__
        self.result = {"exit_code": found.code, "signal": found.signal, "oom_killed": found.oom_killed}
        self.completed_at = now_message()
        self.exited.set()

    def kill(self) -> None:
        for _ in range(KILL_ATTEMPTS):
            if not self.exited.is_set():
                self.running.signal(signal.SIGKILL)
            if self.exited.wait(1):
                return
        raise PluginError(f"the task still runs {KILL_ATTEMPTS} s after SIGKILL")

    def usage(self) -> dict[str, object]:
        """The memory, and the share of a core since the previous call."""
        used, now = self.running.usage(), time.monotonic()
        then, before = self._sample or (now, used.cpu_seconds)
        self._sample = now, used.cpu_seconds
        percent = max(used.cpu_seconds - before, 0) / (now - then) * 100 if now > then else 0.0
        memory = {"rss": used.memory_bytes, "usage": used.memory_bytes, "measured_fields": [MEMORY_RSS, MEMORY_USAGE]}
        return {"cpu": {"percent": percent, "measured_fields": [CPU_PERCENT]}, "memory": memory}


@final
class DriverService:
    """Serves the driver protocol for one driver.

    `driver` returns the instance with the node's current settings. Tasks outlive a change of the settings.
    """

    def __init__(self, kind: type[TaskDriver[Any]], driver: Callable[[], TaskDriver[Any]]) -> None:
        self._kind, self._driver = kind, driver
        self._spec = config_spec(kind.config_type)
        self._tasks: dict[str, _Tracked] = {}
        self._recovering = threading.Lock()

    def calls(self) -> Mapping[str, Call]:
        return {
            "TaskConfigSchema": Call("Nothing", lambda *_: make("ConfigSchema", spec=self._spec)),
            "Capabilities": Call("Nothing", self._capabilities),
            "Fingerprint": Call("Nothing", self._fingerprint, "unary_stream"),
            "TaskEvents": Call("Nothing", _no_events, "unary_stream"),
            "StartTask": Call("StartTask", self._start),
            "RecoverTask": Call("RecoverTask", self._recover),
            "WaitTask": Call("TaskId", self._wait),
            "StopTask": Call("StopTask", self._stop),
            "DestroyTask": Call("DestroyTask", self._destroy),
            "InspectTask": Call("TaskId", self._inspect),
            "TaskStats": Call("TaskStats", self._stats, "unary_stream"),
            "SignalTask": Call("SignalTask", self._signal),
            "ExecTask": Call("ExecTask", self._exec),
            "ExecTaskStreaming": Call("ExecInput", self._exec_streaming, "stream_stream"),
        }

    def _find(self, task_id: str) -> _Tracked:
        if (found := self._tasks.get(task_id)) is None:
            raise PluginError(NOT_FOUND)
        return found

    def _live(self, task_id: str) -> RunningTask:
        if (found := self._find(task_id)).exited.is_set():
            raise PluginError("the task is not running")
        return found.running

    def _capabilities(self, request: Any, gone: threading.Event) -> Any:
        kind = self._kind
        networks = [schema.HOST_NETWORK, schema.GROUP_NETWORK] if kind.joins_networks else [schema.HOST_NETWORK]
        able = {
            "send_signals": True,
            "exec": True,
            "fs_isolation": schema.IMAGE if kind.is_isolated else schema.NO_ISOLATION,
            "network_isolation_modes": networks,
            "mount_configs": schema.ANY_MOUNTS if kind.is_isolated else schema.NO_MOUNTS,
        }
        return make("Capabilities", capabilities=able)

    def _fingerprint(self, request: Any, gone: threading.Event) -> Iterator[Any]:
        prefix = f"driver.{self._kind.name}"
        for _ in ticks(FINGERPRINT_SECONDS, gone):
            found = self._driver().fingerprint()
            values = {prefix: True, **{f"{prefix}.{key}": value for key, value in found.attributes.items()}}
            attributes = {key: attribute_message(value) for key, value in values.items()}
            yield make(
                "Fingerprint",
                attributes={} if found.health == "undetected" else attributes,
                health=HEALTH[found.health],
                health_description=found.description,
            )

    def _start(self, request: Any, gone: threading.Event) -> Any:
        if (earlier := self._tasks.get(request.task.id)) is not None:  # the node has lost its record of that task
            earlier.kill()
            earlier.running.destroy()
        running = self._driver().start(_task(request.task, self._kind.config_type))
        tracked = _Tracked(running, now_message())
        try:
            state = json.dumps({"started_at": tracked.started_at, "state": dict(running.state)}).encode()
        except (AttributeError, TypeError, ValueError) as error:
            tracked.kill()
            running.destroy()
            raise PluginError(f"{type(running).__name__}.state must be a mapping of JSON data: {error}") from None
        self._tasks[request.task.id] = tracked
        handle = {"version": 1, "config": request.task, "state": schema.RUNNING, "driver_state": state}
        return make("Started", handle=handle)

    def _recover(self, request: Any, gone: threading.Event) -> Any:
        config, stored = request.handle.config, json.loads(request.handle.driver_state)
        with self._recovering:
            if config.id not in self._tasks:
                running = self._driver().recover(_task(config, self._kind.config_type), stored["state"])
                self._tasks[config.id] = _Tracked(running, stored["started_at"])
        return make("Nothing")

    def _wait(self, request: Any, gone: threading.Event) -> Any:
        task = self._find(request.task_id)
        while not task.exited.wait(CALLER_POLL):
            if gone.is_set():
                raise PluginError("the wait was cancelled")
        return make("Waited", result=task.result, err=task.error)

    def _stop(self, request: Any, gone: threading.Event) -> Any:
        task = self._find(request.task_id)
        if not task.exited.is_set():
            task.running.signal(_signal_number(request.signal or "SIGINT"))
        if not task.exited.wait(seconds_of(request.timeout)):
            task.kill()
        return make("Nothing")

    def _destroy(self, request: Any, gone: threading.Event) -> Any:
        task = self._find(request.task_id)
        if not task.exited.is_set() and not request.force:
            raise PluginError("the task is still running")
        task.kill()
        task.running.destroy()
        self._tasks.pop(request.task_id, None)
        return make("Nothing")

    def _inspect(self, request: Any, gone: threading.Event) -> Any:
        task = self._find(request.task_id)
        status = {"id": request.task_id, "state": schema.RUNNING, "started_at": task.started_at, "completed_at": {}}
        if task.exited.is_set():
            status |= {"state": schema.EXITED, "completed_at": task.completed_at, "result": task.result}
        return make("Inspected", task=status)

    def _stats(self, request: Any, gone: threading.Event) -> Iterator[Any]:
        task = self._find(request.task_id)
        for _ in ticks(seconds_of(request.collection_interval), gone):
            if task.exited.is_set():
                return
            stats = {"id": request.task_id, "timestamp": now_message(), "agg_resource_usage": task.usage()}
            yield make("StatsAnswer", stats=stats)

    def _signal(self, request: Any, gone: threading.Event) -> Any:
        self._live(request.task_id).signal(_signal_number(request.signal))
        return make("Nothing")

    def _exec(self, request: Any, gone: threading.Event) -> Any:
        command = self._live(request.task_id).exec_command(list(request.command), False)
        return commands.collect(command, seconds_of(request.timeout))

    def _exec_streaming(self, requests: Iterator[Any], gone: threading.Event) -> Iterator[Any]:
        setup = next(requests).setup
        command = self._live(setup.task_id).exec_command(list(setup.command), setup.tty)
        return commands.converse(command, setup.tty, requests, gone)


def _no_events(request: Any, gone: threading.Event) -> Iterator[Any]:
    """Nomad would reopen a stream that ends."""
    gone.wait()
    yield from ()


def _signal_number(name: str) -> int:
    try:
        return signal.Signals[f"SIG{name.upper().removeprefix('SIG')}"]
    except KeyError:
        raise PluginError(f'invalid signal "{name}": there is no signal of that name') from None


def _task(message: Any, config_type: type) -> Task[Any]:
    resources = message.resources.allocated_resources
    return Task(
        id=message.id,
        name=message.name,
        alloc_id=message.alloc_id,
        config=read_config(config_type, message.msgpack_driver_config),
        env={**message.env, **message.device_env},
        user=message.user,
        directory=Path(message.alloc_dir, message.name),
        shared_directory=Path(message.alloc_dir, "alloc"),
        stdout=Path(message.stdout_path),
        stderr=Path(message.stderr_path),
        cpu_mhz=resources.cpu.cpu_shares,
        memory_mb=resources.memory.memory_mb,
        mounts=tuple(Mount(one.host_path, one.task_path, one.readonly) for one in message.mounts),
        device_files=tuple(DeviceFile(one.host_path, one.task_path, one.cgroup_permissions) for one in message.devices),
        network_namespace=message.network_isolation_spec.path,
    )
