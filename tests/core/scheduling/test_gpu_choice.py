"""Which GPUs a task or a gang gets on mixed hardware, and the CPU, memory and adapters that come with them."""

from random import Random

import pytest
from msgspec.structs import replace

from orch.core.lifecycle.fake_nodes import fake_node
from orch.core.scheduling.assignment.devices import OTHER_CARDS
from orch.model.errors import UserError
from orch.model.nodes.node import DeviceAttribute
from orch.model.scheduling.waiting import INFEASIBLE
from tests.support.gpu_world import A100, GIB, H100, GpuWorld, cards
from tests.support.quota_world import QuotaWorld

FOLLOWS = ["cpu", "memory"]


def adapters(active_ports=1):
    return cards("shared", 4, "linux", kind="rdma", active_ports=DeviceAttribute(int_=active_ports))


MI300 = cards("0x74a1", 8, "amd", product=DeviceAttribute(string="AMD Instinct MI300X OAM"))
RYZEN = cards("0x164e", 1, "amd", integrated=DeviceAttribute(bool_=True))
MIG = cards("MIG 1g", 4, locality={"Parent": "GPU-7"})


def models(tasks):
    return sorted(device.name for task in tasks for device in task.devices)


def sizes(tasks):
    return sorted((task.cpu.cpu_shares, task.memory.memory_mb) for task in tasks)


def test_a_task_waits_for_its_hosts_whole_cards():
    world = GpuWorld([cards("L4", 1), RYZEN])
    assert models(world.train("first", 1)) == ["L4"]
    assert world.train("second", 1) == []
    assert GpuWorld([cards("L4", 1, healthy=False), RYZEN]).train("j", 1) == []
    assert models(GpuWorld([cards("H100", 7), MIG]).train("j", 4)) == ["H100"]


def test_hosts_with_lesser_gpus_are_the_last_resort():
    world = GpuWorld([RYZEN], [MIG], [cards("L4", 1)])
    assert models(world.train("first", 1)) == ["L4"]
    assert models(world.train("many", 1, 4)) == ["MIG 1g"] * 4
    assert models(world.train("last", 1)) == ["0x164e"]


def test_several_gpus_are_whole_cards_unless_the_model_names_mig():
    assert GpuWorld([cards("L4", 1), MIG]).train("j", 2) == []
    assert GpuWorld([MIG], [cards("H100", 2, healthy=False)]).train("j", 2) == []
    assert models(GpuWorld([cards("L4", 2), MIG]).train("j", 2, GPUModel="MIG")) == ["MIG 1g"]


def test_commas_separate_alternative_models():
    world = GpuWorld([cards("L4", 1)], [cards("A100", 1)], [cards("H100", 1)])
    placed = [task for name in "abc" for task in world.train(name, 1, GPUModel="A100, H100,")]
    assert models(placed) == ["A100", "H100"]
    assert GpuWorld([MIG]).train("j", 2, GPUModel="1g,MIG 3g") == []


def test_device_blocks_take_any_gpu():
    world = GpuWorld([H100, RYZEN], [A100], [MI300])
    world.submit("default", "one", job={"Constraints": [pinned(1)]}, Devices=[{"Name": "gpu"}])
    assert models(alloc.allocated_resources.tasks["t"] for alloc in world.live("one")) == ["0x164e"]
    world.submit("default", "gang", job={"Type": "batch", "Orch": {"Nodes": 3}}, Devices=[{"Name": "gpu", "Count": 8}])
    assert len(world.live("gang")) == 3


def pinned(number):
    return {"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": fake_node(number).name}


@pytest.mark.parametrize(
    ("model", "expected"),
    [("h100", [H100.name]), ("nvidia A100", [A100.name]), ("MI300X", ["0x74a1"]), ("amd", ["0x74a1"]), ("A10", [])],
)
def test_a_model_is_named_by_whole_words(model, expected):
    world = GpuWorld([H100, RYZEN], [A100], [MI300])
    assert models(world.train("j", 2, GPUModel=model)) == expected


