"""The methods of a `JobHandle` whose types follow from the return type of a run's function."""

from __future__ import annotations

import sys
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Generator, Iterator
from typing import TYPE_CHECKING, Any, Literal, TypeVar, cast, overload

from orch.model.errors import BadRequest
from orch.sdk.client.sync_client import Client
from orch.sdk.function.call_output import CallOutput, is_watched
from orch.sdk.function.results import RemoteError
from orch.sdk.function.sweeps import Sweep
from orch.sdk.jobs.interrupts import Interruptible, continues, shorten_asyncio_interrupt
from orch.sdk.launch import threads

if TYPE_CHECKING:
    import typing_extensions

    R = typing_extensions.TypeVar("R", default=Any)  # so that a plain `JobHandle` is a complete annotation
else:
    R = TypeVar("R")


class CallResults[R](ABC):
    """The values of a function's calls."""

    client: Client
    id: str
    namespace: str

    @abstractmethod
    def _sweep(self, timeout: float | None) -> Sweep: ...

    @abstractmethod
    def _output(self, progress: bool | None) -> CallOutput: ...

    def result(self, timeout: float | None = None, *, progress: bool | None = None) -> R:
        """The return value of a function's call.

        `progress` shows the job and the function's output on stderr, by default on a terminal or in a notebook.
        Raises: RemoteError with the task's traceback, OrchError, Timeout.
        """
        with Interruptible(self, "result()"):
            if (sweep := self._sweep(timeout)).total != 1:
                raise BadRequest(f"job {self.id!r} has {sweep.total} calls: use results()")
            with self._output(progress):
                return cast(R, sweep.values(return_errors=False)[0])

    async def result_async(self, timeout: float | None = None, *, progress: bool | None = None) -> R:
        """As `result`."""
        return await self._awaited(lambda: self.result(timeout, progress=progress), "result()")

    def __await__(self) -> Generator[Any, None, R]:
        """`await job` is `await job.result_async()`."""
        return self.result_async().__await__()

    async def _awaited[T](self, wait: Callable[[], T], method: str) -> T:
        """An interrupt reaches a coroutine as a cancellation, which carries no message to the user."""
        import asyncio  # slow, and a blocking program does without

        try:
            return await threads.run(wait)
        except asyncio.CancelledError:
            if is_watched():
                print(f"The wait was cancelled, but {continues(self, method)}", file=sys.stderr)
                shorten_asyncio_interrupt()
            raise

    def __iter__(self) -> Iterator[R]:
        """The return values of a `map` in order, as they arrive. Raises: RemoteError at a call that has failed."""
        with Interruptible(self, "results()"):
            sweep = self._sweep(None)
            with self._output(None):
                yield from sweep.in_order()

    def __aiter__(self) -> AsyncIterator[R]:
        """As iteration, for `async for`."""
        return threads.iterate(lambda: self)

    @overload
    def results(
        self, timeout: float | None = None, *, progress: bool | None = None, return_errors: Literal[False] = False
    ) -> list[R]: ...
    @overload
    def results(
        self, timeout: float | None = None, *, progress: bool | None = None, return_errors: bool
    ) -> list[R | RemoteError]: ...
    def results(
        self, timeout: float | None = None, *, progress: bool | None = None, return_errors: bool = False
    ) -> list[Any]:
        """The return values of a `map`, in order.

        `progress` shows a bar and the calls' output on stderr, by default on a terminal or in a notebook.
        Raises: RemoteError for the first call that failed or did not finish, unless `return_errors` puts it in the
        list; Timeout.
        """
        with Interruptible(self, "results()"):
            sweep = self._sweep(timeout)
            with self._output(progress) as output:
                return sweep.values(return_errors=return_errors, show_bar=output.show_bar if output.is_on else None)

    @overload
    async def results_async(
        self, timeout: float | None = None, *, return_errors: Literal[False] = False
    ) -> list[R]: ...
    @overload
    async def results_async(self, timeout: float | None = None, *, return_errors: bool) -> list[R | RemoteError]: ...
    async def results_async(self, timeout: float | None = None, *, return_errors: bool = False) -> list[Any]:
        """As `results`."""
        return await self._awaited(lambda: self.results(timeout, return_errors=return_errors), "results()")

    @overload
    def as_completed(
        self, timeout: float | None = None, *, progress: bool | None = None, return_errors: Literal[False] = False
    ) -> Iterator[tuple[int, R]]: ...
    @overload
    def as_completed(
        self, timeout: float | None = None, *, progress: bool | None = None, return_errors: bool
    ) -> Iterator[tuple[int, R | RemoteError]]: ...
    def as_completed(
        self, timeout: float | None = None, *, progress: bool | None = None, return_errors: bool = False
    ) -> Iterator[tuple[int, Any]]:
        """The position and the value of each call of a `map`, as the calls finish. As `results`, but without a bar."""
        return self._completed(self._sweep(timeout), progress, return_errors)

    def _completed(self, sweep: Sweep, progress: bool | None, return_errors: bool) -> Iterator[tuple[int, Any]]:
        with Interruptible(self, "as_completed()"), self._output(progress):
            yield from sweep.completed(return_errors=return_errors)

    @overload
    def as_completed_async(
        self, timeout: float | None = None, *, return_errors: Literal[False] = False
    ) -> AsyncIterator[tuple[int, R]]: ...
    @overload
    def as_completed_async(
        self, timeout: float | None = None, *, return_errors: bool
    ) -> AsyncIterator[tuple[int, R | RemoteError]]: ...
    def as_completed_async(
        self, timeout: float | None = None, *, return_errors: bool = False
    ) -> AsyncIterator[tuple[int, Any]]:
        """As `as_completed`, for `async for`."""
        return threads.iterate(lambda: self.as_completed(timeout, return_errors=return_errors))
