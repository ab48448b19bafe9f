"""A host holds few placement groups and removes few, against the model of one Ray node."""

from __future__ import annotations

import random

import pytest

from orch.core.ledger.keeping import LINGER, LONGEST, MAX_DOUBLINGS
from orch.core.ledger.layout import CPU, MEMORY, Slot
from orch.core.ledger.reservations import Claim
from tests.ledger.ray_model import TOTALS, Host, gpus

ALL_GPUS = gpus(0, 1, 2, 3).devices


def count(host: Host, resource: str) -> int:
    return sum(name == resource for name, _, _ in host.granted.values())


@pytest.mark.parametrize("cores", [1, 2, 5, 12, 16, 17, 35])
def test_any_amount_takes_a_handful_of_groups_and_less_than_a_spare_block(cores: int) -> None:
    host = Host({**TOTALS, CPU: cores})
    host.submit("private", Claim(cpu_mhz=(35 - cores) * 1_000))
    block = host.layout.pools[CPU].blocks[0]
    for used in (*range(1, cores + 1), *range(cores - 1, -1, -1)):
        if str(used) in host.running or used == 0:
            host.stop(str(used + 1))
        else:
            host.submit(str(used), Claim(cpu_mhz=1_000))
        host.ledger.demanded = {CPU}
        for _ in range(12):
            host.run(0.25)
            assert cores - host.free(CPU) >= len(host.running) - 1
        assert len(host.running) - 1 == used <= cores - host.free(CPU) < used + block
        assert count(host, CPU) <= 5


def test_a_job_with_all_gpus_takes_one_group_for_each_resource() -> None:
    host = Host()
    host.submit("train", Claim(18_000, 4_000, ALL_GPUS))
    host.run(1)
    assert (list(host.running), len(host.granted), host.cards(host.granted)) == (["train"], 3, ALL_GPUS)
    host.restart_agent()
    host.run(10)
    assert (len(host.granted), host.removed) == (3, 0)


def test_a_smaller_job_never_inherits_the_group_for_all_gpus() -> None:
    host = Host()
    host.submit("train", gpus(0, 1, 2, 3))
    host.run(1)
    host.submit("next", gpus(1))
    host.run(5)
    assert (list(host.running), host.cards(host.granted)) == (["train"], ALL_GPUS)
    host.stop("train")
    host.run(3)
    assert (list(host.running), host.cards(host.granted)) == (["next"], {"GPU-1"})


def test_shares_of_all_gpus_leave_the_cards_usable_for_other_shares() -> None:
    host = Host()
    host.submit("spread", Claim(devices=ALL_GPUS, has_shares=True))
    host.run(1)
    host.submit("other", gpus(1, has_shares=True))
    host.run(1)
    assert list(host.running) == ["spread", "other"]


def test_a_job_for_all_gpus_is_declined_if_ray_has_just_taken_a_gpu() -> None:
    host = Host()
    host.take("actor", "GPU", 1, host.work)
    host.submit("train", gpus(0, 1, 2, 3))
    host.run(10)
    usage = host.ledger.ray_usage()
    assert usage and (usage.device_ids, usage.declined_allocs, host.granted) == (("GPU-0",), ("train",), {})


def test_the_single_blocks_of_release_0_2_0_stay_until_large_groups_replace_them() -> None:
    host = Host()
    host.running["old"] = Claim(cpu_mhz=15_000, devices=ALL_GPUS)
    for resource, groups, size in ((CPU, 5, 3), ("GPU", 4, 1)):
        for number in range(groups):
            host.take(Slot(resource, number), resource, size, host.granted)
    host.restart_agent()
    for _ in range(40):
        host.run(0.25)
        assert host.free(CPU) <= 20 and host.cards(host.granted) == ALL_GPUS
    assert (host.free(CPU), count(host, CPU), count(host, "GPU")) == (20, 3, 4)


