"""Short processes a second on one real node: one batch job of `/bin/true` tasks, from submission to the last exit.

    python -m benchmarks.short_tasks [--tasks 1000] [--parallel 64] [--runs 3]
    python -m benchmarks.short_tasks --hyperqueue VENV/bin/python --slurm    # runs orch and the peers in turns

Every run starts a new cluster, which runs at most `--parallel` tasks at a time. orch writes placements and statuses to
disk, and gives each task a directory, log files and, as root, a cgroup. HyperQueue has no journal here and discards the
output. HyperQueue needs its package in that Python, `unshare` and `ip`. Slurm runs a job array without cgroups or
accounting, and also discards the output. Each figure is one JSON line.
"""

from __future__ import annotations

import statistics
import time
from functools import partial
from typing import Final

from benchmarks.clusters import TIMEOUT, orch_dev, poll
from benchmarks.hyperqueue_peer import hyperqueue_seconds
from benchmarks.slurm_peer import slurm_seconds
from benchmarks.support import argument_parser, job, note, report
from orch.client.sync_client import Client

WARM_UP: Final = 20


def run_job(client: Client, name: str, tasks: int, parallel: int) -> float:
    """The seconds until all tasks of a new job have succeeded."""
    document = job(name, count=tasks, kind="batch", command="/bin/true", Orch={"MaxParallel": parallel})
    (group,) = document["TaskGroups"]
    group["EphemeralDisk"] = {"SizeMB": 10}
    group["Tasks"][0] |= {"Resources": {"CPU": 10, "MemoryMB": 16}, "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1}}

    def is_complete() -> bool:
        counts = client.get(f"/v1/job/{name}/summary").data["Summary"]["g"]
        if counts["Failed"] or counts["Lost"]:
            raise RuntimeError(f"tasks of job {name} did not succeed: {counts}")
        return counts["Complete"] == tasks

    began = time.perf_counter()
    client.put("/v1/jobs", {"Job": document})
    poll(is_complete, f"the {tasks} tasks of job {name}")
    return time.perf_counter() - began


def orch_seconds(*, tasks: int, parallel: int) -> float:
    """How long a new, warmed-up `orch dev` takes for one job of that many tasks."""
    with orch_dev() as dev:
        run_job(dev.client, "warm-up", WARM_UP, parallel)
        return run_job(dev.client, "short", tasks, parallel)


def main() -> None:
    """Run the systems in turns, and print the medians."""
    parser = argument_parser(__doc__, tasks=1000, parallel=64, runs=3)
    parser.add_argument("--hyperqueue", default="", metavar="PYTHON", help="also measure this Python's HyperQueue")
    parser.add_argument("--slurm", action="store_true", help="also measure the installed Slurm; needs root")
    wanted = parser.parse_args()
    sizes = {"tasks": wanted.tasks, "parallel": wanted.parallel}
    systems = {"orch": partial(orch_seconds, **sizes)}
    if python := wanted.hyperqueue:
        systems["hyperqueue"] = partial(hyperqueue_seconds, python, warm_up=WARM_UP, timeout=TIMEOUT, **sizes)
    if wanted.slurm:
        systems["slurm"] = partial(slurm_seconds, warm_up=WARM_UP, **sizes)
    rates: dict[str, list[float]] = {system: [] for system in systems}
    for _ in range(wanted.runs):
        for system, seconds in systems.items():
            rates[system].append(round(wanted.tasks / seconds(), 1))
            note(f"{system}: {rates[system][-1]} tasks a second")
    medians = {system: statistics.median(runs) for system, runs in rates.items()}
    for system, median in medians.items():
        report("short_tasks.rate", median, "1/s", system=system, runs=rates[system], **sizes)
        if system != "orch":
            report("short_tasks.ratio", medians["orch"] / median, "times", peer=system, **sizes)


if __name__ == "__main__":
    main()
