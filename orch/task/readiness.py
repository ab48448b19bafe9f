"""Waits for one descriptor in a process that may have many open files, where `select` rejects numbers from 1024 on."""

from __future__ import annotations

import select
import sys


def is_ready(descriptor: int, seconds: float | None, *, to_write: bool = False) -> bool:
    """Wait until a read, or a write, would not block. False after `seconds`; None waits without a limit."""
    if sys.platform == "linux":
        poll = select.poll()
        poll.register(descriptor, select.POLLOUT if to_write else select.POLLIN)
        return bool(poll.poll(None if seconds is None else seconds * 1000))
    # Windows has no poll, and that of macOS does not take terminals.
    readers, writers = ([], [descriptor]) if to_write else ([descriptor], [])
    return any(select.select(readers, writers, [], seconds))
