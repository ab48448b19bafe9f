"""Queries of Ray's head that do not pile up while the head is unreachable."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from math import inf
from typing import Final, final

from orch.model.errors import SystemFailure

log: Final = logging.getLogger("orch.actors")

MAX_AGE: Final = 5.0
"""Seconds for which a response of Ray's head is reused."""
LOCK_SECONDS: Final = 2.0
NO_RESPONSE: Final = "Ray's head does not respond: run `orch doctor`"


@final
class HeadQuery[T]:
    """A cached query of Ray's head. A query blocks while the head is unreachable, so only one thread runs it."""

    def __init__(self, query: Callable[[], T]) -> None:
        self._query = query
        self._lock = threading.Lock()
        self._results: list[T] = []
        self._queried_at = -inf

    def get(self) -> T:
        """The result. Raises: SystemFailure."""
        if not self._lock.acquire(timeout=LOCK_SECONDS):
            raise SystemFailure(NO_RESPONSE)
        try:
            if time.monotonic() - self._queried_at >= MAX_AGE:
                self._results, self._queried_at = [self._query()], time.monotonic()
            return self._results[0]
        except SystemFailure:
            raise
        except Exception as error:  # Ray's errors have no common base class
            log.warning("a query of Ray's head failed", exc_info=True)
            raise SystemFailure(NO_RESPONSE) from error
        finally:
            self._lock.release()
