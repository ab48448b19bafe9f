"""Descriptors of processes on Linux. conda's Python lacks `os.pidfd_open`."""

from __future__ import annotations

import ctypes
import os
from typing import Final

_SYS_PIDFD_OPEN: Final = 434


def open_process(pid: int) -> int:
    """A descriptor that becomes readable when the process has ended. Raises: OSError."""
    descriptor = int(ctypes.CDLL(None, use_errno=True).syscall(_SYS_PIDFD_OPEN, pid, 0))
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
