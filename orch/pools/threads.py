"""A thread pool in which the namespaces take turns."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from contextlib import suppress
from copy import copy
from functools import partial
from typing import Any, NamedTuple, Self

from orch.model.shares import NO_NAMESPACE
from orch.pools.turns import Backlog


class _Work(NamedTuple):
    namespace: str
    call: Callable[[], Any]
    future: Future[Any]


class SharedThreads(Executor):
    """Threads are created on demand. Work belongs to no namespace, unless it is submitted through `of`."""

    def __init__(self, capacity: int, name: str, *, spare: int = 0) -> None:
        self._namespace = NO_NAMESPACE
        self._backlog: Backlog[_Work] = Backlog(capacity, spare)
        self._threads = ThreadPoolExecutor(capacity + spare, name)
        self._lock = threading.Lock()
        self._closed = threading.Event()

    def of(self, namespace: str) -> Self:
        """The same pool, for the work of a namespace."""
        view = copy(self)
        view._namespace = namespace
        return view

    def submit(self, fn: Callable[..., Any], /, *arguments: Any, **named: Any) -> Future[Any]:
        """Raises: RuntimeError after `shutdown`."""
        work = _Work(self._namespace, partial(fn, *arguments, **named), Future())
        with self._lock:
            if self._closed.is_set():
                raise RuntimeError("cannot schedule new futures after shutdown")
            started = self._backlog.add(work.namespace, work)
            self._hand_over(started)
        return work.future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        with self._lock:
            self._closed.set()
            dropped: list[_Work] = []
            while cancel_futures and self._backlog.waiting:
                dropped += self._backlog.waiting.popitem()[1]
        for work in dropped:
            work.future.cancel()
        self._threads.shutdown(wait)

    def _hand_over(self, started: list[_Work]) -> None:
        while started and not self._closed.is_set():
            with suppress(RuntimeError):  # the host is out of process IDs; the work is queued for an existing thread
                self._threads.submit(self._run, [started.pop()])

    def _run(self, own: list[_Work]) -> None:
        while own:
            work = own.pop()
            if work.future.set_running_or_notify_cancel():
                try:
                    work.future.set_result(work.call())
                except BaseException as error:
                    work.future.set_exception(error)
            with self._lock:
                if started := self._backlog.finish(work.namespace):
                    own.append(started.pop())
                    self._hand_over(started)
                    own += started
