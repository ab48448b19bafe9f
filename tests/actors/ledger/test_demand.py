"""Blocked jobs as autoscaler demand."""

from __future__ import annotations

from pathlib import Path

import aiohttp
import pytest

from orch.actors.ledger.demand import Demand, Need, blocked_needs
from orch.actors.ledger.layout import MIB
from tests.support.cluster import local_cluster, until
from tests.support.quota_world import QuotaWorld, gpu_node


def test_granted_demand_backs_off_until_the_job_makes_progress() -> None:
    demand, needs = Demand(), {"a": Need({"GPU": 1}, count=2, queued=2)}
    assert list(demand.groups(needs, 0)) == ["a/0", "a/1"]
    demand.granted("a/0", 0)
    assert list(demand.groups(needs, 29)) == ["a/1"]
    assert list(demand.groups(needs, 30)) == ["a/0", "a/1"]
    demand.granted("a/0", 30)
    assert list(demand.groups(needs, 89)) == ["a/1"]
    assert list(demand.groups({"a": Need({"GPU": 1}, count=1, queued=1)}, 89)) == ["a/0"]
    assert demand.groups({}, 90) == {}


async def test_blocked_groups_become_bundles_of_whole_cpus_and_gpus(tmp_path: Path) -> None:
    def group(name: str, count: int, gpus: float) -> dict[str, object]:
        task = {"Name": "t", "Driver": "docker", "Config": {"image": "x"}, "Orch": {"GPUs": gpus}}
        return {"Name": name, "Count": count, "Tasks": [{**task, "Resources": {"CPU": 1000, "MemoryMB": 100}}]}

    job = {"ID": "j", "Type": "batch", "TaskGroups": [group("whole", 3, 2), group("halves", 5, 0.5)]}
    async with local_cluster(tmp_path, nodes=0, http=True) as cluster:
        async with aiohttp.ClientSession() as session:
            await session.put(f"{cluster.address}/v1/jobs", json={"Job": job}, raise_for_status=True)
        await until(lambda: len(blocked_needs(cluster.server.state())) == 2)
        assert list(blocked_needs(cluster.server.state()).values()) == [
            Need({"CPU": 1, "GPU": 2, "memory": 100 * MIB}, count=3, queued=3),
            Need({"CPU": 1, "GPU": 1, "memory": 200 * MIB}, count=3, queued=5),
        ]


def demand_of(world: QuotaWorld) -> list[int]:
    return [need.queued for need in blocked_needs(world.state).values()]


def test_jobs_share_what_their_quota_leaves_and_a_gang_asks_for_all_or_nothing() -> None:
    world = QuotaWorld(gpu_node(1))  # too small for any of the allocations
    world.limit("ml", cpu=15_000)
    world.submit("ml", "large-gang", 4, job={"Type": "batch", "Priority": 90, "Orch": {"Gang": True}}, CPU=5000)
    assert demand_of(world) == []
    world.submit("ml", "gang", 2, job={"Type": "batch", "Priority": 80, "Orch": {"Gang": True}}, CPU=5000)
    world.submit("ml", "array", 5, job={"Type": "batch"}, CPU=5000)
    world.submit("default", "unlimited", 5, job={"Type": "batch", "Priority": 10}, CPU=5000)
    assert demand_of(world) == [2, 1, 5]


@pytest.mark.parametrize(
    ("limit", "task", "resources", "demand"),
    [
        ({"device": {"name": "gpu", "count": 8}}, {"GPUs": 4}, {}, [2]),
        ({"device": {"name": "gpu", "count": 3}}, {"GPUs": 4}, {}, []),
        ({"device": {"name": "gpu", "count": 1}}, {"GPUs": 0.5}, {"CPU": 5000}, [2]),
        ({"device": {"name": "nvidia/gpu", "count": 8}}, {}, {"Devices": [{"Name": "nvidia/gpu", "Count": 4}]}, [2]),
        ({"device": {"name": "gpu", "count": 8}}, {}, {"Devices": [{"Name": "nvidia/gpu/H100", "Count": 4}]}, [2]),
        ({"device": {"name": "nvidia/gpu", "count": 8}}, {"GPUs": 4}, {}, [5]),  # another vendor's cards may come
        ({"cores": 100}, {}, {"Cores": 40, "CPU": 0}, [2]),
    ],
)
def test_a_quota_bounds_the_demand_of_five_allocations(limit, task, resources, demand) -> None:
    world = QuotaWorld(gpu_node(1))
    world.limit("ml", **limit)
    world.submit("ml", "train", 5, task={"Orch": task}, job={"Type": "batch"}, **resources)
    assert demand_of(world) == demand


def test_running_allocations_use_up_the_quota_first() -> None:
    world = QuotaWorld(gpu_node(1))
    world.limit("ml", cpu=10_000)
    world.submit("ml", "array", 5, job={"Type": "batch"}, CPU=3000)
    assert (len(world.live("array")), demand_of(world)) == (1, [2])


@pytest.mark.parametrize(
    ("is_granted", "seconds", "demand"),
    [(False, 890, [1]), (False, 900, [1, 2]), (True, 90, [1]), (True, 100, [1, 2])],
)
@pytest.mark.parametrize("options", [{}, {"Gang": True}])
def test_a_job_that_no_host_helps_leaves_the_quota_to_the_next_job(options, is_granted, seconds, demand) -> None:
    world = QuotaWorld(gpu_node(1))
    world.limit("ml", cpu=90_000)
    world.submit("ml", "too-large", 1, job={"Type": "batch", "Priority": 90, "Orch": options}, CPU=90_000)
    world.submit("ml", "small", 2, job={"Type": "batch"}, CPU=5000)
    tracker = Demand()
    for now in range(0, seconds + 1, 10):
        needs = blocked_needs(world.state, tracker.stalled(now))
        for name in tracker.groups(needs, now):
            if is_granted:
                tracker.granted(name, now)
    assert [need.queued for need in needs.values()] == demand
