"""An event loop on virtual time, whose processes can be paused and killed.

Actors run on it unchanged. Each callback belongs to the process in whose context it was created. A dead process runs
nothing, and a resumed process runs the callbacks that accumulated. Thread pool work, mostly disk I/O, runs on the loop
at the start or the end of its simulated duration, so a crash can find it done but unreported, or not done.

The order depends only on the seed: simultaneous events run in creation order.
"""

from __future__ import annotations

import asyncio
import heapq
import sys
from collections import deque
from collections.abc import Callable
from contextvars import Context, ContextVar, copy_context
from random import Random
from typing import Any, Final, TypeVarTuple, Unpack, final

Given = TypeVarTuple("Given")


@final
class Callback:
    """Stands for `asyncio.Handle` and `asyncio.TimerHandle`, which keep their function and context private."""

    __slots__ = ("args", "context", "due", "function")

    def __init__(
        self, due: float, function: Callable[..., object], args: tuple[Any, ...], context: Context | None
    ) -> None:
        self.due = due
        self.function: Callable[..., object] | None = function
        self.args = args
        self.context = copy_context() if context is None else context

    def cancel(self) -> None:
        """A cancelled timer stays queued until it is due, and must keep no object alive meanwhile."""
        self.function, self.args = None, ()

    def cancelled(self) -> bool:
        return self.function is None

    def when(self) -> float:
        return self.due


@final
class Process:
    """The unit that is killed, paused and resumed."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.is_alive = True
        self.disk_seconds = 0.001
        """The simulated duration of thread pool work."""
        self.held: list[Callback] | None = None
        """The callbacks that accumulate while the process is paused; None while it runs."""
        self.context: Final = copy_context()
        self.context.run(PROCESS.set, self)


PROCESS: Final[ContextVar[Process | None]] = ContextVar("process", default=None)


class Endless(Exception):
    """Callbacks keep running without virtual time advancing."""


@final
class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop in virtual time. `run_until` is the only way to run it."""

    def __init__(self, rng: Random) -> None:
        super().__init__()
        self._rng = rng
        self._now = 0.0
        self._count = 0
        self._soon: deque[Callback] = deque()
        self._later: list[tuple[float, int, Callback]] = []
        self._dead: list[asyncio.Task[Any]] = []
        """Tasks of dead processes, referenced so that they are not finalized while other processes run."""
        self.ran = 0
        """How many callbacks were run."""

    def time(self) -> float:
        return self._now

    def call_soon(
        self, callback: Callable[[Unpack[Given]], object], *args: *Given, context: Context | None = None
    ) -> asyncio.Handle:
        handle = Callback(self._now, callback, args, context)
        self._soon.append(handle)
        return handle  # type: ignore[return-value]

    def call_soon_threadsafe(
        self, callback: Callable[[Unpack[Given]], object], *args: *Given, context: Context | None = None
    ) -> asyncio.Handle:
        return self.call_soon(callback, *args, context=context)  # there are no threads

    def call_later(
        self,
        delay: float,
        callback: Callable[[Unpack[Given]], object],
        *args: *Given,
        context: Context | None = None,
    ) -> asyncio.TimerHandle:
        return self.call_at(self._now + delay, callback, *args, context=context)

    def call_at(
        self,
        when: float,
        callback: Callable[[Unpack[Given]], object],
        *args: *Given,
        context: Context | None = None,
    ) -> asyncio.TimerHandle:
        timer = Callback(when, callback, args, context)
        self._count += 1
        heapq.heappush(self._later, (when, self._count, timer))
        return timer  # type: ignore[return-value]

    def run_in_executor(self, executor: object, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]  # what is asked of threads is done here
        process = PROCESS.get()
        result = self.create_future()
        seconds = 0.001 if process is None else process.disk_seconds
        if self._rng.random() < 0.5:
            self.call_later(seconds, _work, result, func, args)
        else:
            done = self.create_future()
            _work(done, func, args)
            self.call_later(seconds, _pass_on, done, result)
        return result

    def kill(self, process: Process) -> None:
        """Kill a process; not even its cleanup code runs."""
        self._dead += asyncio.all_tasks(self)
        process.is_alive = False
        process.held = None

    def resume(self, process: Process) -> None:
        """Resume a paused process with its accumulated callbacks."""
        held, process.held = process.held, None
        self._soon.extend(held or ())

    def run_until(self, end: float, *, limit: int = 2**62) -> None:
        """Run all callbacks due up to `end`. Raises: Endless if that takes more than `limit` callbacks."""
        failures: list[BaseException] = []

        def run() -> None:
            sys.set_asyncgen_hooks(None, None)  # with asyncio's hooks, the garbage collector would create tasks
            try:
                self._advance(end, self.ran + limit)
            except BaseException as error:  # asyncio would only log the error
                failures.append(error)
            self.stop()

        super().call_soon(run)  # asyncio's own queue has only this callback
        self.run_forever()
        if failures:
            raise failures.pop()

    def _advance(self, end: float, limit: int) -> None:
        while True:
            while self._soon and self.ran <= limit:
                self._run(self._soon.popleft())
            if not self._later or self._later[0][0] > end:
                break
            if self.ran > limit:
                raise Endless(self._now)
            self._now, _, timer = heapq.heappop(self._later)
            self._run(timer)
        self._now = end

    def _run(self, handle: Callback) -> None:
        if handle.function is None:
            return
        process = handle.context.get(PROCESS)
        if process is not None:
            if not process.is_alive:
                return
            if process.held is not None:
                process.held.append(handle)
                return
        self.ran += 1
        handle.context.run(handle.function, *handle.args)


def _work(result: asyncio.Future[Any], func: Callable[..., Any], args: tuple[Any, ...]) -> None:
    if result.done():
        return
    try:
        result.set_result(func(*args))
    except Exception as error:
        result.set_exception(error)


def _pass_on(done: asyncio.Future[Any], result: asyncio.Future[Any]) -> None:
    error = done.exception()
    if result.done():
        return
    if error is None:
        result.set_result(done.result())
    else:
        result.set_exception(error)
