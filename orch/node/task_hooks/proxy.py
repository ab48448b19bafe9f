"""On a host with an HTTP proxy or a CA of its own: the socket through which installations and imports use those."""

from __future__ import annotations

import os
from contextlib import ExitStack
from typing import Final, final

from orch.common.integrations.host_proxy import HostProxy, has_own_authorities
from orch.common.platform import WINDOWS
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.node.networking.proxy_relay import ProxyRelay
from orch.node.state.context import TaskContext
from orch.node.task_hooks.base import TaskHook
from orch.task.proxy_access import SOCKET, serving

PATH: Final = f"secrets/{SOCKET}"
OPEN_NETWORKS: Final = ("", "host", "bridge")
"""Any other network may be meant to keep a task from the outside."""


def may_use_proxy(job: Job, group: TaskGroup, task: Task) -> bool:
    """Whether orch's own code may download in the task, and the task's network reaches what the host reaches."""
    modes = [task.config.get("network_mode") or "", *(network.mode for network in group.networks)]
    return (job.run is not None or task.driver == "python") and all(mode in OPEN_NETWORKS for mode in modes)


@final
class ProxyHook(TaskHook):
    """Listens from the task's first start until the allocation has finished."""

    def __init__(self, context: TaskContext) -> None:
        super().__init__(context)
        self._serving: ExitStack | None = None

    def prestart(self) -> None:
        """Listen, unless an earlier start did."""
        context = self.context
        if self._serving or WINDOWS or not may_use_proxy(context.alloc.job, context.alloc.group, context.task):
            return
        if HostProxy.of(os.environ).proxies or has_own_authorities(os.environ):
            self._serving = ExitStack()
            self._serving.enter_context(serving(context.files.listen(PATH), ProxyRelay(os.environ).handle))
        elif context.has_run:  # an earlier agent may have had a proxy, and the task would wait at its socket
            context.files.remove(PATH)

    def restore(self) -> None:
        """The earlier agent's listener closed with its process."""
        self.prestart()

    def close(self) -> None:
        """Stop listening, and end the task's downloads."""
        if self._serving is not None:
            self._serving.close()
