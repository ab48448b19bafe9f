"""Holds the exchange of a kept worker that has no call, until there is something to tell the worker."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any, Final, final

from msgspec.structs import replace

from orch.core.watchers.kept_calls import KeptCalls, seconds_to_retirement
from orch.model.runs.calls import LogEntry, PrintedOutput
from orch.server.consensus.replica import Replica

OTHER_CLAIMS_SECONDS: Final = 0.1
"""The wait of a worker while another worker has the calls. The end of that other worker is no entry of the log."""
REQUEST_SECONDS: Final = 1.0
"""How long a request to leave holds. A worker in a loop of short calls may be busy when the request comes."""


@final
class IdleWorker:
    """What the leader knows of a job's kept worker besides the call log. A new leader starts without it."""

    def __init__(self, replica: Replica, calls: KeptCalls, now: Callable[[], int], on_idle: Callable[[], None]) -> None:
        """`on_idle` is called when the worker becomes idle, and then at each change of the state."""
        self.calls = calls
        self.worker = ""
        """The worker that was idle last."""
        self.waiting = ""
        """The worker whose exchange waits for a call."""
        self.live_output: dict[int, PrintedOutput] = {}
        """What the running call has printed so far."""
        self._replica = replica
        self._now = now
        self._on_idle = on_idle
        self._news = asyncio.Event()
        self._wanted_until = 0.0

    def ask_to_leave(self) -> None:
        """A waiting job fits once the worker has left."""
        self._wanted_until = time.monotonic() + REQUEST_SECONDS
        self.wake()

    def wake(self) -> None:
        """The log has a new entry."""
        self._news.set()
        self._news = asyncio.Event()

    def with_live_output(self, entry: LogEntry) -> LogEntry:
        """Add what a running call has printed to the entry that cancels the call, since no worker will report it."""
        outcomes = sorted(entry.outcomes, key=lambda outcome: outcome.call not in self.live_output)
        if entry.output is not None or not outcomes:
            return entry
        return replace(entry, outcomes=tuple(outcomes), output=self.live_output.get(outcomes[0].call))

    def seconds_left(self, worker: str) -> float:
        """How much longer the idle worker stays."""
        self.worker = worker
        self._on_idle()
        state, now = self._replica.store.snapshot(), time.monotonic()
        alloc = state.alloc(worker)
        has_dependants = alloc is not None and bool(state.dependants(alloc.namespace, alloc.job_id))
        is_wanted = has_dependants or now < self._wanted_until
        retires_in = seconds_to_retirement(state, filter(None, [alloc]), now=self._now())
        return self.calls.seconds_left(now, is_wanted=is_wanted, retires_in=retires_in)

    async def wait(self, worker: str, seconds: float) -> None:
        """Return at the next entry of the log, when the worker must leave, or after `seconds`."""
        waits: list[asyncio.Future[Any]] = [asyncio.ensure_future(self._news.wait())]
        if self.calls.is_idle:
            waits.append(asyncio.ensure_future(self._until_due(worker)))
        else:
            seconds = min(seconds, OTHER_CLAIMS_SECONDS)
        self.waiting = worker
        try:
            await asyncio.wait(waits, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self.waiting = ""
            for wait in waits:
                wait.cancel()

    async def _until_due(self, worker: str) -> None:
        while seconds_left := self.seconds_left(worker):
            await self._replica.changed(seconds_left)
