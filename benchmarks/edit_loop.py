"""The time from an edit to the end of the next command, on an idle development cluster.

    python -m benchmarks.edit_loop [--files 2000] [--edits 15] [--large 20000] [--runs 7] [--only edit,rerun]

    edit    `orch run -in RUN train.py` in a project of --files modules of 4 KiB, 20 in a directory. Each edit changes
            the module whose value the script prints
    rerun   `orch run true` in turns in projects of 10 and of --large modules of 2 kB, 100 in a directory. Each edit
            changes another module

A project is a git checkout, whose modules are filled with a random comment. The time is that of the whole command, with
its output in a pipe. `cpu` is the share of the command's own processes, and `cluster_cpu` that of `orch dev` and its
descendants. The first command also reads all local files, and is reported apart. Run as root, so that the task is
isolated.
"""

from __future__ import annotations

import argparse
import os
import secrets
import statistics
import subprocess
import tempfile
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import psutil

from benchmarks.clusters import NO_METADATA, started
from benchmarks.support import add_only, argument_parser, report
from benchmarks.warm_starts import ORCH, THIS, output_of
from tests.support.ports import free_port

SMALL = 10


def write_project(directory: Path, files: int, size: int = 4096, per_directory: int = 20) -> None:
    for number in range(files - 2):
        path = directory / f"package{number // per_directory}/module{number}.py"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"VALUE = {number}\n#{secrets.token_urlsafe(size)}"[:size])
    (directory / "train.py").write_text("from package0.module0 import VALUE\nprint(VALUE)\n")
    (directory / ".gitignore").write_text("*.log\n")
    settings = "-c gc.auto=0 -c maintenance.auto=false -c user.name=orch -c user.email=orch@example.invalid"
    for words in ("init -q", "add .", f"{settings} commit -qm start"):
        subprocess.run(["git", *words.split()], cwd=directory, check=True)


def time_command(words: list[str], directory: Path, environment: Mapping[str, str]) -> tuple[float, float, str]:
    """The seconds, the CPU seconds and the output of an orch command."""
    began, before = time.perf_counter(), os.times()
    output = output_of([*ORCH, *words], directory, environment)
    seconds, after = time.perf_counter() - began, os.times()
    return seconds, after.children_user + after.children_system - before.children_user - before.children_system, output


def measure_edits(directory: Path, environment: Mapping[str, str], options: argparse.Namespace) -> None:
    """Start a run that waits, and time the edits."""
    write_project(directory, options.files)
    job_id = output_of([*ORCH, "run", "-detach", "sleep", "3600"], directory, environment).strip()
    output_of([*ORCH, "exec", job_id, "true"], directory, environment)
    times = []
    for value in range(1, 2 + options.edits):
        (directory / "package0/module0.py").write_text(f"VALUE = {value}\n".ljust(4096, "#"))
        seconds, cpu, output = time_command(["run", "-in", job_id, "train.py"], directory, environment)
        assert output == f"{value}\n", output
        times.append((seconds, cpu))
    first, *later = times
    config = {"files": options.files, "edits": options.edits}
    report("edit.first", first[0] * 1e3, "ms", **config)
    report("edit.median", statistics.median(seconds for seconds, _ in later) * 1e3, "ms", **config)
    report("edit.slowest", max(seconds for seconds, _ in later) * 1e3, "ms", **config)
    report("edit.cpu", statistics.median(cpu for _, cpu in later) * 1e3, "ms", **config)


def cpu_seconds(cluster: psutil.Process) -> float:
    """With the processes that have ended."""
    seconds = 0.0
    for process in (cluster, *cluster.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            seconds += sum(process.cpu_times()[:4])
    return seconds


def measure_reruns(top: Path, environment: Mapping[str, str], cluster: psutil.Process, large: int, runs: int) -> None:
    """Time a new run after each edit."""
    samples: dict[int, list[tuple[float, float, float]]] = {SMALL: [], large: []}
    for files in samples:
        write_project(top / str(files), files, 2000, 100)
    for turn in range(1 + runs):
        for files, times in samples.items():
            number = turn * 997 % (files - 2)
            with (top / f"{files}/package{number // 100}/module{number}.py").open("a") as module:
                module.write("#")
            before = cpu_seconds(cluster)
            seconds, cpu, _ = time_command(["run", "true"], top / str(files), environment)
            times.append((seconds, cpu, cpu_seconds(cluster) - before))
    medians = {}
    for files, (first, *later) in samples.items():
        report("rerun.first", first[0] * 1e3, "ms", files=files)
        medians[files] = list(map(statistics.median, zip(*later, strict=True)))
        for name, median in zip(("median", "cpu", "cluster_cpu"), medians[files], strict=True):
            report(f"rerun.{name}", median * 1e3, "ms", files=files, runs=runs)
    report("rerun.growth", medians[large][0] / medians[SMALL][0], "x", files=large, runs=runs)


def main() -> None:
    """Start the cluster, and take the measurements."""
    parser = argument_parser(__doc__, files=2000, edits=15, large=20_000, runs=7)
    add_only(parser, ("rerun", "edit"))
    options = parser.parse_args()
    if options.files < 3 or options.large <= SMALL or min(options.edits, options.runs) < 1:
        raise SystemExit(f"--files must be at least 3, --large above {SMALL}, and --edits and --runs at least 1")
    port = free_port()
    with tempfile.TemporaryDirectory(prefix="orch-edits-") as name:
        environment = {**os.environ, "PYTHONPATH": str(THIS), "ORCH_ADDR": f"http://127.0.0.1:{port}"}
        environment["XDG_CACHE_HOME"] = f"{name}/cache"
        environment.pop("PYTHONDONTWRITEBYTECODE", None)
        command = [*ORCH, "dev", "-temporary", f"-http-port={port}", NO_METADATA]
        with started(command, "ready after", environment) as cluster:
            if "rerun" in options.only:
                measure_reruns(Path(name), environment, cluster, options.large, options.runs)
            if "edit" in options.only:
                measure_edits(Path(name, "project"), environment, options)


if __name__ == "__main__":
    main()
