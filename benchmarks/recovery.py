"""Time to adopt running tasks after kill -9 of all of Ray on their host. Prints one JSON line for each figure.

    python -m benchmarks.recovery [--tasks 30] [--runs 5]

`up` and `dev` are the durations of those commands until the cluster is ready: Ray is restarted before `up`, and `dev`
starts its own Ray. `adopted` is the time from then until the new agent reports every task's resource usage.
"""

from __future__ import annotations

import argparse
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import psutil

from benchmarks.support import job, report
from orch.client.sync_client import Client
from orch.model.errors import OrchError
from tests.support.ports import free_port
from tests.support.ray_cluster import BIN, RayCluster
from tests.support.wait import wait_until


def start_tasks(client: Client, tasks: int) -> tuple[str, ...]:
    """Submit a job and return its allocation IDs once all are running."""
    client.put("/v1/jobs", {"Job": job("many", count=tasks)})

    def running() -> tuple[str, ...]:
        found = client.get("/v1/job/many/allocations").data
        return tuple(one["ID"] for one in found if one["ClientStatus"] == "running")

    wait_until(lambda: len(running()) == tasks, "all tasks to run")
    return running()


def is_adopted(client: Client, alloc_id: str) -> bool:
    """Whether the agent has adopted the task."""
    try:
        return "main" in client.get(f"/v1/client/allocation/{alloc_id}/stats").data["Tasks"]
    except OrchError:
        return False


def measure(name: str, client: Client, allocs: tuple[str, ...], start: Callable[[], None]) -> None:
    """Restart the killed cluster, and time its recovery."""
    began = time.monotonic()
    start()
    ready = time.monotonic()
    for alloc_id in allocs:
        wait_until(lambda alloc_id=alloc_id: is_adopted(client, alloc_id), "the task to be adopted")
    report(f"recovery.{name}", ready - began, "s", tasks=len(allocs))
    report(f"recovery.{name}.adopted", time.monotonic() - ready, "s", tasks=len(allocs))


def measure_up(folder: Path, tasks: int, runs: int) -> None:
    """Measure recovery from kill -9 of all Ray processes, with `ray start` and `orch up`."""
    ray, port = RayCluster(folder), free_port()
    client = Client(f"http://127.0.0.1:{port}")

    def up() -> None:
        place = ("--data-dir", str(folder / "data"), "--http-port", str(port))
        response = ray.orch("up", "--address", ray.address, "--raw-exec", *place)
        assert response.returncode == 0, response.stdout + response.stderr

    try:
        ray.start("a")
        up()
        allocs = start_tasks(client, tasks)
        for _ in range(runs):
            ray.kill()
            ray.start("a")
            measure("up", client, allocs, up)
    finally:
        ray.orch("down", "--address", ray.address, "--stop-tasks")
        ray.kill()


def measure_dev(folder: Path, tasks: int, runs: int) -> None:
    """Measure recovery from kill -9 of `orch dev` and its Ray processes, with a new `orch dev`."""
    port, log = free_port(), folder / "dev.log"
    client = Client(f"http://127.0.0.1:{port}")
    command = [str(BIN / "orch"), "dev", "--data-dir", str(folder / "dev"), "--http-port", str(port)]
    started: list[psutil.Popen] = []

    def start() -> None:
        with log.open("wb") as out:
            started.append(psutil.Popen(command, stdout=out, stderr=out, stdin=subprocess.DEVNULL))
        wait_until(lambda: b"ready" in log.read_bytes(), "orch dev to be ready")

    start()
    try:
        allocs = start_tasks(client, tasks)
        for _ in range(runs):
            for process in (started[-1], *started[-1].children(recursive=True)):
                process.kill()
            started[-1].wait()
            measure("dev", client, allocs, start)
        client.delete("/v1/job/many")
        wait_until(lambda: not any(is_adopted(client, alloc_id) for alloc_id in allocs), "all tasks to end")
    finally:
        started[-1].send_signal(signal.SIGTERM)
        started[-1].wait()


def main() -> None:
    """Measure the recovery of `orch up` and of `orch dev`."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tasks", type=int, default=30)
    parser.add_argument("--runs", type=int, default=5)
    wanted = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="r", dir="/tmp"))  # a short path, for Ray's sockets
    try:
        measure_up(directory, wanted.tasks, wanted.runs)
        measure_dev(directory, wanted.tasks, wanted.runs)
    finally:
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
