"""A thread pool in which the namespaces take turns."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from contextlib import suppress
from copy import copy
from functools import partial
from typing import Any, Final, NamedTuple, Self

from orch.core.limits.backlog import Backlog
from orch.model.tenants.shares import NO_NAMESPACE


class _Work(NamedTuple):
    namespace: str
    call: Callable[[], Any]
    future: Future[Any]


_running: Final = threading.local()


def release_seat() -> None:
    """The calling thread is about to wait for long, so its pool may start other work instead."""
    if release := getattr(_running, "release", None):
        release()


class SharedThreads(Executor):
    """A thread pool in which the namespaces take turns.

    Threads are created on demand. Work belongs to no namespace, unless it is submitted through `of`.

    Work occupies a seat. Up to `blocked` more threads hold work that has released its seat.
    """

    def __init__(self, capacity: int, name: str, *, spare: int = 0, blocked: int = 0) -> None:
        self._namespace = NO_NAMESPACE
        self._backlog: Backlog[_Work] = Backlog(capacity, spare)
        self._threads = ThreadPoolExecutor(capacity + spare + blocked, name)
        self._max_blocked = blocked
        self._seated: dict[Future[Any], tuple[str, float]] = {}
        """The namespace and the start time of the work that may release its seat."""
        self._blocked: set[Future[Any]] = set()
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

    def release_overdue(self, seconds: float) -> None:
        """Release the seats of the work that has run for so long."""
        for future, (_, began) in self._seated.copy().items():
            if time.monotonic() - began >= seconds:
                self._release(future)

    def _release(self, future: Future[Any]) -> None:
        with self._lock:
            if len(self._blocked) < self._max_blocked and (seat := self._seated.pop(future, None)):
                self._blocked.add(future)
                self._hand_over(self._backlog.finish(seat[0]))

    def _hand_over(self, started: list[_Work]) -> None:
        while started and not self._closed.is_set():
            with suppress(RuntimeError):  # the host is out of process IDs; the work is queued for an existing thread
                self._threads.submit(self._run, [started.pop()])

    def _run(self, own: list[_Work]) -> None:
        while own:
            work = own.pop()
            if self._max_blocked:
                self._seated[work.future] = work.namespace, time.monotonic()
                _running.release = partial(self._release, work.future)
            if work.future.set_running_or_notify_cancel():
                try:
                    work.future.set_result(work.call())
                except BaseException as error:
                    work.future.set_exception(error)
            with self._lock:
                self._seated.pop(work.future, None)
                if work.future in self._blocked:
                    self._blocked.remove(work.future)
                elif started := self._backlog.finish(work.namespace):
                    own.append(started.pop())
                    self._hand_over(started)
                    own += started
