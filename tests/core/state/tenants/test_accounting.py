"""Usage accounts: exact totals by day, decay, and survival of garbage collection and snapshots."""

from __future__ import annotations

from math import log

import pytest
from msgspec.structs import replace

from orch.core.state.snapshots.archive import digest, dump, load
from orch.core.state.tenants.quotas import share_of, usage_by_day, usage_now
from orch.model.command import ClusterMetadata, NodeRegister
from orch.model.levels import FORMAT_VERSION
from orch.model.tenants.usage import DAY, HALF_LIFE, KEPT_DAYS, Consumption, NamespaceUsage, usage_at
from orch.model.values import SECOND
from tests.support.broker_cluster import Cluster, make_alloc, make_node
from tests.support.quota_world import QuotaWorld

HOUR = 3600 * SECOND


def test_totals_are_split_at_midnight_and_outlive_their_job() -> None:
    world = QuotaWorld()
    world.attach("ml", "")
    day = world.now // DAY + 1
    world.now = day * DAY + 23 * HOUR
    world.submit("ml", "web", 2, CPU=1500, MemoryMB=1024, task={"Orch": {"GPUs": 0.25}})
    world.now = (day + 2) * DAY + 2 * HOUR
    rate = Consumption(cpu=3, gpu=0.5, memory=2048)
    hours = {day: 1, day + 1: 24, day + 2: 2}
    expected = {when: Consumption().plus(rate, count * 3600) for when, count in hours.items()}
    assert usage_by_day(world.state, "ml", world.now) == expected
    world.stop("ml", "web", purge=True)
    assert not list(world.state.allocs())
    restored = load(dump(world.store)())
    assert digest(restored) == digest(world.store)
    assert usage_by_day(restored.snapshot(), "ml", world.now) == expected


def test_old_days_are_dropped() -> None:
    world = QuotaWorld()
    world.submit("default", "web")
    for count in (2, 3):
        world.now += 300 * DAY
        world.submit("default", "web", count)
    assert len(world.state.daily_usage("default")) == KEPT_DAYS


def test_decay_halves_in_a_half_life_regardless_of_write_frequency() -> None:
    idle = NamespaceUsage(updated_at=1, decayed=Consumption(gpu=8))
    assert usage_at(idle, 1 + 2 * HALF_LIFE).decayed.gpu == pytest.approx(2)
    busy = stepped = NamespaceUsage(updated_at=DAY, rate=Consumption(cpu=1))
    for hour in range(1, 25):
        stepped = usage_at(stepped, DAY + hour * HOUR)
    assert usage_at(busy, 2 * DAY).decayed.cpu == pytest.approx(stepped.decayed.cpu)
    assert stepped.decayed.cpu == pytest.approx(0.5 * 86400 / log(2))
    assert usage_at(stepped, DAY) is stepped  # a new leader's clock may be behind


def test_accounts_of_an_upgraded_cluster_start_with_the_running_allocations() -> None:
    cluster = Cluster(make_node("n1"))
    cluster.place(make_alloc("a", "n1", cpu=500))
    assert cluster.store.snapshot().namespace_usage("default") is None
    cluster.apply(ClusterMetadata(cluster_id="c", level=FORMAT_VERSION, accounting_start=DAY))
    assert usage_now(cluster.store.snapshot(), "default", DAY + HOUR).today.cpu == 2 * 3600


def test_sums_follow_a_node_whose_core_speed_changes() -> None:
    node = make_node("n1")
    cluster = Cluster(node)
    cluster.place(make_alloc("a", "n1", cpu=500))
    faster = replace(node.node_resources, cpu=replace(node.node_resources.cpu, cpu_shares=2000))
    cluster.apply(NodeRegister(node=replace(node, node_resources=faster)))
    assert cluster.store.snapshot().reserved("default")["millicores"] == 1000
    assert cluster.store.copy().snapshot().reserved("default") == cluster.store.snapshot().reserved("default")


def test_the_weight_divides_the_share_and_survives_an_update_without_a_weight() -> None:
    world = QuotaWorld()
    world.act("namespace.upsert", Namespace={"Name": "ml", "FairShareWeight": 4}, SetsWeight=True)
    world.submit("ml", "web")
    weighted = share_of(world.state, "ml", world.now)
    world.ask("namespace.upsert", Namespace={"Name": "ml", "Description": "from Nomad's CLI"})
    assert share_of(world.state, "ml", world.now) == weighted > 0
    world.ask("namespace.upsert", Namespace={"Name": "ml"}, SetsWeight=True)
    assert share_of(world.state, "ml", world.now) == 4 * weighted
