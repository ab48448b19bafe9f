"""The hosts' ledgers share the servers' listings of Ray. Real keepers run in virtual time; Ray's calls are replaced."""

import asyncio
import threading
from collections import Counter
from concurrent.futures import Future
from functools import partial
from itertools import pairwise
from random import Random
from types import SimpleNamespace

import pytest

from orch.actors.wiring.duties import read_ray, start_duties
from orch.actors.wiring.ledger import asking
from orch.common.ledger import groups
from orch.common.ledger.listing import Listing
from orch.common.protocols.ledger_messages import WatchRay
from orch.common.rpc import ray_internals
from orch.common.rpc.server_pool import Servers
from orch.core.ledger.keeping import IMPLICIT, REMOVALS_PER_DOUBLING
from orch.core.ledger.layout import CPU, MEMORY, MIB
from orch.core.ledger.reservations import RESERVATION_TIMEOUT, Claim
from orch.model.errors import NotFound
from orch.node.ledger import feed, keeper
from orch.server.ray_readings import Readings
from orch.sim.cluster.world import close_tasks
from orch.sim.loop import VirtualLoop
from tests.ledger.ray_model import NODE, TOTALS
from tests.support.cluster import local_cluster, until


class Groups:
    """One host's groups, which Ray grants while the host has a free CPU."""

    worker_type = ""
    totals = TOTALS
    connect = visible = actors = foreign_groups = dict

    def __init__(self, node_id, free):
        self.node_id, self.free, self.slots, self.polls = node_id, free, set(), 0

    def exists(self, slot):
        return False

    def create(self, slot, amount):
        self.slots.add(slot)
        self.free[self.marker(slot)] = 1000

    def remove(self, slot):
        self.slots.discard(slot)
        self.free.pop(self.marker(slot), None)

    def marker(self, slot):
        return f"bundle_group_{slot.resource}{slot.number}"

    def state(self, slot):
        self.polls += 1
        if slot not in self.slots:
            return "REMOVED"
        return "CREATED" if self.free[CPU] else "PENDING"


class Fleet:
    def __init__(self, monkeypatch, size, keepers=None, **options):
        self.loop, self.counts, self.listed_at = VirtualLoop(Random(1)), Counter(), []
        self.free = {str(number): dict(TOTALS) for number in range(size)}
        self.demand, self.error, self.parked_at = [], None, []
        self.readings = Readings(lambda: pytest.fail("a fault"))
        monkeypatch.setattr(keeper, "time", SimpleNamespace(monotonic=self.loop.time))
        monkeypatch.setattr(ray_internals, "available_by_node", self.list_nodes)
        monkeypatch.setattr(groups, "demanded", lambda: self.counts.update(["demand"]) or list(self.demand))
        self.hosts = [Groups(name, self.free[name]) for name in list(self.free)[:keepers]]
        callbacks = {"on_change": list, "on_idle": lambda: self.parked_at.append(self.loop.time())}
        self.keepers = [keeper.Keeper(host, lambda: NODE, ask=self.ask, **callbacks, **options) for host in self.hosts]
        self.loop.create_task(self.run())

    def list_nodes(self):
        self.listed_at.append(self.loop.time())
        return {name: dict(free) for name, free in self.free.items()}

    def ask(self, request):
        self.counts["requests"] += 1
        response = Future()
        if self.error is None:
            self.loop.create_task(self.readings.watch(request)).add_done_callback(partial(self.respond, response))
        elif self.error != "hangs":
            response.set_exception(self.error)
        return response

    def respond(self, response, task):
        if not response.cancelled() and not task.cancelled():
            response.set_result(task.result())

    async def run(self):
        while True:
            for agent in self.keepers:
                agent._sync(is_last=False)
                agent._decide()
            await asyncio.sleep(keeper.TICK)

    def wait(self, seconds):
        self.loop.run_until(self.loop.time() + seconds)

    def allocate(self, name="a", cpu_mhz=2000, memory_mb=0):
        agent = self.keepers[0]
        runner = SimpleNamespace(alloc=SimpleNamespace(id=name), tasks=())
        agent._runners[name], agent._starts[name] = runner, lambda: self.counts.update(["started"])
        agent._core.request(name, Claim(cpu_mhz, memory_mb), self.loop.time())


