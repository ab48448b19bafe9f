"""Release 0.1.0 starts tasks on a real Ray cluster, and the current code adopts them without a restart."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from orch.actors.wiring.memory import offered_mb
from orch.devices.fingerprint import memory_limit
from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from tests.support import certificates
from tests.support.one_server import Cluster
from tests.support.ray_cluster import RayCluster
from tests.support.releases import extract_commit
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

RELEASE = "79be533"
COUNTER = "i=0; while :; do echo $i; i=$((i+1)); sleep 0.1; done"
EXIT_ON_REQUEST = "echo begun; until [ -e $NOMAD_TASK_DIR/exit ]; do sleep 0.1; done; echo done; exit 7"


@pytest.fixture
def released(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """Ray with the release's code, which `site` puts in front of the current code."""
    home = Path(tempfile.mkdtemp(prefix="u"))
    home.chmod(0o711)
    extract_commit(RELEASE, home / "site", "orch")
    monkeypatch.chdir(home)  # Ray puts a driver's working directory on the module path of its workers
    ray = RayCluster(home)
    ray.environment |= {"PYTHONPATH": str(home / "site"), "RAY_memory_monitor_refresh_ms": "250"}
    cluster = Cluster(ray, home / "data")
    try:
        ray.start("a")
        yield cluster
    finally:
        ray.orch("down", "-stop-tasks")
        ray.kill()
        shutil.rmtree(home, ignore_errors=True)


def up(cluster: Cluster, *more: str) -> None:
    # The release reads neither variable.
    metadata = f"cloud.metadata_url={os.environ['ORCH_CLOUD_METADATA_URL']}"
    consul = f"consul.address={os.environ['ORCH_CONSUL_ADDR']}"
    flags = ("-raw-exec", "-data-dir", str(cluster.data_dir), "-http-port", str(cluster.port), "-option", metadata)
    done = cluster.ray.orch("up", *flags, "-option", consul, *more)
    assert done.returncode == 0, done.stdout + done.stderr


