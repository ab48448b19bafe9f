"""The resource usage of a task's processes and of the host's CPUs."""

from __future__ import annotations

import sys
import threading
import time
from collections import defaultdict
from collections.abc import Mapping
from typing import Final, NamedTuple, final

import psutil

from orch.common.interfaces import TaskUsage
from orch.common.platform import processes

MIN_WINDOW_NS: Final = 500_000_000
"""Percentages cover at least this long. The kernel counts CPU time in ticks, so a shorter window gives noise."""
FIRST_WINDOW_SECONDS: Final = 0.1
TOLERATED_EXCESS: Final = 0.05
"""The share by which a task's memory may be overstated."""


class CpuTime(NamedTuple):
    """CPU time since a task's start in ns, or its rate in percent of one core."""

    total: float = 0
    user: float = 0
    system: float = 0


@final
class Meter:
    """Measures process trees, and keeps the last sample of each task to compute CPU percentages."""

    def __init__(self) -> None:
        self._last: dict[str, tuple[int, CpuTime, CpuTime]] = {}
        self._peaks: dict[str, int] = {}
        self._lock = threading.Lock()

    def measure(self, task_id: str, pid: int, now: int) -> TaskUsage:
        """The usage of a process and its descendants."""
        usages = {one: usage for one in (pid, *processes.descendants(pid)) if (usage := processes.usage(one))}
        found = list(usages.values())
        user, system = sum(one.user_ns for one in found), sum(one.system_ns for one in found)
        rss = _resident_bytes({one: usage.rss for one, usage in usages.items()})
        percent = self.percent(task_id, CpuTime(user + system, user, system), now)
        with self._lock:
            peak = self._peaks[task_id] = max(self._peaks.get(task_id, 0), rss, *(one.peak_rss for one in found))
        return TaskUsage(
            timestamp=now,
            cpu_total_ns=user + system,
            cpu_percent=percent.total,
            cpu_user_percent=percent.user,
            cpu_system_percent=percent.system,
            memory_rss=rss,
            memory_usage=rss,
            memory_max=peak,
            memory_swap=sum(one.swap for one in found),
            memory_cache=sum(one.file_rss for one in found),
            pids=len(found),
        )

    def percent(self, task_id: str, used: CpuTime, now: int) -> CpuTime:
        """The rate since the task's last sample; 0 at the first sample."""
        with self._lock:
            at, before, rate = self._last.setdefault(task_id, (now, used, CpuTime()))
            if abs(now - at) >= MIN_WINDOW_NS:  # the clock may have been set back
                rate = CpuTime(
                    *(max((new - old) / (now - at) * 100, 0.0) for new, old in zip(used, before, strict=True))
                )
                self._last[task_id] = (now, used, rate)
            return rate

    def forget(self, task_id: str) -> None:
        """Drop the samples of a task."""
        with self._lock:
            self._last.pop(task_id, None)
            self._peaks.pop(task_id, None)


def _resident_bytes(rss_by_pid: Mapping[int, int]) -> int:
    """The memory of some processes, in which a page that they share counts once, as after a fork.

    The kernel walks a process's page tables for its proportional size (PSS). So the plain sum serves where that sum is
    nearly the largest process's own size.
    """
    largest = max(rss_by_pid.values(), default=0)
    total = sum(rss_by_pid.values())
    if sys.platform != "linux" or total - largest <= largest * TOLERATED_EXCESS:
        return total
    return max(largest, sum(_proportional_bytes(pid, rss) for pid, rss in rss_by_pid.items()))


def _proportional_bytes(pid: int, rss: int) -> int:
    try:
        return int(getattr(psutil.Process(pid).memory_full_info(), "pss", rss))
    except psutil.NoSuchProcess:  # the other processes now have its share
        return 0
    except psutil.Error, OSError:
        return rss


@final
class CpuTotals:
    """The CPU time of each task over all its restarts. A total never falls."""

    def __init__(self) -> None:
        self._tasks: dict[tuple[str, str], tuple[int, int, int, int]] = {}
        self._lock = threading.Lock()

    def add(self, alloc_id: str, task: str, restarts: int, usage: TaskUsage) -> int:
        """Take a sample of the task's current run; returns the total in ns."""
        with self._lock:
            run, earlier, current, at = self._tasks.get((alloc_id, task), (restarts, 0, 0, usage.timestamp))
            if restarts < run:  # a slow request sampled the previous run
                return earlier + current
            if restarts > run:
                earlier, current, at = earlier + current, 0, usage.timestamp
            # Driver plugins report only a percentage.
            used = usage.cpu_total_ns or current + int(usage.cpu_percent / 100 * (usage.timestamp - at))
            current = max(current, used)
            self._tasks[alloc_id, task] = (restarts, earlier, current, usage.timestamp)
            return earlier + current

    def keep(self, alloc_ids: frozenset[str]) -> None:
        """Drop the totals of all other allocations."""
        with self._lock:
            self._tasks = {key: value for key, value in self._tasks.items() if key[0] in alloc_ids}


class CoreUsage(NamedTuple):
    """The percent of its time that a core spent in each mode."""

    user: float
    system: float
    idle: float


@final
class HostCpu:
    """Measures the host's cores. psutil keeps its own last sample for each thread, which fails in a pool."""

    def __init__(self) -> None:
        self._at = 0
        self._times: list[tuple[float, ...]] = []
        self._cores: list[CoreUsage] = []
        self._lock = threading.Lock()

    def cores(self) -> list[CoreUsage]:
        """The usage of each core since the last sample. The first call takes two samples."""
        with self._lock:
            if not self._times:
                self._times = _core_times()
                time.sleep(FIRST_WINDOW_SECONDS)
            elif time.monotonic_ns() - self._at < MIN_WINDOW_NS:
                return self._cores
            times = _core_times()
            self._cores = [_shares(new, old) for new, old in zip(times, self._times, strict=False)]
            self._at, self._times = time.monotonic_ns(), times
            return self._cores


def _core_times() -> list[tuple[float, ...]]:
    """For each core: all time, then the fields of `CoreUsage`. Guest and interrupt times are also in other fields."""
    found: list[tuple[float, ...]] = []
    for core in psutil.cpu_times(percpu=True):
        times: dict[str, float] = defaultdict(float, core._asdict())  # the fields differ between systems
        whole = sum(core) - times["guest"] - times["guest_nice"] - times["interrupt"] - times["dpc"]
        found.append((whole, times["user"] + times["nice"], times["system"], times["idle"] + times["iowait"]))
    return found


def _shares(new: tuple[float, ...], old: tuple[float, ...]) -> CoreUsage:
    whole, *parts = (max(after - before, 0.0) for after, before in zip(new, old, strict=True))
    return CoreUsage(*(min(part / whole * 100, 100.0) for part in parts)) if whole else CoreUsage(0.0, 0.0, 100.0)
