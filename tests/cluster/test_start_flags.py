"""The flags of the commands that start and stop a cluster, on real Ray."""

from __future__ import annotations

import json
import os
import secrets
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import psutil
import pytest

from orch.sdk.client.sync_client import Client
from tests.support.ports import free_port, refusing_address
from tests.support.ray_cluster import BIN, RayCluster
from tests.support.wait import wait_until

pytestmark = [pytest.mark.extended]


@contextmanager
def dev_cluster(directory: Path, port: int, *words: str) -> Iterator[Client]:
    log, environment = directory / "log", {**os.environ, "DOCKER_HOST": f"unix://{directory}/none"}
    with log.open("w") as out, subprocess.Popen([BIN / "orch", *words], env=environment, stdout=out, stderr=out) as dev:
        try:
            wait_until(lambda: "ready after" in log.read_text() or dev.poll() is not None, "the cluster", 240)
            assert f":{port}" in log.read_text(), log.read_text()
            yield Client(f"http://127.0.0.1:{port}")
        finally:
            dev.send_signal(signal.SIGINT)
            dev.wait(120)
            print(log.read_text())


def own_node(client: Client) -> Any:
    stubs = wait_until(lambda: [one for one in client.get("/v1/nodes").data if one["NodeClass"] == "own"], "the node")
    return client.get(f"/v1/node/{stubs[0]['ID']}").data


def test_a_dev_agent_takes_the_flags_of_an_agent(tmp_path: Path) -> None:
    (config := tmp_path / "a.hcl").write_text(f'datacenter = "file"\nports {{ http = {(port := free_port())} }}')
    line = (
        "agent", "-dev", f"-config={config}", "-server", "-client", "-bind=127.0.0.1", "-node=first", "-dc=east",
        "-region=eu", "-node-class=own", "-node-pool=pool", "-meta=a=1", "-network-interface=lo", "-acl-enabled",
        f"-data-dir={tmp_path}/data",
    )  # fmt: skip
    with dev_cluster(tmp_path, port, *line) as owner:
        client = Client(owner.address, token=owner.put("/v1/acl/bootstrap").data["SecretID"])
        node = own_node(client)
        assert (node["Name"], node["Datacenter"], node["NodePool"], node["Meta"]["a"]) == ("first", "east", "pool", "1")
        assert node["Attributes"]["unique.network.ip-address"] == "127.0.0.1"
        assert client.get("/v1/regions").data == ["eu"]
    assert any((tmp_path / "data").iterdir())


def test_dev(tmp_path: Path) -> None:
    (config := tmp_path / "a.hcl").write_text('client { node_class = "own" }')
    port, peer = free_port(), refusing_address()
    line = (
        "dev", f"-http-port={port}", f"-config={config}", f"-data-dir={tmp_path}/data", "-fake-nodes=2", "-region=us",
        "-authoritative-region=eu", f"-retry-join={peer}", "-option=memory_total_mb=7777",
        "-server-option=job_default_priority=61", "-acl=false",
    )  # fmt: skip
    with dev_cluster(tmp_path, port, *line) as client:
        assert not client.current_token()
        assert own_node(client)["NodeResources"]["Memory"]["MemoryMB"] == 7777
        wait_until(lambda: len(client.get("/v1/nodes").data) == 3, "the fake nodes")
        federation = client.get("/v1/operator/federation").data
        assert (federation["Region"], federation["AuthoritativeRegion"]) == ("us", "eu")
        wait_until(lambda: peer in str(client.get("/v1/operator/federation").data["PendingJoins"]), "the join")
        client.put("/v1/jobs", {"Job": {**sleeper("a", "batch", tmp_path), "Datacenters": ["none"]}})
        assert client.get("/v1/job/a").data["Priority"] == 61
    assert any((tmp_path / "data").iterdir())


def sleeper(name: str, kind: str, directory: Path) -> dict[str, Any]:
    """A job whose task writes its process ID to a file with the job's name."""
    config = {"command": "/bin/sh", "args": ["-c", f"echo $$ >{directory}/{name}; exec sleep 600"]}
    task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 20, "MemoryMB": 32}}
    return {"ID": name, "Type": kind, "NodePool": "all", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}


