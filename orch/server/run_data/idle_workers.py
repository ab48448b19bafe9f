"""Holds the exchange of a kept worker that has no call, until there is something to tell the worker."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any, Final, final

from msgspec.structs import replace

from orch.core.broker.giving_way import is_wanted
from orch.core.watchers.kept_calls import KeptCalls, seconds_to_retirement
from orch.model.runs.calls import LogEntry, PrintedOutput
from orch.server.consensus.replica import Replica

OTHER_CLAIMS_SECONDS: Final = 0.1
"""The wait of a worker while another worker has the calls. The end of that other worker is no entry of the log."""
SCAN_SHARE: Final = 0.02
"""The share of the leader's time that one idle worker may spend on searching a long queue of jobs."""


@final
class IdleWorker:
    """What the leader knows of a job's kept worker besides the call log. A new leader starts without it."""

    def __init__(self, replica: Replica, calls: KeptCalls, now: Callable[[], int]) -> None:
        self.calls = calls
        self.waiting = ""
        """The worker whose exchange waits for a call."""
        self.live_output: dict[int, PrintedOutput] = {}
        """What the running call has printed so far."""
        self._replica = replica
        self._now = now
        self._news = asyncio.Event()
        self._scanned: tuple[str, int] | None = None
        self._is_wanted = False
        self._scan_seconds = 0.0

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
        """How much longer the idle worker stays. The queue is searched again only when the queue may have changed."""
        state = self._replica.store.snapshot()
        scanned = (worker, state.table_index("evals", "job_holds"))
        alloc = state.alloc(worker)
        self._scan_seconds = 0.0
        if scanned != self._scanned:
            began = time.monotonic()
            self._is_wanted = alloc is not None and is_wanted(state, alloc)
            self._scanned = scanned
            self._scan_seconds = time.monotonic() - began
        retires_in = seconds_to_retirement(state, filter(None, [alloc]), now=self._now())
        return self.calls.seconds_left(time.monotonic(), is_wanted=self._is_wanted, retires_in=retires_in)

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
        while True:
            seconds_left = self.seconds_left(worker)
            if not seconds_left:
                return
            pause = self._scan_seconds / SCAN_SHARE
            await self._replica.changed(seconds_left)
            if pause:
                await asyncio.sleep(pause)
