"""The job as a Slurm script sees it. No I/O."""

from __future__ import annotations

import hashlib
import itertools
import os
from collections.abc import Sequence
from typing import TypedDict

from ..processes.certificates import CertificateFiles

STATE = "ORCH_SLURM_STATE"
"""The variable that names the directory with `JOB_FILE`, `FAILURE_FILE` and the locks of the steps."""
JOB_FILE = "job.json"
BASELINE_FILE = "files.json"
"""The listing of the working directory before the script."""
FAILURE_FILE = "failure"
"""Exists once a command of Slurm was rejected. Most scripts have no `set -e`, and would go on without the command."""
NO_INDEX = 4294967294
"""What Slurm writes for `%a` in a job that is no array."""


class SlurmPlan(TypedDict):
    """What the submitter has made of the script's directives and the run's flags."""

    id: int
    """Slurm's IDs are numbers, and programs derive ports and seeds from them."""
    name: str
    user: str
    tasks: list[int]
    """The number of tasks on each node."""
    gpus: int
    """On each node."""
    gpus_per_task: int
    """0 if each task sees all GPUs of its node."""
    variables: dict[str, str]
    """The variables that repeat a directive, such as `SLURM_CPUS_PER_TASK`."""
    logs: list[str]
    """The patterns of the files for stdout and stderr; empty for no file."""
    appends: bool
    ignored: list[str]
    script: str
    """The name of the script's file."""
    edits: list[tuple[int, str]]
    """The number and the text of each line that the task replaces."""


class Node(TypedDict):
    """The first node listens on no port."""

    address: str
    port: int


class Job(TypedDict):
    """`JOB_FILE`: what the commands of one start of the script need."""

    plan: SlurmPlan
    command: str
    nodes: list[Node]
    certificate: CertificateFiles | None
    """None for a job with one node."""
    digests: dict[str, str]
    """Of the variables before the script. Other nodes get only those that differ, and no file has the run's secrets."""
    paths: dict[str, str]
    """`Request.first`."""
    input: list[int]
    """The device and the inode of the script's standard input."""


def digest(value: str) -> str:
    return hashlib.sha256(os.fsencode(value)).hexdigest()


def spread(tasks: int, nodes: int) -> list[int]:
    """The tasks on each node, as even as possible."""
    return [tasks // nodes + (node < tasks % nodes) for node in range(nodes)]


def compressed(counts: Sequence[int]) -> str:
    """Slurm's notation for a number on each node: 2, 2, 1 is `2(x2),1`."""
    runs = ((count, len(list(run))) for count, run in itertools.groupby(counts))
    return ",".join(f"{count}(x{length})" if length > 1 else str(count) for count, length in runs)


def size_variables(tasks: Sequence[int]) -> dict[str, str]:
    """Lightning takes `SLURM_NTASKS` to mean that its processes have been started for it.

    It checks its number of devices only against `SLURM_NTASKS_PER_NODE`, and without that check would train on a part
    of the data. So that variable is set wherever it has a value, also where Slurm omits it.
    """
    per_node = {"SLURM_NTASKS_PER_NODE": str(tasks[0])} if len(set(tasks)) == 1 else {}
    return {"SLURM_NTASKS": str(sum(tasks)), "SLURM_NPROCS": str(sum(tasks)), **per_node}


def job_variables(plan: SlurmPlan, addresses: Sequence[str], cpus: int, index: int | None) -> dict[str, str]:
    """For the script. `index` is that of an array's item, which is a job of its own in Slurm."""
    job_id = plan["id"] if index is None else plan["id"] + 1 + index
    values = {
        "JOB_ID": job_id,
        "JOBID": job_id,
        "JOB_NAME": plan["name"],
        "JOB_USER": plan["user"],
        "CLUSTER_NAME": "orch",
        "JOB_NODELIST": ",".join(addresses),
        "NODELIST": ",".join(addresses),
        "JOB_NUM_NODES": len(addresses),
        "NNODES": len(addresses),
        "TASKS_PER_NODE": compressed(plan["tasks"]),
        "CPUS_ON_NODE": cpus,
        "JOB_CPUS_PER_NODE": compressed([cpus] * len(addresses)),
        **dict.fromkeys(("NODEID", "PROCID", "LOCALID", "GTIDS"), 0),
        **({} if index is None else {"ARRAY_JOB_ID": plan["id"]}),
    }
    if plan["gpus"]:
        values.update(GPUS_ON_NODE=plan["gpus"], JOB_GPUS=",".join(map(str, range(plan["gpus"]))))
    named = {f"SLURM_{name}": str(value) for name, value in values.items()}
    return {**named, "SLURMD_NODENAME": addresses[0], **plan["variables"]}


def pattern_values(plan: SlurmPlan, index: int | None) -> dict[str, object]:
    """The letters of the script's log files. The submitter must know the names, so `%N` is no real host."""
    return {
        **dict.fromkeys("jJ", plan["id"] if index is None else plan["id"] + 1 + index),
        "A": plan["id"],
        "a": NO_INDEX if index is None else index,
        "x": plan["name"],
        "u": plan["user"],
        "N": "node0",
        "n": 0,
        "t": 0,
        "s": "batch",
    }
