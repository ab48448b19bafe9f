"""Restoring a snapshot into a running cluster."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import pytest

from orch.core.state.snapshots.archive import digest
from orch.core.state.store import StateStore
from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import sleeper
from tests.support.wait import wait_until


def running(cluster: LocalCluster) -> set[str]:
    return {
        alloc.job_id
        for alloc in cluster.server.state().allocs()
        if alloc.client_status == "running" and alloc.desired_status == "run"
    }


async def test_restore_brings_back_the_saved_jobs_and_the_cluster_keeps_working(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, http=True) as cluster:
        client = Client(cluster.address)
        kept = sleeper("kept")
        script = f"echo $$ >> {tmp_path}/pids; exec sleep 600"
        kept["TaskGroups"][0]["Tasks"][0]["Config"] = {"command": "/bin/sh", "args": ["-c", script]}
        for job in (kept, sleeper("stopped")):
            await ask(cluster.server, "job.register", {"Job": job})
        await until(lambda: running(cluster) == {"kept", "stopped"})
        saved = b"".join(await asyncio.to_thread(lambda: list(client.read("/v1/operator/snapshot"))))

        await ask(cluster.server, "job.deregister", {"JobID": "stopped"})
        await ask(cluster.server, "job.register", {"Job": sleeper("later")})
        await until(lambda: running(cluster) == {"kept", "later"})
        before = cluster.server.state().index
        await asyncio.to_thread(lambda: client.put("/v1/operator/snapshot", saved))

        assert cluster.server.state().index > before
        assert cluster.server.state().job("default", "later") is None
        await until(lambda: running(cluster) == {"kept", "stopped"})
        await ask(cluster.server, "job.register", {"Job": sleeper("new")})
        await until(lambda: running(cluster) == {"kept", "stopped", "new"})
        assert len((tmp_path / "pids").read_text().split()) == 1, "a task that was to go on was started again"
        await until(lambda: len({digest(server.replica.store) for server in cluster.servers.values()}) == 1)


async def test_a_damaged_snapshot_is_rejected_and_changes_nothing(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0, http=True) as cluster:
        client = Client(cluster.address)
        await until(lambda: cluster.server.state().autopilot_config() and list(cluster.server.state().root_keys()))
        saved = b"".join(await asyncio.to_thread(lambda: list(client.read("/v1/operator/snapshot"))))
        before = digest(cluster.server.replica.store)
        with pytest.raises(OrchError, match="truncated"):
            await asyncio.to_thread(lambda: client.put("/v1/operator/snapshot", saved[: len(saved) // 2]))
        assert digest(cluster.server.replica.store) == before


@pytest.mark.parametrize("purge", [False, True])
async def test_restore_restarts_stopped_jobs_whatever_their_reschedule_policy(tmp_path: Path, purge: bool) -> None:
    async with local_cluster(tmp_path, http=True) as cluster:
        client = Client(cluster.address)
        never = {"Attempts": 0, "Unlimited": False}
        groups = {
            "deploying": ("service", {"ReschedulePolicy": never, "Update": {"MinHealthyTime": 200 * 10**9}}),
            "service": ("service", {"ReschedulePolicy": never, "Update": {"MaxParallel": 0}}),
            "batch": ("batch", {"ReschedulePolicy": never}),
            "system": ("system", {}),
            "sysbatch": ("sysbatch", {}),
            "finished": ("batch", {}),
        }
        for name, (kind, more) in groups.items():
            script = f"echo {name} >> {tmp_path}/starts; until [ -e {tmp_path}/{name} ]; do sleep 0.1; done"
            task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
            job = {"ID": name, "Type": kind, "TaskGroups": [{"Name": "g", "Tasks": [task], **more}]}
            await ask(cluster.server, "job.register", {"Job": job})
        await until(lambda: running(cluster) == groups.keys())
        saved = b"".join(await asyncio.to_thread(lambda: list(client.read("/v1/operator/snapshot"))))

        (tmp_path / "finished").touch()
        stopped = groups.keys() - {"finished"}
        for name in stopped:
            await ask(cluster.server, "job.deregister", {"JobID": name, "Purge": purge})
        await until(lambda: all(alloc.is_client_terminal for alloc in cluster.server.state().allocs()))
        await asyncio.to_thread(lambda: client.put("/v1/operator/snapshot", saved))

        def starts() -> list[str]:
            return sorted((tmp_path / "starts").read_text().split())

        await until(lambda: running(cluster) == stopped and starts() == sorted([*groups, *stopped]))


@pytest.mark.parametrize("moment", ["during the restore", "after the restore", "after an agent restart"])
async def test_a_late_report_of_an_undone_stop_does_not_complete_a_batch_job(tmp_path, monkeypatch, moment):
    async with local_cluster(tmp_path, http=True) as cluster:
        client, server, agent = Client(cluster.address), cluster.server, cluster.nodes["n1"]
        config = {"command": "/bin/sh", "args": ["-c", f"echo start >> {tmp_path}/starts; exec sleep 600"]}
        group = {"Name": "g", "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": config}]}
        await ask(server, "job.register", {"Job": {"ID": "train", "Type": "batch", "TaskGroups": [group]}})
        await until(lambda: running(cluster) and (tmp_path / "starts").exists())
        saved = b"".join(await asyncio.to_thread(lambda: list(client.read("/v1/operator/snapshot"))))
        await ask(server, "job.deregister", {"JobID": "train"})
        await until(lambda: all(alloc.is_client_terminal for alloc in server.state().allocs()))
        await until(lambda: all(runner.is_finished for runner in agent.client.runners()))
        late = agent.client.reports()

        loop, after_restore = asyncio.get_running_loop(), StateStore.after_restore
        sent, arrived, handle = [], threading.Event(), server.handle

        def restore_slowly(store, *arguments):
            sent.append(asyncio.run_coroutine_threadsafe(agent.report_async(late), loop))
            wait_until(arrived.is_set, "the report")
            return after_restore(store, *arguments)

        async def observed(method, payload):
            if method == "node.report":
                loop.call_soon(arrived.set)
            return await handle(method, payload)

        if moment == "during the restore":
            monkeypatch.setattr(server, "handle", observed)
            monkeypatch.setattr(StateStore, "after_restore", restore_slowly)
        if moment == "after an agent restart":
            await cluster.nodes.pop("n1").close()
        await asyncio.to_thread(lambda: client.put("/v1/operator/snapshot", saved))
        if moment == "after an agent restart":
            cluster.start_node("n1")
        else:
            await (asyncio.wrap_future(sent[0]) if sent else agent.report_async(late))

        (alloc,) = server.state().allocs()
        assert not alloc.is_terminal
        await until(lambda: (tmp_path / "starts").read_text() == "start\n" * 2 and running(cluster) == {"train"})
        assert [one.id for one in server.state().allocs()] == [alloc.id]
