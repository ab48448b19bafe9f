"""Blocking waits as awaitables that can be cancelled.

A wait runs on a daemon thread of its own, so it delays neither the exit nor the loop's default executor. The thread
ends at its next `check` after the cancellation.
"""

from __future__ import annotations

import contextvars
import queue
import threading
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import aclosing, suppress
from typing import Final

from orch.model.errors import UserError

_cancelled: Final[contextvars.ContextVar[threading.Event | None]] = contextvars.ContextVar("cancelled", default=None)


def checker() -> Callable[[], None]:
    """A function that raises, on any thread, once the wait of the present thread was cancelled."""
    event = _cancelled.get()

    def check() -> None:
        if event is not None and event.is_set():
            raise UserError("the wait was cancelled")

    return check


async def iterate[T](items: Callable[[], Iterable[T]]) -> AsyncGenerator[T]:
    """The items of a blocking iterator, each computed when it is asked for."""
    import asyncio  # slow, and a blocking program does without

    loop, cancelled = asyncio.get_running_loop(), threading.Event()
    wanted: queue.SimpleQueue[bool] = queue.SimpleQueue()
    responses: asyncio.Queue[tuple[T] | BaseException | None] = asyncio.Queue()

    def respond(response: tuple[T] | BaseException | None) -> None:
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(responses.put_nowait, response)

    def work() -> None:
        _cancelled.set(cancelled)
        try:
            for item in items():
                respond((item,))
                if not wanted.get():
                    return
            respond(None)
        except BaseException as error:  # raised again by the reader
            respond(error)

    threading.Thread(target=contextvars.copy_context().run, args=(work,), name="orch-wait", daemon=True).start()
    try:
        while (response := await responses.get()) is not None:
            if isinstance(response, BaseException):
                raise response
            yield response[0]
            wanted.put(True)
    finally:
        cancelled.set()
        wanted.put(False)


async def run[T](wait: Callable[[], T]) -> T:
    """The value of a blocking call."""
    async with aclosing(iterate(lambda: [wait()])) as values:
        return await anext(values)
