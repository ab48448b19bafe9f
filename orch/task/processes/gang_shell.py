"""A shell on several nodes. The shell runs on the first node, and the other members wait for its exit."""

from __future__ import annotations

import os
import signal
import sys
import time

from .. import node_api
from .standard_input import poll_seconds
from .stopping import stop_signals


def _blob() -> str:
    return f"private-shell-{os.environ['ORCH_GANG_ATTEMPT']}-{os.environ['MASTER_PORT']}"


def await_shell() -> int:
    """On a further member. If the shell fails, the gang is stopped."""
    for number in stop_signals():
        signal.signal(number, lambda *_: sys.exit())
    since = time.monotonic()
    while node_api.find(_blob()) is None:
        time.sleep(poll_seconds(since))
    return 0


def release_members() -> None:
    """On the first member, once the shell has exited with 0."""
    node_api.put(_blob(), b"exited")
