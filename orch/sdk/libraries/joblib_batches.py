"""A backend of joblib that hands its batches to an executor."""

from __future__ import annotations

import operator
from collections.abc import Callable
from concurrent.futures import Executor, Future
from typing import Any, final

from joblib.parallel import AutoBatchingMixin, ParallelBackendBase


@final
class ExecutorBackend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]  # joblib has no types
    """Any `n_jobs` but 1 means all workers of the executor."""

    supports_retrieve_callback = True

    def __init__(self, executor: Executor, workers: int) -> None:
        super().__init__()
        self._executor = executor
        self._workers = workers
        self._unfinished: set[Future[Any]] = set()

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 1:
            return 1
        return max(self._workers, 2)  # at 1, joblib would make the calls itself

    def submit(self, func: Callable[[], Any], callback: Callable[[Future[Any]], None]) -> Future[Any]:
        future = self._executor.submit(operator.call, func)
        self._unfinished.add(future)
        future.add_done_callback(self._unfinished.discard)
        future.add_done_callback(callback)
        return future

    def retrieve_result_callback(self, future: Future[Any]) -> Any:
        return future.result()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        for future in self._unfinished.copy():
            future.cancel()

    def terminate(self) -> None:
        self.reset_batch_stats()