@pytest.fixture
def ray(tmp_path: Path) -> Iterator[RayCluster]:
    """Host `a`, and host `b` with an invalid configuration file."""
    cluster = RayCluster(Path(tempfile.mkdtemp(prefix="r", dir="/tmp")), hosts=2)
    cluster.environment["DOCKER_HOST"] = f"unix://{tmp_path}/none"
    (tmp_path / "invalid.hcl").write_text("other = 1")
    try:
        for name, file in {"a": "", "b": str(tmp_path / "invalid.hcl")}.items():
            cluster.environment["ORCH_CONFIG"] = file
            cluster.start(name)
        cluster.environment["ORCH_CONFIG"] = ""
        yield cluster
    finally:
        cluster.orch("down", "-stop-tasks")
        cluster.kill()
        shutil.rmtree(cluster.folder, ignore_errors=True)


def test_up_and_down(ray: RayCluster, tmp_path: Path) -> None:
    def orch(*words: str, code: int = 0) -> str:
        done = ray.orch(*words, timeout=240)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr * bool(code)

    (tmp_path / "key").write_text(secrets.token_hex(32))
    (tmp_path / "a.hcl").write_text('client { meta { file = "own" } }')
    port, data, peer = free_port(), f"-data-dir={tmp_path}/data", refusing_address()
    first = (
        "up", data, f"-http-port={port}", "-http-host=127.0.0.3", "-servers=1", "-datacenter=east", "-node-class=own",
        "-node-pool=pool", "-meta=a=1", "-region=us", "-authoritative-region=eu", f"-retry-join={peer}", "-raw-exec",
        f"-config={tmp_path}/a.hcl", "-schedulers=2", f"-keyring-file={tmp_path}/key", "-raft-multiplier=3",
        "-option=memory_total_mb=7777", "-server-option=job_default_priority=61", f"-address={ray.address}",
    )  # fmt: skip
    assert "invalid.hcl" in orch(*first, code=1)
    assert "ACLs: off" in orch(*first, "-skip-invalid-hosts")
    client = Client(f"http://127.0.0.3:{port}")
    node = own_node(client)
    assert (node["Datacenter"], node["NodePool"], node["Meta"]["a"], node["Meta"]["file"]) == (
        "east",
        "pool",
        "1",
        "own",
    )
    shown = json.loads(orch("config", "show", "-json", data, f"-address={ray.address}"))
    by_flag = {one["Source"].removeprefix("flag -"): one["Value"] for one in shown.values()}
    expected = {"servers": "1", "region": "us", "authoritative-region": "eu", "retry-join": peer, "schedulers": "2",
                "keyring-file": f"{tmp_path}/key", "raft-multiplier": "3"}  # fmt: skip
    assert {flag: by_flag[flag] for flag in expected} == expected
    assert "invalid.hcl" in orch("config", "show", "-host=b", code=1)
    local = orch("config", "show", f"-config={tmp_path}/a.hcl")
    assert "meta.file" in local and "east" not in local
    assert "invalid.hcl" in orch("doctor", f"-address={client.address}", f"-ray-address={ray.address}", data, code=1)

    for kind in ("batch", "system"):
        client.put("/v1/jobs", {"Job": sleeper(kind, kind, tmp_path)})
    wait_until(lambda: all((tmp_path / kind).exists() for kind in ("batch", "system")), "the tasks")
    assert (node["NodeResources"]["Memory"]["MemoryMB"], client.get("/v1/job/batch").data["Priority"]) == (7777, 61)
    orch("down", "-host=a", "-force", "-ignore-system")  # a batch job stays until the deadline
    assert [psutil.pid_exists(int((tmp_path / kind).read_text())) for kind in ("batch", "system")] == [False, True]
    orch("up", "-skip-invalid-hosts", "-unset=meta.a")
    wait_until(lambda: "a" not in own_node(client)["Meta"], "the metadata to go")

    orch("down", "-stop-tasks")
    for directory in (tmp_path / "data").glob("server*"):
        shutil.rmtree(directory)
    again = ("up", data, f"-http-port={port}", "-skip-invalid-hosts")
    assert "orch up -new" in orch(*again, code=1)
    assert "ACLs: on" in orch(*again, "-new", "-acl")
