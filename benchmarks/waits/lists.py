"""Times everyday reads in a cluster with few finished jobs, and again with many."""

from __future__ import annotations

import os
import statistics
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Final

from benchmarks.clusters import CLIENTS, TIMEOUT
from benchmarks.support import progress, report, seconds_of
from benchmarks.waits.systems import Dev, System, ready_dev
from tests.support.wait import wait_until

FEW_JOBS: Final = 1000
FAKE_NODES: Final = 300
BURST: Final = 500
"""Jobs that are submitted before the cluster has to catch up."""
READS: Final = 3
COMMANDS: Final = {"status": ("status",), "overview": ("overview",), "top": ("top", "-n", "1")}
UI_PATHS: Final = {
    "jobs": "ui/jobs?namespace=*",
    "allocations": "ui/allocations?namespace=*",
    "evaluations": "evaluations?namespace=*&reverse=true&per_page=50",
}
"""The request behind each list of the web UI."""


def lists(system: System, jobs: int) -> None:
    """Figures with few jobs have the suffix `.few`."""
    few = min(FEW_JOBS, jobs // 2)
    with ready_dev(system, f"-fake-nodes={FAKE_NODES}") as dev:
        dev.seconds_of("node", "eligibility", "-disable", "-self")
        reads = {name: partial(_on_terminal, dev, *words) for name, words in COMMANDS.items()}
        reads |= {name: partial(seconds_of, partial(dev.request, path)) for name, path in UI_PATHS.items()}
        for suffix, numbers in ((".few", range(few)), ("", range(few, jobs))):
            _finish_jobs(dev, numbers)
            for name, read in reads.items():
                report(f"waits.lists.{name}{suffix}", _median_ms(read), "ms", system=system.name, jobs=numbers.stop)


def _median_ms(read: Callable[[], float]) -> float:
    return 1000 * statistics.median(read() for _ in range(READS))


def _finish_jobs(dev: Dev, numbers: range) -> None:
    task = {"Name": "main", "Driver": "mock_driver", "Config": {"run_for": "1ms"}}

    def submit(number: int) -> None:
        dev.request(
            "jobs", {"Job": {"ID": f"job-{number}", "Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}}
        )

    def has_finished(number: int) -> bool:
        return bool(dev.request(f"job/job-{number}")["Status"] == "dead")

    with ThreadPoolExecutor(CLIENTS) as pool:
        for first in numbers[::BURST]:
            burst = range(first, min(first + BURST, numbers.stop))
            list(pool.map(submit, burst))
            for number in burst[-CLIENTS:]:
                wait_until(partial(has_finished, number), f"job-{number}", TIMEOUT)
            progress(f"{burst.stop} of {numbers.stop} jobs have finished")


def _on_terminal(dev: Dev, *words: str) -> float:
    """How long a command takes whose output goes to a terminal."""
    screen, output = os.openpty()

    def drain() -> None:
        with suppress(OSError), open(screen, "rb") as file:  # Linux reports the end of a terminal as an error
            file.read()

    with ThreadPoolExecutor(1) as pool:
        pool.submit(drain)
        try:
            return dev.seconds_of(*words, output=output)
        finally:
            os.close(output)
