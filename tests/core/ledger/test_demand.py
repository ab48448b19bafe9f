"""Blocked jobs as autoscaler demand."""

from __future__ import annotations

from pathlib import Path

import aiohttp
import pytest
from msgspec.structs import replace

from orch.core.ledger.demand import Demand, Need, blocked_needs
from orch.core.ledger.layout import MIB
from tests.support.cases import cases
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
    return [need.queued for need in blocked_needs(world.state).values() if need.count]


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
        ({"device": {"name": "gpu", "count": 1}}, {"GPUMemory": "8GiB"}, {"CPU": 5000}, [5]),
        ({"device": {"name": "gpu", "count": 0}}, {"GPUMemory": "8GiB"}, {"CPU": 5000}, []),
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


def changes_of_demand(world, seconds, *, is_granted=False, events=None) -> dict[int, dict[int, int]]:
    """Each new state of the demand by its second: the allocations that ask for a host, by their memory in MiB."""
    tracker, changes, last = Demand(), {}, None
    for now in range(0, seconds + 1, 10):
        if now in (events or {}):
            events[now]()
        needs = blocked_needs(world.state, tracker.stalled())
        for name in tracker.groups(needs, now):
            if is_granted:
                tracker.granted(name, now)
        asking = {need.bundle["memory"] // MIB: need.queued for need in needs.values() if need.count}
        if asking != last:
            changes[now] = last = asking
    return changes


def blocked_world(*jobs: tuple[int, bool]) -> QuotaWorld:
    """Jobs by count and whether they are gangs, under a quota for four allocations.

    The priority falls from job to job, and the memory, 100 MiB, 200 MiB and so on, tells the jobs apart.
    """
    world = QuotaWorld(gpu_node(1))
    world.limit("ml", cpu=20_000)
    for number, (count, is_gang) in enumerate(jobs, 1):
        job = {"Type": "batch", "Priority": 90 - number, "Orch": {"Gang": is_gang}}
        world.submit("ml", f"job-{number}", count, job=job, CPU=5000, MemoryMB=100 * number)
    return world


@cases(
    ("jobs", "is_granted", "changes"),
    a_lone_job_keeps_its_demand=([(9, False)], False, {0: {100: 4}}),
    jobs_that_fit_together_keep_their_demand=([(2, True), (2, False)], False, {0: {100: 2, 200: 2}}),
    a_stalled_job_gets_what_is_left=(
        [(4, False), (3, False)],
        False,
        {0: {100: 4}, 910: {100: 1, 200: 3}, 1810: {100: 4}, 2710: {100: 1, 200: 3}, 3610: {100: 4}},
    ),
    stalled_jobs_take_turns=(
        [(4, False), (4, False)],
        False,
        {0: {100: 4}, 910: {200: 4}, 1810: {100: 4}, 2710: {200: 4}, 3610: {100: 4}},
    ),
    a_gang_gets_a_turn_between_small_jobs=(
        [(1, False), (4, True), (1, False)],
        False,
        {0: {100: 1, 300: 1}, 910: {200: 4}, 1810: {100: 1, 300: 1}, 2710: {200: 4}, 3610: {100: 1, 300: 1}},
    ),
    useless_hosts_shorten_only_the_first_turn=(
        [(4, True), (4, False)],
        True,
        {0: {100: 4}, 100: {200: 4}, 200: {100: 4}, 1100: {200: 4}, 2000: {100: 4}, 2900: {200: 4}},
    ),
)
def test_stalled_demand_stays_within_the_quota_and_starves_no_job(jobs, is_granted, changes) -> None:
    assert changes_of_demand(blocked_world(*jobs), 3700, is_granted=is_granted) == changes


def test_a_new_job_goes_before_a_stalled_job_of_higher_priority() -> None:
    world = blocked_world((4, True))
    events = {1000: lambda: world.submit("ml", "new", 1, job={"Type": "batch"}, CPU=5000, MemoryMB=200)}
    assert changes_of_demand(world, 1800, events=events) == {0: {100: 4}, 1000: {200: 1}}


def test_a_change_of_what_the_quota_leaves_is_no_progress() -> None:
    world = blocked_world((9, False), (2, False))
    events = {500: lambda: world.limit("ml", cpu=15_000)}
    assert changes_of_demand(world, 1000, events=events) == {0: {100: 4}, 500: {100: 3}, 910: {100: 1, 200: 2}}


def test_a_job_keeps_its_backoff_while_the_quota_leaves_it_nothing() -> None:
    demand, needs = Demand(), {"a": Need({"GPU": 1}, count=1, queued=1)}
    demand.groups(needs, 0)
    demand.granted("a/0", 0)
    assert demand.groups({"a": Need({}, count=0, queued=0, withheld=1)}, 10) == {}
    assert demand.groups(needs, 20) == {}
    assert list(demand.groups(needs, 30)) == ["a/0"]


def test_progress_ends_a_stall() -> None:
    demand = Demand()
    for now in (0, 900):
        demand.groups({"a": Need({"GPU": 1}, count=2, queued=2)}, now)
    assert demand.stalled() == {"a": 900}
    demand.groups({"a": Need({"GPU": 1}, count=1, queued=1)}, 910)
    assert demand.stalled() == {}


def test_namespaces_with_one_quota_share_what_is_left_and_may_use_the_same_job_id() -> None:
    world = QuotaWorld(gpu_node(1))
    world.limit("ml", cpu=15_000)
    world.attach("vision", "ml")
    for namespace, priority in (("ml", 60), ("vision", 50)):
        world.submit(namespace, "train", 2, job={"Type": "batch", "Priority": priority}, CPU=5000)
    assert demand_of(world) == [2, 1]


def test_a_quota_below_its_use_leaves_nothing() -> None:
    world = QuotaWorld(gpu_node(1))
    world.limit("ml", cpu=10_000)
    world.submit("ml", "array", 5, job={"Type": "batch"}, CPU=3000)
    world.limit("ml", cpu=1000)
    assert [(need.count, need.queued, need.withheld) for need in blocked_needs(world.state).values()] == [(0, 0, 4)]


@pytest.mark.parametrize(("cpu", "demand"), [(20_000, [4]), (15_000, [])])
def test_the_groups_of_a_gang_fit_into_the_quota_together(cpu, demand) -> None:
    world = QuotaWorld(gpu_node(1))
    world.limit("ml", cpu=cpu)
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "x"}, "Resources": {"CPU": 5000}}
    groups = [{"Name": name, "Count": 2, "Tasks": [task]} for name in "ab"]
    world.submit("ml", "gang", job={"Type": "batch", "Orch": {"Gang": True}, "TaskGroups": groups})
    assert demand_of(world) == demand


