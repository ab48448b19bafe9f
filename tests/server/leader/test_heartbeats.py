"""A large fleet: a dead host is found in time, and an outage of the network or the leader replaces nothing."""

from __future__ import annotations

from collections import Counter
from contextlib import closing, contextmanager
from dataclasses import replace
from random import Random

import pytest
from msgspec import structs

from orch.common.protocols import to_server
from orch.core.watchers.heartbeats import Heartbeats
from orch.model.values import SECOND
from orch.server.options import heartbeat_policy
from orch.sim.cluster.memory import shared_memory
from orch.sim.cluster.options import draw_cluster_options
from orch.sim.cluster.world import Cluster


def expiries(size, is_cut, *, seconds, options=None, has_left=lambda _: False):
    """The second at which each node expires. Nodes poll as agents do, except while `is_cut(node, second)`."""
    rng = Random(size)
    beats = Heartbeats(rng=rng, policy=heartbeat_policy(options or {}), has_left=has_left)
    polls = {}
    for node in range(size):
        polls.setdefault(rng.randrange(-60, -30), []).append(node)
    expired = {}
    for second in range(-60, seconds):
        for node in polls.pop(second, ()):
            wait = 5
            if second < 0 or not is_cut(node, second):
                wait = min(30, beats.hear(str(node), now=second * SECOND) // SECOND // 2)
            polls.setdefault(second + wait, []).append(node)
        expired |= {int(node): second for node in beats.silent(now=second * SECOND)}
    return expired


@pytest.mark.parametrize(("size", "limit"), [(100, 30), (10_000, 70)])
def test_dead_hosts_are_down_in_time(size, limit):
    dead = range(size // 20)
    expired = expiries(size, lambda node, _: node in dead, seconds=100)
    assert expired.keys() == set(dead) and max(expired.values()) <= limit


def test_an_explicit_rate_keeps_its_long_ttl():
    expired = expiries(1000, lambda node, _: node == 0, seconds=420, options={"max_heartbeats_per_second": "5"})
    assert 180 <= expired[0] <= 410


@pytest.mark.parametrize("size", [60, 1500, 10_000])
def test_a_fleet_that_returns_in_waves_loses_only_its_dead_host(size):
    expired = expiries(size, lambda node, second: node == 0 or second < 100 + 150 * node // size, seconds=330)
    assert list(expired) == [0]


@pytest.mark.parametrize("size", [200, 2000])
def test_a_lasting_loss_expires_after_the_failover_ttl_at_a_limited_pace(size):
    expired = expiries(size, lambda node, _: node % 5 < 3, seconds=1100)
    assert len(expired) == size * 3 // 5
    assert sum(second < 300 for second in expired.values()) <= size // 100  # before the leader saw how many are late
    paced = Counter(second for second in expired.values() if 300 <= second < 600)
    assert set(paced.values()) == {size // 100} and len(paced) <= 30


def test_a_small_cluster_expires_at_once():
    expired = expiries(50, lambda *_: True, seconds=31)
    assert len(expired) == 50


def test_drained_hosts_that_leave_together_delay_nothing():
    expired = expiries(400, lambda node, _: node <= 200, seconds=31, has_left=lambda node: int(node) < 200)
    assert len(expired) == 201


@contextmanager
def simulated(nodes):
    with shared_memory(), closing(Cluster(replace(draw_cluster_options(1), nodes=nodes, loss=0.0))) as cluster:
        cluster.loop.call_soon(cluster.begin)
        cluster.loop.run_until(20.0)
        yield cluster


def cut_off(cluster, hosts):
    cluster.network.cut = frozenset((host, server) for host in hosts for server in cluster.running("server"))


def test_simulated_fleet_survives_a_partition_from_the_servers(caplog):
    with simulated(60) as cluster:
        cluster.kill("node-0")
        cut_off(cluster, cluster.hosts)
        cluster.loop.run_until(80.0)
        cut_off(cluster, ())
        cluster.loop.run_until(180.0)
        nodes = list(cluster.leader().state().nodes())
    assert [(node.name, node.status) for node in nodes if len(node.events) > 1] == [("node-0", "down")]
    assert caplog.text.count("mass expiry: ") == 1


def lose_quorum(cluster, seconds):
    """The remaining server responds that there is no leader."""
    lost = cluster.running("server")[:2]
    for name in lost:
        cluster.kill(name)
    cluster.loop.run_until(cluster.loop.time() + seconds)
    for name in lost:
        cluster.start(name)
    cluster.loop.run_until(cluster.loop.time() + 20.0)


@pytest.mark.parametrize("size", [4, 16])
def test_simulated_nodes_do_not_register_again_after_an_election(size):
    with simulated(size) as cluster:
        cluster.network.calls.clear()
        lose_quorum(cluster, 20.0)
        now = cluster.leader().clock.now()
        heartbeats = cluster.leader()._leader_state.heartbeats
        assert all(heartbeats.deadline(host.node_id) < now + 31 * SECOND for host in cluster.hosts.values())
        assert cluster.network.calls[to_server.REGISTER_NODE.name] == 0


def test_simulated_node_sends_a_change_that_it_could_not_send_without_a_leader():
    with simulated(2) as cluster:
        host, agent = cluster.hosts["node-0"], cluster._actors["node-0"].actor
        host._node = structs.replace(host._node, meta={"rack": "r7"})
        cluster.loop.call_later(3.0, agent._host_changed, context=cluster.process("node-0").context)
        lose_quorum(cluster, 30.0)
        assert cluster.leader().state().node(host.node_id).meta == {"rack": "r7"}