@pytest.fixture
def make_fleet(monkeypatch):
    fleets = []
    yield lambda *sizes, **options: fleets.append(Fleet(monkeypatch, *sizes, **options)) or fleets[-1]
    for fleet in fleets:
        close_tasks(fleet.loop)


@pytest.mark.parametrize("size", [2, 40])
def test_the_listings_do_not_grow_with_the_fleet(make_fleet, size):
    fleet = make_fleet(size)
    fleet.wait(59)
    assert len(fleet.listed_at) == 30
    assert fleet.counts == {"requests": 3 * size}


@pytest.mark.parametrize(("size", "is_waiting", "period"), [(3, False, 2), (3, True, 1), (2000, True, 4)])
def test_a_server_lists_a_larger_cluster_less_often(make_fleet, size, is_waiting, period):
    fleet = make_fleet(size, 1)
    fleet.free["0"][CPU] = 0
    if is_waiting:
        fleet.keepers[0]._core.request("a", Claim(cpu_mhz=2000, is_movable=False), 0)
        fleet.keepers[0]._runners["a"] = SimpleNamespace(alloc=SimpleNamespace(id="a"), tasks=())
    fleet.wait(30)
    assert {round(later - earlier) for earlier, later in pairwise(fleet.listed_at)} == {period}


def test_only_the_host_whose_resources_change_gets_a_response(make_fleet):
    fleet = make_fleet(10)
    fleet.wait(3)
    before = fleet.counts["requests"]
    fleet.free["0"][CPU] = 0
    fleet.wait(14)
    assert [agent.ray_usage is not None for agent in fleet.keepers] == [True] + 9 * [False]
    assert fleet.counts["requests"] - before <= 7
    fleet.wait(23)
    fleet.free["0"][CPU] = TOTALS[CPU]
    fleet.wait(2.5)
    assert fleet.keepers[0].ray_usage is None


@pytest.mark.parametrize("error", [None, NotFound("no server"), "hangs"])
def test_an_allocation_that_loses_to_ray_is_declined_with_or_without_servers(make_fleet, error):
    fleet = make_fleet(3, 1)
    fleet.wait(5)
    fleet.error, fleet.free["0"][CPU] = error, 0
    fleet.allocate()
    fleet.wait(RESERVATION_TIMEOUT + (2 if error is None else 4))
    assert fleet.keepers[0].ray_usage.declined_allocs == ("a",) and not fleet.counts["started"]


@pytest.mark.parametrize(("size", "period"), [(3, 2), (500, 20)])
def test_without_servers_a_host_lists_a_larger_cluster_less_often(make_fleet, size, period):
    fleet = make_fleet(size, 1)
    fleet.error = NotFound("no server")
    fleet.wait(70)
    assert {later - earlier for earlier, later in pairwise(fleet.listed_at)} == {period}
    fleet.error = None
    fleet.wait(feed.WAIT + 3)
    fleet.listed_at.clear()
    fleet.wait(40)
    assert len(fleet.listed_at) == 20  # only the server's


def test_without_servers_a_host_of_a_very_large_cluster_asks_only_about_its_own_groups(make_fleet):
    fleet = make_fleet(2000, 1)
    (host,) = fleet.hosts
    fleet.allocate()
    fleet.wait(45)
    fleet.error = NotFound("no server")
    fleet.wait(100)
    fleet.listed_at.clear()
    host.remove(slot := min(host.slots))  # by another program
    fleet.wait(200)
    assert (fleet.listed_at, host.slots) == ([], {slot})


def test_demand_anywhere_frees_the_unused_groups(make_fleet):
    fleet = make_fleet(3, 1)
    fleet.keepers[0]._core._removals = 10 * REMOVALS_PER_DOUBLING
    fleet.allocate()
    fleet.wait(5)
    assert fleet.counts["started"] and not fleet.counts["demand"]
    fleet.keepers[0]._release("a")
    fleet.wait(45)
    assert fleet.hosts[0].slots
    fleet.demand.append({CPU: 1})
    fleet.wait(3.5)
    assert not fleet.hosts[0].slots


