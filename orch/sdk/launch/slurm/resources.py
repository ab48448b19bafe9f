"""The nodes, tasks, CPUs, GPUs and memory that a script's directives ask for. No I/O.

Slurm counts some resources for the job, the task, the CPU or the GPU. A run has the same resources on each node.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from orch.sdk.launch.slurm.directives import BadLine, Directive
from orch.sdk.launch.slurm.values import mib_of
from orch.task.slurm.job import size_variables, spread
from orch.task.slurm.options import Unsupported, count_of, gpus_of, gres_gpus, node_range

_TASK_COUNTS: Final = ("ntasks", "ntasks-per-node", "ntasks-per-gpu")
_MEMORY: Final = ("mem", "mem-per-cpu", "mem-per-gpu")
_REPEATED: Final = ("gpus", "gpus-per-node", "gpus-per-task", "ntasks-per-gpu", "cpus-per-gpu")
"""Slurm repeats each of these in a variable."""
_SHORT_SIZE: Final = re.compile(r"(?<=[-_]\d\d)[gG]$")
"""Sites write `a100-80g` for a card whose own name has `80GB`."""


class Directives:
    """The directives of a script, whose errors name their line and the way around it."""

    def __init__(self, by_name: Mapping[str, Directive]) -> None:
        self.by_name = by_name

    def __contains__(self, name: str) -> bool:
        return name in self.by_name

    def read[T](self, name: str, parse: Callable[[str], T], default: T) -> T:
        """Raises: BadLine."""
        try:
            return parse(self.by_name[name].value) if name in self else default
        except Unsupported as error:
            raise self.rejection(name, str(error)) from None

    def rejection(self, name: str, reason: str) -> BadLine:
        directive = self.by_name[name]
        return BadLine(directive.line, f"{directive}: {reason}. To run without it, pass -slurm-ignore {name}")


class Resources(NamedTuple):
    """`settings` has the settings that the run lacked. The other fields are those of `SlurmPlan`."""

    settings: dict[str, Any]
    tasks: list[int]
    gpus: int
    gpus_per_task: int
    variables: dict[str, str]


def resources_of(directives: Directives, given: Mapping[str, Any]) -> Resources:
    """`given` has the run's own settings, which win. Raises: BadLine."""
    total = directives.read("ntasks", count_of, 0)
    per_node = directives.read("ntasks-per-node", count_of, 0)
    needed = math.ceil(total / per_node) if total and per_node else 1
    least, most = directives.read("nodes", node_range, (needed, needed))
    if needed > most and "nodes" not in given:
        raise directives.rejection("ntasks", f"the tasks do not fit on {most} nodes with {per_node} each")
    nodes = given.get("nodes") or min(max(least, needed), total or most)
    tasks = spread(max(total, nodes), nodes) if total else [per_node or 1] * nodes

    model, gpus = _gpus(directives, tasks, is_given="gpus" in given)
    settings: dict[str, Any] = {"nodes": nodes} if nodes > 1 else {}
    if "gpus" in given:
        gpus = math.ceil(given["gpus"])
    elif gpus:
        settings["gpus"] = gpus
    if model and gpus:
        settings["gpu_model"] = _SHORT_SIZE.sub("gb", model)
    if (per_gpu := directives.read("ntasks-per-gpu", count_of, 0)) and not total and not per_node:
        tasks = [max(per_gpu * gpus, 1)] * nodes
    per_task = gpus // tasks[0] if "gpus-per-task" in directives or per_gpu == 1 else 0
    if per_task and "gpus" not in given:
        per_task = directives.read("gpus-per-task", gpus_of, ("", 1))[1]
    bound = 0 if directives.read("gpu-bind", str, "") == "none" else per_task

    cpus = _cpus(directives, tasks[0], gpus)
    if cpus and {"cpus", "cpu", "cores"}.isdisjoint(given):
        settings["cpus"] = cpus
    cpus = math.ceil(given.get("cpus") or given.get("cores") or cpus or tasks[0])
    variables = {} if all(name not in directives for name in _TASK_COUNTS) else size_variables(tasks)
    if "cpus-per-task" in directives:
        each = directives.read("cpus-per-task", count_of, 1) if "cpus" in settings else max(cpus // tasks[0], 1)
        variables["SLURM_CPUS_PER_TASK"] = str(each)
    counts = (gpus * nodes, gpus, per_task, per_gpu, cpus // max(gpus, 1))
    for name, count in zip(_REPEATED, counts, strict=True):
        if name in directives:
            variables[f"SLURM_{name.upper().replace('-', '_')}"] = str(count)
    if "memory" not in given and (memory := _memory(directives, cpus, gpus)):
        settings["memory"] = memory[0]
        variables |= memory[1]
    if disk := directives.read("tmp", mib_of, 0):
        settings["disk"] = disk
    return Resources(settings, tasks, gpus, bound, variables)


def _gpus(directives: Directives, tasks: list[int], *, is_given: bool) -> tuple[str, int]:
    """The model, and the number on each node. A flag replaces the model too."""
    if is_given:
        return "", 0
    job_model, of_job = directives.read("gpus", gpus_of, ("", 0))
    if of_job % len(tasks):
        raise directives.rejection("gpus", f"each of the {len(tasks)} nodes has the same GPUs; state them with -gpus")
    task_model, of_task = directives.read("gpus-per-task", gpus_of, ("", 0))
    per_gpu = directives.read("ntasks-per-gpu", count_of, 0)
    requests = [
        directives.read("gres", gres_gpus, ("", 0)),
        directives.read("gpus-per-node", gpus_of, ("", 0)),
        (job_model, of_job // len(tasks)),
        (task_model, of_task * tasks[0]),
        ("", math.ceil(tasks[0] / per_gpu) if per_gpu else 0),
    ]
    return next((model for model, _ in requests if model), ""), max(count for _, count in requests)


def _cpus(directives: Directives, tasks: int, gpus: int) -> int:
    """For each node. 0 leaves a run with GPUs their share of the host, which is more than Slurm's CPU for each task."""
    stated = max(
        directives.read("cpus-per-task", count_of, 0) * tasks,
        directives.read("cpus-per-gpu", count_of, 0) * gpus,
        directives.read("mincpus", count_of, 0),
    )
    return max(stated, tasks) if stated or tasks > max(gpus, 1) else 0


def _memory(directives: Directives, cpus: int, gpus: int) -> tuple[int, dict[str, str]] | None:
    """The MiB of each node, and the variable that repeats the directive."""
    stated = [name for name in _MEMORY if name in directives]
    if not stated:
        return None
    name = stated[0]
    if len(stated) > 1:
        raise directives.rejection(stated[1], f"it contradicts --{name}")
    if not (size := directives.read(name, mib_of, 0)):
        raise directives.rejection(name, "a run cannot ask for all of a node's memory; state the size with -memory")
    unit, count = {"mem": ("NODE", 1), "mem-per-cpu": ("CPU", cpus), "mem-per-gpu": ("GPU", gpus)}[name]
    return (size * count, {f"SLURM_MEM_PER_{unit}": str(size)}) if count else None
