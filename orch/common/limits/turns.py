"""Makes work on an event loop wait for its namespace's turn. `core/limits/backlog.py` decides the order."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import final

from orch.core.limits.backlog import Backlog


@final
class Turns:
    """A semaphore for an event loop, which the namespaces share as a `Backlog` decides."""

    def __init__(self, capacity: int, *, spare: int = 0) -> None:
        self._backlog: Backlog[asyncio.Event] = Backlog(capacity, spare)

    def count(self, namespace: str) -> int:
        """The namespace's work that runs or waits."""
        return self._backlog.running[namespace] + len(self._backlog.waiting.get(namespace, ()))

    @asynccontextmanager
    async def turn(self, namespace: str) -> AsyncIterator[None]:
        """Wait for the namespace's turn, which lasts for the block."""
        started = asyncio.Event()
        for event in self._backlog.add(namespace, started):
            event.set()
        try:
            await started.wait()
            yield
        finally:
            # A waiter that is cancelled may just have got its turn, which it must then pass on.
            was_still_waiting = not started.is_set() and self._backlog.withdraw(namespace, started)
            if not was_still_waiting:
                for event in self._backlog.finish(namespace):
                    event.set()