def test_a_share_can_name_a_model():
    assert models(GpuWorld([A100, H100]).train("j", 0.5, GPUModel="H100")) == [H100.name]


@pytest.mark.parametrize("within", ["", "${attr.kernel.name}"])
def test_a_gang_has_one_model_if_it_can_and_one_vendor_always(within):
    world = GpuWorld([A100], [H100], [MI300], [H100, RYZEN])
    assert models(world.gang("alike", 1, 2, within=within)) == [H100.name] * 2
    assert models(world.gang("mixed", 1, 3, within=within)) == [A100.name, H100.name, H100.name]
    assert world.gang("all", 1, 4, within=within) == []
    blocked = world.blocked("all")
    assert blocked.waiting.reason == INFEASIBLE
    assert blocked.failed_tg_allocs["g"].constraint_filtered[OTHER_CARDS] == 1


def test_a_gang_follows_its_affinity_to_a_model_and_starts_when_its_vendor_is_free():
    world = GpuWorld([A100], [A100], [H100], [H100], [MI300])
    liking = {"Affinities": [{**pinned(3), "Weight": 50}]}
    assert models(world.gang("first", 8, 2, job=liking)) == [H100.name] * 2
    assert world.gang("second", 8, 3) == []
    reserved = {claim.devices[0].vendor for claim in world.blocked("second").waiting.reservation.claims}
    assert reserved == {"nvidia"}
    world.stop("default", "first")
    assert len(world.live("second")) == 3


def test_cpu_and_memory_follow_the_share_of_each_host():
    world = GpuWorld([H100, RYZEN], [cards(H100.name, 4)])
    assert sizes(world.gang("gang", 2, 2, HostShare=FOLLOWS)) == [(40_000, 200 * GIB), (80_000, 400 * GIB)]
    assert sizes(GpuWorld([H100]).train("j", 0.5, HostShare=["memory"])) == [(500, 50 * GIB)]
    assert sizes(GpuWorld([cards("H100", 1), MIG]).train("j", 2, GPUModel="MIG", HostShare=["cpu"])) == [(40_000, GIB)]


def test_an_update_in_place_keeps_the_share():
    world = GpuWorld([H100])
    before = world.train("j", 8, HostShare=FOLLOWS)
    assert world.train("j", 8, HostShare=FOLLOWS, job={"Priority": 60}) == before
    assert [alloc.job_version for alloc in world.live("j")] == [1]


def test_a_share_takes_only_what_is_free_and_leaves_room_for_each_idle_card():
    world = GpuWorld([H100])
    world.submit("default", "large", MemoryMB=980 * GIB)
    assert sizes(world.train("four", 4, HostShare=["memory"])) == [(500, 16 * GIB)]
    assert sizes(world.train("rest", 1, 4, HostShare=["memory"])) == [(500, GIB)] * 4


@pytest.mark.parametrize(("limits", "memory"), [({"device": {"gpu": {"count": 10}}}, 40), ({}, 25)])
def test_a_share_is_the_same_part_of_the_quota(limits, memory):
    world = GpuWorld([H100], [H100])
    world.limit("team", memory=100 * GIB, **limits)
    assert sizes(world.train("j", 5, namespace="team", HostShare=["memory"])) == [(500, memory * GIB)]


@pytest.mark.parametrize("seed", range(4))
def test_runs_that_fit_with_their_requests_fit_with_their_shares(seed):
    random = Random(seed)
    requests = [random.choice((0.5, 1, 1, 2, 4)) for _ in range(8)]
    taken, quota = random.choice((1, 900, 985)), random.choice((5, 9, 200))
    placed = []
    for share in ([], FOLLOWS):
        world = GpuWorld([H100])
        world.submit("default", "other", MemoryMB=taken * GIB)
        world.limit("team", memory=quota * GIB, cpu=20_000)
        runs = (world.train(f"j{at}", gpus, namespace="team", HostShare=share) for at, gpus in enumerate(requests))
        placed.append([len(tasks) for tasks in runs])
    assert placed[0] == placed[1] and any(placed[0])


