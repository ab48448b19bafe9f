"""`orch down` on a real Ray cluster, for one host or while a host is lost, reports what happens to the tasks."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from psutil import process_iter

from tests.support.one_server import Cluster, one_server
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with one_server(tmp_path / "data", "a", "b") as started:
        yield started


def nodes(cluster: Cluster) -> dict[str, dict[str, Any]]:
    """Return each node from the API, by host name."""
    listed = [cluster.call(f"/v1/node/{one['ID']}") for one in cluster.call("/v1/nodes") or []]
    return {one["Attributes"]["unique.orch.agent"].removeprefix("node-"): one for one in listed}


def placed(cluster: Cluster, job: str = "pair") -> list[str]:
    """Hosts on which the job's tasks run."""
    names = {one["ID"]: host for host, one in nodes(cluster).items()}
    found = cluster.call(f"/v1/job/{job}/allocations") or []
    return sorted(names.get(one["NodeID"], "?") for one in found if one["ClientStatus"] == "running")


def test_a_host_is_drained_when_it_leaves_and_rejoins_when_ray_restarts(cluster: Cluster) -> None:
    task = {"Name": "main", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["1000"]},
            "Resources": {"CPU": 20, "MemoryMB": 16}}  # fmt: skip
    spread = [{"Attribute": "${node.unique.id}", "Weight": 100}]
    group = {"Name": "g", "Count": 2, "Tasks": [task], "Spreads": spread}
    wait_until(lambda: sorted(nodes(cluster)) == ["a", "b"], "both hosts to join")
    cluster.call("/v1/jobs", {"Job": {"ID": "pair", "Type": "service", "TaskGroups": [group]}})
    wait_until(lambda: placed(cluster) == ["a", "b"], "a task on each host")

    left = cluster.ray.orch("down", "--address", cluster.ray.address, "-host", "b", "-deadline", "30s")
    assert (left.returncode, left.stdout.split(":")[0]) == (0, "b has left"), left.stdout + left.stderr
    assert "1 allocation(s) still run on b" in left.stderr
    wait_until(lambda: placed(cluster) == ["a", "a"], "the task to run on the other host")
    assert nodes(cluster)["b"]["SchedulingEligibility"] == "ineligible"
    again = cluster.ray.orch("down", "--address", cluster.ray.address, "-host", "b")
    assert (again.returncode, again.stdout) == (1, "")
    assert "no orch agent runs on b" in again.stderr

    cluster.ray.kill("b")
    cluster.ray.start("b")
    wait_until(lambda: nodes(cluster)["b"]["SchedulingEligibility"] == "eligible", "the host to have work")

    cluster.call("/v1/jobs", {"Job": {"ID": "all", "Type": "system", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}})
    wait_until(lambda: placed(cluster, "all") == ["a", "b"], "a task on each host")
    cluster.ray.kill("b")
    ended = cluster.ray.orch("down", "--address", cluster.ray.address, "--stop-tasks")
    assert "Ray has stopped on b: its tasks keep running" in ended.stderr, ended.stdout + ended.stderr
    cluster.ray.start("b")
    cluster.up()
    ended = cluster.ray.orch("down", "--address", cluster.ray.address, "--stop-tasks")
    assert "Ray has stopped" not in ended.stderr and "keep running" not in ended.stderr, ended.stderr
    wait_until(lambda: not processes_of(cluster), "all processes to end")


def processes_of(cluster: Cluster) -> list[str]:
    """Return the command lines that contain the cluster's data directory, which include those of task supervisors."""
    commands = [" ".join(one.info["cmdline"] or ()) for one in process_iter(["cmdline"])]
    return [command for command in commands if str(cluster.data_dir) in command]
