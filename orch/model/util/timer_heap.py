"""A timer heap for state machines that are given the time instead of reading a clock."""

from __future__ import annotations

from collections.abc import Hashable
from heapq import heappop, heappush
from typing import Final, final

FEW: Final = 64
"""So many obsolete entries are not worth a new heap."""


@final
class TimerHeap[K: Hashable]:
    """Keys ordered by due time, and by insertion for equal times.

    A postponed key keeps its heap entry until that entry comes up, so postponing costs one dictionary write.
    """

    __slots__ = ("_entries", "_heap", "_order", "_times")

    def __init__(self) -> None:
        self._times: dict[K, int] = {}
        self._heap: list[tuple[int, int, K]] = []
        self._entries: dict[K, tuple[int, int, K]] = {}
        """Each key's entry, which is at or before the key's due time. The heap's other entries are obsolete."""
        self._order = 0

    def __len__(self) -> int:
        return len(self._times)

    def __contains__(self, key: object) -> bool:
        return key in self._times

    def put(self, key: K, time: int) -> None:
        """Add a key, or change its time."""
        entry = self._entries.get(key)
        self._times[key] = time
        if entry is None or time < entry[0]:
            self._push(key, time)

    def _push(self, key: K, time: int) -> None:
        self._order += 1
        entry = (time, self._order, key)
        self._entries[key] = entry
        heappush(self._heap, entry)
        if len(self._heap) > 2 * len(self._entries) + FEW:
            self._heap = sorted(self._entries.values())

    def drop(self, key: K) -> None:
        """Remove a key, if it is present."""
        self._times.pop(key, None)
        self._entries.pop(key, None)

    def time_of(self, key: K) -> int | None:
        """When a key is due; None if it is absent."""
        return self._times.get(key)

    def next_time(self) -> int | None:
        """The earliest due time; None if there are no keys."""
        while self._heap:
            entry = self._heap[0]
            entered, _, key = entry
            is_current = self._entries.get(key) is entry
            if is_current and self._times[key] == entered:
                return entered
            heappop(self._heap)
            if is_current:
                self._push(key, self._times[key])
        return None

    def take(self, now: int) -> K | None:
        """Pop the first key that is due; None if no key is due."""
        time = self.next_time()
        if time is None or time > now:
            return None
        _, _, key = heappop(self._heap)
        self.drop(key)
        return key
