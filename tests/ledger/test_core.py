"""The ledger's core against a model of one Ray node, with a simulated clock."""

from __future__ import annotations

import random
from itertools import count

import pytest
from msgspec.structs import replace

from orch.core.ledger.layout import CPU, MEMORY, Card, layout_of
from orch.core.ledger.reservations import Claim
from orch.model.nodes.node import DeviceGroup, DeviceInstance, RayUsage
from tests.ledger.ray_model import GPUS, NODE, TOTALS, Host, gpus


def test_the_host_searches_for_its_gpu_and_releases_the_others() -> None:
    host = Host()
    host.submit("a", gpus(2))
    host.run(3)
    assert (list(host.running), host.cards(host.granted)) == (["a"], {"GPU-2"})


def test_a_gpu_that_ray_holds_is_reported_and_only_movable_allocations_are_declined() -> None:
    host = Host()
    host.take("actor", "GPU", 1, host.work)
    host.submit("batch", gpus(0))
    host.submit("system", gpus(0, is_movable=False))
    host.run(30)
    assert host.ledger.ray_usage() == RayUsage(device_ids=("GPU-0",), declined_allocs=("batch",))
    assert "waiting for Ray to release 1 GPU" in host.notes
    assert (host.running, host.cards(host.granted)) == ({}, set())
    host.work.clear()
    host.run(2)
    assert list(host.running) == ["system"]


@pytest.mark.parametrize("claim", [gpus(0), Claim(cpu_mhz=35_000)], ids=["GPU", "CPU"])
def test_groups_that_a_busy_head_is_still_placing_do_not_count_as_rays_work(claim) -> None:
    host = Host()
    host.submit("a", claim)
    for host.now in range(8):
        host.ledger.plan(host.now)
        for slot in host.ledger.groups():
            host.take(slot, slot.resource, host.layout.slots()[slot], host.granted)
            host.ledger.queued(slot, is_queued=True)
        host.ledger.observe({name: host.free(name) for name in (CPU, MEMORY, "GPU")}, host.now)
        host.ledger.decide(host.now)
        assert host.ledger.ray_usage() is None
    host.run(2)
    assert list(host.running) == ["a"]


def test_short_allocations_share_a_block_without_calls_to_ray() -> None:
    host = Host()
    host.submit("first", Claim(cpu_mhz=100))
    host.run(1)
    host.stop("first")
    host.run(1)
    assert host.ledger.request("second", Claim(cpu_mhz=2_000), host.now)
    assert not host.ledger.request("third", Claim(cpu_mhz=2_000), host.now)


def test_capacity_that_ray_does_not_advertise_needs_no_placement_group() -> None:
    host = Host({})
    host.submit("all", Claim(35_000, 10_000, frozenset({"GPU-0"})))
    host.run(1)
    assert (list(host.running), host.granted) == (["all"], {})


def test_only_steady_ray_usage_is_reported_and_the_remainder_can_be_reserved() -> None:
    host = Host()
    host.take("cpu", CPU, 3, host.work)
    host.take("memory", MEMORY, 100, host.work)
    host.run(5)
    assert host.ledger.ray_usage() is None
    host.run(6)
    assert host.ledger.ray_usage() == RayUsage(cpu=5_000, memory_mb=3_375)
    host.submit("rest", Claim(30_000, 6_625))
    host.run(1)
    assert list(host.running) == ["rest"]


def test_without_ray_only_allocations_without_gpus_start_and_they_are_reserved_later() -> None:
    host = Host()
    host.is_reachable = False
    host.submit("web", Claim(cpu_mhz=100))
    host.submit("train", gpus(1))
    host.run(60)
    assert (list(host.running), host.ledger.ray_usage()) == (["web"], None)
    host.is_reachable = True
    host.run(3)
    assert (list(host.running), host.free(CPU), host.cards(host.granted)) == (["web", "train"], 32, {"GPU-1"})