def submit(cluster: Cluster, name: str, driver: str, script: str, kind: str = "service") -> str:
    task = {"Name": "t", "Driver": driver, "Config": {"command": "/bin/sh", "args": ["-c", script]},
            "Resources": {"CPU": 20, "MemoryMB": 64}}  # fmt: skip
    once = {"RestartPolicy": {"Attempts": 0, "Mode": "fail"}, "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
    group = {"Name": "g", "Tasks": [task], **once}
    assert cluster.call("/v1/jobs", {"Job": {"ID": name, "Type": kind, "TaskGroups": [group]}})
    (alloc,) = wait_until(lambda: cluster.running(name), f"{name} to run").values()
    return alloc


def task_state(cluster: Cluster, alloc: str) -> dict[str, Any]:
    state: dict[str, Any] = wait_until(lambda: cluster.call(f"/v1/allocation/{alloc}"))["TaskStates"]["t"]
    return state


def orch(cluster: Cluster, *words: str) -> str:
    done = cluster.ray.orch(*words[:2], f"-address=http://127.0.0.1:{cluster.port}", *words[2:])
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def task_dir(cluster: Cluster, alloc: str) -> Path:
    (found,) = cluster.data_dir.glob(f"node-a/*/{alloc}/t")
    return found


def test_an_upgrade_restarts_no_task_and_keeps_logs_and_exit_codes(released: Cluster) -> None:
    cluster = released
    up(cluster)
    assert not (cluster.ray.folder / "site/orch/agent/host").exists()
    where = [sys.executable, "-c", "import orch; print(orch.__file__)"]
    assert b"/site/" in subprocess.run(where, env=cluster.ray.environment, capture_output=True, check=True).stdout
    (node,) = wait_until(lambda: cluster.call("/v1/nodes"), "the node")
    drivers = [name for name in ("raw_exec", "exec") if node["Drivers"].get(name, {}).get("Healthy")]
    counters = {driver: submit(cluster, driver, driver, COUNTER) for driver in drivers}
    during, after = (submit(cluster, name, "raw_exec", EXIT_ON_REQUEST, "batch") for name in ("during", "after"))
    started = {alloc: task_state(cluster, alloc)["StartedAt"] for alloc in counters.values()}

    assert cluster.ray.orch("down").returncode == 0
    shutil.rmtree(cluster.ray.folder / "site/orch")  # an installer removes the files under the running supervisors too
    (task_dir(cluster, during) / "local/exit").touch()
    assert "orch up -acl=false" in cluster.ray.orch("up", "-data-dir", str(cluster.data_dir)).stderr
    up(cluster, "-acl")

    (task_dir(cluster, after) / "local/exit").touch()
    for alloc in (during, after):
        wait_until(lambda alloc=alloc: task_state(cluster, alloc)["State"] == "dead", "the batch task to exit")
        events = task_state(cluster, alloc)["Events"]
        assert [one["Details"]["exit_code"] for one in events if one["Type"] == "Terminated"] == ["7"], events
        assert orch(cluster, "alloc", "logs", alloc) == "begun\ndone\n"
    assert [one["ID"] for one in cluster.call("/v1/nodes")] == [node["ID"]]
    offered = cluster.call(f"/v1/node/{node['ID']}")["NodeResources"]["Memory"]["MemoryMB"]
    assert offered == offered_mb(memory_limit(), 80_000_000, 0.95)  # this Ray has its memory monitor on

    for driver, alloc in counters.items():
        lines = orch(cluster, "alloc", "logs", alloc).split()
        assert lines == [str(number) for number in range(len(lines))]
        wait_until(lambda alloc=alloc, old=lines: orch(cluster, "alloc", "logs", alloc).split() != old, "more output")
        state = task_state(cluster, alloc)
        assert (state["State"], state["Restarts"], state["StartedAt"]) == ("running", 0, started[alloc]), json.dumps(
            state
        )
        assert orch(cluster, "alloc", "exec", "-i=false", alloc, "/bin/echo", "inside").strip() == "inside"
        orch(cluster, "job", "stop", "-detach", driver)
        wait_until(lambda alloc=alloc: task_state(cluster, alloc)["State"] == "dead", "the adopted task to stop")
        submit(cluster, f"new-{driver}", driver, COUNTER)
    print("adopted:", *drivers)


@pytest.mark.extended
def test_up_over_a_running_release_keeps_tls_acls_and_tasks(released: Cluster) -> None:
    cluster, home = released, released.ray.folder
    certificates.make(home / "tls", "-server")
    certificates.make(home / "tls", "-cli")
    options = certificates.server_options(home / "tls")
    flags = ["-acl", *(word for pair in options.items() for word in ("-server-option", "=".join(pair)))]
    up(cluster, *flags)
    address, tls = f"https://127.0.0.1:{cluster.port}", certificates.client_tls(home / "tls")
    anonymous = Client(address, tls=tls)
    owner = Client(address, anonymous.put("/v1/acl/bootstrap").data["SecretID"], tls=tls)
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["1000"]}}
    owner.register_job({"ID": "web", "TaskGroups": [{"Name": "g", "Tasks": [task]}]})

    def running() -> list[tuple[str, str]]:
        allocs = owner.get("/v1/job/web/allocations").data
        return [(one["ID"], one["TaskStates"]["t"]["StartedAt"]) for one in allocs if one["ClientStatus"] == "running"]

    before = wait_until(running, "the task to run")
    shutil.rmtree(home / "site/orch")
    done = cluster.ray.orch("up")
    assert done.returncode == 1 and "run `orch down`" in done.stderr and "-data-dir" in done.stderr
    assert running() == before

    assert cluster.ray.orch("down").returncode == 0
    done = cluster.ray.orch("up", "-data-dir", str(cluster.data_dir))
    assert done.returncode == 1 and "pass the tls.* server options" in done.stderr, "TLS must not be dropped silently"
    up(cluster, *flags[1:])
    assert running() == before
    with pytest.raises(OrchError, match=r"(?i)permission denied"):
        Client(address, "00000000-0000-0000-0000-000000000000", tls=tls).jobs()