def test_removals_become_rare_until_rays_own_work_waits() -> None:
    host, rng = Host(), random.Random(1)
    removed = []
    for _ in range(200):  # a job every quarter of an hour
        host.submit("job", Claim(rng.randint(1, 35_000), rng.randint(1, 7_000), gpus(rng.randrange(4)).devices))
        host.run(2.5)
        assert "job" in host.running
        host.stop("job")
        host.now += 1_000
        host.run(0.25)
        removed.append(host.removed)
    assert removed[-1] - removed[150] < 50 < removed[50] / 5, "less than one removal for each job"
    assert len(host.granted) <= 14 and host.ledger.unused(host.now)
    host.ledger.demanded, memory = {"GPU"}, host.free(MEMORY)
    host.run(2.5)
    assert (host.free("GPU"), host.free(MEMORY)) == (4, memory) != (4, 6_000)
    host.now += LINGER * 2**MAX_DOUBLINGS
    host.run(2.5)
    assert host.free(MEMORY) == 6_000, "without any demand too, Ray gets everything back in the end"


def test_in_a_large_cluster_the_groups_pass_from_job_to_job_and_go_back_after_a_day() -> None:
    host, rng = Host(), random.Random(1)
    host.ledger.hosts = 2000
    granted: set[object] = set()
    for _ in range(60):
        host.submit("job", Claim(rng.randint(1, 35_000), rng.randint(1, 7_000), gpus(rng.randrange(4)).devices))
        host.run(2.5)
        assert "job" in host.running
        host.stop("job")
        host.now += 1_000
        host.run(0.25)
        assert granted <= (granted := set(host.granted))
    assert host.removed < 5, "only requests that Ray could not grant"
    host.submit("job", Claim(5_000, devices=gpus(3).devices))
    host.run(0.25)
    assert host.ledger.unused(host.now) == {CPU: 30 - host.free(CPU), MEMORY: 6_000 - host.free(MEMORY), "GPU": 3}
    host.stop("job")
    host.now += LONGEST
    host.run(0.25)
    assert host.granted == {}


@pytest.mark.parametrize(("hosts", "gap", "is_returned"), [(50, 3, True), (2000, 75, False), (2000, 85, True)])
def test_waiting_work_takes_no_short_gap_between_jobs_in_a_large_cluster(
    hosts: int, gap: int, is_returned: bool
) -> None:
    host = Host()
    host.ledger.hosts, host.ledger.demanded = hosts, {"GPU"}
    host.submit("job", gpus(0))
    host.run(2)
    host.stop("job")
    host.run(gap)
    assert host.free("GPU") == (4 if is_returned else 3)


def test_while_rays_own_work_waits_a_job_leaves_only_the_records_of_its_groups() -> None:
    host, rng = Host(), random.Random(1)
    host.ledger.demanded = {CPU, MEMORY, "GPU"}
    for _ in range(50):
        before = host.removed
        host.submit("job", Claim(rng.randint(1, 35_000), rng.randint(1, 7_000), gpus(rng.randrange(4)).devices))
        host.run(10)
        host.stop("job")
        host.run(2.5)
        assert 0 < host.removed - before <= 5 + 5 + 4


@pytest.mark.parametrize(
    "claim", [Claim(17_000, 3_000), Claim(35_000, is_movable=False), gpus(0, 1, 2, 3, is_movable=False)]
)
def test_a_job_that_keeps_running_or_waiting_removes_no_group(claim: Claim) -> None:
    host = Host()
    host.ledger.demanded = {CPU, MEMORY, "GPU"}
    assert host.take("actor", "GPU", 1, host.work) and host.take("task", CPU, 10, host.work)
    host.submit("job", claim)
    host.run(30)
    before = host.removed
    host.run(120)
    assert host.removed == before


def after_a_large_job() -> Host:
    """A host of a large cluster, with an unused group of 18 of its 35 CPUs."""
    host = Host()
    host.ledger.hosts = 100
    host.submit("large", Claim(18_000))
    host.run(1)
    host.stop("large")
    assert (host.free(CPU), count(host, CPU)) == (17, 1)
    return host


def test_a_small_job_leaves_the_large_group_that_it_has_inherited() -> None:
    host = after_a_large_job()
    host.submit("small", Claim(1_000))
    host.run(10)
    assert host.take("actors", CPU, host.free(CPU), host.work)
    host.ledger.demanded = {CPU}
    host.run(10)
    assert (list(host.running), host.free(CPU)) == (["small"], 18)


@pytest.mark.parametrize(("rays_cpus", "free"), [(17, 18), (5, 30), (1, 16)])
def test_an_unused_large_group_goes_back_once_ray_leaves_no_room_for_smaller_groups(rays_cpus: int, free: int) -> None:
    host = after_a_large_job()
    assert host.take("actors", CPU, rays_cpus, host.work)
    host.run(10)
    assert host.free(CPU) == free
