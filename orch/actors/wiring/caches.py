"""A node's caches: those of uploads and inputs, and those of the `python` driver with the tasks that use them."""

from __future__ import annotations

from typing import Final, final

from orch.core.lifecycle import events
from orch.drivers.processes.python_cache import PythonCaches
from orch.model.run_data.names import CacheOrders, NodeCache
from orch.node.runtime import NodeRuntime

OVER_LIMIT: Final = (
    "The cache of packages and models that the task uses grew past its namespace's max_stored_bytes: see `orch usage`, "
    "and purge finished jobs, keep large files on a volume, or have the limit raised"
)


@final
class TaskCaches:
    """Implements `cache_reports.Caches`."""

    def __init__(self, caches: PythonCaches | None, runtime: NodeRuntime) -> None:
        self._caches, self._runtime = caches, runtime

    def trim(self, now: float) -> tuple[NodeCache, ...]:
        packages = self._caches.trim(now) if self._caches else ()
        inputs, uploads = self._runtime.inputs, self._runtime.uploads
        uploads.tree_bytes = inputs.limit_uploads(uploads.tree_budget)
        return (*packages, *uploads.report(), *inputs.trim(now), *inputs.mounted())

    def follow(self, orders: CacheOrders) -> None:
        self._runtime.uploads.retire(orders.retire)
        self._runtime.inputs.retire(orders.retire)
        if self._caches is None:
            return
        self._caches.retire(orders.retire)
        directories = self._caches.task_directories(orders.fail)
        for runner in self._runtime.runners() if directories else ():
            for task in runner.running_tasks():
                if runner.folders.task(task) in directories:
                    runner.state.fail(task, events.killing_failed_task(OVER_LIMIT))
