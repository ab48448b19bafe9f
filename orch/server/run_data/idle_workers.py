"""Holds the exchanges of a pool's workers that have no call, until there is something to tell a worker."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any, Final, final

from msgspec.structs import replace

from orch.core.watchers.calls import StandingOf
from orch.core.watchers.kept_calls import KeptCalls, seconds_to_retirement
from orch.model.runs.calls import LogEntry, PrintedOutput
from orch.server.consensus.replica import Replica

OTHER_CLAIMS_SECONDS: Final = 0.1
"""The wait of a worker that is not idle and got no call, such as a worker that is being stopped."""
REQUEST_SECONDS: Final = 1.0
"""How long a request to leave holds. A worker in a loop of short calls may be busy when the request comes."""


@final
class IdleWorkers:
    """What the leader knows of a pool's workers besides the call log. A new leader starts without it."""

    def __init__(
        self,
        replica: Replica,
        calls: KeptCalls,
        standing_of: StandingOf,
        now: Callable[[], int],
        on_idle: Callable[[], None],
    ) -> None:
        """`on_idle` is called when a worker becomes idle, and then at each change of the state."""
        self.calls = calls
        self.seen: set[str] = set()
        """The workers that have been idle."""
        self.leaving: set[str] = set()
        """The workers that were told to exit, or whose end a node is reporting."""
        self.waiting: dict[str, asyncio.Event] = {}
        """By worker, in the order in which they have become idle: what ends the wait of the worker's exchange."""
        self._live_output: dict[str, tuple[int, PrintedOutput]] = {}
        self._replica = replica
        self._standing_of = standing_of
        self._now = now
        self._on_idle = on_idle
        self._wanted_until: dict[str, float] = {}

    def ask_to_leave(self, worker: str) -> None:
        """A waiting job fits once the worker has left."""
        self._wanted_until[worker] = time.monotonic() + REQUEST_SECONDS
        if worker in self.waiting:
            self.waiting[worker].set()

    def wake(self) -> None:
        """End the waits of the workers that have a claim, and of one more worker for each waiting call."""
        if not self.waiting:
            return
        unclaimed = self.calls.waiting_calls(self._standing_of)
        for worker, news in reversed(self.waiting.items()):
            if self.calls.is_closed or worker in self.calls.queue.claimants:
                news.set()
            elif unclaimed > 0 and self._standing_of(worker) == "live":
                unclaimed -= 1
                news.set()

    def next_worker(self) -> str:
        """The waiting worker that was busy last, so that workers which are not needed stay idle, and leave."""
        free = (worker for worker in reversed(self.waiting) if worker not in self.calls.queue.claimants)
        return next((worker for worker in free if self._standing_of(worker) == "live"), "")

    def is_idle(self, worker: str) -> bool:
        """Whether the worker only waits for a further call."""
        calls = self.calls
        return not (calls.is_closed or worker in calls.queue.claimants or calls.waiting_calls(self._standing_of))

    def note_output(self, worker: str, running: tuple[int, ...], output: PrintedOutput | None) -> None:
        """Take what a worker's running call has printed so far."""
        self._live_output.pop(worker, None)
        if running and output is not None:
            self._live_output[worker] = running[0], output

    def live_output(self, call: int) -> PrintedOutput | None:
        """The newest report, since a call may start again on another worker."""
        return dict(self._live_output.values()).get(call)

    def with_live_output(self, entry: LogEntry) -> LogEntry:
        """Add what a running call has printed to the entry that cancels the call, since no worker will report it."""
        printing = dict(self._live_output.values())
        if entry.output is not None or not (printing and entry.outcomes):
            return entry
        outcomes = sorted(entry.outcomes, key=lambda outcome: outcome.call not in printing)
        return replace(entry, outcomes=tuple(outcomes), output=outcomes[0].output or printing.get(outcomes[0].call))

    def seconds_left(self, worker: str) -> float:
        """How much longer the idle worker stays."""
        self.seen.add(worker)
        self._on_idle()
        state, now = self._replica.store.snapshot(), time.monotonic()
        alloc = state.alloc(worker)
        has_dependants = alloc is not None and bool(state.dependants(alloc.namespace, alloc.job_id))
        is_wanted = has_dependants or now < self._wanted_until.get(worker, 0.0)
        retires_in = seconds_to_retirement(state, filter(None, [alloc]), now=self._now())
        return self.calls.seconds_left(worker, now, is_wanted=is_wanted, retires_in=retires_in)

    async def wait(self, worker: str, seconds: float) -> None:
        """Return when there is a call for the worker, when the worker must leave, or after `seconds`."""
        news = self.waiting[worker] = asyncio.Event()
        waits: list[asyncio.Future[Any]] = [asyncio.ensure_future(news.wait())]
        if self.is_idle(worker):
            waits.append(asyncio.ensure_future(self._while_idle(worker)))
        else:
            seconds = min(seconds, OTHER_CLAIMS_SECONDS)
        if not self.calls.is_closed:
            self.wake()  # for a call that has arrived since the worker's exchange
        try:
            await asyncio.wait(waits, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        finally:
            if self.waiting.get(worker) is news:  # or else the worker has repeated its exchange
                del self.waiting[worker]
            for wait in waits:
                wait.cancel()

    async def _while_idle(self, worker: str) -> None:
        """The end of a worker that has claims is a change of the state, and no entry of the log."""
        while self.is_idle(worker) and (seconds_left := self.seconds_left(worker)):
            await self._replica.changed(seconds_left)
