"""When a client repeats a request that an overloaded server did not start."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, final

from orch.common.platform.jitter import JITTER
from orch.model.util.backoff import delay_after

MOST_RETRIES: Final = 32.0
"""The size of a client's budget."""
RETRIES_PER_SECOND: Final = 1.0
RETRIES_PER_RESPONSE: Final = 0.2
"""The budget is refilled by time, and by requests that were not rejected."""
LONGEST_PAUSE: Final = 4.0
"""Bounds the random pause, in seconds, that a client adds to the server's `Retry-After`."""


@final
class RetryBudget:
    """Keeps the retries of one client to a small part of its load, so that retries cannot sustain an overload.

    Threads share a budget without a lock: a lost update costs or saves one retry.
    """

    def __init__(self) -> None:
        self._left = MOST_RETRIES
        self._refilled = time.monotonic()

    def note_response(self) -> None:
        """A server has started a request."""
        self._left = min(self._left + RETRIES_PER_RESPONSE, MOST_RETRIES)

    def pause(
        self, retries: int, retry_after: str | None, *, until: float, clock: Callable[[], float] = time.monotonic
    ) -> float | None:
        """Seconds until the next attempt; None if the budget is used up, or the attempt would begin after `until`."""
        now = clock()
        self._left = min(self._left + max(now - self._refilled, 0.0) * RETRIES_PER_SECOND, MOST_RETRIES)
        self._refilled = now
        asked = float(retry_after) if retry_after and retry_after.isascii() and retry_after.isdecimal() else 1.0
        pause = asked + JITTER.uniform(0.0, delay_after(retries, 1.0, LONGEST_PAUSE))
        if self._left < 1 or now + pause > until:
            return None
        self._left -= 1
        return pause
