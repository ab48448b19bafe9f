"""The scenarios of `test_scenarios.py`, by subject."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

from tests.support.scenarios import Run, Scenarios, block

scenarios = Scenarios()
scenario = scenarios.add

SECOND = 1_000_000_000
PRESTART = block("lifecycle", hook="prestart")
SIDECAR = block("lifecycle", hook="prestart", sidecar=True)
POSTSTART = block("lifecycle", hook="poststart")
POSTSTOP = block("lifecycle", hook="poststop")
PORT = block("network", 'port "http" {}')


def serve(name: str, on_stop: str = "") -> str:
    """A script that logs its start and its stop to `@DIR@/out`, and runs until it is stopped."""
    trap = f"trap '{on_stop or ':'}; echo stop {name} >>@DIR@/out; exit 0' INT TERM"
    return f"{trap}; echo start {name} >>@DIR@/out; sleep 1000 & wait"


def wait_for(file: str) -> str:
    """A command that waits until the scenario calls `run.touch(file)`."""
    return f"until [ -e @DIR@/{file} ]; do sleep 0.2; done"


def time_of(run: Run, task: str, event: str, alloc: Any = None) -> int:
    """When a task's first event of this type happened."""
    return int(next(one["Time"] for one in run.state(task, alloc)["Events"] if one["Type"] == event))


def web_server(run: Run) -> str:
    """A command that serves port `http`; see `web_server.py`."""
    return f"exec {sys.executable} -I {Path(__file__).with_name('web_server.py')} {run.directory}/requests"
