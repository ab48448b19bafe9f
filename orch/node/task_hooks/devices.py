"""The devices that the scheduler assigned to a task."""

from __future__ import annotations

from typing import final

from orch.node.gpu.nccl import nccl_variables
from orch.node.gpu.reserve import reserve_devices
from orch.node.task_hooks.base import TaskHook


@final
class DeviceHook(TaskHook):
    """Asks each device plugin for the variables, mounts and device files of the task's devices."""

    def prestart(self) -> None:
        """Reserve the devices; a task without any is denied the GPUs of the host. Raises: DriverError."""
        context = self.context
        context.hook_env |= context.shared.task_env(context.task)
        alloc = context.alloc.alloc
        context.hook_env |= nccl_variables(alloc, context.task, context.shared.node())
        context.grants["devices"] = reserve_devices(
            context.shared,
            context.resources,
            context.task,
            isolated=context.has_own_root,
            gang_namespace=alloc.namespace if alloc.gang is not None else "",
            has_host_network=all(network.mode in ("", "host") for network in context.alloc.group.networks),
        )

    def restore(self) -> None:
        """Templates may refer to the devices' variables."""
        self.prestart()
