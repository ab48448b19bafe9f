"""Gives the tasks' parent cgroups the settings without which those of a task have no effect, on cgroup v2.

The kernel caps a cgroup's `memory.low` at its parent's, and compares `cpu.weight` only among siblings. Process tasks
are below `orch`. Containers are below `orch.slice`, because systemd accepts only a slice as their parent.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from orch.model.errors import OrchError
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.processes.cgroups import CONTAINER_PARENT, PARENT, ROOT
from orch.node.supervisor.kill import read_control, write_control

DEFAULT_WEIGHT: Final = 100
LEAST_WEIGHT: Final = 10
"""The supervisors are below `orch` too, and copy the output of containers."""


def weights(process_mhz: int, container_mhz: int) -> tuple[int, int]:
    """The weights of the two parents. Their sum is constant, so that the host's services keep their share."""
    if not (process_mhz and container_mhz):
        return DEFAULT_WEIGHT, DEFAULT_WEIGHT
    total = 2 * DEFAULT_WEIGHT
    share = round(total * process_mhz / (process_mhz + container_mhz))
    share = min(max(share, LEAST_WEIGHT), total - LEAST_WEIGHT)
    return share, total - share


def update(runners: Iterable[AllocRunner]) -> None:
    """Runs periodically, since a reload of systemd resets a slice's settings."""
    processes, containers = _children(PARENT), _children(CONTAINER_PARENT)
    for name in containers:  # crun sets the reservation on a child of the container's scope
        if reservation := _number(ROOT / CONTAINER_PARENT / name / "container/memory.low"):
            _set(ROOT / CONTAINER_PARENT / name / "memory.low", reservation)
    scopes = {name.removesuffix(".scope").rpartition("-")[2] for name in containers}
    tasks = list(_running(runners))
    mhz = (
        sum(amount for task_id, _, amount in tasks if task_id in processes),
        sum(amount for _, container, amount in tasks if container in scopes),
    )
    for parent, children, weight in zip(
        (PARENT, CONTAINER_PARENT), (processes, containers), weights(*mhz), strict=True
    ):
        # Not "max": with the mount option memory_recursiveprot, tasks without a reservation would share the surplus.
        _set(ROOT / parent / "memory.low", sum(_number(ROOT / parent / name / "memory.low") for name in children))
        _set(ROOT / parent / "cpu.weight", weight)


def _running(runners: Iterable[AllocRunner]) -> Iterator[tuple[str, str, int]]:
    """Each task's ID, container and MHz. The cgroups' weights would not do: runtimes convert MHz differently."""
    for runner in runners:
        held = runner.alloc.allocated_resources
        if held is None:
            continue
        for task in runner.running_tasks():
            with suppress(OrchError):  # the task has just exited
                _, handle = runner.running(task)
                yield handle.id, handle.state.get("container", ""), held.tasks[task].cpu.cpu_shares


def _children(parent: str) -> set[str]:
    try:
        return {path.name for path in (ROOT / parent).iterdir() if path.is_dir()}
    except OSError:
        return set()


def _number(file: Path) -> int:
    try:
        return int(read_control(str(file)))
    except OSError, ValueError:
        return 0


def _set(file: Path, value: int) -> None:
    if _number(file) != value:
        write_control(str(file), str(value))
