"""Exponential backoff."""

from __future__ import annotations

from typing import Generic, TypeVar, final

Time = TypeVar("Time", int, float)


@final
class Backoff(Generic[Time]):
    """The delays between attempts, in any unit: `first`, then twice the previous delay, up to `longest`."""

    def __init__(self, first: Time, longest: Time) -> None:
        self._first: Time = first
        self._longest: Time = longest
        self._next: Time = first

    def take(self) -> Time:
        """The delay before the next attempt."""
        delay, self._next = self._next, min(2 * self._next, self._longest)
        return delay

    def reset(self) -> None:
        """Start again at the first delay, after a success."""
        self._next = self._first
