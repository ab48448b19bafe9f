"""Operator requests to a node and its allocations, with responses in the API's JSON."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final, TypedDict, final

import psutil
from msgspec.structs import replace

from orch.common.interfaces import ExecSession, TaskUsage
from orch.common.platform import disk
from orch.common.workers import containing, faults
from orch.core.operations.sizes import check_size
from orch.model.encoding.codec import to_json
from orch.model.errors import DriverError, Forbidden, NotFound, OrchError, SystemFailure, UserError
from orch.model.options.drivers import NO_REMOTE_EXEC
from orch.model.runs.kinds import has_upload
from orch.model.runs.usage import LiveUsage, Usage, highest
from orch.node.gpu.stats import SUMMARY, DeviceStats, GroupStats, InstanceStats, device_ids
from orch.node.host.task_counters import group_key
from orch.node.metering.run_usage import figure_of, usage_of
from orch.node.metering.usage import CoreUsage, CpuTotals, HostCpu
from orch.node.metering.usage_history import Sample, UsageHistory, Use
from orch.node.runtime import NodeRuntime
from orch.node.tasks.entering import in_environment
from orch.node.watchers.gpu_idle import UTILIZATION

RELEASE_TIMEOUT: Final = 10.0
"""Seconds that an allocation gets to clean up before its volumes are unmounted."""
MEASURED_MEMORY: Final = ("RSS", "Cache", "Swap", "Usage", "Max Usage")
MEASURED_CPU: Final = ("System Mode", "User Mode", "Percent", "Throttled Periods", "Throttled Time")


class AllocStats(TypedDict):
    """The response of `/v1/client/allocation/{id}/stats`."""

    ResourceUsage: ResourceUsage
    Tasks: dict[str, dict[str, object]]
    Timestamp: int


class ResourceUsage(TypedDict):
    MemoryStats: dict[str, int | list[str]]
    CpuStats: dict[str, float | list[str]]
    DeviceStats: list[GroupStats]


class Metadata(TypedDict):
    """A node's static and dynamic metadata, and their merger. In `Dynamic`, None removes a static key."""

    Dynamic: Mapping[str, str | None]
    Meta: dict[str, str]
    Static: dict[str, str]


