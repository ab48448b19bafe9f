"""The advice that follows an error or a list."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest

from orch.cli.completion import complete
from orch.cli.display.tables import alloc_list
from orch.sdk.client.sync_client import Client
from tests.support.cli import Run, use_terminal
from tests.support.cluster import local_cluster
from tests.support.wait import wait_until


def test_help_leads_with_the_first_steps(run: Run) -> None:
    listed = [line.split()[0] for line in run("-h").out.splitlines() if line.startswith("  ")]
    assert listed[:4] == ["dev", "run", "shell", "serve"]
    assert run("help") == run("-h")
    assert run("help", "job", "run") == run("job", "run", "-h")


def test_an_unknown_command_prints_only_the_error(run: Run) -> None:
    assert run("stauts") == (127, "", "orch has no command 'stauts'. Did you mean 'status'?\n")


def test_the_examples_of_run_fit_80_columns(run: Run) -> None:
    assert [line for line in run("run", "-help").out.splitlines()[1:] if len(line) > 80] == []


def test_alloc_logs_of_a_job_name_lead_to_job_logs(run: Run) -> None:
    assert "`orch job logs night`" in run("alloc", "logs", "night").err
    assert "is not an allocation" in run("logs", "night", program="nomad").err


def test_a_missing_cluster_names_dev(run: Run) -> None:
    assert " dev` starts" not in run("status", program="nomad").err
    assert "`orch dev` starts a cluster" in run("status").err


def test_down_does_not_advise_starting_a_cluster(run: Run) -> None:
    ran = run("down", "-address", "127.0.0.1:9")
    assert ran.code == 1
    assert "nothing was stopped" in ran.err
    assert "ray start" not in ran.err


def test_allocations_of_one_node_name_their_job() -> None:
    alloc = dict.fromkeys(("ID", "NodeID", "NodeName", "TaskGroup", "DesiredStatus", "ClientStatus"), "x")
    lines = alloc_list([{**alloc, "JobID": "train", "CreateTime": 1, "ModifyTime": 1}], by_job=True).splitlines()
    assert lines[0].startswith("ID  Job ID  Task Group")
    assert lines[1].split()[:2] == ["x", "train"]


@pytest.mark.slow
@pytest.mark.parametrize(("key", "code"), [(b"q", 0), (b"\x03", 130)])
def test_a_key_ends_top_and_the_terminal_is_restored(address: str, key: bytes, code: int) -> None:
    termios = pytest.importorskip("termios")
    ours, theirs = os.openpty()
    before = termios.tcgetattr(theirs)
    words = [Path(sys.executable).with_name("orch"), "top", "-interval", "600", "-address", address]
    with subprocess.Popen(words, stdin=theirs, stdout=theirs) as top:
        try:
            wait_until(lambda: termios.tcgetattr(theirs) != before, "top to read keys")
            os.write(ours, key)
            assert top.wait(60) == code
            assert termios.tcgetattr(theirs) == before
        finally:
            top.kill()
            os.close(ours)
            os.close(theirs)


def check_advice(address: str, run: Run, patch: pytest.MonkeyPatch) -> None:
    patch.setenv("ORCH_ADDR", address)
    secret = Client(address).put("/v1/acl/bootstrap", {}).data["SecretID"]
    client = Client(address, token=secret)
    client.put("/v1/namespace", {"Name": "research"})
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}, "Resources": {"MemoryMB": 9_000_000}}
    for name, namespace in (("pretrain", "default"), ("ablation", "research")):
        job = {"ID": name, "Namespace": namespace, "Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
        client.put("/v1/jobs", {"Job": job}, namespace=namespace)
    wait_until(lambda: len(client.get("/v1/queue", namespace="*").data) == 2, "two waiting jobs")
    client.put("/v1/acl/policy/none", {"Name": "none", "Rules": 'node { policy = "deny" }'})
    weak = client.put("/v1/acl/token", {"Type": "client", "Policies": ["none"]}).data["SecretID"]
    assert "403 (Permission denied)\nNo ACL token was sent. Set ORCH_TOKEN" in run("status").err
    assert "unknown or has expired" in run("status", "-token", "11111111-1111-1111-1111-111111111111").err
    assert "valid, but does not permit" in run("status", "-token", weak).err
    client.put("/v1/acl/policy/team", {"Name": "team", "Rules": 'namespace "research" { policy = "write" }'})
    team = client.put("/v1/acl/token", {"Type": "client", "Policies": ["team"]}).data["SecretID"]
    assert run("job", "status", "-token", team).err.endswith(": add -namespace research\n")
    assert "ablation" in run("job", "status", "-token", team, "-namespace", "research").out
    patch.setenv("ORCH_TOKEN", secret)
    assert run("job", "list") == run("job", "status")
    assert "add -namespace research" in run("job", "status", "ablation").err
    assert 'Did you mean "pretrain"?' in run("job", "status", "pertrain").err
    assert "1 waiting job in other namespaces" in run("queue").out
    use_terminal(patch)
    queue = run("queue").out
    assert max(map(len, queue.splitlines())) <= 80
    assert queue.splitlines()[2].startswith("   ")
    assert "1 waiting job in other namespaces" in queue
    assert complete("orch status -namespace res") == ["research"]
    node = client.get("/v1/nodes").data[0]["Name"]
    assert node in complete(f"orch node status {node[:1]}")


@pytest.mark.slow
async def test_tokens_namespaces_and_the_queue(tmp_path: Path, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    async with local_cluster(tmp_path, http=True, server_options={"acl_enabled": "1"}) as cluster:
        await asyncio.to_thread(check_advice, cluster.address, run, monkeypatch)
