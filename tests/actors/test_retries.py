"""A write whose response was lost is retried, and applied only once."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from orch.core.operations.system import RestoreSnapshot, UploadSnapshotPart
from orch.model.errors import NotFound, OrchError
from orch.server.api.backup import pack_snapshot
from orch.server.server import Server
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import sleeper


def once_written(cluster: LocalCluster, response: Any) -> None:
    """Assert that the job matches the response and that nothing was written twice."""
    for server in cluster.servers.values():
        job = server.state().job("default", "web")
        assert (job.version, job.create_index, job.modify_index) == (0, response["Index"], response["Index"])
        assert [one.id for one in server.state().evals_by_job("default", "web")] == [response["EvalID"]]


async def send_and_lose_response(cluster: LocalCluster, follower: Server) -> asyncio.Task[Any]:
    """Have a follower forward a write. The leader applies the write, but its messages to that follower are dropped."""
    leader = cluster.server
    await until(lambda: follower.replica.leader == leader.id)
    cluster.peers.cut.add((f"server-{leader.id}", f"server-{follower.id}"))
    asking = asyncio.create_task(ask(follower, "job.register", {"Job": sleeper("web")}))
    await until(lambda: leader.state().job("default", "web"))
    return asking


async def test_a_retry_after_a_lost_response_gets_the_original_response(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await until(lambda: cluster.server.state().autopilot_config())
        follower = next(one for one in cluster.servers.values() if not one.replica.is_leader)
        asking = await send_and_lose_response(cluster, follower)
        cluster.peers.cut.clear()
        response = await asking
        await until(lambda: follower.state().job("default", "web"))
        once_written(cluster, response)


async def test_a_retry_is_idempotent_across_a_leader_change(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await until(lambda: cluster.server.state().autopilot_config())
        follower = next(one for one in cluster.servers.values() if not one.replica.is_leader)
        asking = await send_and_lose_response(cluster, follower)
        await cluster.end_server(cluster.server.id)
        cluster.peers.cut.clear()
        response = await asking
        await until(lambda: all(server.state().job("default", "web") for server in cluster.servers.values()))
        once_written(cluster, response)


async def test_concurrent_duplicates_of_a_request_are_applied_once(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        asked = [
            ask(cluster.server, "namespace.upsert", {"Namespace": {"Name": "n"}}, request_id="r") for _ in range(5)
        ]
        responses = await asyncio.gather(*asked)
        assert len({response["Index"] for response in responses}) == 1
        namespace = cluster.server.state().namespace("n")
        assert namespace.create_index == namespace.modify_index == responses[0]["Index"]
        with pytest.raises(OrchError, match="not found"):
            await ask(cluster.server, "namespace.delete", {"Names": ["nothing"]}, request_id="s")
        # A rejected request was not applied, so its ID can be used again.
        await ask(cluster.server, "namespace.delete", {"Names": ["n"]}, request_id="s")


async def test_a_restore_that_is_in_flight_twice_reports_its_success_twice(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        server = cluster.server
        await until(lambda: server.state().autopilot_config() and list(server.state().root_keys()))
        status = server.replica.core.status()
        with pack_snapshot(server.replica.store, index=status.applied, term=status.term)().file as saved:
            await server.execute(UploadSnapshotPart("upload", number=0, data=saved.read()))
        restore = RestoreSnapshot("upload", parts=1)
        first, second = await asyncio.gather(*(server.execute(restore, request_id="r") for _ in range(2)))
        assert first == second
        with pytest.raises(NotFound, match="repeat the restore"):
            await server.execute(restore, request_id="another")


async def test_a_follower_forwards_the_leaders_error(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        follower = next(one for one in cluster.servers.values() if not one.replica.is_leader)
        with pytest.raises(NotFound, match="job not found"):
            await ask(follower, "job.evaluate", {"Namespace": "default", "JobID": "gone"})
