"""Shortens the import of asyncssh, which each SSH connection waits for.

asyncssh looks for optional C libraries with `ctypes.util.find_library`. On Linux, that function starts `ldconfig` for
each name, and for a missing library also a compiler and a linker. The dynamic loader finds a library without them.
"""

from __future__ import annotations

import ctypes
import ctypes.util
import importlib

from orch.common.platform import LINUX


def import_asyncssh() -> None:
    """Call before other threads start."""
    usual = ctypes.util.find_library
    if LINUX:
        ctypes.util.find_library = _loadable
    try:
        importlib.import_module("asyncssh")
    finally:
        ctypes.util.find_library = usual


def _loadable(name: str) -> str | None:
    """Misses a library that has only a versioned file. asyncssh then offers the algorithms of `cryptography`."""
    file = f"lib{name}.so"
    try:
        ctypes.CDLL(file)
    except OSError:
        return None
    return file
