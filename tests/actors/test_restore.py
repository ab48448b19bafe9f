"""A saved state is put in place on a cluster that works, and works on."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from orch.client.sync_client import Client
from orch.model.errors import OrchError
from orch.state.archive import digest
from tests.actors.test_cluster import sleeper
from tests.support.cluster import LocalCluster, local_cluster, until


def running(cluster: LocalCluster) -> set[str]:
    return {
        alloc.job_id
        for alloc in cluster.server.state().allocs()
        if alloc.client_status == "running" and alloc.desired_status == "run"
    }


async def test_restore_brings_back_what_was_and_the_cluster_goes_on(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, http=True) as cluster:
        client = Client(cluster.address)
        kept = sleeper("kept")
        script = f"echo $$ >> {tmp_path}/pids; exec sleep 600"
        kept["TaskGroups"][0]["Tasks"][0]["Config"] = {"command": "/bin/sh", "args": ["-c", script]}
        for job in (kept, sleeper("stopped")):
            await cluster.server.ask("job.register", {"Job": job})
        await until(lambda: running(cluster) == {"kept", "stopped"})
        saved = b"".join(await asyncio.to_thread(lambda: list(client.read("/v1/operator/snapshot"))))

        await cluster.server.ask("job.deregister", {"JobID": "stopped"})
        await cluster.server.ask("job.register", {"Job": sleeper("later")})
        await until(lambda: running(cluster) == {"kept", "later"})
        before = cluster.server.state().index
        await asyncio.to_thread(lambda: client.put("/v1/operator/snapshot", saved))

        assert cluster.server.state().index > before
        assert cluster.server.state().job("default", "later") is None
        await until(lambda: running(cluster) == {"kept", "stopped"})
        await cluster.server.ask("job.register", {"Job": sleeper("new")})
        await until(lambda: running(cluster) == {"kept", "stopped", "new"})
        assert len((tmp_path / "pids").read_text().split()) == 1, "a task that was to go on was started again"
        await until(lambda: len({digest(server.replica.store) for server in cluster.servers.values()}) == 1)


async def test_a_damaged_file_is_refused_and_changes_nothing(tmp_path: Path) -> None:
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
            await cluster.server.ask("job.register", {"Job": job})
        await until(lambda: running(cluster) == groups.keys())
        saved = b"".join(await asyncio.to_thread(lambda: list(client.read("/v1/operator/snapshot"))))

        (tmp_path / "finished").touch()
        stopped = groups.keys() - {"finished"}
        for name in stopped:
            await cluster.server.ask("job.deregister", {"JobID": name, "Purge": purge})
        await until(lambda: all(alloc.is_client_terminal for alloc in cluster.server.state().allocs()))
        await asyncio.to_thread(lambda: client.put("/v1/operator/snapshot", saved))

        def starts() -> list[str]:
            return sorted((tmp_path / "starts").read_text().split())

        await until(lambda: running(cluster) == stopped and starts() == sorted([*groups, *stopped]))
