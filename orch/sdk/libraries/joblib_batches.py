"""A backend of joblib that hands its batches to an executor."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import CancelledError, Future
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, final

from joblib.parallel import AutoBatchingMixin, BatchedCalls, FallbackToBackend, Parallel, ParallelBackendBase

from orch.common.imported_files import is_installed
from orch.model.errors import OrchError
from orch.sdk.kept_worker.dispatcher import CallFuture
from orch.sdk.kept_worker.executor import Executor
from orch.task.calls import joblib_calls


@final
class ExecutorBackend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]  # joblib has no types
    """Any `n_jobs` but 1 means all workers of the executor. Each `loop` gets a backend of its own."""

    supports_retrieve_callback = True

    def __init__(self, executor: Executor, workers: int, loop: Parallel | None = None) -> None:
        super().__init__(nesting_level=0)
        self.parallel = loop
        self._executor = executor
        self._workers = workers
        self._unfinished: dict[CallFuture[Any], None] = {}

    def configure(self, n_jobs: int = 1, parallel: Parallel | None = None, **_: object) -> int:
        """Loops that return generators overlap, and the failure of one must not abort the others."""
        if parallel is not self.parallel:
            raise FallbackToBackend(ExecutorBackend(self._executor, self._workers, parallel))
        return self.effective_n_jobs(n_jobs)

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 1:
            return 1
        return max(self._workers, 2)  # at 1, joblib would make the calls itself

    def submit(self, func: BatchedCalls, callback: Callable[[Future[Any]], None]) -> Future[Any]:
        func.items = [_for_node(*item) for item in func.items]
        future = self._executor.submit(joblib_calls.timed, func)
        self._unfinished[future] = None
        future.add_done_callback(lambda _: self._unfinished.pop(future))
        future.add_done_callback(callback)
        return future

    def retrieve_result_callback(self, future: Future[Any]) -> Any:
        results, seconds = future.result()
        super().batch_completed(len(results), seconds)
        return results

    def batch_completed(self, batch_size: int, duration: float) -> None:
        """This duration includes the round trip. From 0.2 s on, joblib would send even the quickest calls singly."""

    def abort_everything(self, ensure_ready: bool = True) -> None:
        """As joblib's own backend does, this also ends the running calls. The last go first, so that none starts."""
        for future in reversed(self._unfinished.copy()):
            if not (future.cancel() or future.done()):
                with suppress(OrchError, CancelledError):  # the loop has its own error to raise
                    future.handle().stop()

    def terminate(self) -> None:
        self.reset_batch_stats()


def _for_node(function: object, args: Sequence[object], kwargs: Mapping[str, object]) -> tuple[object, ...]:
    _make_filters_portable(function)
    return function, tuple(map(_read_only, args)), {name: _read_only(value) for name, value in kwargs.items()}


def _read_only(value: Any) -> object:
    """Local workers return results by writing to a memory map. On a node, such a write must fail, and not vanish."""
    numpy = sys.modules.get("numpy")
    if numpy is None or not isinstance(value, numpy.memmap) or value.mode not in ("r+", "w+"):
        return value
    array = numpy.asarray(value) if value.flags.forc else numpy.array(value)  # only a contiguous array keeps the flag
    array.flags.writeable = False
    return array


@dataclass(frozen=True)
class _InstalledWarning:
    """Becomes the class of an installed package's warning in the task."""

    category: type

    def __reduce__(self) -> tuple[Any, ...]:
        return joblib_calls.warning_class, (self.category.__module__, self.category.__qualname__)


def _make_filters_portable(function: Any) -> None:
    """scikit-learn sends all warning filters with each call, also those of packages such as IPython that nodes lack."""
    if type(function).__module__ == "sklearn.utils.parallel" and hasattr(function, "warning_filters"):
        function.warning_filters = [
            (action, text, _portable(category), *place) for action, text, category, *place in function.warning_filters
        ]


def _portable(category: object) -> object:
    if isinstance(category, tuple):
        return tuple(map(_portable, category))
    if isinstance(category, type):
        file = getattr(sys.modules.get(category.__module__), "__file__", None)
        if file is not None and is_installed(file):
            return _InstalledWarning(category)
    return category
