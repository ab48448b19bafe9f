"""Works on many node agents at once, in bounded waves. Ray's calls block, so each gets a thread."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final, final

WAVE_SIZE: Final = 64
RESTARTING_SHARE: Final = 0.1
"""At most this share of the nodes restarts at once, so bad settings never take many agents away."""
REPORT_SECONDS: Final = 5.0


def concurrently[Item, Result](action: Callable[[Item], Result], items: Sequence[Item]) -> list[Result]:
    """The results in order, from at most `WAVE_SIZE` threads. Raises: the error of the first item that fails."""
    if len(items) <= 1:
        return [action(item) for item in items]
    with ThreadPoolExecutor(min(len(items), WAVE_SIZE), "wave") as threads:
        return list(threads.map(action, items))


def in_waves[Item](action: Callable[[Item], object], items: Sequence[Item], progress: Callable[[int], None]) -> None:
    """Apply an action to all items. While that takes long, `progress` gets the number of finished items."""
    report = Throttle(progress)
    concurrently(action, items[:1])  # alone, because the first use of an actor class exports the class to Ray's head
    for start in range(1, len(items), WAVE_SIZE):
        report.tell(start)
        concurrently(action, items[start : start + WAVE_SIZE])


def restart_waves[Item](items: Sequence[Item]) -> Iterator[Sequence[Item]]:
    """One item first, which tries the new settings, and then waves that double in size up to the limits."""
    largest = max(min(int(len(items) * RESTARTING_SHARE), WAVE_SIZE), 1)
    start = 0
    size = 1
    while start < len(items):
        yield items[start : start + size]
        start += size
        size = min(2 * size, largest)


@final
class Throttle:
    """Passes a count on, at most once in `REPORT_SECONDS`, and not at all for quick work."""

    def __init__(self, progress: Callable[[int], None]) -> None:
        self._progress = progress
        self._told_at = time.monotonic()

    def tell(self, count: int) -> None:
        """Report the count if a report is due."""
        if time.monotonic() >= self._told_at + REPORT_SECONDS:
            self._told_at = time.monotonic()
            self._progress(count)
