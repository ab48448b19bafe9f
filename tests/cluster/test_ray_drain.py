"""A worker that Ray drains, on a real Ray."""

import re
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from functools import partial
from pathlib import Path

import psutil
import pytest

from orch.sdk.client.sync_client import Client
from tests.support.ports import free_port
from tests.support.ray_cluster import BIN, RayCluster
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

TRAINER = """
import pathlib, signal, sys, time
saved, stops = pathlib.Path("local/saved/step"), []
saved.parent.mkdir(exist_ok=True)
step = int(saved.read_text()) if saved.exists() else 0
signal.signal(signal.SIGINT, lambda *_: stops.append(1))
diary = open(sys.argv[1], "a", buffering=1)
print("started", step, file=diary)
while not stops:
    time.sleep(0.05)
    step += 1
saved.write_text(str(step))
print("saved", step, file=diary)
time.sleep(60 if pathlib.Path(sys.argv[1]).with_suffix(".slow").exists() else 0)
"""


@pytest.fixture
def ray_cluster(tmp_path):
    """Ends before `tmp_path` is deleted, which has the data directories."""
    with tempfile.TemporaryDirectory(prefix="drain", dir="/tmp") as directory:
        cluster = RayCluster(Path(directory), hosts=2)
        try:
            cluster.start("head")
            cluster.start("a")
            yield cluster
        finally:
            try:
                cluster.orch("down", "-stop-tasks", timeout=120)
            finally:
                cluster.kill()


def up(cluster: RayCluster, directory: Path, *flags: str) -> Client:
    given = (f"-data-dir={directory / 'data'}", f"-http-port={free_port()}", "-server-option=heartbeat_grace=10m")
    started = cluster.orch("up", "-raw-exec", *given, *flags)
    assert started.returncode == 0, started.stderr
    return Client(re.findall(r"http://[\d.]+:\d+", started.stdout)[0])


def trainer_job(diary: Path, node_id: str) -> dict:
    """The job has no attempt to use, and its task would outlast Ray's deadline."""
    task = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": sys.executable, "args": ["-S", "-c", TRAINER, str(diary)]},
        "Resources": {"CPU": 50, "MemoryMB": 32},
        "KillSignal": "SIGINT",
        "KillTimeout": 30 * 10**9,
        "Orch": {"Checkpoint": "local/saved"},
    }
    group = {
        "Name": "g",
        "Tasks": [task],
        "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
        "ReschedulePolicy": {"Attempts": 0, "Unlimited": False},
    }
    affinity = {"LTarget": "${node.unique.id}", "Operand": "=", "RTarget": node_id, "Weight": 100}
    return {"ID": "train", "Type": "batch", "Affinities": [affinity], "TaskGroups": [group]}


def test_sigterm_to_a_worker_moves_a_run_with_its_checkpoint_and_the_host_can_return(ray_cluster, tmp_path):
    api, diary = up(ray_cluster, tmp_path), tmp_path / "diary"
    assert [path.name for path in tmp_path.glob("data/server-*")] == ["server-head"]
    nodes = [api.get(f"/v1/node/{node['ID']}").data for node in api.nodes()]
    worker = next(node["ID"] for node in nodes if "node-a" in node["Attributes"].values())

    def lines() -> list[list[str]]:
        return [line.split() for line in diary.read_text().splitlines()] if diary.exists() else []

    diary.with_suffix(".slow").touch()
    api.put("/v1/jobs", {"Job": trainer_job(diary, worker)})
    wait_until(lines, "the run to start")
    assert [one["NodeID"] for one in api.get("/v1/job/train/allocations").data] == [worker]

    ray_start = ray_cluster.hosts["a"]
    ray_start.send_signal(signal.SIGTERM)
    wait_until(lambda: len(lines()) == 3, "the run to resume", timeout=60)
    diary.with_suffix(".slow").unlink()
    _, saved, resumed = lines()
    assert (saved[0], resumed[0]) == ("saved", "started") and saved[1] == resumed[1] != "0"
    assert api.get(f"/v1/node/{worker}").data["SchedulingEligibility"] == "ineligible"
    ray_start.wait(60)
    assert "Local node finished draining" in (ray_cluster.folder / "a.log").read_text()

    ray_cluster.start("a")
    wait_until(
        lambda: api.get(f"/v1/node/{worker}").data["SchedulingEligibility"] == "eligible", "the host", timeout=90
    )


@pytest.mark.extended
def test_a_server_on_a_drained_host_hands_over_and_lets_the_drain_finish(ray_cluster, tmp_path):
    ray_cluster.start("b")
    api = up(ray_cluster, tmp_path, "-servers=3", "-option=ray.ledger=false")

    def voters() -> list[dict]:
        return api.get("/v1/operator/raft/configuration").data["Servers"]

    def leader() -> str:
        return next((one["ID"] for one in voters() if one["Leader"]), "")

    def alive_servers() -> list[dict]:
        return [member for member in api.get("/v1/agent/members").data["Members"] if member["Status"] == "alive"]

    on_a = voters()[1]["ID"]
    if leader() != on_a:
        api.put(f"/v1/operator/raft/transfer-leadership?id={on_a}")
    wait_until(lambda: leader() == on_a, "the transfer")
    nodes = [api.get(f"/v1/node/{node['ID']}").data for node in api.nodes()]
    node = next(node for node in nodes if "node-a" in node["Attributes"].values())
    script = (
        "import ray, sys; from orch import cluster; cluster.connect(sys.argv[1]); "
        "print(next(one['NodeID'] for one in ray.nodes() if 'orch_host_a' in one['Resources']))"
    )
    run = partial(subprocess.run, env=ray_cluster.environment, check=True, capture_output=True, text=True)
    ray_id = run([sys.executable, "-c", script, ray_cluster.address]).stdout.split()[-1]
    reason = ("--reason=DRAIN_NODE_REASON_PREEMPTION", "--reason-message=test")
    run([BIN / "ray", "drain-node", f"--address={ray_cluster.address}", f"--node-id={ray_id}", *reason])
    wait_until(lambda: not any(map(is_raylet, ray_cluster.processes("a"))), "the end of the drain", timeout=60)
    assert leader() not in ("", on_a)
    assert api.get(f"/v1/node/{node['ID']}").data["SchedulingEligibility"] == "ineligible"

    ray_cluster.kill("a")
    ray_cluster.start("a")
    wait_until(lambda: len(alive_servers()) == 3, "the server", timeout=90)

    wait_until(lambda: api.get(f"/v1/node/{node['ID']}").data["SchedulingEligibility"] == "eligible", "the node")
    ray_cluster.kill("b")  # now the quorum needs the server on `a`
    wait_until(lambda: len(alive_servers()) == 2, "the loss of a server")
    ray_cluster.hosts["a"].send_signal(signal.SIGTERM)
    ray_cluster.hosts["a"].wait()
    assert "Local node finished draining" in (ray_cluster.folder / "a.log").read_text()


def is_raylet(process: psutil.Process) -> bool:
    with suppress(psutil.Error):
        return process.name() == "raylet" and process.status() != psutil.STATUS_ZOMBIE
    return False
