"""Waits that Ctrl-C interrupts on Windows too, where Python runs signal handlers only between two blocking calls."""

from __future__ import annotations

import contextlib
import math
import queue
import select
import socket
import threading
import time
from typing import Final

from orch.common.platform import WINDOWS
from orch.common.platform.http_reads import response_class

SLICE: Final = 0.2 if WINDOWS else None
"""Seconds that one blocking call may take."""


def take[T](items: queue.Queue[T]) -> T:
    """The next item of a queue."""
    while True:
        with contextlib.suppress(queue.Empty):
            return items.get(timeout=SLICE)


def join(thread: threading.Thread) -> None:
    """Wait until a thread has returned."""
    while thread.is_alive():
        thread.join(SLICE)


def wait_readable(connection: socket.socket) -> None:
    """Return when a read would not block for long. Raises: TimeoutError after the socket's timeout."""
    if SLICE is None or threading.current_thread() is not threading.main_thread():
        return
    deadline = time.monotonic() + (connection.gettimeout() or math.inf)
    has_decrypted_data = getattr(connection, "pending", bool)
    while not has_decrypted_data() and not select.select([connection], [], [], SLICE)[0]:
        if time.monotonic() > deadline:
            raise TimeoutError("timed out")


Response: Final = response_class(wait_readable)
"""An HTTP response that waits with `wait_readable`."""
