"""The calls of an executor whose settings, such as `nodes` or `outputs`, need a run for each call."""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import CancelledError, Future
from typing import Any, Final, final

from orch.model.spec.python.run_settings import FunctionSettings
from orch.sdk.function.function_runs import start_call
from orch.sdk.function.owner import Owner
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.interrupts import continues
from orch.sdk.kept_worker.dispatcher import THREAD_NAME, CallFuture, start_thread
from orch.sdk.launch.functions.arguments import Call

log: Final = logging.getLogger("orch.sdk")


@final
class _RunFuture[T](CallFuture[T]):
    """Is running from the submission of its run."""

    def __init__(self) -> None:
        super().__init__(None)
        self.run: JobHandle[T] | None = None
        self.is_submitted = threading.Event()
        self.add_done_callback(lambda _: self.is_submitted.set())

    def cancel(self) -> bool:
        return Future.cancel(self)

    def handle(self, timeout: float | None = None) -> JobHandle[T]:
        if not self.is_submitted.wait(timeout):
            raise TimeoutError(f"the call was not stored within {timeout:g} s")
        if self.run is None:
            raise self.exception() or CancelledError()
        return self.run


@final
class OwnRuns:
    """As `Dispatcher`, with a thread for each of at most `max_workers` runs."""

    def __init__(self, settings: FunctionSettings, max_workers: int) -> None:
        self._settings = settings
        self._max_workers = max_workers
        self._owner = Owner()
        self._changed = threading.Condition()
        self._waiting: deque[tuple[_RunFuture[Any], Callable[..., Any], Call]] = deque()
        self._running: dict[str, JobHandle] = {}
        self._threads = 0
        self._is_closed = False
        self.is_abandoned = False

    def submit(self, function: Callable[..., Any], args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> CallFuture[Any]:
        """Raises: RuntimeError after `close`."""
        future: _RunFuture[Any] = _RunFuture()
        with self._changed:
            if self._is_closed:
                raise RuntimeError("cannot schedule new futures after shutdown")
            if self._threads < self._max_workers:
                start_thread(self._run_all)
                self._threads += 1
            self._waiting.append((future, function, (args, kwargs)))
        return future

    def cancel(self, futures: Iterable[CallFuture[Any]]) -> None:
        for future in futures:
            future.cancel()

    def close(self, *, cancels: bool = False) -> None:
        with self._changed:
            self._is_closed = True
            waiting = [future for future, _, _ in self._waiting]
        if cancels:
            self.cancel(waiting)

    def join(self) -> None:
        if threading.current_thread().name != THREAD_NAME:
            with self._changed:
                self._changed.wait_for(lambda: not self._threads)

    def abandon(self) -> None:
        for run in () if self.is_abandoned else self._running.copy().values():
            log.warning("The wait was interrupted, but %s", continues(run, "result()"))
        self.is_abandoned = True

    def _run_all(self) -> None:
        while True:
            with self._changed:
                if not self._waiting:
                    self._threads -= 1
                    self._changed.notify_all()
                    return
                future, function, call = self._waiting.popleft()
            if future.set_running_or_notify_cancel():
                self._run(future, function, call)

    def _run(self, future: _RunFuture[Any], function: Callable[..., Any], call: Call) -> None:
        try:
            run = future.run = start_call(function, self._settings, self._owner, call)
            future.is_submitted.set()
            self._running[run.id] = run
            try:
                value = run.result(progress=False)
            finally:
                del self._running[run.id]
        except BaseException as error:  # unpickling may even exit, and the other calls need this thread
            future.set_exception(error)
        else:
            future.set_result(value)