@pytest.mark.parametrize(
    ("shape", "is_returned"),
    [
        ({CPU: 3}, True),
        ({CPU: 4}, False),
        ({CPU: 2, MEMORY: 100 * MIB}, True),
        ({CPU: 2, "node:10.0.0.9": 0.001}, False),
        ({CPU: 2, f"{IMPLICIT}replica": 1}, True),
    ],
)
def test_a_host_of_a_large_cluster_keeps_its_groups_unless_the_waiting_work_would_fit(make_fleet, shape, is_returned):
    fleet = make_fleet(200, 1)
    fleet.allocate(memory_mb=1100)
    fleet.wait(3)
    fleet.free["0"] |= {CPU: 0, MEMORY: 0}
    fleet.keepers[0]._release("a")
    fleet.wait(10)
    assert len(fleet.hosts[0].slots) == 2
    fleet.demand.append(shape)
    fleet.wait(3.5)
    assert any(slot.resource == CPU for slot in fleet.hosts[0].slots) != is_returned


def test_waiting_work_gets_the_groups_as_soon_as_enough_of_them_are_unused(make_fleet):
    fleet = make_fleet(200, 1)
    fleet.demand.append({CPU: 6})
    for name in "ab":
        fleet.allocate(name, 3000)
    fleet.wait(3)
    fleet.free["0"][CPU] = 0
    for name in "ab":
        assert len(fleet.hosts[0].slots) == 2
        fleet.keepers[0]._release(name)
        fleet.wait(12)
    assert len(fleet.hosts[0].slots) < 2


def test_an_agent_that_does_not_say_what_it_could_return_is_told_of_all_demand():
    reading = Listing({"0": {}}, [{CPU: 99}]).reading_for(WatchRay(node_id="0", resources=(CPU,), wants_demand=True))
    assert reading.view.demanded == (CPU,)


def test_the_head_is_asked_about_a_granted_group_only_if_the_readings_lack_the_group(make_fleet):
    fleet = make_fleet(1)
    (host,) = fleet.hosts
    fleet.allocate()
    fleet.wait(45)
    polls, (slot,) = host.polls, host.slots
    fleet.wait(3 * keeper.VERIFY_PERIOD)
    assert host.polls == polls
    host.remove(slot)  # by another program
    fleet.wait(3)
    assert host.slots == {slot}


@pytest.mark.parametrize(("is_untested", "shapes"), [(False, 0), (True, 4)])
def test_an_untested_ray_counts_as_waiting_for_everything(monkeypatch, is_untested, shapes):
    monkeypatch.setattr(groups, "is_untested", lambda: is_untested)
    monkeypatch.setattr(ray_internals, "pending_requests", list)
    assert len(groups.demanded()) == shapes


def test_a_worker_parks_one_idle_timeout_after_its_last_use(make_fleet):
    fleet = make_fleet(1, idle_timeout=45)
    fleet.hosts[0].worker_type, fleet.free["0"][CPU] = "worker", 0
    fleet.wait(70)
    fleet.free["0"][CPU] = TOTALS[CPU]
    fleet.wait(50)
    (parked_at,) = fleet.parked_at
    assert parked_at >= 70 + 45


def test_a_host_reads_only_its_own_record_at_its_start(monkeypatch):
    records = {name: {"NodeID": name, "Resources": TOTALS} for name in ("0a", "0b")}
    monkeypatch.setattr(ray_internals, "head_client", object)
    monkeypatch.setattr(ray_internals, "live_nodes", lambda client, node_id: [records[node_id.hex()]])
    monkeypatch.setattr(groups, "alive_nodes", lambda: pytest.fail("a listing"))
    assert groups.node_record("0b") is records["0b"]
    monkeypatch.setattr(ray_internals, "live_nodes", lambda client: [])  # a Ray without node selectors
    monkeypatch.setattr(groups, "alive_nodes", records.copy)
    assert groups.node_record("0b") is records["0b"]


async def test_a_keepers_thread_gets_its_readings_from_a_real_server(tmp_path, monkeypatch):
    listers = set()

    def list_nodes():
        listers.add(threading.current_thread().name)
        return {"0": {**TOTALS, "GPU": 0}}

    monkeypatch.setattr(ray_internals, "available_by_node", list_nodes)
    monkeypatch.setattr(feed, "GRACE", 600)
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        start_duties(cluster.server, [read_ray])
        ask = asking(Servers(cluster.server.names(), cluster.peers.seen_from("node-0")))
        agent = keeper.Keeper(Groups("0", TOTALS), lambda: NODE, ask=ask, on_change=list, on_idle=list)
        agent.start()
        try:
            await until(lambda: not agent._core.is_ray_idle)
        finally:
            await asyncio.to_thread(agent.close)
    assert listers and "ledger" not in listers
