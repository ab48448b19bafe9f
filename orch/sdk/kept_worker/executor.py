"""A `concurrent.futures.Executor` whose workers run on the cluster."""

from __future__ import annotations

import concurrent.futures
import concurrent.futures.thread  # registers its exit handler first, so that uploads still get threads during ours
import functools
import itertools
import math
import os
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, Unpack

from orch.model.spec.python.run_settings import FunctionSettings, rejected_by
from orch.model.values import DEFAULT_PARALLEL
from orch.sdk.function import function_runs
from orch.sdk.kept_worker.dispatcher import CallFuture, Dispatcher
from orch.sdk.kept_worker.own_runs import OwnRuns
from orch.sdk.launch.project.defaults import with_defaults
from orch.task.calls import kept_state

KEEP_WARM: Final = "60s"
"""An idle worker also leaves as soon as a waiting job needs its resources."""

_dispatchers: Final[weakref.WeakSet[Dispatcher | OwnRuns]] = weakref.WeakSet()
_exiting: Final = threading.Event()


class Executor(concurrent.futures.Executor):
    """Runs calls on up to `max_workers` workers of the cluster, in place of a `ProcessPoolExecutor`.

    Workers start as calls wait, and leave after `keep_warm` without a call. The settings are those of a function, and
    apply to each worker. `initializer(*initargs)` is a `setup` whose value is not passed to the calls.
    With a setting that calls cannot share, such as `nodes` or `outputs`, each call is a run of its own.
    """

    def __init__(
        self,
        max_workers: int | None = None,
        *,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        **settings: Unpack[FunctionSettings],
    ) -> None:
        max_workers = DEFAULT_PARALLEL if max_workers is None else max_workers
        if type(max_workers) is not int or max_workers < 1:
            raise ValueError(f"max_workers must be greater than 0, and a whole number, not {max_workers!r:.60}")
        if initializer is not None:
            if not callable(initializer) or settings.get("setup") is not None:
                raise TypeError("initializer must be a callable, and takes the place of setup")
            settings["setup"] = functools.partial(kept_state.initialize, initializer, tuple(initargs))
        needs_own_runs = any(settings.get(name) for name in rejected_by("kept worker"))
        settings = with_defaults(settings, "executor")
        if settings.get("keep_warm") is None and not needs_own_runs:
            settings["keep_warm"] = KEEP_WARM
        function_runs.options_of(settings)
        function_runs.client_of(settings)  # an unreachable cluster is reported here, and `submit` does not wait
        self._max_workers = max_workers  # the name by which other libraries size their work
        self._dispatcher = OwnRuns(settings, max_workers) if needs_own_runs else Dispatcher(settings, max_workers)
        _dispatchers.add(self._dispatcher)

    def submit[T](self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> CallFuture[T]:
        """Queue a call, without waiting for the cluster. The future raises the call's own exception.

        The future's `handle()` gives the call's job, position and logs.
        """
        if _exiting.is_set():
            raise RuntimeError("cannot schedule new futures after interpreter shutdown")
        return self._dispatcher.submit(fn, args, kwargs)

    def map[T](
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int = 1,
        buffersize: int | None = None,
    ) -> Iterator[T]:
        """The values in order. With `buffersize`, at most that many calls are ahead of the reader.

        Calls are batched by their speed, so `chunksize` has no effect.
        """
        if chunksize < 1:
            raise ValueError("chunksize must be >= 1.")
        if buffersize is not None and not isinstance(buffersize, int):
            raise TypeError("buffersize must be an integer or None")
        if buffersize is not None and buffersize < 1:
            raise ValueError("buffersize must be None or > 0")
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        calls = zip(*iterables, strict=False)
        futures = deque(self.submit(fn, *args) for args in itertools.islice(calls, buffersize))
        return _values(weakref.ref(self), self._dispatcher, fn, calls if buffersize else iter(()), futures, deadline)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Take no further call. `cancel_futures` cancels the calls that no worker has claimed."""
        self._dispatcher.close(cancels=cancel_futures)
        if not wait:
            return
        try:
            self._dispatcher.join()
        except KeyboardInterrupt:
            self._dispatcher.abandon()
            raise

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        """Ctrl-C ends the processes of a local pool too. Here it ends only the wait."""
        is_interrupted = kind is not None and issubclass(kind, KeyboardInterrupt)
        self.shutdown(wait=not is_interrupted)
        if is_interrupted:
            self._dispatcher.abandon()


def _values[T](
    owner: weakref.ref[Executor],
    dispatcher: Dispatcher | OwnRuns,
    function: Callable[..., T],
    further_calls: Iterator[tuple[Any, ...]],
    futures: deque[CallFuture[T]],
    deadline: float,
) -> Iterator[T]:
    """Unlike the base class, this cancels the remaining calls together, since each cancellation is a request."""
    try:
        while futures:
            futures += _submit_next(owner(), function, further_calls)
            futures[0].result(None if deadline == math.inf else deadline - time.monotonic())
            yield futures.popleft().result()
    finally:
        if futures:
            dispatcher.cancel(futures)
            futures.clear()  # a failed future's traceback refers to this frame


def _submit_next[T](
    executor: Executor | None, function: Callable[..., T], calls: Iterator[tuple[Any, ...]]
) -> list[CallFuture[T]]:
    return [] if executor is None else [executor.submit(function, *args) for args in itertools.islice(calls, 1)]


def _finish_calls() -> None:
    """As with Python's own executors, the program exits only after its calls, unless it was interrupted."""
    _exiting.set()
    for dispatcher in list(_dispatchers):
        if isinstance(getattr(sys, "last_exc", None), KeyboardInterrupt) and not hasattr(sys, "ps1"):
            dispatcher.abandon()
        dispatcher.close()
        if not dispatcher.is_abandoned:
            dispatcher.join()


threading._register_atexit(_finish_calls)  # type: ignore[attr-defined]  # `atexit` runs after thread pools have closed
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_dispatchers.clear)  # the child has none of their threads
