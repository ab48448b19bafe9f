"""A write whose answer got lost is asked for again, and carried out once."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from orch.actors.server import Server
from orch.model.errors import NotFound, OrchError
from tests.actors.test_cluster import sleeper
from tests.support.cluster import LocalCluster, local_cluster, until


def once_written(cluster: LocalCluster, response: Any) -> None:
    """The job is there as the answer says, and nothing was written twice."""
    for server in cluster.servers.values():
        job = server.state().job("default", "web")
        assert (job.version, job.create_index, job.modify_index) == (0, response["Index"], response["Index"])
        assert [one.id for one in server.state().evals_by_job("default", "web")] == [response["EvalID"]]


async def send_and_lose_response(cluster: LocalCluster, follower: Server) -> asyncio.Task[Any]:
    """Have a follower hand on a write; the leader carries it out, and nothing that it says arrives."""
    leader = cluster.server
    await until(lambda: follower.replica.leader == leader.id)
    cluster.peers.cut.add((f"server-{leader.id}", f"server-{follower.id}"))
    asking = asyncio.create_task(follower.ask("job.register", {"Job": sleeper("web")}))
    await until(lambda: leader.state().job("default", "web"))
    return asking


async def test_a_lost_answer_is_given_again(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await until(lambda: cluster.server.state().autopilot_config())
        follower = next(one for one in cluster.servers.values() if not one.replica.is_leader)
        asking = await send_and_lose_response(cluster, follower)
        cluster.peers.cut.clear()
        response = await asking
        await until(lambda: follower.state().job("default", "web"))
        once_written(cluster, response)


async def test_the_next_leader_knows_what_was_carried_out(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await until(lambda: cluster.server.state().autopilot_config())
        follower = next(one for one in cluster.servers.values() if not one.replica.is_leader)
        asking = await send_and_lose_response(cluster, follower)
        await cluster.end_server(cluster.server.id)
        cluster.peers.cut.clear()
        response = await asking
        await until(lambda: all(server.state().job("default", "web") for server in cluster.servers.values()))
        once_written(cluster, response)


async def test_one_request_under_way_twice_is_carried_out_once(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        asked = [cluster.server.ask("namespace.upsert", {"Namespace": {"Name": "n"}}, request_id="r") for _ in range(5)]
        responses = await asyncio.gather(*asked)
        assert len({response["Index"] for response in responses}) == 1
        namespace = cluster.server.state().namespace("n")
        assert namespace.create_index == namespace.modify_index == responses[0]["Index"]
        with pytest.raises(OrchError, match="not found"):
            await cluster.server.ask("namespace.delete", {"Names": ["nothing"]}, request_id="s")
        await cluster.server.ask("namespace.delete", {"Names": ["n"]}, request_id="s")  # what was refused was not done


async def test_a_follower_hands_on_what_the_leader_says_against_a_request(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        follower = next(one for one in cluster.servers.values() if not one.replica.is_leader)
        with pytest.raises(NotFound, match="job not found"):
            await follower.ask("job.evaluate", {"Namespace": "default", "JobID": "gone"})
