"""The time from an edit to the end of `orch run -in RUN train.py`, on an idle development cluster.

    python -m benchmarks.edit_loop [--files 2000] [--edits 15]

The project is a git checkout with modules of 4 KiB, 20 in a directory. Each edit changes one module, whose value the
script imports and prints. The time is that of the whole command, with its output in a pipe, and `cpu` is the share of
the command's own processes. The first command also reads the run's upload and all local files, and is reported apart.
Run as root, so that the task is isolated.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path

from benchmarks.clusters import NO_METADATA, started
from benchmarks.support import argument_parser, report
from benchmarks.warm_starts import ORCH, THIS, output_of
from tests.support.ports import free_port


def write_project(directory: Path, files: int) -> None:
    for number in range(files - 2):
        path = directory / f"package{number // 20}/module{number}.py"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"VALUE = {number}\n".ljust(4096, "#"))
    (directory / "train.py").write_text("from package0.module0 import VALUE\nprint(VALUE)\n")
    (directory / ".gitignore").write_text("*.log\n")
    for words in ("init -q", "add .", "-c user.name=orch -c user.email=orch@example.invalid commit -qm start"):
        subprocess.run(["git", *words.split()], cwd=directory, check=True)


def time_edit(directory: Path, environment: Mapping[str, str], job_id: str, value: int) -> tuple[float, float]:
    """The seconds and the CPU seconds of one edit and start."""
    began, before = time.perf_counter(), os.times()
    (directory / "package0/module0.py").write_text(f"VALUE = {value}\n".ljust(4096, "#"))
    output = output_of([*ORCH, "run", "-in", job_id, "train.py"], directory, environment)
    seconds, after = time.perf_counter() - began, os.times()
    assert output == f"{value}\n", output
    return seconds, after.children_user + after.children_system - before.children_user - before.children_system


def main() -> None:
    """Start a run that waits, and time the edits."""
    options = argument_parser(__doc__, files=2000, edits=15).parse_args()
    if options.files < 3 or options.edits < 1:
        raise SystemExit("--files must be at least 3, and --edits at least 1")
    port = free_port()
    with tempfile.TemporaryDirectory(prefix="orch-edits-") as name:
        directory = Path(name, "project")
        write_project(directory, options.files)
        environment = {**os.environ, "PYTHONPATH": str(THIS), "ORCH_ADDR": f"http://127.0.0.1:{port}"}
        environment["XDG_CACHE_HOME"] = f"{name}/cache"
        environment.pop("PYTHONDONTWRITEBYTECODE", None)
        with started([*ORCH, "dev", "-temporary", f"-http-port={port}", NO_METADATA], "ready after", environment):
            job_id = output_of([*ORCH, "run", "-detach", "sleep", "3600"], directory, environment).strip()
            output_of([*ORCH, "exec", job_id, "true"], directory, environment)
            first, *later = [time_edit(directory, environment, job_id, 1 + edit) for edit in range(1 + options.edits)]
    config = {"files": options.files, "edits": options.edits}
    report("edit.first", first[0] * 1e3, "ms", **config)
    report("edit.median", statistics.median(seconds for seconds, _ in later) * 1e3, "ms", **config)
    report("edit.slowest", max(seconds for seconds, _ in later) * 1e3, "ms", **config)
    report("edit.cpu", statistics.median(cpu for _, cpu in later) * 1e3, "ms", **config)


if __name__ == "__main__":
    main()
