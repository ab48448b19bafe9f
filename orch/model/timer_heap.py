"""A timer heap for state machines that are given the time instead of reading a clock."""

from __future__ import annotations

from collections.abc import Hashable
from heapq import heappop, heappush
from typing import Generic, TypeVar, final

K = TypeVar("K", bound=Hashable)


@final
class TimerHeap(Generic[K]):
    """Keys ordered by due time, and by insertion for equal times.

    A postponed key keeps its heap entry until that entry comes up, so postponing costs one dictionary write.
    """

    __slots__ = ("_heap", "_order", "_times")

    def __init__(self) -> None:
        self._times: dict[K, int] = {}
        self._heap: list[tuple[int, int, K]] = []  # every key has an entry at or before its due time
        self._order = 0

    def __len__(self) -> int:
        return len(self._times)

    def __contains__(self, key: object) -> bool:
        return key in self._times

    def put(self, key: K, time: int) -> None:
        """Add a key, or change its time."""
        known = self._times.get(key)
        self._times[key] = time
        if known is None or time < known:
            self._push(key, time)

    def _push(self, key: K, time: int) -> None:
        self._order += 1
        heappush(self._heap, (time, self._order, key))

    def drop(self, key: K) -> None:
        """Remove a key, if it is present."""
        self._times.pop(key, None)

    def time_of(self, key: K) -> int | None:
        """When a key is due; None if it is absent."""
        return self._times.get(key)

    def next_time(self) -> int | None:
        """The earliest due time; None if there are no keys."""
        while self._heap:
            entered, _, key = self._heap[0]
            time = self._times.get(key)
            if time == entered:
                return time
            heappop(self._heap)
            if time is not None and time > entered:
                self._push(key, time)
        return None

    def take(self, now: int) -> K | None:
        """Pop the first key that is due; None if no key is due."""
        time = self.next_time()
        if time is None or time > now:
            return None
        _, _, key = heappop(self._heap)
        del self._times[key]
        return key