@final
class Operations:
    """Handles API requests for one node by delegating to `runtime`."""

    def __init__(self, runtime: NodeRuntime) -> None:
        self._runtime = runtime
        self._cpu_totals = CpuTotals()
        self._host_cpu = HostCpu()
        self.history = UsageHistory()

    @cached_property
    def _devices(self) -> DeviceStats:
        return DeviceStats(self._runtime.devices)

    # --- allocations ---------------------------------------------------------------------------------------

    def restart(self, alloc_id: str, task: str = "", *, all_tasks: bool = False) -> None:
        """Restart one task, the running tasks, or all tasks. Raises: NotFound, OrchError."""
        if task and all_tasks:
            raise OrchError("pass either a task's name or all tasks, not both")
        runner = self._runtime.runner(alloc_id)
        if runner.alloc.is_server_terminal or runner.is_finished:
            raise OrchError("the allocation has stopped, so its tasks cannot restart")
        if runner.state.is_held:
            raise OrchError("the run has failed and is only held, so it cannot restart: see `orch retry`")
        if task and task not in runner.tasks:
            raise OrchError(f'the allocation has no task "{task}"')
        runner.control.restart(task, everything=all_tasks)

    def signal(self, alloc_id: str, signal: str, task: str = "") -> None:
        """Send a signal to one task, or to all running tasks. Raises: NotFound, OrchError."""
        runner = self._runtime.runner(alloc_id)
        if task and task not in runner.tasks:
            raise OrchError("the allocation has no task of that name")
        runner.control.signal(signal, task)

    def exec(self, alloc_id: str, task: str, command: Sequence[str], *, tty: bool = False) -> ExecSession:
        """Run a command in a running task, and in a run with that run's environment. Raises: OrchError."""
        if not task:
            raise UserError("pass the task's name as the parameter task")
        if not command:
            raise UserError("the command is empty: name a program to run")
        runner = self._runtime.runner(alloc_id)
        if task not in runner.tasks:
            raise OrchError("the allocation has no task of that name")
        if task not in runner.running_tasks():
            raise UserError(f'task "{task}" is not running: see `orch alloc status`')
        if NO_REMOTE_EXEC.of(runner.context.shared.config.options):
            raise Forbidden("the node option disable_remote_exec forbids commands in the tasks of this node")
        driver, handle = runner.running(task)
        declared, directory = runner.context.group.task(task), runner.folders.root / task
        return driver.exec_session(
            handle, in_environment(command, runner.job, declared, directory, driver, handle), tty
        )

    def release_volume(self, alloc_id: str, namespace: str, volume_id: str) -> None:
        """Unmount a volume of a terminal allocation. Raises: SystemFailure while it still runs, OrchError."""
        with contextlib.suppress(NotFound):  # already garbage-collected
            if not self._runtime.runner(alloc_id).wait_until_finished(RELEASE_TIMEOUT):
                raise SystemFailure(f"allocation {alloc_id} still runs on its node")
        self._runtime.storage_volumes.release(alloc_id, namespace, volume_id)

    def checks(self, alloc_id: str) -> dict[str, object]:
        """Newest result of each health check."""
        return {check_id: to_json(result) for check_id, result in self._runtime.runner(alloc_id).checks.items()}

    def alloc_stats(self, alloc_id: str) -> AllocStats:
        """The resource usage of an allocation and of each of its running tasks."""
        self._cpu_totals.keep(frozenset(one.alloc.id for one in self._runtime.runners()))
        return self._alloc_stats(alloc_id)

    def _usages(self, alloc_id: str) -> dict[str, TaskUsage]:
        """The usage of each running task of an allocation."""
        runner = self._runtime.runner(alloc_id)
        usages = {}
        for task in runner.running_tasks():
            restarts = runner.state.tasks[task].restarts
            try:
                driver, handle = runner.running(task)
                usage = driver.stats(handle)
            except DriverError:  # the task has just exited
                continue
            usages[task] = replace(usage, cpu_total_ns=self._cpu_totals.add(alloc_id, task, restarts, usage))
        return usages

    def _alloc_stats(self, alloc_id: str) -> AllocStats:
        runner, usages, mhz = self._runtime.runner(alloc_id), self._usages(alloc_id), self._core_mhz()

        def total(tasks: Sequence[str]) -> ResourceUsage:
            held = [name for task in tasks for name in device_ids(runner.alloc, task)]
            devices = self._devices.of(self._runtime.node, [runner.alloc], held) if held else []
            return _usage([usages[task] for task in tasks], mhz, devices)

        tasks: dict[str, dict[str, object]] = {
            task: {"ResourceUsage": total([task]), "Timestamp": usage.timestamp, "Pids": None}
            for task, usage in usages.items()
        }
        return {
            "ResourceUsage": total(list(usages)),
            "Tasks": tasks,
            "Timestamp": max((usage.timestamp for usage in usages.values()), default=time.time_ns()),
        }

    def run_usage(self, alloc_id: str) -> LiveUsage:
        """The present and the peak usage of a run's allocation."""
        now = self._measure_run(alloc_id, self._usages(alloc_id))
        tasks = self._runtime.runner(alloc_id).state.tasks
        return LiveUsage(now=now, peak=highest(task.peak for task in tasks.values()))

    def _measure_run(self, alloc_id: str, usages: Mapping[str, TaskUsage]) -> Usage:
        """Raise the tasks' peaks. The kernel's own peak of memory also covers the time between two samples."""
        runner = self._runtime.runner(alloc_id)
        present = []
        for task, measured in usages.items():
            held = device_ids(runner.alloc, task)
            usage = usage_of(measured, self._devices.of(self._runtime.node, (), held))
            runner.state.measured(task, highest((usage, Usage(memory_mb=measured.memory_max / 2**20 or None))))
            present.append(usage)
        return highest(present)

    def alloc_history(self, alloc_id: str) -> list[Any]:
        """The recent resource usage of an allocation and of its GPUs."""
        runner = self._runtime.runner(alloc_id)
        held = [name for task in runner.tasks for name in device_ids(runner.alloc, task)]
        return [to_json(point) for point in self.history.of_alloc(alloc_id, held)]

    def collect(self, alloc_id: str = "") -> None:
        """Garbage-collect the files of one terminal allocation, or of all. Raises: OrchError."""
        try:
            self._runtime.collect(alloc_id)
        except NotFound:
            raise OrchError(
                "the node cannot garbage-collect this allocation: it is still running, or already removed"
            ) from None

    # --- the node ------------------------------------------------------------------------------------------

    def _core_mhz(self) -> float:
        cpu = self._runtime.node.node_resources.cpu
        return cpu.cpu_shares / max(cpu.total_cpu_cores, 1)

    def metrics(self) -> dict[str, object]:
        """Everything that `/v1/metrics` reports of this node."""
        runners = self._runtime.runners()
        unfinished = [one for one in runners if not one.state.is_terminal]
        self._cpu_totals.keep(frozenset(one.alloc.id for one in runners))
        allocs = {}
        for runner in unfinished:
            with containing("worker", "an allocation's metrics"), contextlib.suppress(NotFound):  # collected meanwhile
                allocs[runner.alloc.id] = self._alloc_stats(runner.alloc.id)
        present = ((group_key(one.alloc, one.job), one.tasks) for one in runners)
        return {
            "host": self.host_stats(),
            "allocs": allocs,
            "faults": faults(),
            "counters": self._runtime.counters.read(present, time.monotonic()),
            "blocked": sum(one.is_blocked for one in unfinished),
            "migrating": sum(one.context.is_migrating for one in unfinished),
        }

    def take_sample(self, ray_devices: Sequence[str]) -> None:
        """Add to `history`. GPUs are measured only while they are held, because each measurement initializes NVML."""
        runners, held = self._runtime.runners(), set(ray_devices)
        self._cpu_totals.keep(frozenset(one.alloc.id for one in runners))
        allocs = {}
        for runner in (one for one in runners if one.running_tasks()):
            held.update(name for task in runner.tasks for name in device_ids(runner.alloc, task))
            with containing("worker", "an allocation's sample"), contextlib.suppress(NotFound):  # collected meanwhile
                by_task = self._usages(runner.alloc.id)
                if has_upload(runner.job):
                    self._measure_run(runner.alloc.id, by_task)
                usages = by_task.values()
                used = sum(one.memory_rss for one in usages) or sum(one.memory_usage for one in usages)
                load = sum(one.cpu_percent for one in usages) / 100 * self._core_mhz()
                allocs[runner.alloc.id] = Use(load=load, memory_mb=used / 2**20)
        busy = sum(100.0 - core.idle for core in self._host_cpu.cores())
        host = Use(load=busy / 100 * self._core_mhz(), memory_mb=psutil.virtual_memory().used / 2**20)
        groups = self._devices.of(self._runtime.node, (), held)
        gpus = {name: _gpu_use(device) for group in groups for name, device in group["InstanceStats"].items()}
        self.history.add(Sample(time=time.time_ns(), host=host, gpus=gpus, allocs=allocs))

    def host_stats(self) -> dict[str, object]:
        """The resource usage of the host."""
        memory = psutil.virtual_memory()
        times = self._host_cpu.cores()
        directory = str(self._runtime.data_dir)
        busy = sum(100.0 - core.idle for core in times)
        return {
            "AllocDirStats": _disk(directory, directory),
            "CPU": [_core(at, core) for at, core in enumerate(times)],
            "CPUTicksConsumed": busy / 100 * self._core_mhz(),
            "DeviceStats": self._devices.of(
                self._runtime.node, (runner.alloc for runner in self._runtime.runners() if not runner.is_finished)
            ),
            "DiskStats": list(_disks()),
            "Memory": {
                "Total": memory.total, "Available": memory.available, "Used": memory.used, "Free": memory.free,
            },
            "Timestamp": time.time_ns(),
            "Uptime": int(time.time() - psutil.boot_time()),
        }  # fmt: skip

    def metadata(self) -> Metadata:
        """The node's metadata: static (from the configuration), dynamic (set at run time), and merged."""
        meta = self._runtime.meta
        return {"Dynamic": dict(meta.dynamic), "Meta": meta.merged(), "Static": dict(meta.static)}

    def change_metadata(self, changes: Mapping[str, str | None]) -> Metadata:
        """Set dynamic metadata, which survives restarts; None removes a key. Raises: UserError."""
        if not changes:
            raise UserError("set Meta in the body")
        if "" in changes:
            raise UserError("a metadata key is empty")
        merged = {**self._runtime.meta.dynamic, **changes}
        check_size({key: value for key, value in merged.items() if value is not None}, "the node's dynamic Meta")
        self._runtime.meta.change(changes)
        return self.metadata()


