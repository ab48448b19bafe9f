"""Stops the allocations whose `stop_on_client_after` has passed without a response from the servers."""

from __future__ import annotations

import time
from typing import Final, final

from orch.model.values import SECOND
from orch.runtime.alloc_runner import AllocRunner
from orch.runtime.timers import Timers

MIN_SILENCE: Final = 2 * SECOND
"""A shorter silence is ordinary latency, whatever the job says."""
POLLS_PER_LIMIT: Final = 4


@final
class DisconnectWatch:
    """One timer for each allocation that has the setting."""

    def __init__(self, timers: Timers) -> None:
        self._timers = timers
        self._heard = time.monotonic_ns()
        self._limits: dict[str, int] = {}

    def poll_wait_ms(self, wanted_ms: int) -> int:
        """Shorten a poll, so that its response arrives well within the limit of every allocation."""
        waits = [limit * 1000 // SECOND // POLLS_PER_LIMIT for limit in self._limits.copy().values()]
        return min([wanted_ms, *waits])

    def heard(self) -> None:
        """The servers have responded."""
        self._heard = time.monotonic_ns()

    def watch(self, runner: AllocRunner) -> None:
        """Stop the allocation if its time has passed, or else set its timer."""
        disconnect = runner.context.group.disconnect
        if disconnect is None or disconnect.stop_on_client_after is None or runner.is_finished:
            self._limits.pop(runner.alloc.id, None)
            return
        limit = max(disconnect.stop_on_client_after, MIN_SILENCE)
        left = self._heard + limit - time.monotonic_ns()
        if left <= 0:
            self._limits.pop(runner.alloc.id, None)
            runner.stop()
        else:
            self._limits[runner.alloc.id] = limit
            self._timers.set(f"{runner.alloc.id}/alone", time.time_ns() + left, lambda: self.watch(runner))