@pytest.mark.parametrize(
    ("second", "slots", "expected"), [([adapters()], 9, 2), ([adapters()], 1, 0), ([adapters(0)], 9, 0), ([], 9, 0)]
)
def test_all_members_of_a_gang_get_the_adapters_or_none(second, slots, expected):
    world = GpuWorld([H100, adapters()], [H100, *second])
    world.limit("team", device={"rdma": {"count": slots}})
    members = world.gang("gang", 1, 2, namespace="team")
    assert (len(members), models(members).count("shared")) == (2, expected)
    assert models(world.train("single", 1, 2)) == [H100.name] * 2


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"gpus": 0, "GPUModel": "H100"}, "the task requests none: set gpus"),
        ({"gpus": 1, "GPUModel": "*"}, "needs a word of a vendor or a model"),
        ({"gpus": 0, "HostShare": FOLLOWS}, "needs a GPU, a TPU or an FPGA"),
        ({"gpus": 1, "HostShare": ["disk"]}, 'may list only "cpu" and "memory"'),
        ({"gpus": 1, "HostShare": FOLLOWS, "resources": {"Cores": 1}}, "for a task that reserves cores"),
        ({"gpus": 1, "HostShare": FOLLOWS, "job": {"Type": "system"}}, "needs a batch or service job"),
    ],
)
def test_settings_without_an_effect_are_rejected(settings, error):
    with pytest.raises(UserError, match=error):
        GpuWorld([H100]).train("j", **settings)


TWO, ONE = cards("H100", 2), cards("H100", 1)


@pytest.mark.parametrize(
    ("hosts", "expected"),
    [
        pytest.param([[TWO, MIG]], "H100", id="on the same host"),
        pytest.param([[MIG], [TWO], [ONE, MIG]], "H100", id="on another host"),
        pytest.param([[ONE, MIG], [MIG, TWO]], "H100", id="beside instances on another host"),
    ],
)
@pytest.mark.parametrize("job", [{}, {"Type": "batch"}, {"Affinities": [{**pinned(1), "Weight": 100}]}])
def test_several_whole_cards_are_preferred_to_mig_instances(hosts, expected, job):
    assert models(GpuWorld(*hosts).train("j", 2, job=job)) == [expected]


@pytest.mark.parametrize(
    ("hosts", "expected"),
    [
        ([[MIG], [TWO], [TWO]], ["H100", "H100"]),
        ([[MIG], [MIG], [TWO], [cards("L4", 2)]], ["H100", "L4"]),
        ([[MIG], [TWO], [cards("0x74a1", 2, "amd")], [cards("0x74a1", 2, "amd")]], ["0x74a1", "0x74a1"]),
        ([[MIG], [MIG], [ONE]], []),
    ],
)
def test_a_gang_prefers_whole_cards_to_mig_instances(hosts, expected):
    assert models(GpuWorld(*hosts).gang("j", 2, 2)) == expected


def test_an_affinity_that_mig_instances_do_not_meet_better_leaves_whole_cards_first():
    affinity = {"LTarget": "${device.attr.memory}", "Operand": ">", "RTarget": "1 GiB", "Weight": 50}
    resources = {"Devices": [{"Name": "gpu", "Count": 2, "Affinities": [affinity]}]}
    assert models(GpuWorld([MIG, TWO]).train("j", 2, resources=resources)) == ["H100"]


def test_a_gang_stays_within_the_tpu_slice_of_rays_label():
    slices = [{"ray.io/tpu-slice-name": name} for name in "abb"]
    world = QuotaWorld(*(replace(fake_node(number), meta=meta) for number, meta in enumerate(slices, 1)))
    gang = {"Type": "batch", "Orch": {"Nodes": 2, "GangWithin": "${meta.ray.io/tpu-slice-name}"}}
    world.submit("default", "j", 1, job=gang, CPU=3000)
    assert {alloc.node_id for alloc in world.live("j")} == {fake_node(2).id, fake_node(3).id}
