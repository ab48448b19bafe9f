"""Reliable cancellation of asyncio tasks."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any


async def end_tasks(tasks: Iterable[asyncio.Task[Any]]) -> None:
    """Cancel tasks, and return when all have finished.

    A task may swallow a cancellation, or wait in its clean-up. Tasks that have not finished are cancelled again.
    """
    tasks = tuple(tasks)
    while pending := [task for task in tasks if not task.done()]:
        for task in pending:
            task.cancel()
        await asyncio.wait(pending, timeout=0.5)
    await asyncio.gather(*tasks, return_exceptions=True)


def drop_tasks(tasks: Iterable[asyncio.Task[Any]]) -> None:
    """Cancel tasks without waiting. For tasks that finish soon by themselves, and whose outcome does not matter."""
    for task in tasks:
        task.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
        task.cancel()
