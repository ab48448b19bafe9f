"""HyperQueue as a peer of `benchmarks.short_tasks`. Any Python from 3.11 on with `hyperqueue` runs this file.

HyperQueue's local cluster listens on all interfaces and connects to the host's name, and has no setting for either.
So the cluster gets a network namespace with only loopback, and the host name `localhost`.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from importlib import import_module
from pathlib import Path
from typing import Final

ISOLATED: Final = (
    *("unshare", "--map-root-user", "--net", "--uts"),
    *("sh", "-ec", 'ip link set lo up; hostname localhost; exec "$@"', "sh"),
)


def hyperqueue_seconds(python: str, *, tasks: int, parallel: int, warm_up: int, timeout: float) -> float:
    """How long a new, warmed-up cluster takes for one job of that many tasks."""
    script = ("-P", str(Path(__file__).resolve()))  # without -P, `http.py` beside this file hides the standard module
    command = [*ISOLATED, str(Path(python).absolute()), *script, *map(str, (tasks, parallel, warm_up))]
    with tempfile.TemporaryDirectory(prefix="orch-hyperqueue-") as directory:
        result = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=timeout, check=False)
        if result.returncode:
            raise RuntimeError(f"HyperQueue exited with status {result.returncode}: {result.stderr[-3000:]}")
        return float(Path(directory, "seconds").read_text())


def _measure(tasks: int, parallel: int, warm_up: int) -> float:
    if subprocess.check_output(["ip", "-oneline", "link", "show", "up"]).count(b"\n") != 1:
        sys.exit("HyperQueue would listen beyond loopback: use `python -m benchmarks.short_tasks --hyperqueue PYTHON`")
    hyperqueue = import_module("hyperqueue")
    with hyperqueue.LocalCluster(str(Path.cwd()), hyperqueue.cluster.WorkerConfig(cores=parallel)) as cluster:
        client = cluster.client()

        def run(count: int) -> float:
            job = hyperqueue.Job()
            tasks = [job.program(["/bin/true"], stdout=None, stderr=None) for _ in range(count)]
            end = Path("end").absolute()  # a last task records the time, because the client only polls for the end
            job.program(["touch", str(end)], stdout=None, stderr=None, deps=tasks)
            began = time.time()
            client.wait_for_jobs([client.submit(job)])  # raises if a task fails
            return end.stat().st_mtime - began

        run(warm_up)
        return run(tasks)


if __name__ == "__main__":
    Path("seconds").write_text(str(_measure(*map(int, sys.argv[1:]))))
