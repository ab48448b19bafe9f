"""The central work for one host does not grow with the fleet. Each test counts operations at two fleet sizes."""

from __future__ import annotations

import asyncio
from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from orch.actors import supervisor
from orch.actors.hosts import autoscaler, host_watcher
from orch.common.ledger import groups
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads import job_history
from orch.core.watchers import caches, nodes
from orch.model.allocs.alloc import TaskState
from orch.model.command import AllocClientUpdate
from orch.model.jobs.job_history import FAKE_ATTRIBUTE, SHORT_ID, HistoryPiece, JobHistory, LogTail, SpoolEntry
from orch.model.nodes.node import AGENT_ATTRIBUTE
from orch.model.run_data.names import CacheOrders, NodeCache
from orch.model.values import MINUTE
from orch.server.history import keeper
from orch.server.history.backend import Backend
from orch.server.history.pieces import Pieces
from orch.sim.cluster.world import close_tasks
from orch.sim.loop import VirtualLoop
from tests.support.call_counts import count_calls
from tests.support.virtual_cluster import VirtualCluster, job, machine


class CacheFleet:
    """Each node has one cache of 100 bytes. The namespace has room for 1,000 bytes on each node."""

    def __init__(self, size):
        self.size, self.caches, self.cluster = size, caches.Caches(), VirtualCluster(())
        self.cluster.ask("namespace.upsert", Namespace={"Name": "team", "Policy": {"MaxStoredBytes": 1000 * size}})
        index = self.cluster.state.namespace("team").create_index
        self.cache = NodeCache(name="c", namespace="team", namespace_index=index, size=100, is_used=True)

    def minute(self, number, first=None):
        """All nodes report; returns the orders that are not empty, by node."""
        orders = {}
        for node in range(self.size):
            cache = first if first and node == 0 else self.cache
            now = number * MINUTE + node * MINUTE // self.size
            orders[node] = self.caches.report(self.cluster.state, str(node), (cache,), {}, now=now)
        return {node: order for node, order in orders.items() if order != CacheOrders()}


@pytest.mark.parametrize("size", [200, 2000])
def test_a_cache_report_ranks_a_bounded_number_of_caches(monkeypatch, size):
    fleet = CacheFleet(size)
    fleet.minute(0)
    ranked = count_calls(monkeypatch, caches, "_rank")
    assert fleet.minute(1) == {}
    assert len(ranked) <= size * (caches.CACHES_PER_REPORT + 1)
    lookups = count_calls(monkeypatch, caches, "_exists")
    assert fleet.caches.usage(fleet.cluster.state, "in use", now=2 * MINUTE) == {"team": 100 * size}
    assert len(lookups) == 1


@pytest.mark.parametrize("keeps_growing", [True, False])
def test_a_cache_that_outgrows_the_limit_in_a_large_fleet_fails_with_its_next_report(keeps_growing):
    fleet = CacheFleet(500)
    fleet.minute(0)
    huge = replace(fleet.cache, size=10**6, has_grown=True)
    assert fleet.minute(1, huge).keys() <= {0}
    orders = fleet.minute(2, replace(huge, has_grown=keeps_growing))
    assert orders == {0: CacheOrders(retire=("c",), fail=("c",) if keeps_growing else ())}


class LogFleet:
    """A history keeper on a real state, whose one batch job runs on every node. Nodes and the store take 5 ms."""

    def __init__(self, size):
        self.cluster = VirtualCluster(map(self.host, range(size)))
        self.cluster.submit(job("train", cpu=1000, count=size, seconds=3600))
        started = {"t": TaskState(state="running", started_at=self.cluster.now)}
        running = (replace(one, client_status="running", task_states=started) for one in self.cluster.state.allocs())
        self.cluster.write((AllocClientUpdate(alloc=tuple(running)),))
        self.loop, self.counts = VirtualLoop(Random(1)), Counter()
        replica = SimpleNamespace(propose=self.propose, store=self.cluster.store)
        store = SimpleNamespace(copies=SimpleNamespace(has_bucket=False), contents=self)
        clock = SimpleNamespace(now=lambda: self.cluster.now)
        self.keeper = keeper.HistoryKeeper(Pieces(Backend(replica, self, store, clock, self.cluster.ids), {}))

    @staticmethod
    def host(number):
        node = machine(number)
        attributes = {name: value for name, value in node.attributes.items() if name != FAKE_ATTRIBUTE}
        return replace(node, attributes={**attributes, AGENT_ATTRIBUTE: f"node-{number}"})

    async def call_node(self, node_id, method, request, timeout):
        self.counts["fetches"] += 1
        await asyncio.sleep(0.005)
        data = str(self.loop.time()).encode()
        return {one: [LogTail(alloc_id=one, task="t", kind="stdout", data=data)] for one in request["alloc_ids"]}

    async def write(self, owner, blobs):
        self.counts["writes"] += 1
        await asyncio.sleep(0.005)

    async def propose(self, command):
        self.counts["rows"] += len(command.added)
        self.cluster.write((command,))

    def round(self, *, is_due):
        async def start():
            await self.keeper._start_fetches([("default", "train")], with_running=is_due)
            self.keeper._start_running_fetches()

        self.counts.clear()
        self.loop.create_task(start())
        self.loop.run_until(self.loop.time() + keeper.ROUND_SECONDS)
        return dict(self.counts)

    @property
    def pieces(self):
        (row,) = job_history.histories(self.cluster.state).values()
        return row.logs


