"""The order of the task hooks, and the `TaskConfig` that results from running them."""

from __future__ import annotations

import shutil
import threading
from collections.abc import Callable, Mapping
from typing import Final, final

from msgspec.structs import replace

from orch.common.interfaces import LogFiles, NetworkSpec, TaskConfig
from orch.core.lifecycle import events
from orch.model.allocs.alloc import Allocation, TaskEvent
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.jobs.job_history import MAX_LOG_BYTES
from orch.model.options.drivers import MAX_PROCESSES
from orch.model.runs.kinds import has_result
from orch.model.spec.tasks.env_ports import ports_of
from orch.model.util.sizes import MIB
from orch.node.config import Shared
from orch.node.consul.mesh import group_on_node
from orch.node.fs.alloc_dir import AllocDir
from orch.node.processes import cgroups
from orch.node.state.context import AllocContext, SetupFailed, TaskContext
from orch.node.state.run_state import task_id
from orch.node.task_hooks.api_socket import ApiSocketHook
from orch.node.task_hooks.artifacts import ArtifactsHook
from orch.node.task_hooks.base import TaskHook
from orch.node.task_hooks.blobs import BlobsHook
from orch.node.task_hooks.connect import ConnectHook
from orch.node.task_hooks.consul import ConsulHook
from orch.node.task_hooks.csi_plugin import CsiPluginHook
from orch.node.task_hooks.devices import DeviceHook
from orch.node.task_hooks.directory import DirectoryHook
from orch.node.task_hooks.dispatch import DispatchHook
from orch.node.task_hooks.identity import IdentityHook
from orch.node.task_hooks.inputs import InputsHook
from orch.node.task_hooks.items import ItemsHook
from orch.node.task_hooks.own_services import OwnServicesHook
from orch.node.task_hooks.proxy import ProxyHook
from orch.node.task_hooks.results import ResultsHook
from orch.node.task_hooks.run_data import RunDataHook
from orch.node.task_hooks.secrets import SecretsHook
from orch.node.task_hooks.templates import TemplatesHook
from orch.node.task_hooks.vault import VaultHook
from orch.node.task_hooks.volume_mounts import VolumeMountHook
from orch.node.tasks.driver_config import UnknownReference, fill_config

WHOLE_OUTPUT_SHARE: Final = 4
"""A log that a reader needs whole may take one in this many parts of the free disk space."""
TASK_HOOKS: Final[tuple[type[TaskHook], ...]] = (
    DirectoryHook,
    ApiSocketHook,
    ResultsHook,
    BlobsHook,
    ItemsHook,
    ProxyHook,
    CsiPluginHook,
    DeviceHook,
    DispatchHook,
    IdentityHook,
    VaultHook,
    ConsulHook,
    ConnectHook,
    SecretsHook,
    ArtifactsHook,
    RunDataHook,
    InputsHook,
    OwnServicesHook,
    TemplatesHook,
    VolumeMountHook,
)
"""A hook sees the variables of the hooks before it. Hooks close in reverse order."""
MAX_PREPARATIONS: Final = 2
"""The second preparation has nothing to wait for. The bound lets a task start however short its TTLs are."""


@final
class TaskSetup:
    """The contexts and hooks of one allocation's tasks."""

    def __init__(self, alloc: Allocation, job: Job, group: TaskGroup, folders: AllocDir, shared: Shared) -> None:
        group = group_on_node(group, folders.root, shared.config.options)
        self.context = AllocContext(alloc, job, group, folders, shared)
        self.tasks = {task.name: TaskContext(self.context, task) for task in group.tasks}
        self.hooks = {name: [hook(context) for hook in TASK_HOOKS] for name, context in self.tasks.items()}

    def change_job(self, alloc: Allocation, job: Job, group: TaskGroup) -> None:
        """Apply an in-place update."""
        group = group_on_node(group, self.context.directories.root, self.context.shared.config.options)
        self.context.alloc, self.context.job, self.context.group = alloc, job, group
        for task in group.tasks:
            self.tasks[task.name].task = task

    def prepare(self, task: Task, note: Callable[[TaskEvent], None], cancellation: threading.Event) -> TaskConfig:
        """Run the task's prestart hooks; `note` receives their progress events. Raises: SetupFailed."""
        context = self.tasks[task.name]
        context.note, context.cancellation = note, cancellation
        hooks = self.hooks[task.name]
        for _ in range(MAX_PREPARATIONS):
            for hook in hooks:
                hook.prestart()
                if cancellation.is_set():
                    raise SetupFailed(None)
            if not any(hook.is_outdated for hook in hooks):
                break
        return task_config(context)

    def close(self) -> None:
        """Release what the hooks of all tasks hold."""
        for hooks in self.hooks.values():
            for hook in reversed(hooks):
                hook.close()


