"""Raft membership changes in a running cluster."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

import pytest

from orch.actors.hosts.disks import DiskLost
from orch.common.protocols.messages import MembershipChange
from orch.common.protocols.status import ServerFacts
from orch.core.operations import peers
from orch.core.raft.messages import ConfState
from orch.model.errors import Conflict, NotFound, StorageError
from orch.model.jobs.history import AutopilotConfig
from orch.model.values import MILLISECOND, SECOND
from orch.server import server
from orch.server.consensus.missing_disk import MissingDisk
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import sleeper

QUICK = AutopilotConfig(server_stabilization_time=100 * MILLISECOND, last_contact_threshold=2 * SECOND)


async def run_autopilot(cluster: LocalCluster, config: AutopilotConfig = QUICK) -> None:
    """Configure autopilot with short timeouts."""
    from orch.model.encoding.codec import to_json

    await until(lambda: cluster.server.state().autopilot_config())
    await ask(cluster.server, "autopilot.configure", {"Config": to_json(config), "CAS": None})


def conf(cluster: LocalCluster) -> ConfState:
    return cluster.server.replica.core.status().conf


async def test_a_server_is_added_and_promoted_and_the_leader_is_removed(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await run_autopilot(cluster)
        await ask(cluster.server, "job.register", {"Job": sleeper("before")})
        new = await cluster.server.change_group(MembershipChange(what="add", host="h4"))
        assert new > 5, "an id is the index of the entry that added the server"
        await until(lambda: new in conf(cluster).voters)
        await until(lambda: cluster.servers[new].state().job("default", "before"))

        leader = cluster.server.id
        await cluster.server.change_group(MembershipChange(what="remove", server=leader))
        await until(lambda: leader not in cluster.servers)
        await until(lambda: cluster.server.replica.is_leader)
        await until(lambda: set(conf(cluster).voters) == {1, 2, 3, new} - {leader})
        await cluster.server.change_group(MembershipChange(what="transfer", server=new))
        await until(lambda: cluster.servers[new].replica.is_leader)
        await ask(cluster.server, "job.register", {"Job": sleeper("after")})
        await until(lambda: all(one.state().job("default", "after") for one in cluster.servers.values()))


async def test_a_leader_that_has_just_stepped_down_waits_for_its_successor(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        old = cluster.server
        member = old.replica.core.member
        member._become_follower(member.term, 0)  # the server ends its term only in a later turn of the loop
        await old.change_group(MembershipChange(what="remove", server=old.id))
        await until(lambda: old.id not in conf(cluster).voters)


async def test_the_leader_is_removed_through_a_follower(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        old = cluster.server
        asked = next(one for one in cluster.servers.values() if one is not old)
        await asked.change_group(MembershipChange(what="remove", server=old.id))
        await until(lambda: old.id not in conf(cluster).voters)


async def test_a_write_during_a_leadership_transfer_is_retried(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        leader = cluster.server
        target = next(one for one in cluster.servers.values() if one is not leader)
        assert leader.replica.core.transfer_leader(target.id) is None
        await ask(leader, "job.register", {"Job": sleeper("web")})
        await until(lambda: all(one.state().job("default", "web") for one in cluster.servers.values()))


async def test_a_leadership_transfer_succeeds_when_the_old_leader_responds_late(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        leader = cluster.server
        asked, target = (one for one in cluster.servers.values() if one is not leader)

        class Late:
            """The old leader, whose responses arrive after the caller has learned of the new leader."""

            async def handle(self, method: str, payload: bytes) -> bytes:
                response = await leader.handle(method, payload)
                if method == "forward":
                    await until(lambda: asked.replica.leader == target.id)
                    await asyncio.sleep(0)
                return response

        cluster.peers.add(f"server-{leader.id}", Late())
        assert await asked.change_group(MembershipChange(what="transfer", server=target.id)) == target.id


@pytest.mark.parametrize("has_late_messages", [False, True])
async def test_a_server_that_was_removed_while_down_reports_its_removal(tmp_path, monkeypatch, has_late_messages):
    """Late messages of the leader can make the server follow that leader until its election timeout."""
    monkeypatch.setattr(server, "PLACE_SECONDS", 0.05)
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        away = next(one.id for one in cluster.servers.values() if not one.replica.is_leader)
        await until(lambda: cluster.servers[away].state().index == cluster.server.state().index)
        cluster.unreachable_hosts.add(f"h{away}")  # or the leader would stop the server soon after its return
        await cluster.end_server(away)

        class Delayed:
            async def handle(self, method: str, payload: bytes) -> bytes:
                await until(lambda: away in cluster.servers)
                return await cluster.servers[away].handle(method, payload)

        if has_late_messages:
            cluster.peers.add(f"server-{away}", Delayed())
        await cluster.server.change_group(MembershipChange(what="remove", server=away))
        term = cluster.server.replica.core.status().term
        back = cluster.start_server(away)
        await until(lambda: "was removed from the Raft peer set" in back.trouble)
        assert cluster.server.replica.core.status().term == term, "the removed server causes no election"


async def test_invalid_membership_changes_are_rejected(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        await run_autopilot(cluster)
        for request, kind, words in (
            (MembershipChange(what="remove", server=1), Conflict, "the only voter"),
            (MembershipChange(what="remove", server=7), NotFound, "server 7 is not a Raft peer: the peers are 1"),
            (MembershipChange(what="promote", server=1), Conflict, "already a voter"),
            (MembershipChange(what="add", host="h1"), Conflict, "host h1 has server 1 already"),
            (MembershipChange(what="add", host="moon"), NotFound, "no host 'moon'"),
        ):
            with pytest.raises(kind, match=words):
                await cluster.server.change_group(request)
        assert conf(cluster) == ConfState(voters=(1,))


async def test_a_read_replica_serves_reads_and_stays_a_non_voter(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        await run_autopilot(cluster)
        reader = await cluster.server.change_group(MembershipChange(what="add", host="h2", is_reader=True))
        await ask(cluster.server, "job.register", {"Job": sleeper("web")})
        replica = cluster.servers[reader].replica
        await until(lambda: replica.leader)
        await replica.read_barrier()
        assert cluster.servers[reader].state().job("default", "web") is not None
        other = await cluster.server.change_group(MembershipChange(what="add", host="h3"))
        await until(lambda: other in conf(cluster).voters)
        assert conf(cluster).learners == (reader,)
        await ask(cluster.servers[reader], "job.register", {"Job": sleeper("through-the-reader")})


@pytest.mark.slow
async def test_a_server_that_lost_its_disk_is_replaced_and_never_votes_again(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await run_autopilot(cluster)
        await ask(cluster.server, "job.register", {"Job": sleeper("web")})
        lost = next(server.id for server in cluster.servers.values() if not server.replica.is_leader)
        await cluster.end_server(lost)
        shutil.rmtree(cluster.server_dir(lost))

        with pytest.raises(DiskLost, match="its disk was lost"):
            cluster.start_server(lost)
        facts = ServerFacts(id=lost, host=f"h{lost}", is_alive=False, has_lost_disk=True)
        cluster.peers.add(f"server-{lost}", MissingDisk(facts, lambda: cluster.start_server(lost)))

        await until(lambda: lost not in conf(cluster).voters and len(conf(cluster).voters) == 3)
        (new,) = set(conf(cluster).voters) - {1, 2, 3}
        assert cluster.servers[new].settings["host"] == f"h{lost}"
        assert cluster.servers[new].state().job("default", "web") is not None


async def test_a_server_with_a_damaged_snapshot_names_the_file_and_is_replaced(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await run_autopilot(cluster)
        await ask(cluster.server, "job.register", {"Job": sleeper("web")})
        hurt = next(server for server in cluster.servers.values() if not server.replica.is_leader)
        await until(lambda: hurt.state().job("default", "web"))
        await hurt.replica.need_snapshot()
        await cluster.end_server(hurt.id)
        (file,) = (Path(cluster.server_dir(hurt.id)) / "snapshots").glob("*.snapshot")
        data = bytearray(file.read_bytes())
        data[len(data) // 2] ^= 1
        file.write_bytes(data)

        with pytest.raises(StorageError, match=f"{file.name} is damaged: remove this server from the cluster"):
            cluster.start_server(hurt.id)
        await ask(cluster.server, "job.register", {"Job": sleeper("meanwhile")})
        await cluster.server.change_group(MembershipChange(what="remove", server=hurt.id))
        new = await cluster.server.change_group(MembershipChange(what="add", host=f"h{hurt.id}"))
        await until(lambda: new in conf(cluster).voters)
        assert {job.id for job in cluster.servers[new].state().jobs()} == {"web", "meanwhile"}


async def test_a_node_learns_the_peer_set_from_its_heartbeats(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, schedulers=0, server_options={"min_heartbeat_ttl": "1s"}) as cluster:
        known = cluster.nodes["n1"]._servers
        new = await cluster.server.change_group(MembershipChange(what="add", host="h4", is_reader=True))
        await until(lambda: set(known.names) == {"server-1", f"server-{new}"})
        await cluster.server.change_group(MembershipChange(what="remove", server=new))
        await until(lambda: known.names == ("server-1",))


async def test_an_abandoned_addition_finishes_and_its_repetition_adds_no_peer(tmp_path: Path, monkeypatch) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        await ask(cluster.server, "job.register", {"Job": sleeper("before")})
        membership, launcher = cluster.server._leading.membership, cluster.server.fleet
        await until(lambda: cluster.server.replica.core.status().last >= 5)
        start, may_start = launcher.start, asyncio.Event()

        async def slow_start(*arguments, **keywords):
            await may_start.wait()
            await start(*arguments, **keywords)

        monkeypatch.setattr(launcher, "start", slow_start)
        first = asyncio.create_task(membership.add("h4", is_reader=True))
        await until(lambda: conf(cluster).learners)
        first.cancel()
        may_start.set()
        added = await membership.add("h4", is_reader=True)
        assert conf(cluster).learners == (added,) and added in cluster.servers


async def test_an_addition_removes_the_peer_that_an_interrupted_addition_left(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        await ask(cluster.server, "job.register", {"Job": sleeper("before")})
        await until(lambda: cluster.server.replica.core.status().last >= 5)
        membership, replica = cluster.server._leading.membership, cluster.server.replica
        reader = await membership.add("h3", is_reader=True)
        await cluster.end_server(reader)
        unstarted = await membership._write(lambda: peers.addition(replica.core.status().last))
        assert conf(cluster).learners == (reader, unstarted)
        added = await membership.add("h4", is_reader=True)
        assert conf(cluster).learners == (reader, added)
