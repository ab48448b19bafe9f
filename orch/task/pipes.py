"""Moves bulk bytes through pipes. A pipe of Linux holds 64 KiB, so each 64 KiB would cost a switch of processes.

Only a pipe that proves too narrow is widened, because all pipes of a user share a limit.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress

USUAL_BYTES = 64 << 10
WIDE_BYTES = 1 << 20
"""The most that a process without privileges can give a pipe."""
_F_SETPIPE_SZ = 1031
"""`fcntl` has the name from Python 3.10."""


def widen(descriptor: int) -> None:
    """Does nothing unless the descriptor is a pipe that may grow."""
    if sys.platform == "linux":
        import fcntl

        with suppress(OSError, ValueError):  # no pipe, a closed pipe, or the user's limit is reached
            fcntl.fcntl(descriptor, _F_SETPIPE_SZ, WIDE_BYTES)


def read_widening(descriptor: int, size: int) -> bytes:
    """As `os.read`."""
    data = os.read(descriptor, size)
    if len(data) == USUAL_BYTES:
        widen(descriptor)
    return data


def write_all(descriptor: int, data: bytes) -> None:
    """Raises: OSError."""
    if len(data) > USUAL_BYTES:
        widen(descriptor)
    rest = memoryview(data)
    while rest:
        rest = rest[os.write(descriptor, rest) :]
