"""A node whose disk is read-only or stalled quarantines itself, and its work moves without using an attempt."""

from __future__ import annotations

import asyncio
import os
import subprocess
from contextlib import closing

import pytest

import orch
from orch.model.allocs.exit_rules import REQUEUE, failed_by_host, rule_of
from orch.node import node_health
from orch.node.fs import disk_health
from orch.node.fs.disk_health import DiskHealth
from orch.node.watchers import host_watch
from orch.sdk.client.sync_client import Client
from orch.sdk.cluster import Cluster
from tests.support.asking import ask
from tests.support.cluster import local_cluster, until
from tests.support.disk import abort, ext4_disk, fill, small_disk, unmount_all
from tests.support.hung_mount import hung_mount
from tests.support.node import TestNode, job
from tests.support.wait import TIMEOUT, wait_until

pytestmark = pytest.mark.slow


def make_read_only(directory):
    """Unlike a remount of the file system, this leaves the files that are open writable."""
    subprocess.run(["mount", "--bind", "-o", "ro", directory, directory], check=True)


def run_without_attempts(*, is_gang):
    """Prefers the node `bad`."""
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}, "Resources": {"MemoryMB": 16}}
    never = {"RestartPolicy": {"Attempts": 0}, "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
    return {
        "ID": "j",
        "Type": "batch",
        "Affinities": [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "bad", "Weight": 100}],
        "TaskGroups": [{"Name": "g", "Tasks": [task], **never}],
        **({"Orch": {"Gang": True}} if is_gang else {}),
    }


async def two_nodes(cluster):
    for name in ("bad", "good"):
        cluster.start_node(name)
    await until(lambda: sum(node.is_ready for node in cluster.server.state().nodes()) == 2)


def node_named(cluster, name):
    return next(node for node in cluster.server.state().nodes() if node.name == name)


async def moved(cluster):
    """The allocation on the bad node, once its replacement has succeeded."""

    def allocs():
        return {one.node_name: one for one in cluster.server.state().allocs_by_job("default", "j")}

    await until(lambda: "good" in allocs() and allocs()["good"].termination_reason == "success")
    tracker = allocs()["good"].reschedule_tracker
    assert not (tracker and tracker.events), "an attempt was used"
    assert not node_named(cluster, "good").quarantine
    return allocs()["bad"]


@pytest.mark.parametrize("is_gang", [False, True])
async def test_a_run_leaves_a_read_only_disk(tmp_path, monkeypatch, is_gang):
    monkeypatch.setattr(host_watch, "DISK_PERIOD", 10**13)  # only the failure tells
    async with local_cluster(tmp_path, nodes=0) as cluster:
        await two_nodes(cluster)
        with small_disk(cluster.folder / "bad/alloc", 8) as disk:
            subprocess.run(["mount", "-o", "remount,ro", disk], check=True)
            await ask(cluster.server, "job.register", {"Job": run_without_attempts(is_gang=is_gang)})
            assert failed_by_host(await moved(cluster))
        bad = node_named(cluster, "bad")
        assert [fault.cause for fault in bad.quarantine] == [f"disk: cannot write to {disk}: Read-only file system"]
        assert bad.scheduling_eligibility == "ineligible"


async def test_a_run_leaves_a_stalled_disk(tmp_path, monkeypatch):
    monkeypatch.setattr(host_watch, "DISK_PERIOD", 10**13)
    monkeypatch.setattr(node_health, "GPU_PERIOD", 0.05)
    watches = []
    monkeypatch.setattr("orch.node.runtime.HostWatch", lambda *given: watches.append(host_watch.HostWatch(*given)))
    async with local_cluster(tmp_path, nodes=0) as cluster:
        await two_nodes(cluster)
        client = cluster.nodes["bad"].client
        [watch] = [one for one in watches if one._shared is client._shared]
        with hung_mount(cluster.folder / "bad/alloc") as disk:
            await ask(cluster.server, "job.register", {"Job": run_without_attempts(is_gang=False)})
            await until(client.runners)
            with monkeypatch.context() as patch:
                patch.setattr(disk_health, "STALL_SECONDS", 0.2)
                while not (client.disk.fault and str(disk) in client.disk.fault.message):
                    await asyncio.to_thread(watch._check_disk)
            await moved(cluster)
            await until(lambda: node_named(cluster, "bad").is_quarantined)
            assert "are stalled" in node_named(cluster, "bad").failing_checks["data directory"]
        await until(lambda: all(runner.is_finished for runner in client.runners()))


