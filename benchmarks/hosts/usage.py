"""CPU time and memory of the processes under test."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple, final

import psutil

from benchmarks.support import report

MIB: Final = 2**20


def cpu_seconds(process: psutil.Process) -> float:
    """The CPU time of all threads of a process. Raises `psutil.Error` if the process has exited."""
    if sys.platform == "linux":
        with suppress(OSError):
            # The process's CPU clock counts nanoseconds, while /proc counts ticks of 10 ms.
            return time.clock_gettime(~process.pid << 3 | 2)
    times = process.cpu_times()
    return float(times.user + times.system)


class Usage(NamedTuple):
    """What one process used during a measurement."""

    cpu_seconds: float
    cores: float
    mib: float
    """Resident memory at the end."""


@final
class Meter:
    """Measures processes, by role, from the moment of its creation. A process that exits is left out."""

    def __init__(self, processes: Mapping[str, psutil.Process]) -> None:
        self._processes = dict(processes)
        self._began = time.monotonic()
        self._before: dict[str, float] = {}
        for role, process in processes.items():
            with suppress(psutil.Error):
                self._before[role] = cpu_seconds(process)

    def read(self) -> dict[str, Usage]:
        """The usage so far."""
        seconds = time.monotonic() - self._began
        usages = {}
        for role, before in self._before.items():
            process = self._processes[role]
            with suppress(psutil.Error):
                spent = cpu_seconds(process) - before
                usages[role] = Usage(spent, spent / seconds, process.memory_info().rss / MIB)
        return usages

    def report(self, name: str, **config: Any) -> dict[str, Usage]:
        """Print `NAME.cpu.ROLE` and `NAME.memory.ROLE` for each process, and return the usage."""
        usages = self.read()
        for role, usage in usages.items():
            report(f"{name}.cpu.{role}", usage.cores, "cores", **config)
            report(f"{name}.memory.{role}", usage.mib, "MiB", **config)
        return usages
