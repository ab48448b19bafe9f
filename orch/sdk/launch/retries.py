"""The one rule by which the client of a run repeats a request.

A failure of orch or of the network is waited out until the caller's deadline. A full disk needs an operator, so only
a caller without a deadline waits for space. `task/node_api.py` waits for the same failures on the node.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from typing import Final

from orch.model.error_codes import ErrorCode
from orch.model.errors import DiskFull, SystemFailure
from orch.sdk.client.base import BUSY_SECONDS
from orch.sdk.launch import threads

RETRY_SECONDS: Final = 15.0
PAUSE_SECONDS: Final = 0.25
NO_DEADLINE: Final = math.inf


def patiently[T](
    request: Callable[[], T],
    deadline: float | None = None,
    *,
    tries: float = math.inf,
    over: threading.Event | None = None,
    on_pause: Callable[[SystemFailure], None] | None = None,
) -> T:
    """The response to an idempotent request. Raises: the last error.

    `deadline` is a time of `time.monotonic`, by default `RETRY_SECONDS` from now. Once `over` is set, one more try is
    the last.
    """
    if deadline is None:
        deadline = time.monotonic() + RETRY_SECONDS
    over = over or threading.Event()
    check_cancelled = threads.checker()
    while True:
        tries -= 1
        is_last = tries < 1 or over.is_set()
        try:
            return request()
        except SystemFailure as error:
            left = deadline - time.monotonic()
            if is_last or left <= 0 or (isinstance(error, DiskFull) and deadline != NO_DEADLINE):
                raise
            check_cancelled()
            if on_pause:
                on_pause(error)
            over.wait(min(left, BUSY_SECONDS if error.error_code is ErrorCode.BUSY else PAUSE_SECONDS))