def test_a_gpu_stays_reserved_when_the_next_agent_cannot_list_it() -> None:
    host = Host()
    host.submit("a", gpus(1))
    host.run(3)
    host.layout = layout_of(replace(NODE, node_resources=replace(NODE.node_resources, devices=())), TOTALS, {})
    host.restart_agent()
    host.run(30)
    assert host.cards(host.granted) == {"GPU-1"}


def test_device_masks_and_mig_instances_map_to_rays_gpus() -> None:
    parts = tuple(DeviceInstance(id=f"MIG-{n}", locality={"Index": 4, "Parent": "GPU-4abc"}) for n in range(2))
    group = DeviceGroup(vendor="nvidia", type="gpu", name="h", instances=(*GPUS[:2], *parts))
    node = replace(NODE, node_resources=replace(NODE.node_resources, devices=(group,)))
    assert layout_of(node, {"GPU": 2}, {"GPU": ["1", "GPU-4a", "0"]}).devices == {
        "GPU-0": None, "GPU-1": Card("GPU", "1"), "MIG-0": Card("GPU", "GPU-4a"), "MIG-1": Card("GPU", "GPU-4a"),
    }  # fmt: skip


@pytest.mark.parametrize("seed", range(6))
def test_nothing_is_reserved_twice_and_nothing_leaks(seed: int) -> None:
    rng, host, names = random.Random(seed), Host(), map(str, count())
    for _ in range(150):
        claims = {**host.running, **host.waiting}
        match rng.randrange(9):
            case 0 | 1:
                resource = rng.choice(("GPU", "GPU", CPU))
                host.take(next(names), resource, 1 if resource == "GPU" else rng.randint(1, 20), host.work)
            case 2 | 3 if host.work:
                del host.work[rng.choice(list(host.work))]
            case 4 | 5 if len(claims) < 5 and not any(len(claim.devices) == 4 for claim in claims.values()):
                devices = frozenset(item.id for item in rng.sample(GPUS, rng.choice((0, 1, 1, 2, 4))))
                host.submit(next(names), Claim(rng.randint(1, 7_000), 500, devices, is_movable=rng.random() < 0.8))
            case 6 | 7 if claims:
                host.stop(rng.choice(list(claims)))
            case 8:
                if rng.random() < 0.5:
                    host.ledger.wind_down(host.now)
                    host.granted = {slot: held for slot, held in host.granted.items() if slot in host.ledger.groups()}
                host.restart_agent()
        host.run(rng.choice((0, 0.25, 1, 4)))
        assert {device for claim in host.running.values() for device in claim.devices} <= host.cards(host.granted)
        reserved = sum(size for resource, size, _ in host.granted.values() if resource == CPU)
        assert sum(claim.cpu_mhz for claim in host.running.values()) <= reserved * 1_000
    host.run(20)
    usage = host.ledger.ray_usage() or RayUsage()
    assert {name for name, claim in host.waiting.items() if claim.is_movable} == set(usage.declined_allocs)
    for name in (*host.running, *host.waiting):
        host.stop(name)
    host.ledger.demanded = {CPU, MEMORY, "GPU"}
    host.run(20)
    assert host.granted == {}
    assert set((host.ledger.ray_usage() or RayUsage()).device_ids) == host.cards(host.work)


def test_a_device_in_use_is_never_reported_as_held_by_ray() -> None:
    """The scheduler would take the report as a reason to displace the running allocation."""
    host = Host()
    host.take("first", "GPU", 1, host.work)
    host.take("second", "GPU", 1, host.work)
    host.running["a"] = gpus(0)
    host.restart_agent()
    host.run(30)
    assert any(note.startswith("Conflict: a Ray task or actor also uses GPU-0") for note in host.notes)
    assert host.ledger.ray_usage() == RayUsage(device_ids=("GPU-1",))


def test_a_device_stays_reserved_until_its_last_allocation_ends() -> None:
    host = Host()
    for name in ("a", "b"):
        host.submit(name, gpus(1))
    host.run(3)
    host.stop("a")
    host.run(120)
    assert host.cards(host.granted) == {"GPU-1"}
    host.stop("b")
    host.run(120)
    assert not host.cards(host.granted)
