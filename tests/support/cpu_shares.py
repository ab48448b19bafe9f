"""A pytest plugin that gives each xdist worker a fixed share of the CPU, through Linux's group for each session.

In a shared session, the other lanes starve Ray's default workers (niceness 15), and a cluster's servers (niceness -10)
starve the other lanes. Niceness has no effect between sessions.
"""

import os
import signal
from contextlib import suppress
from pathlib import Path

import psutil

CLUSTER_LANES = ("@ray", "@second-ray", "@docker")
"""These lanes start several hosts at once, within Ray's and orch's deadlines."""
HALF_SHARE = 3
"""The niceness of the other lanes' groups."""


def pytest_configure(config):
    if hasattr(config, "workerinput"):
        os.setsid()


def pytest_runtest_setup(item):
    if hasattr(item.config, "workerinput"):
        niceness = 0 if item.nodeid.endswith(CLUSTER_LANES) else HALF_SHARE
        with suppress(FileNotFoundError):  # a kernel without these groups
            Path("/proc/self/autogroup").write_text(str(niceness))


def pytest_keyboard_interrupt():
    """The terminal's Ctrl-C does not reach other sessions."""
    if "PYTEST_XDIST_WORKER" not in os.environ:
        for worker in psutil.Process().children():
            with suppress(ProcessLookupError):
                os.killpg(worker.pid, signal.SIGINT)
