"""Servers that are behind on their calls keep their leader and their nodes. Real actors run in virtual time."""

from __future__ import annotations

import asyncio
from collections import Counter
from functools import partial
from random import Random

import pytest

from orch.core.operations.variables import ApplyVariable
from orch.model.errors import OrchError
from orch.model.tenants.security import StoredVariable
from orch.model.tenants.shares import Owner
from orch.model.work import WorkClass
from orch.server.consensus.raft_transport import RaftTransport
from orch.server.leader.queue_lag import QueueLag
from orch.sim.cluster.floods import Floods
from tests.support.relayed_fleet import disturbed_nodes, followers, relayed, run, seconds_to_deliver


def fall_behind(cluster, servers, seconds):
    """The queues grow by half a second in each second, and are then worked off."""
    for step in range(2 * seconds + 100):
        cluster.network.queued = {f"server-{server.id}": min(step / 2, seconds) for server in servers}
        run(cluster, 1.0)
    cluster.network.queued = {}
    run(cluster, seconds + 60.0)


@pytest.mark.parametrize("pulls", [True, False])
def test_followers_that_are_far_behind_keep_their_leader(monkeypatch, pulls):
    if not pulls:
        monkeypatch.setattr(RaftTransport, "pull_if_silent", lambda *_: None)
    with relayed(4) as cluster:
        leader = cluster.leader()
        term = leader.replica.core.status().term
        fall_behind(cluster, followers(cluster), 12)
        assert (cluster.leader().replica.core.status().term == term) == pulls
        assert not disturbed_nodes(cluster) and seconds_to_deliver(cluster, "a") < 1.0


def test_a_follower_that_pulls_has_every_write_and_notices_the_leaders_death():
    with relayed(4) as cluster:
        leader, behind = cluster.leader(), followers(cluster)
        cluster.network.queued = {f"server-{server.id}": 12.0 for server in behind}
        run(cluster, 5.0)
        floods = Floods(cluster)
        floods.begin(leader, 0.2, Random(1))
        run(cluster, 3.0)
        assert floods.outcomes.total() == floods.outcomes["flooding", "served"] + 1 == 12
        assert {server.state().index for server in behind} == {leader.state().index}
        cluster.network.queued = {}
        cluster.kill(f"server-{leader.id}")
        run(cluster, 25.0)
        assert cluster.leader() in behind


@pytest.mark.parametrize("probes", [True, False])
def test_a_leader_that_is_behind_expires_nobody(monkeypatch, probes):
    if not probes:
        monkeypatch.setattr(QueueLag, "is_behind", lambda *_: False)
    with relayed(4, servers=1, ttl=10) as cluster:
        fall_behind(cluster, [cluster.leader()], 40)
        assert (not disturbed_nodes(cluster)) == probes


def test_a_node_that_died_meanwhile_expires_afterwards():
    with relayed(4, servers=1, ttl=10) as cluster:
        cluster.kill("node-0")
        fall_behind(cluster, [cluster.leader()], 20)
        assert [node.name for node in cluster.leader().state().nodes() if not node.is_ready] == ["node-0"]


def test_a_flood_is_rejected_without_effect_and_named_while_another_team_writes():
    with relayed(4) as cluster:
        floods, server = Floods(cluster), followers(cluster)[0]
        floods.begin(server, 10.0, Random(1))
        run(cluster, 20.0)
        floods.check(cluster.leader())
        assert floods.outcomes["flooding", "rejected"] > 300 and floods.outcomes["other", "served"] == 15
        [finding] = cluster.leader()._leading.membership.health().findings
        assert (finding.kind, finding.server) == ("overload", server.id)
        assert f'writes of namespace "flooding" ({floods.outcomes["flooding", "rejected"]}, most' in finding.message
        run(cluster, 70.0)
        assert not floods.is_active() and not cluster.leader()._leading.membership.health().findings


@pytest.mark.parametrize("slow", ["leader", "follower"])
def test_a_dead_node_expires_although_a_server_stays_behind(slow):
    with relayed(4, ttl=10, relays=False) as cluster:
        server = cluster.leader() if slow == "leader" else followers(cluster)[0]
        cluster.network.queued = {f"server-{server.id}": 3.5}
        cluster.kill("node-0")
        run(cluster, 90.0)
        assert disturbed_nodes(cluster) == ["node-0"]


@pytest.mark.parametrize("seconds", [1.5, 12.0])
def test_a_leader_that_is_behind_stays_when_its_followers_begin_to_pull(seconds):
    with relayed(4) as cluster:
        leader = cluster.leader()
        term = leader.replica.core.status().term
        cluster.network.queued = {f"server-{leader.id}": seconds}
        run(cluster, 5.0)
        for server in followers(cluster):  # as after a pause of the leader
            pull = partial(server.replica.links.pull_if_silent, server.id, leader.id, -1.0)
            cluster.loop.call_soon(pull, context=cluster.process(f"server-{server.id}").context)
        run(cluster, 40.0)
        assert leader.replica.is_leader and leader.replica.core.status().term == term


def test_a_probe_that_failed_long_ago_does_not_hide_a_slow_server():
    async def lags(lag, seconds):
        for _ in range(seconds):
            found.append(lag.is_behind([follower.id]))
            await asyncio.sleep(1.0)

    with relayed(1) as cluster:
        leader, follower, found = cluster.leader(), followers(cluster)[0], []
        context = cluster.process(f"server-{leader.id}").context
        for queued, seconds in ((100.0, 1), (20.0, 5)):
            cluster.network.queued = {f"server-{follower.id}": queued}
            cluster.loop.create_task(lags(leader._leading.leader._queue_lag, seconds), context=context)
            run(cluster, 110.0)
        assert found == [False] * 4 + [True] * 2


@pytest.mark.parametrize(("killed", "outcomes"), [(1, {"served"}), (2, {"NoLeader", "Overloaded"})])
def test_writers_wait_for_an_election_but_not_for_a_lost_quorum(killed, outcomes):
    async def write(number):
        seat = None
        try:
            seat = await server.rpc.admission.enter(WorkClass.WRITE, Owner("default", str(number)))
            await server.replica.read_barrier()
            await server.execute(ApplyVariable("set", StoredVariable(namespace="default", path=str(number))))
            seen["served"] += 1
        except OrchError as error:
            seen[type(error).__name__] += 1
        if seat is not None:
            seat.leave()

    with relayed(1) as cluster:
        (server, other), seen = followers(cluster), Counter()
        for dead in (cluster.leader(), other)[:killed]:
            cluster.kill(f"server-{dead.id}")
        cluster.network.queued = {f"server-{one.id}": 0.2 for one in (server, other)}  # a slower election
        for number in range(24 * killed):
            cluster.loop.create_task(write(number), context=cluster.process(f"server-{server.id}").context)
        run(cluster, 3.0)
        cluster.network.queued = {}
        run(cluster, 12.0)
        assert seen.total() == 24 * killed and seen.keys() == outcomes
