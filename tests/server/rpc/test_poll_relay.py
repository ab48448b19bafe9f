"""In a large fleet the followers hold the polls. Real servers and node agents run in virtual time."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from orch.common.protocols import to_server
from orch.common.protocols.messages import ReportCaches
from orch.common.rpc.ordering import WriteOrder
from orch.core.watchers.heartbeats import HeartbeatPolicy, Heartbeats
from orch.model.values import SECOND
from orch.server.consensus import replica
from orch.server.leader.cache_rpc import CacheRPC
from orch.server.leader.node_rpc import NodeRPC
from orch.server.rpc import poll_relay
from tests.support.call_counts import count_calls
from tests.support.relayed_fleet import TTL, ask, disturbed_nodes, followers, relayed, run, seconds_to_deliver
from tests.support.virtual_cluster import job


def held(cluster):
    return {server.id: len(server.relay) for server in cluster.servers()}


@pytest.mark.parametrize("size", [10, replica.LARGE_FLEET])
def test_idle_nodes_cost_the_leader_no_poll(monkeypatch, size):
    with relayed(size, relays=size < replica.LARGE_FLEET) as cluster:
        polls = count_calls(monkeypatch, NodeRPC, "poll")
        heard = count_calls(monkeypatch, NodeRPC, "hear")
        batches = count_calls(monkeypatch, NodeRPC, "hear_all")
        run(cluster, 30.0)
        assert not polls and len(heard) == size and len(batches) <= 10
        assert sum(held(cluster).values()) == size and not held(cluster)[cluster.leader().id]
        assert all(len(server.relay) >= size // 4 for server in followers(cluster))


def test_a_small_fleet_keeps_its_polls_on_the_leader():
    with relayed(4, relays=False) as cluster:
        assert not any(held(cluster).values()) and not cluster.network.calls[to_server.WATCH_NODES.name]


def test_changes_reach_held_polls_at_once_also_between_two_batches():
    with relayed(8) as cluster:
        assert all(seconds_to_deliver(cluster, name) < poll_relay.GATHER_SECONDS / 2 for name in "abc")
        ask(cluster, "job.deregister", JobID="a", Namespace="default", Purge=True)
        run(cluster, 5.0)
        assert not cluster.leader().state().purged_allocs()
        assert all({one.alloc.job_id for one in host.runners()} == {"b", "c"} for host in cluster.hosts.values())


def test_an_election_wakes_no_node_whose_tasks_run_but_each_node_syncs_once(monkeypatch):
    with relayed(12) as cluster:
        seconds_to_deliver(cluster, "a")
        run(cluster, 10.0)
        syncs = count_calls(monkeypatch, NodeRPC, "_allocs")
        cluster.kill(f"server-{cluster.leader().id}")
        run(cluster, 8.0)
        assert cluster.leader() and not syncs
        run(cluster, 90.0)
        assert len(syncs) == 12 and not disturbed_nodes(cluster)


def test_held_polls_survive_an_election_and_then_leave_the_new_leader():
    with relayed(12) as cluster:
        old, before = cluster.leader(), held(cluster)
        cluster.network.calls.clear()
        cluster.kill(f"server-{old.id}")
        run(cluster, 5.0)
        leader = cluster.leader()
        assert held(cluster) == {server: count for server, count in before.items() if server != old.id}
        assert cluster.network.calls[to_server.POLL_NODE.name] == 0
        deadlines = [leader._leader_state.heartbeats.deadline(host.node_id) for host in cluster.hosts.values()]
        assert max(deadlines) < leader.clock.now() + (2 * TTL + 10) * SECOND
        assert seconds_to_deliver(cluster, "a") < 5.0
        run(cluster, 31.0)
        assert len(followers(cluster)[0].relay) == 12
        cluster.start(f"server-{old.id}")
        run(cluster, 40.0)
        assert all(len(server.relay) for server in followers(cluster)) and not len(leader.relay)
        assert cluster.network.calls[to_server.REGISTER_NODE.name] == 0 and not disturbed_nodes(cluster)


@pytest.mark.parametrize(("nodes_per_timeout", "silence", "stays"), [(100, 3, False), (4, 3, True), (4, 20, False)])
def test_a_large_fleet_waits_longer_for_a_silent_leader(monkeypatch, nodes_per_timeout, silence, stays):
    monkeypatch.setattr(replica, "NODES_PER_TIMEOUT", nodes_per_timeout)
    with relayed(12) as cluster:
        old = cluster.leader()
        links = [(f"server-{old.id}", f"server-{server.id}") for server in followers(cluster)]
        cluster.network.cut = frozenset([*links, *(link[::-1] for link in links)])
        run(cluster, silence)
        assert (cluster.leader() is old) == stays
        cluster.network.cut = frozenset()
        run(cluster, 90.0)
        assert seconds_to_deliver(cluster, "a") < 1.0 and not disturbed_nodes(cluster)


def test_a_follower_that_is_cut_off_confirms_nothing_and_loses_its_nodes(monkeypatch):
    with relayed(12) as cluster:
        cut, other = (f"server-{server.id}" for server in followers(cluster))
        first = min(one.arrived for server in followers(cluster) for one in server.relay._held.values())
        cluster.loop.run_until(first + 29.0)
        heard = count_calls(monkeypatch, NodeRPC, "hear")
        servers = (other, f"server-{cluster.leader().id}")
        cluster.network.cut = frozenset(link for server in servers for link in ((cut, server), (server, cut)))
        began = cluster.loop.time()
        for _ in range(20):
            run(cluster, 1.0)
            known = {request.node_id for _, request in heard}
            assert all(host.node_id in known for host in cluster.hosts.values() if host.heard_at > began + 3.0)
        assert len(known) == 12 and held(cluster)[int(other[-1])] == 12
        assert seconds_to_deliver(cluster, "a") < 1.0 and not disturbed_nodes(cluster)


def test_a_change_does_not_extend_the_deadline_of_a_dead_host():
    with relayed(4) as cluster:
        host, leader = cluster.hosts["node-0"], cluster.leader()
        heartbeats = leader._leader_state.heartbeats
        heartbeats._policy = replace(heartbeats._policy, max_ttl=TTL * SECOND)
        polled_at = host.heard_at
        cluster.kill("node-0")
        cluster.loop.run_until(polled_at + 29.0)
        ask(cluster, "job.register", Job=job("a", Type="system"))
        cluster.loop.run_until(polled_at + TTL + 11.0)
        assert disturbed_nodes(cluster) == ["node-0"]


def test_a_late_heartbeat_counts_from_its_age_but_undoes_no_newer_heartbeat():
    beats = Heartbeats(rng=Random(1), policy=HeartbeatPolicy(grace=0))
    assert beats.hear("a", now=100 * SECOND, age=8 * SECOND) + 92 * SECOND == beats.deadline("a")
    beats.hear("a", now=101 * SECOND)
    assert beats.hear("a", now=102 * SECOND, age=9 * SECOND) + 101 * SECOND == beats.deadline("a")


def test_the_leader_decides_about_deregistered_and_replaced_agents(caplog):
    with relayed(4) as cluster:
        host, nodes = cluster.hosts["node-0"], cluster.leader()._leading.nodes
        ask(cluster, "node.purge", NodeID=host.node_id)
        nodes._epochs[cluster.hosts["node-1"].node_id] += 1
        run(cluster, 31.0)
        assert cluster.leader().state().node(host.node_id).is_ready
        assert caplog.text.count("this agent is stopping") == 1


@pytest.mark.parametrize("size", [2, 8])
def test_no_write_is_rejected_for_its_stamp_at_a_join_or_after_an_election(monkeypatch, size):
    verdicts, admit = Counter(), WriteOrder.admit

    def counted(*args, **kwargs):
        verdict = admit(*args, **kwargs)
        verdicts[verdict] += 1
        return verdict

    monkeypatch.setattr(WriteOrder, "admit", counted)
    with relayed(size) as cluster:
        assert verdicts == {True: size}
        cluster.kill(f"server-{cluster.leader().id}")
        run(cluster, 5.0)
        seconds_to_deliver(cluster, "a")
        run(cluster, 2.0)
        assert verdicts[True] >= 2 * size and not verdicts[False]


@pytest.mark.parametrize("reports", [10, 200])
def test_the_first_report_reaches_the_leader_at_once_and_later_reports_in_bursts(monkeypatch, reports):
    monkeypatch.setattr(poll_relay, "FULL_GATHER_NODES", 1)
    with relayed(1) as cluster:
        began = cluster.loop.time()
        host, agent, times = cluster.hosts["node-0"], cluster._actors["node-0"].actor, []
        request = ReportCaches(node_id=host.node_id, secret_id=host.secret_id, epoch=agent._epoch)
        report = CacheRPC.report
        monkeypatch.setattr(CacheRPC, "report", lambda *call: times.append(cluster.loop.time()) or report(*call))
        for _ in range(reports):
            cluster.loop.create_task(agent._servers.call(to_server.REPORT_CACHES, request))
            run(cluster, 2.0 / reports)
        run(cluster, 2.0)
        assert len(times) == reports and times[0] < began + 0.01
        assert all((time - began) % poll_relay.GATHER_SECONDS < 0.01 for time in times)
