"""What a call of `srun` asks for, and which tasks that gives on each node. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, TypeVar

from .job import SlurmPlan, compressed, size_variables, spread
from .options import Grammar, Unsupported, count_of, gpus_of, gres_gpus, node_range, parse_options

T = TypeVar("T")

_HONOURED = (
    "nodes", "ntasks", "ntasks-per-node", "nodelist", "exclude", "relative", "cpus-per-task", "gres", "gpus",
    "gpus-per-node", "gpus-per-task", "chdir", "export", "output", "error", "input", "open-mode", "label", "overlap",
    "kill-on-bad-exit",
)  # fmt: skip
_WITHOUT_EFFECT = (
    "account", "partition", "qos", "reservation", "job-name", "jobid", "comment", "cpu-bind", "mem-bind", "accel-bind",
    "hint", "threads-per-core", "ntasks-per-core", "cpu-freq", "mem", "mem-per-cpu", "mem-per-gpu", "cpus-per-gpu",
    "exact", "exclusive", "whole", "oversubscribe", "overcommit", "unbuffered", "quiet", "verbose", "wait", "no-kill",
    "preserve-env", "propagate", "gres-flags", "network", "slurmd-debug", "external-launcher",
)  # fmt: skip
"""These tune a step within the resources that the job has."""
_PLAIN_VALUES = {"mpi": ("none",), "gpu-bind": ("none", "closest"), "distribution": ("block",)}
"""The values of these options that mean what orch does anyway."""
_ADVICE = {
    "mpi": "its srun starts no MPI ranks; start them with mpirun",
    "container-image": "pass the image to the run with -image",
    "container": "pass the image to the run with -image",
    "time": "put `timeout` before the command",
    "pty": "`orch shell` gives a terminal",
    "gpu-bind": "--gpus-per-task gives each task its own GPUs",
}
_OTHERS = ("multi-prog", "container-mounts", "container-workdir", "container-name", "constraint", "signal", "het-group")
GRAMMAR = Grammar(
    frozenset((*_HONOURED, *_WITHOUT_EFFECT, *_PLAIN_VALUES, *_ADVICE, *_OTHERS)),
    frozenset((
        "label", "overlap", "kill-on-bad-exit", "exact", "exclusive", "whole", "oversubscribe", "overcommit",
        "unbuffered", "quiet", "verbose", "no-kill", "preserve-env", "propagate", "external-launcher", "pty",
        "multi-prog",
    )),
    {
        "A": "account", "c": "cpus-per-task", "C": "constraint", "D": "chdir", "e": "error", "E": "preserve-env",
        "G": "gpus", "i": "input", "J": "job-name", "k": "no-kill", "K": "kill-on-bad-exit", "l": "label",
        "m": "distribution", "n": "ntasks", "N": "nodes", "o": "output", "O": "overcommit", "p": "partition",
        "q": "qos", "Q": "quiet", "r": "relative", "s": "oversubscribe", "t": "time", "u": "unbuffered",
        "v": "verbose", "w": "nodelist", "W": "wait", "x": "exclude",
    },
)  # fmt: skip


class Step(NamedTuple):
    """`tasks` has a number for each node of the step, which runs on that many of the `candidates`."""

    candidates: list[int]
    tasks: list[int]
    gpus: list[int]
    """The GPUs of the step on each of its nodes."""
    gpus_per_task: int


def read_call(words: Sequence[str], ignored: Sequence[str]) -> tuple[dict[str, str], list[str]]:
    """The options and the command of a call of srun. Raises: Unsupported."""
    parsed, end = parse_options(words, GRAMMAR)
    options = {option.name: option.value for option in parsed if option.name not in ignored}
    for name, value in options.items():
        is_plain = value.rpartition(",")[2].partition(":")[0] in _PLAIN_VALUES.get(name, ())
        if name not in _HONOURED and name not in _WITHOUT_EFFECT and not is_plain:
            advice = f": {_ADVICE[name]}" if name in _ADVICE else ""
            given = f"--{name}={value}" if value else f"--{name}"
            raise Unsupported(f"orch has no {given}{advice}. To run without the option, pass -slurm-ignore {name}")
    return options, list(words[end:])


def with_variables(options: Mapping[str, str], plan: SlurmPlan, environment: Mapping[str, str]) -> dict[str, str]:
    """srun takes the counts that a script has exported as defaults for its options."""
    if "ntasks" in options or "ntasks-per-node" in options:
        return dict(options)
    names = {"ntasks": "SLURM_NTASKS", "ntasks-per-node": "SLURM_NTASKS_PER_NODE"}
    changed = {
        option: environment[name]
        for option, name in names.items()
        if environment.get(name) and environment[name] != plan["variables"].get(name)
    }
    return {**changed, **options}


def plan_step(options: Mapping[str, str], plan: SlurmPlan, addresses: Sequence[str]) -> Step:
    """Raises: Unsupported."""

    def value(name: str, read: Callable[[str], T], default: T) -> T:
        try:
            return read(options[name]) if name in options else default
        except Unsupported as error:
            raise Unsupported(f"--{name}: {error}") from None

    named: list[int] = value("nodelist", lambda text: _named_nodes(text, addresses), [])
    excluded: list[int] = value("exclude", lambda text: _named_nodes(text, addresses), [])
    first = value("relative", lambda text: count_of(text, 0), 0)
    others = [node for node in range(first, len(addresses)) if node not in named and node not in excluded]
    available = len(named) + len(others)
    total, per_node = value("ntasks", count_of, 0), value("ntasks-per-node", count_of, 0)
    usual = len(named) or (-(-total // per_node) if total and per_node else available)
    least, most = value("nodes", node_range, (usual, usual))
    if least > available or not available:
        raise Unsupported(f"the step needs {max(least, 1)} nodes, and can use {available} of the job's")
    count = min(most, available, total or most)
    candidates = [*named, *others] if len(named) < count else named
    if total:
        tasks = spread(total, count)
    else:
        tasks = [per_node or plan["tasks"][node] for node in candidates[:count]]
    if named or "relative" in options:
        candidates = candidates[:count]

    per_task = value("gpus-per-task", gpus_of, ("", plan["gpus_per_task"]))[1]
    on_node = value("gpus-per-node", gpus_of, value("gres", gres_gpus, ("", plan["gpus"])))[1]
    gpus = spread(value("gpus", gpus_of, ("", on_node * count))[1], count)
    if "gpus-per-task" not in options and not {"gres", "gpus", "gpus-per-node"}.isdisjoint(options):
        per_task = 0
    if per_task:
        gpus = [per_task * number for number in tasks]
    if max(gpus) > plan["gpus"]:
        raise Unsupported(f"the step needs {max(gpus)} GPUs on a node, and the job has {plan['gpus']} on each")
    return Step(candidates, tasks, gpus, 0 if options.get("gpu-bind") == "none" else per_task)


def _named_nodes(text: str, addresses: Sequence[str]) -> list[int]:
    """Nodes of one host have the same address, so each mention of an address names the next of them."""
    nodes: list[int] = []
    for name in text.replace(",", " ").split():
        if name not in addresses:
            raise Unsupported(f"{name} is not one of the job's nodes, which are {','.join(addresses)}")
        nodes += [node for node, address in enumerate(addresses) if address == name and node not in nodes][:1]
    return nodes


def task_variables(tasks: Sequence[int], addresses: Sequence[str], number: int) -> list[list[dict[str, str]]]:
    """For each task on each node of step `number`. `addresses` are those of the step's nodes."""
    shared = {
        **size_variables(tasks),
        **dict.fromkeys(("SLURM_STEP_ID", "SLURM_STEPID"), str(number)),
        **dict.fromkeys(("SLURM_STEP_NUM_NODES", "SLURM_NNODES"), str(len(tasks))),
        **dict.fromkeys(("SLURM_STEP_TASKS_PER_NODE", "SLURM_TASKS_PER_NODE"), compressed(tasks)),
        "SLURM_STEP_NUM_TASKS": str(sum(tasks)),
        "SLURM_STEP_NODELIST": ",".join(addresses),
    }
    nodes = []
    for node, address in enumerate(addresses):
        ranks = [str(sum(tasks[:node]) + local) for local in range(tasks[node])]
        on_node = {**shared, "SLURM_NODEID": str(node), "SLURMD_NODENAME": address, "SLURM_GTIDS": ",".join(ranks)}
        nodes.append(
            [{**on_node, "SLURM_PROCID": rank, "SLURM_LOCALID": str(local)} for local, rank in enumerate(ranks)]
        )
    return nodes