def _gpu_use(device: InstanceStats) -> Use:
    return Use(load=figure_of(device, UTILIZATION), memory_mb=figure_of(device, SUMMARY))


def _disks() -> Iterator[dict[str, str | float]]:
    """Each disk at its first mount point, so that a disk that is mounted twice counts once."""
    for device, directory in {one.device: one.mountpoint for one in reversed(psutil.disk_partitions())}.items():
        with contextlib.suppress(OSError):  # unmounted meanwhile, or covered by another mount
            yield _disk(device, directory)


def _usage(usages: Sequence[TaskUsage], mhz: float, devices: list[GroupStats]) -> ResourceUsage:
    def total(name: str) -> Any:
        return sum(getattr(usage, name) for usage in usages)

    percent = total("cpu_percent")
    return {
        "MemoryStats": {
            "RSS": total("memory_rss"), "Cache": total("memory_cache"), "Swap": total("memory_swap"),
            "MappedFile": 0, "Usage": total("memory_usage"), "MaxUsage": total("memory_max"),
            "KernelUsage": 0, "KernelMaxUsage": 0, "Measured": list(MEASURED_MEMORY),
        },
        "CpuStats": {
            "SystemMode": total("cpu_system_percent"), "UserMode": total("cpu_user_percent"),
            "TotalTicks": percent / 100 * mhz, "Percent": percent,
            "ThrottledPeriods": total("throttled_periods"), "ThrottledTime": total("throttled_ns"),
            "TotalTicksCount": total("cpu_total_ns") / 1e9 * mhz, "Measured": list(MEASURED_CPU),
        },
        "DeviceStats": devices,
    }  # fmt: skip


def _core(number: int, times: CoreUsage) -> dict[str, str | float]:
    shares = {"User": times.user, "System": times.system, "Idle": times.idle, "TotalPercent": 100.0 - times.idle}
    return {"CPU": f"cpu{number}", **shares}


def _disk(device: str, directory: str) -> dict[str, str | float]:
    found, (inodes, free) = psutil.disk_usage(directory), disk.inodes(directory)
    inodes_percent = (1 - free / inodes) * 100 if inodes else 0.0
    return {
        "Device": device, "Mountpoint": directory, "Size": found.total, "Used": found.used, "Available": found.free,
        "UsedPercent": found.percent, "InodesUsedPercent": inodes_percent,
    }  # fmt: skip
