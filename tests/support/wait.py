"""Wait for a condition instead of sleeping."""

from __future__ import annotations

import time
from collections.abc import Callable

TIMEOUT = 120.0
"""Timeout in seconds for steps that should take about one second; generous, so that a busy machine fails no test."""
max_backoff = 0.0
"""Seconds up to which a long wait extends its polling interval. Only tests set this, since benchmarks time waits."""
_LONGEST_PAUSE = 2.0


def wait_until[T](
    condition: Callable[[], T], what: str = "the condition", timeout: float = TIMEOUT, interval: float = 0.005
) -> T:
    """Poll until `condition` returns a truthy value, and return that value; fail after `timeout` seconds."""
    started = time.monotonic()
    while True:
        asked = time.monotonic()
        value = condition()
        if value:
            return value
        elapsed = time.monotonic() - started
        assert elapsed < timeout, f"waited {timeout} s in vain for {what}"
        backoff = max_backoff
        if max_backoff:  # a condition that runs a command must leave CPU time for the work that it waits for
            backoff = max(max_backoff, min(2 * (time.monotonic() - asked), _LONGEST_PAUSE))
        time.sleep(max(interval, min(elapsed / 10, backoff)))
