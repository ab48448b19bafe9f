"""A large fleet never calls its servers all at once: neither after a change, nor after a failure."""

from __future__ import annotations

import asyncio
from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest

from orch.common.protocols.messages import ReportCaches
from orch.common.protocols.watch_messages import long_wait_ms
from orch.common.rpc import server_pool, wakeups
from orch.common.rpc.transport import MAX_CALL_SECONDS
from orch.core.watchers.caches import EXPIRY
from orch.model.errors import NoLeader
from orch.model.run_data.names import CacheOrders, NodeCache
from orch.model.values import SECOND
from orch.node.rpc import cache_reports, polling
from orch.server.leader.node_rpc import NodeRPC
from orch.sim.cluster.world import close_tasks
from orch.sim.loop import VirtualLoop
from tests.support.call_counts import count_calls
from tests.support.relayed_fleet import ask, disturbed_nodes, followers, relayed, run, seconds_to_deliver
from tests.support.virtual_cluster import job


def wake_times(barrier, additions):
    loop, times = VirtualLoop(Random(1)), {}
    queue = wakeups.Wakeups(barrier)

    def add_all():
        for key, is_urgent in additions:
            queue.add(key, lambda key=key: times.setdefault(key, loop.time()), is_urgent=is_urgent)

    loop.call_soon(add_all)
    loop.run_until(600.0)
    close_tasks(loop)
    return times


@pytest.mark.parametrize(("delay", "seconds"), [(0.001, 3.9), (0.5, 58.5)])
def test_nodes_wake_more_slowly_while_raft_messages_are_late(delay, seconds):
    times = wake_times(lambda _: asyncio.sleep(delay), [(key, True) for key in range(1000)])
    assert list(times) == list(range(1000))
    assert times[999] == pytest.approx(seconds, rel=0.05)


def test_urgent_nodes_wake_first_and_all_nodes_wake_without_a_leader():
    async def fail(timeout):
        await asyncio.sleep(timeout)
        raise NoLeader

    times = wake_times(fail, [*((key, False) for key in range(100)), (99, True), (99, False)])
    assert len(times) == 100 and list(times)[wakeups.BATCH] == 99


def test_nodes_keep_their_heartbeats_and_their_turns_through_a_long_queue(monkeypatch):
    monkeypatch.setattr(wakeups, "BATCH", 1)
    with relayed(12) as cluster:
        monkeypatch.setattr(wakeups, "BATCH_SECONDS", 50.0)
        ask(cluster, "job.register", Job=job("a", Type="system"))
        run(cluster, 140.0)
        assert sum(bool(host.runners()) for host in cluster.hosts.values()) == 6
        run(cluster, 500.0)
        assert all(host.runners() for host in cluster.hosts.values()) and not disturbed_nodes(cluster)


def test_the_nodes_of_a_killed_follower_return_one_by_one_before_their_deadlines(monkeypatch):
    monkeypatch.setattr(server_pool, "RETRIES_PER_SECOND", 1)
    with relayed(40) as cluster:
        victim = followers(cluster)[0]
        held = len(victim.relay)
        polls = count_calls(monkeypatch, NodeRPC, "poll")
        cluster.kill(f"server-{victim.id}")
        first_seconds = {}
        for second in range(120):
            run(cluster, 1.0)
            for _, request in polls:
                first_seconds.setdefault(request.node_id, second)
        assert len(first_seconds) == held
        assert max(Counter(first_seconds.values()).values()) <= held // 3
        assert seconds_to_deliver(cluster, "a") < 1.0 and not disturbed_nodes(cluster)


@pytest.mark.parametrize(
    ("nodes", "is_used", "growth", "reports"),
    [(10, False, 0, 8), (600, True, 0, 8), (600, False, 1, 8), (600, False, 0, 2)],
)
async def test_a_large_fleet_seldom_reports_caches_that_nobody_uses(nodes, is_used, growth, reports):
    sent = []

    async def call(method, request):
        sent.append(request)
        return CacheOrders()

    def trim(now):
        return (NodeCache(name="c", namespace="a", namespace_index=1, size=growth * len(sent), is_used=is_used),)

    servers = SimpleNamespace(fleet_size=nodes, call=call)
    proof = ReportCaches(node_id="n", secret_id="s", epoch=1)
    reporter = cache_reports.CacheReports(servers, SimpleNamespace(trim=trim), proof)
    for _ in range(8):
        await reporter.report()
    assert len(sent) == reports
    assert (cache_reports.QUIET_ROUNDS + 1) * cache_reports.REPORT_SECONDS * SECOND < EXPIRY


@pytest.mark.parametrize("nodes", [1000, 10_000])
def test_the_queries_of_templates_stay_rare(nodes):
    assert nodes / 40 < long_wait_ms(nodes) / 1000 < MAX_CALL_SECONDS


@pytest.mark.parametrize(("lateness", "stays"), [(10.0, True), (1000.0, False)])
def test_a_large_fleet_waits_for_a_slow_follower_and_leaves_a_hung_follower_in_time(monkeypatch, lateness, stays):
    monkeypatch.setattr(polling, "SLACK_NODES", 1)
    with relayed(12) as cluster:
        slow, other = followers(cluster)
        poll, held = slow.relay.poll, len(other.relay)

        async def late_poll(payload):
            response = await poll(payload)
            await asyncio.sleep(lateness)
            return response

        monkeypatch.setattr(slow.relay, "poll", late_poll)
        run(cluster, 130.0)
        assert held < 12 and len(other.relay) == (held if stays else 12)
        assert not disturbed_nodes(cluster)