def test_a_new_version_is_a_new_need() -> None:
    world, keys = QuotaWorld(gpu_node(1)), []
    for cpu in (5000, 6000):
        world.submit("default", "train", job={"Type": "batch"}, CPU=cpu)
        keys += blocked_needs(world.state)
    assert len(set(keys)) == 2


@cases("change", a_stopped_job={"stop": True}, a_system_job={"type": "system"}, a_sysbatch_job={"type": "sysbatch"})
def test_no_host_is_asked_for(change, monkeypatch) -> None:
    world = QuotaWorld(gpu_node(1))
    world.submit("default", "train", CPU=5000)
    assert demand_of(world) == [1]
    jobs = [job.changed(**change) for job in world.state.jobs()]
    monkeypatch.setattr(type(world.state), "jobs", lambda _: jobs)
    assert blocked_needs(world.state) == {}


def test_only_a_group_that_lacks_capacity_is_a_need() -> None:
    world, task = QuotaWorld(gpu_node(1)), {"Name": "t", "Driver": "raw_exec", "Config": {"command": "x"}}
    groups = [{"Name": f"g{cpu}", "Tasks": [{**task, "Resources": {"CPU": cpu}}]} for cpu in (100, 5000)]
    world.submit("default", "first", job={"Type": "batch", "TaskGroups": groups})
    world.ask("job.register", Job={"ID": "unscheduled", "Type": "batch", "TaskGroups": groups}, JobID="unscheduled")
    assert [need.queued for need in blocked_needs(world.state).values()] == [1]


@cases(
    ("mhz", "is_gang", "demand"),
    not_one_core=(100, True, []),
    nearly_the_gang=(14_999, True, []),
    the_whole_gang=(15_000, True, [3]),
    two_of_three=(14_999, False, [2]),
)
def test_whole_cores_count_against_a_quota_in_mhz(mhz, is_gang, demand) -> None:
    world = QuotaWorld(gpu_node(1))
    world.limit("ml", cpu=mhz)
    world.submit("ml", "train", 3, job={"Type": "batch", "Orch": {"Gang": is_gang}}, Cores=5, CPU=0)
    assert demand_of(world) == demand


@cases(("mhz", "demand"), too_little=(100, []), enough=(7500, [3]))
def test_cores_count_against_a_quota_before_the_first_node_exists(mhz, demand, monkeypatch) -> None:
    world = QuotaWorld(gpu_node(1))
    world.limit("ml", cpu=mhz)
    job = {"Type": "batch", "Orch": {"Gang": True}}
    world.submit("ml", "train", 3, job=job, Cores=1, CPU=0, MemoryMB=100_000)
    monkeypatch.setattr(type(world.state), "nodes", lambda _: [])
    assert demand_of(world) == demand


def test_a_future_core_is_as_slow_as_the_slowest_known_core() -> None:
    fast = gpu_node(1)
    cpu = replace(fast.node_resources.cpu, cpu_shares=12_000)
    resources = replace(fast.node_resources, cpu=cpu, processors=type(fast.node_resources.processors)())
    world = QuotaWorld(replace(fast, node_resources=resources), gpu_node(2))
    world.limit("ml", cpu=10_000)
    world.submit("ml", "train", 3, job={"Type": "batch"}, Cores=5, CPU=0)
    assert demand_of(world) == [2]


@cases(("lifecycle", "demand"), side_by_side=(None, [2]), in_turn=({"Hook": "prestart"}, [3]))
def test_cores_and_shares_add_up_while_their_tasks_run_together(lifecycle, demand) -> None:
    world, task = QuotaWorld(gpu_node(1)), {"Driver": "raw_exec", "Config": {"command": "x"}}
    world.limit("ml", cpu=15_000)
    tasks = [
        {**task, "Name": "main", "Resources": {"Cores": 5}},
        {**task, "Name": "helper", "Resources": {"CPU": 2000}, "Lifecycle": lifecycle},
    ]
    world.submit("ml", "train", job={"Type": "batch", "TaskGroups": [{"Name": "g", "Count": 5, "Tasks": tasks}]})
    assert demand_of(world) == demand


@cases(("is_oversubscribed", "demand"), in_force=(True, [2]), ignored=(False, [5]))
def test_a_hard_limit_of_memory_counts_where_the_scheduler_grants_it(is_oversubscribed, demand) -> None:
    world = QuotaWorld(gpu_node(1))
    pool = {"Name": "large", "SchedulerConfiguration": {"MemoryOversubscriptionEnabled": is_oversubscribed}}
    world.act("node_pool.upsert", NodePools=[pool])
    world.limit("ml", memory_max=2000)
    world.submit("ml", "train", 5, job={"Type": "batch", "NodePool": "large"}, MemoryMB=100, MemoryMaxMB=1000)
    assert demand_of(world) == demand
