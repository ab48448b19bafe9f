"""A pytest plugin that gives each xdist worker an equal share of the CPU, through Linux's group for each session.

In a shared session, the other lanes starve Ray's default workers (niceness 15), and a cluster's servers (niceness -10)
starve the other lanes. Niceness has no effect between sessions.
"""

import os
import signal
from contextlib import suppress

import psutil


def pytest_configure(config):
    if hasattr(config, "workerinput"):
        os.setsid()


def pytest_keyboard_interrupt():
    """The terminal's Ctrl-C does not reach other sessions."""
    if "PYTEST_XDIST_WORKER" not in os.environ:
        for worker in psutil.Process().children():
            with suppress(ProcessLookupError):
                os.killpg(worker.pid, signal.SIGINT)
