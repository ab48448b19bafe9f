"""Stops a task before the host's memory runs out, where no cgroup limits the task, as in a pod without privileges.

There the kernel would kill the whole pod. While the pod or the host has memory to spare, a task may exceed its own
limit, and also the memory that the node offers.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, final

import psutil
from msgspec.structs import replace

from orch.common.platform.own_cgroups import Memory, cgroup_memory
from orch.core.lifecycle import events
from orch.core.lifecycle.restart import ExitResult
from orch.model.errors import OrchError
from orch.model.nodes.node import Node
from orch.model.util.sizes import MIB
from orch.model.values import MILLISECOND
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.processes.task_processes import TaskProcesses
from orch.node.watchers import giving_way

log: Final = logging.getLogger("orch.runtime")

PERIOD: Final = 200 * MILLISECOND
FASTEST_GROWTH: Final = 2048 * MIB
"""Bytes per second. The next scan comes before growth at this rate could use up the spare memory."""
LONGEST_PAUSE: Final = 5.0
RESERVE: Final = 512 * MIB
"""What the fastest growth adds between two checks and during a kill."""
RAY_PART: Final = 20
"""Ray's memory monitor kills actors when less than one in so many parts of the memory is left."""
HOST_DRIVERS: Final = ("raw_exec", "python")
KILLED: Final = ExitResult(exit_code=137, signal=9, oom_killed=True)


class Use(NamedTuple):
    """A task's memory and its limit, in bytes."""

    used: int
    limit: int


class _Task(NamedTuple):
    runner: AllocRunner
    name: str
    limit: int
    pids: tuple[int, ...]


def lacks_memory_limits(node: Node) -> bool:
    """Whether the node runs unisolated tasks, and has no cgroup that limits their memory."""
    limits = node.attributes.get("driver.raw_exec.limits")
    return limits is not None and "memory" not in limits.split(",")


def pause_after_scan(spare: int) -> float:
    """The seconds until the next scan, with this many bytes to spare."""
    return min(max(spare, 0) / FASTEST_GROWTH, LONGEST_PAUSE)


def headroom(memories: Iterable[Memory]) -> int:
    """The bytes by which tasks may still grow under the tightest of these limits."""
    return min(memory.available - memory.limit // RAY_PART for memory in memories) - RESERVE


def choose_victim(uses: Sequence[Use], capacity: int) -> int | None:
    """When no headroom is left: the index of the task that is furthest over its limit, unless tasks are not the cause.

    Tasks are the cause if they exceed the node's capacity together, or if one task is a whole reserve over its limit.
    """
    excess = [use.used - use.limit for use in uses]
    largest = max(excess, default=0)
    tolerated = RESERVE if sum(use.used for use in uses) <= capacity else 0
    return excess.index(largest) if largest > tolerated else None


def _memories() -> list[Memory]:
    """The host's memory with its free swap, and the memory of the agent's cgroups."""
    host = psutil.virtual_memory()
    swap = psutil.swap_memory().free
    return [Memory(host.total, host.available + swap), *cgroup_memory()]


@final
class MemoryWatch:
    """Scans the tasks' processes, and kills the allocation that `choose_victim` names."""

    def __init__(self, node: Callable[[], Node], runners: Callable[[], Iterable[AllocRunner]]) -> None:
        self._node = node
        self._runners = runners
        self._scan_at = 0.0

    def check(self) -> None:
        """Scan, if a scan is due."""
        node = self._node()
        if not lacks_memory_limits(node) or time.monotonic() < self._scan_at:
            return
        spare = headroom(_memories())
        self._scan_at = time.monotonic() + pause_after_scan(spare)
        if spare >= 0:
            return
        capacity = (node.node_resources.memory.memory_mb - node.reserved_resources.memory.memory_mb) * MIB
        tasks = list(_tasks(self._runners()))
        upper_bounds = [Use(_used(task.pids, is_exact=False), task.limit) for task in tasks]
        if choose_victim(upper_bounds, capacity) is None:
            return
        uses = [Use(_used(task.pids, is_exact=True), task.limit) for task in tasks]
        victim = choose_victim(uses, capacity)
        if victim is not None:
            _kill(tasks[victim], uses[victim])


def _kill(task: _Task, use: Use) -> None:
    text = f"The node ran out of memory: the task used {use.used // MIB} MiB, and has {use.limit // MIB} MiB"
    log.warning("allocation %s is killed: %s", task.runner.alloc.id, text)
    task.runner.state.note(task.name, events.driver_message(text))
    giving_way.kill(task.runner, replace(events.terminated(KILLED), fails_task=True))


def _tasks(runners: Iterable[AllocRunner]) -> Iterator[_Task]:
    """The running tasks that are processes of the host."""
    for runner in runners:
        resources = runner.alloc.allocated_resources
        if resources is None:
            continue
        for name in runner.running_tasks():
            with suppress(OrchError):  # the task has just exited
                if runner.task_contexts[name].task.driver in HOST_DRIVERS:
                    memory = resources.tasks[name].memory
                    limit = max(memory.memory_max_mb, memory.memory_mb) * MIB
                    yield _Task(runner, name, limit, TaskProcesses.of(*runner.running(name)).tree())


def _used(pids: Iterable[int], *, is_exact: bool) -> int:
    """The memory that the kernel cannot drop. The quick figure is an upper bound: it counts shared pages repeatedly."""
    total = 0
    for pid in set(pids):
        with suppress(psutil.Error, OSError):
            total += _own_share(pid) if is_exact else psutil.Process(pid).memory_info().rss
    return total


def _own_share(pid: int) -> int:
    """Without mapped files, such as a model's weights. Linux before 5.3 does not tell those apart."""
    rows = map(str.split, Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines())
    sizes = {row[0]: int(row[1]) << 10 for row in rows if row[-1] == "kB"}
    return sizes.get("Pss:", 0) - sizes.get("Pss_File:", 0)
