"""Exponential backoff."""

from __future__ import annotations

from typing import final


def delay_after[Time: (int, float)](retries: int, first: Time, longest: Time) -> Time:
    """The delay after this many retries, in any unit: `first`, then twice the previous delay, up to `longest`."""
    return min(first * (1 << min(retries, 64)), longest)  # an unbounded power would overflow a float


@final
class Backoff[Time: (int, float)]:
    """The delays of `delay_after`, for a loop that does not count its retries."""

    def __init__(self, first: Time, longest: Time) -> None:
        self._first: Time = first
        self._longest: Time = longest
        self._retries = 0

    def take(self) -> Time:
        """The delay before the next attempt."""
        delay = delay_after(self._retries, self._first, self._longest)
        self._retries += 1
        return delay

    def reset(self) -> None:
        """Start again at the first delay, after a success."""
        self._retries = 0