@pytest.mark.parametrize("size", [100, 400])
def test_a_round_of_running_logs_costs_the_same_in_a_larger_fleet(size):
    fleet = LogFleet(size)
    for _ in range(2):
        for number in range(size // keeper.RUNNING_NODES):
            assert fleet.round(is_due=number == 0) == {"fetches": keeper.RUNNING_NODES, "writes": 1, "rows": 1}
        assert len(fleet.pieces) == len({piece.node_id for piece in fleet.pieces}) == size
    assert fleet.round(is_due=False) == {}
    close_tasks(fleet.loop)


def test_final_logs_do_not_wait_for_the_running_logs_of_the_fleet():
    fleet = LogFleet(400)
    fleet.round(is_due=True)
    last = fleet.cluster.state.alloc(list(fleet.keeper._backlog.values())[-1][0])
    fleet.cluster.write((AllocClientUpdate(alloc=(replace(last, client_status="complete"),)),))
    fleet.round(is_due=False)
    assert [piece.allocs for piece in fleet.pieces if not piece.is_partial] == [last.id[:SHORT_ID]]
    for _ in range(3):
        fleet.round(is_due=False)
    assert len(fleet.pieces) == 400
    close_tasks(fleet.loop)


class CountedIds(str):
    splits = 0

    def split(self):
        CountedIds.splits += 1
        return super().split()


def history_of(nodes, *, is_partial):
    pieces = (HistoryPiece(node_id=str(node), allocs=CountedIds(f"a{node}"), is_partial=is_partial) for node in nodes)
    return JobHistory(namespace="default", job_id="train", job_index=1, logs=tuple(pieces))


@pytest.mark.parametrize("size", [10, 1000])
def test_a_new_log_piece_is_compared_only_with_the_pieces_of_its_node(monkeypatch, size):
    monkeypatch.setattr(CountedIds, "splits", 0)
    merged = job_history._merged(history_of(range(size), is_partial=True), history_of([3], is_partial=False))
    assert CountedIds.splits == 2
    assert [piece.node_id for piece in merged.logs] == [str(node) for node in (0, 1, 2, *range(4, size), 3)]


@pytest.mark.parametrize("size", [10, 1000])
def test_the_spool_reports_of_all_nodes_read_a_history_once(monkeypatch, size):
    row, logs, state = history_of(range(size), is_partial=False), job_history.SavedLogs(), VirtualCluster(()).state
    monkeypatch.setattr(job_history, "histories", lambda _: {row.key: row})
    monkeypatch.setattr(CountedIds, "splits", 0)
    for node in range(size):
        entry = SpoolEntry(key=row.key, time=0, alloc_id=f"a{node}")
        assert not job_history.needed_entries(state, [entry], logs, has_archive=False)
    assert CountedIds.splits == size


@pytest.mark.parametrize("queued", [2, 40])
def test_a_node_change_reads_only_the_system_jobs(monkeypatch, queued):
    cluster = VirtualCluster([machine(0)])
    cluster.submit(*(job(f"queued-{number}", cpu=5000, seconds=1) for number in range(queued)))
    cluster.submit(job("agent", Type="system"), job("stopped", Type="system", Stop=True))
    scans = count_calls(monkeypatch, Snapshot, "jobs")
    node_ids = [node.id for node in cluster.state.nodes()]
    *_, update = nodes.miss_heartbeats(cluster.state, node_ids, now=cluster.now, ids=cluster.ids)
    assert [evaluation.job_id for evaluation in update.evals] == ["agent"] and not scans


@pytest.mark.parametrize(("size", "listings"), [(3, 60), (500, 60), (5000, 6)])
def test_the_leader_lists_a_larger_ray_less_often(monkeypatch, size, listings):
    loop, counts = VirtualLoop(Random(1)), Counter()
    hosts = (supervisor.Host("orch_host_a", ""),) * size
    records = {str(number): {} for number in range(size)}
    monkeypatch.setattr(supervisor, "hosts", lambda: counts.update(["hosts"]) or hosts)
    monkeypatch.setattr(groups, "alive_nodes", lambda: counts.update(["ledger"]) or records)
    monkeypatch.setattr(groups, "remove_stale", lambda: None)
    watcher = host_watcher.HostWatcher(None, tuple)
    watcher._due[""] = float("inf")  # every host has its agent
    loop.create_task(watcher.run(lambda: True))
    loop.create_task(autoscaler.watch_ray(None, lambda: True, None))
    loop.run_until(121.0)
    close_tasks(loop)
    assert counts == {"hosts": listings, "ledger": listings}
