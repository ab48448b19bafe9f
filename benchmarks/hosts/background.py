"""The background tasks of hollow hosts, whose errors must fail the benchmark."""

from __future__ import annotations

import asyncio
import traceback
from collections.abc import Coroutine
from typing import Any, final


@final
class Background:
    """`error` is the first exception of any task."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()
        self.error: BaseException | None = None

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() and self.error is None:
            self.error = task.exception()
            traceback.print_exception(self.error)
