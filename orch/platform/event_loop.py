"""orch runs on asyncio's own event loop, whatever else is installed: uvloop lacks netlink sockets, for example."""

from __future__ import annotations

import asyncio
import sys
import warnings


def new_loop() -> asyncio.AbstractEventLoop:
    """A loop for orch's own work inside a user's program, whose event loop policy stays as it is."""
    if sys.platform == "win32":
        return asyncio.ProactorEventLoop()
    return asyncio.SelectorEventLoop()


def use_standard_loops() -> None:
    """For a process that belongs to orch. This also covers the loops that libraries create."""
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # Python 3.14 deprecates policies
        asyncio.set_event_loop_policy(None)
