"""A process's second event loop, which moves large content so that the actor's own loop passes only references."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Coroutine
from concurrent.futures import Future
from functools import cache
from typing import Any

from orch.common.platform.event_loop import new_loop


@cache
def bulk_loop() -> asyncio.AbstractEventLoop:
    """The loop starts at its first use, and runs as long as the process."""
    loop = new_loop()
    threading.Thread(target=loop.run_forever, name="orch-bulk", daemon=True).start()
    return loop


async def run_on[T](loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> T:
    """Await work that runs on any loop. As with a plain `await`, a cancellation waits until the work has ended."""
    if loop is asyncio.get_running_loop():
        return await work
    ended: Future[None] = Future()
    task: asyncio.Task[T]

    def start() -> None:
        nonlocal task
        task = loop.create_task(work)
        task.add_done_callback(end)

    def end(done: asyncio.Task[T]) -> None:
        if not done.cancelled():
            done.exception()  # nobody reads it after a cancellation
        ended.set_result(None)

    loop.call_soon_threadsafe(start)
    waiting = asyncio.wrap_future(ended)
    is_cancelled = False
    while not waiting.done():
        try:
            await asyncio.wait([waiting])
        except asyncio.CancelledError:
            is_cancelled = True
            loop.call_soon_threadsafe(lambda: task.cancel())  # `start` may not have run yet
    if is_cancelled:
        raise asyncio.CancelledError
    return task.result()