def task_config(context: TaskContext) -> TaskConfig:
    """What the driver needs to start a prepared task. Raises: SetupFailed."""
    task, alloc, shared = context.task, context.alloc.alloc, context.shared
    environment = context.environment()
    try:
        config = fill_config(task.config, environment)
    except UnknownReference as error:
        raise SetupFailed(events.failed_validation(problem_list((str(error),)))) from None
    cpu, given = shared.node().node_resources.cpu, context.resources
    return TaskConfig(
        id=task_id(alloc.id, task.name),
        alloc_id=alloc.id,
        task_name=task.name,
        group_name=alloc.task_group,
        job_id=alloc.job_id,
        job_name=context.alloc.job.name,
        namespace=alloc.namespace,
        parent_job_id=context.alloc.job.parent_id,
        namespace_index=context.namespace_index or 0,
        node_id=alloc.node_id,
        node_name=shared.node().name,
        config=config,
        env=environment.variables,
        user=context.user,
        task_dir=str(context.directory),
        alloc_dir=str(context.alloc.directories.shared),
        logs=_log_files(context),
        resources=given,
        cpu_cores=given.cpu.cpu_shares * cpu.total_cpu_cores / cpu.cpu_shares if cpu.cpu_shares else 0.0,
        max_processes=_max_processes(shared.config.options),
        mounts=tuple(mount for grant in context.grants.values() for mount in grant.mounts),
        devices=tuple(device for grant in context.grants.values() for device in grant.devices),
        network=_network(context),
    )


def _network(context: TaskContext) -> NetworkSpec:
    """The group's network, with the ports of the task's own `network` block."""
    network = context.alloc.network
    if not context.resources.networks:
        return network
    ports = reversed(ports_of(context.alloc.addressed_alloc, context.name))
    return replace(network, ports={one.label: (one.host_ip, one.value, max(one.to, 0) or one.value) for one in ports})


def _log_files(context: TaskContext) -> LogFiles:
    logs = context.task.log_config
    max_files = (logs.max_files if logs else 0) or 10
    max_bytes = ((logs.max_file_size_mb if logs else 0) or 10) * MIB
    run = context.alloc.job.run
    is_whole = run is not None and run.whole_output
    if is_whole or has_result(context.alloc.job):
        spare = shutil.disk_usage(context.alloc.directories.root).free // WHOLE_OUTPUT_SHARE
        if is_whole:
            max_bytes = max(max_bytes, spare // max_files)
        else:  # rotation must not remove what history keeps of a run, however fast the run prints
            max_files = max(max_files, min(MAX_LOG_BYTES, spare) // max_bytes + 2)
    return LogFiles(
        folder=str(context.alloc.directories.logs),
        name=context.name,
        max_files=max_files,
        max_bytes=max_bytes,
        is_whole=is_whole,
        disabled=logs is not None and logs.disabled,
    )


def problem_list(problems: tuple[str, ...]) -> str:
    """The errors of a task's config, for one task event."""
    return "the task's config is invalid:" + "".join(f"\n\t* {problem}" for problem in problems)


def _max_processes(options: Mapping[str, str]) -> int:
    limit = MAX_PROCESSES.of(options)
    return cgroups.default_limit() if limit is None else limit
