"""Wait for a condition instead of for a time."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

TIMEOUT = 120.0
"""Seconds that a test waits for what should take one: a busy machine is slow, not wrong."""


def wait_until(condition: Callable[[], T], what: str = "the condition", timeout: float = TIMEOUT) -> T:
    """Ask until `condition` gives something true, and return that; fail after `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while True:
        value = condition()
        if value:
            return value
        assert time.monotonic() < deadline, f"waited {timeout} s in vain for {what}"
        time.sleep(0.005)
