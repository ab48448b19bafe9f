"""Keeps the pauses of Python's cyclic garbage collector short in a server, whose loop all tenants share.

A collection takes time in proportion to the objects that it examines. Small young generations bound the frequent
collections, however large a request is. A full collection examines the whole state, so requests may not set its pace.
"""

from __future__ import annotations

import gc
import time
from collections.abc import Callable
from typing import Final, final

YOUNG: Final = (10_000, 2)
"""The thresholds of the young generations, which then hold at most about 40,000 objects."""
OLD: Final = 500
"""The threshold of a full collection: about 20 million new objects."""
NEVER: Final = 1 << 30
FULL_SECONDS: Final = 600.0
"""The shortest time between two full collections."""


@final
class Pacer:
    """A callback for `gc.callbacks` (stateful)."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock, self._full_at = clock, clock()

    def __call__(self, phase: str, info: dict[str, int]) -> None:
        if phase == "stop":
            if info["generation"] == len(YOUNG):
                self._full_at = self._clock()
            gc.set_threshold(*YOUNG, OLD if self._clock() - self._full_at >= FULL_SECONDS else NEVER)


def shorten_pauses() -> None:
    """Set this process's collector up for a server."""
    gc.set_threshold(*YOUNG, NEVER)
    if not any(isinstance(one, Pacer) for one in gc.callbacks):  # a server that cannot start yet retries
        gc.callbacks.append(Pacer())
