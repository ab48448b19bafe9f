"""Whichever orch or Ray process is killed, tasks keep running and no acknowledged write is lost."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.support.one_server import Cluster, one_server
from tests.support.ray_cluster import worker_of
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with one_server(tmp_path / "data", "a") as started:
        yield started


def heartbeat_job(directory: Path) -> dict[str, Any]:
    """A task that writes its PID and then a line every 0.1 s, so that a gap or a restart is visible."""
    script = f"echo $$ >> {directory}/pids; i=0; while true; do i=$((i+1)); echo $i; sleep 0.1; done"
    task = {
        "Name": "main",
        "Driver": "raw_exec",
        "Config": {"command": "/bin/sh", "args": ["-c", script]},
        "Resources": {"CPU": 20, "MemoryMB": 16},
        "RestartPolicy": {"Attempts": 5, "Interval": 600_000_000_000, "Delay": 100_000_000, "Mode": "fail"},
    }
    return {"Job": {"ID": "beat", "Type": "service", "TaskGroups": [{"Name": "g", "Count": 1, "Tasks": [task]}]}}


def test_tasks_and_state_survive_every_kill(cluster: Cluster, tmp_path: Path) -> None:
    assert cluster.call("/v1/jobs", heartbeat_job(tmp_path))
    alloc = wait_until(lambda: cluster.running("beat"), what="the task to run")
    pids = tmp_path / "pids"
    (pid,) = map(int, wait_until(lambda: pids.exists() and pids.read_text().split(), what="the task's pid"))

    for actor in ("scheduler-1-1", "node-a", "server-1"):
        worker = wait_until(partial(worker_of, cluster.ray, actor), f"{actor} to answer", timeout=60)
        os.kill(worker, signal.SIGKILL)
        wait_until(
            lambda: cluster.running("beat") == alloc, what=f"the task to be seen running after {actor} died", timeout=60
        )
        assert Path(f"/proc/{pid}").exists(), f"the task died with {actor}"
    assert pids.read_text().split() == [str(pid)], "a task was started again"

    lines = tmp_path / "data" / "node-a" / "alloc" / alloc["beat.g[0]"] / "alloc" / "logs" / "main.stdout.0"
    known = len(lines.read_text().splitlines())
    wait_until(lambda: len(lines.read_text().splitlines()) > known, what="more output of the task")
    cluster.ray.kill()
    assert Path(f"/proc/{pid}").exists(), "the task died with Ray"
    cluster.ray.start("a")
    wait_until(lambda: cluster.ray.orch("up", "--address", cluster.ray.address, "--raw-exec", "--data-dir",
                                      str(cluster.data_dir), "--http-port", str(cluster.port)).returncode == 0,
             timeout=120, what="orch to come up again")  # fmt: skip
    wait_until(lambda: cluster.running("beat") == alloc, what="the task to be adopted")
    assert pids.read_text().split() == [str(pid)], "a task was started again"

    os.kill(pid, signal.SIGKILL)
    wait_until(
        lambda: len(pids.read_text().split()) == 2, what="the killed task to be restarted by its policy", timeout=60
    )
    assert wait_until(lambda: cluster.running("beat"), what="the restarted task") == alloc