def test_a_task_that_fails_is_requeued_only_on_a_faulty_disk(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("only root can mount a small disk")
    script = f"until test -e {tmp_path}/go; do sleep 0.05; done; exit 1"
    with closing(TestNode(tmp_path)) as node:
        assert not rule_of([node.wait(node.submit(job({"script": "exit 1"}, type="batch")), "failed")])
        restarts = {"Attempts": 3, "Interval": 10**12, "Delay": 1, "Mode": "fail"}
        alloc = node.submit(job({"script": script, "RestartPolicy": restarts}, type="batch"))
        node.wait(alloc, "running")
        make_read_only(tmp_path / "data/alloc")
        try:
            (tmp_path / "go").touch()
            failed = node.wait(alloc, "failed")
        finally:
            subprocess.run(["umount", "-l", tmp_path / "data/alloc"], check=True)
            unmount_all(tmp_path / "data/alloc")  # the read-only mount has hidden these from the node
        assert rule_of([failed]) == REQUEUE and not failed.task_states["main"].restarts


def test_a_full_disk_is_no_fault(tmp_path):
    with small_disk(tmp_path / "disk", 1) as disk:
        fill(disk)
        health = DiskHealth()
        health.check(disk)
        assert health.fault is None


@pytest.mark.parametrize("canaries", [pytest.param(0, marks=pytest.mark.extended), 1])
async def test_a_read_only_disk_fails_no_deployment(tmp_path, monkeypatch, canaries):
    """Endpoints have no progress deadline, so any other unhealthy allocation fails their release."""
    monkeypatch.setattr(host_watch, "DISK_PERIOD", 10**13)

    async def deploy(version, node):
        service = {**run_without_attempts(is_gang=False), "Type": "service"}
        service["Affinities"][0]["RTarget"] = node
        [group] = service["TaskGroups"]
        group["Update"] = {"ProgressDeadline": 0, "MinHealthyTime": 1, "Canary": 1, "AutoPromote": True}
        group["Tasks"][0]["Config"] = {"command": "/bin/sleep", "args": [f"60{version}"]}
        script = f"case $PWD in {disk}/*) mount -o remount,abort {disk};; esac; touch local/model"
        load = {"Name": "load", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
        group["Tasks"].append({**group["Tasks"][0], **load, "Lifecycle": {"Hook": "prestart"}})
        await ask(cluster.server, "job.register", {"Job": service})

        def results():
            found = cluster.server.state().deployments_by_job("default", "j")
            return {one.status for one in found if one.job_version == version} & {"successful", "failed"}

        await until(results)
        assert results() == {"successful"}

    async with local_cluster(tmp_path, nodes=0) as cluster:
        await two_nodes(cluster)
        with ext4_disk(cluster.folder / "bad/alloc") as disk:
            if canaries:
                await deploy(0, "good")
            await deploy(canaries, "bad")
        assert any(map(failed_by_host, cluster.server.state().allocs_by_job("default", "j")))


def test_a_task_whose_start_cannot_be_stored_is_requeued(tmp_path, monkeypatch):
    with ext4_disk(tmp_path / "data") as disk:
        node = TestNode(tmp_path)
        driver = node.client._shared.drivers["raw_exec"]
        start = driver.start_task
        monkeypatch.setattr(driver, "start_task", lambda task: (start(task), abort(disk))[0])
        with closing(node):
            assert (
                rule_of([node.wait(node.submit(job({"script": "exec sleep 60"}, type="batch")), "failed")]) == REQUEUE
            )


@pytest.mark.parametrize("kind", ["map", pytest.param("call", marks=pytest.mark.extended)])
async def test_a_call_that_fails_with_its_disk_runs_again(tmp_path, monkeypatch, kind):
    waiting, go = str(tmp_path / "waiting"), str(tmp_path / "go")

    def write(number):
        import time
        from pathlib import Path

        Path(waiting).touch()
        while not Path(go).exists():
            time.sleep(0.05)
        Path("scratch").write_text("data")
        return number

    def results(address):
        function = orch.function(cpu=1, memory=100, cluster=Cluster(Client(address)), reuse=kind == "map")(write)
        return list(function.map([0, 1]).results()) if kind == "map" else [0, function.submit(1).result(TIMEOUT)]

    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    with ext4_disk(tmp_path / "bad") as disk:
        async with local_cluster(tmp_path, nodes=0, http=True) as cluster:
            cluster.start_node("bad", options={"python.isolate": "0"})
            await until(lambda: any(node.is_ready for node in cluster.server.state().nodes()))
            run = asyncio.create_task(asyncio.to_thread(results, cluster.address))
            await until(lambda: run.done() or (tmp_path / "waiting").exists())
            cluster.start_node("good", options={"python.isolate": "0"})
            abort(disk)
            (tmp_path / "go").touch()
            assert await run == [0, 1]


@pytest.mark.parametrize("judge", ["check_restart", "change_script"])
def test_a_task_that_is_stopped_for_a_symptom_of_its_disk_is_requeued(tmp_path, judge):
    """The task itself exits with 0, as most servers do on a signal."""
    task = {"script": f"trap 'exit 0' INT TERM; touch {tmp_path}/ready; while :; do sleep 0.05; done"}
    writes = f"until test -e {tmp_path}/go; do sleep 0.05; done; touch local/probe"
    probe = {"Command": "/bin/sh", "Args": ["-c", writes], "Timeout": 10**11}
    if judge == "change_script":
        script = {**probe, "FailOnError": True, "RunOnFirstRender": True}
        template = {"EmbeddedTmpl": "x", "DestPath": "local/x", "ChangeMode": "script", "ChangeScript": script}
        task["Templates"] = [template]
    else:
        check = {**probe, "Name": "writes", "Type": "script", "Interval": 10**9, "CheckRestart": {"Limit": 1}}
        task["Services"] = [{"Name": "web", "Provider": "nomad", "Checks": [check]}]
    (tmp_path / "data").mkdir()
    with ext4_disk(tmp_path / "data/alloc") as disk, closing(TestNode(tmp_path)) as node:
        alloc = node.submit(job(task, type="service"))
        node.wait(alloc, "running")
        wait_until((tmp_path / "ready").exists)
        abort(disk)
        (tmp_path / "go").touch()
        assert rule_of([node.wait(alloc, "failed")]) == REQUEUE
