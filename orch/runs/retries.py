"""When a run's client repeats a request."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, TypeVar

from orch.model.errors import SystemFailure
from orch.runs import threads

T = TypeVar("T")

RETRY_SECONDS: Final = 15.0


def patiently(request: Callable[[], T], deadline: float | None = None) -> T:
    """Retry through the loss of a server, until a time of `time.monotonic`."""
    deadline, check = time.monotonic() + RETRY_SECONDS if deadline is None else deadline, threads.checker()
    while True:
        try:
            return request()
        except SystemFailure:
            if time.monotonic() > deadline:
                raise
            check()
            time.sleep(0.25)
