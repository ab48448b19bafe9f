"""A partitioned leader accepts no writes, the majority continues, and nothing is lost when the partition heals."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from orch.core.state.snapshots.archive import digest
from orch.model.errors import NoLeader, Timeout
from orch.sdk.client.sync_client import Client
from orch.server.server import Server
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import sleeper

CUTS = {"in both directions": (True, True), "it cannot be heard": (True, False), "it hears nobody": (False, True)}
"""Whether the leader's outgoing messages are dropped, and whether its incoming messages are."""


@pytest.mark.parametrize(("sends", "hears"), CUTS.values(), ids=CUTS)
@pytest.mark.slow
async def test_a_partitioned_leader_is_replaced_and_rejoins(tmp_path: Path, sends: bool, hears: bool) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await until(lambda: cluster.server.state().autopilot_config())
        old = cluster.server
        others = [server for server in cluster.servers.values() if server is not old]
        await ask(old, "job.register", {"Job": sleeper("before")})
        ways = [(f"server-{old.id}", f"server-{other.id}") for other in others]
        cluster.peers.cut |= set(ways) if sends else set()
        cluster.peers.cut |= {(target, sender) for sender, target in ways} if hears else set()

        await until(lambda: any(other.replica.is_leader for other in others) and not old.replica.is_leader)
        await write(others[0], "during")
        if hears and sends:
            with pytest.raises((NoLeader, Timeout)):
                await ask(old, "job.register", {"Job": sleeper("lonely")})
            assert old.state().job("default", "before") is not None, "old data can still be read"
            with pytest.raises(NoLeader):
                await old.replica.read_barrier(0.2)

        term = max(other.replica.core.status().term for other in others)
        cluster.peers.cut.clear()
        await until(lambda: agree(cluster))
        assert {job.id for job in old.state().jobs()} == {"before", "during"}
        assert old.replica.core.status().term <= term + 1, "who comes back disturbs nobody"


async def write(server: Server, job: str) -> None:
    """Register a job, retrying as a client would."""
    while True:
        try:
            await ask(server, "job.register", {"Job": sleeper(job)})
        except NoLeader, Timeout:
            continue
        return


def agree(cluster: LocalCluster) -> bool:
    """Whether all servers follow one leader and have the same state."""
    replicas = [server.replica for server in cluster.servers.values()]
    return (
        len({replica.leader for replica in replicas}) == 1
        and replicas[0].leader != 0
        and len({digest(replica.store) for replica in replicas}) == 1
    )


@pytest.mark.slow
async def test_without_a_quorum_stale_reads_work_and_writes_fail(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0, http=True) as cluster:
        client = Client(cluster.address)
        await ask(cluster.server, "job.register", {"Job": sleeper("before")})
        await until(lambda: cluster.servers[1].state().job("default", "before"))
        for other in (2, 3):
            await cluster.end_server(other)
        for write in (client.put, client.delete):
            with pytest.raises(NoLeader, match=r"^No cluster leader$"):
                await asyncio.to_thread(write, "/v1/job/before", {"Job": sleeper("before")})
        found, meta = await asyncio.to_thread(lambda: client.get("/v1/jobs", stale=True))
        assert [job["ID"] for job in found] == ["before"] and not meta.known_leader
        with pytest.raises(NoLeader):
            await asyncio.to_thread(lambda: client.get("/v1/jobs", consistent=True))


async def test_raft_multiplier_scales_the_tick_interval(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        await cluster.end_server(1)
        slow = cluster.start_server(1, options={"raft_multiplier": "3"})
        assert slow.replica.tick_seconds == pytest.approx(0.45)
