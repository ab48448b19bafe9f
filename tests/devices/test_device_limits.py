"""Which cards a node offers under a device mask, and in a pod."""

import pytest

from orch.model.nodes.device_limits import NVIDIA, DeviceLimit, device_limits, within_limits
from orch.model.nodes.node import DeviceGroup, DeviceInstance
from tests.support.node import TestNode, job
from tests.support.nvml import FakeNvml

POD = {"KUBERNETES_SERVICE_HOST": "kubernetes"}


def offered(environment, ray_gpus, vendor="nvidia"):
    cards = tuple(DeviceInstance(id=f"GPU-{index}f", locality={"Index": index}) for index in range(4))
    groups = within_limits(
        [DeviceGroup(vendor=vendor, type="gpu", instances=cards)], device_limits(environment, ray_gpus)
    )
    return "".join(str(card.locality["Index"]) for group in groups for card in group.instances)


@pytest.mark.parametrize(
    ("environment", "ray_gpus", "cards"),
    [
        ({}, 1, "0123"),
        ({"CUDA_VISIBLE_DEVICES": "3"}, 1, "3"),
        ({"CUDA_VISIBLE_DEVICES": "2, 3"}, 0, "23"),
        ({"CUDA_VISIBLE_DEVICES": "GPU-1"}, 1, "1"),
        ({"CUDA_VISIBLE_DEVICES": ""}, 0, "0123"),
        ({"CUDA_VISIBLE_DEVICES": "-1"}, 0, "0123"),
        ({"HIP_VISIBLE_DEVICES": "1"}, 1, "0123"),
        (POD, 2, "01"),
        ({**POD, "CUDA_VISIBLE_DEVICES": "3"}, 1, "3"),
        ({**POD, "NVIDIA_VISIBLE_DEVICES": "2,3"}, 2, "01"),
        ({"CUDA_VISIBLE_DEVICES": "GPU-1,GPU-2", "NVIDIA_VISIBLE_DEVICES": "GPU-2f,GPU-3f"}, 1, "2"),
        ({"NVIDIA_VISIBLE_DEVICES": "all"}, 0, "0123"),
        (POD, 0, "0123"),
        ({**POD, "NVIDIA_VISIBLE_DEVICES": "GPU-2f"}, 0, "2"),
        ({**POD, "NVIDIA_VISIBLE_DEVICES": "all"}, 0, ""),
        ({"KUBERAY_GEN_RAY_START_CMD": "ray start --block"}, 0, ""),
        ({"KUBERAY_GEN_RAY_START_CMD": "ray start --num-gpus=0 --block"}, 0, "0123"),
    ],
)
def test_nvidia_cards(environment, ray_gpus, cards):
    assert offered(environment, ray_gpus) == cards


@pytest.mark.parametrize(
    ("vendor", "environment", "cards"),
    [
        ("amd", {"HIP_VISIBLE_DEVICES": "1"}, "1"),
        ("amd", {"ROCR_VISIBLE_DEVICES": "2,3"}, "23"),
        ("amd", {"ROCR_VISIBLE_DEVICES": "2,3", "HIP_VISIBLE_DEVICES": "1,2"}, "3"),
        ("amd", POD, "0"),
        ("intel", {"ZE_AFFINITY_MASK": "1.0,3"}, "13"),
        ("intel", POD, "0"),
    ],
)
def test_cards_of_other_vendors(vendor, environment, cards):
    assert offered(environment, 1, vendor) == cards


@pytest.mark.parametrize(("mask", "left"), [("GPU-a", ["MIG-1", "MIG-2"]), ("MIG-2", ["MIG-2"]), ("GPU-b", [])])
def test_a_mask_covers_mig_instances_by_their_own_uuid_or_their_cards(mask, left):
    instances = tuple(DeviceInstance(id=name, locality={"Parent": "GPU-ab"}) for name in ("MIG-1", "MIG-2"))
    mig, adapters = DeviceGroup(vendor="nvidia", type="gpu", instances=instances), DeviceGroup(type="rdma")
    first, *others = within_limits([adapters, mig], device_limits({"CUDA_VISIBLE_DEVICES": mask}, 1))
    assert first == adapters
    assert [device.id for group in others for device in group.instances] == left
    assert len(others) == bool(left)


def test_a_mask_bounds_the_tpus():
    assert device_limits({"TPU_VISIBLE_CHIPS": "0,1"}, 0) == ((("google", "tpu"), ("0", "1")),)


def test_a_node_lists_only_the_cards_of_its_limit_and_hides_the_others_from_tasks(tmp_path, monkeypatch):
    FakeNvml(tmp_path / "nvml", 2).load(monkeypatch)
    node = TestNode(tmp_path, device_limits=(DeviceLimit(NVIDIA, ()),))
    try:
        assert [group for group in node.client.node.node_resources.devices if group.type == "gpu"] == []
        alloc = node.submit(job({"script": 'echo "[$(printenv CUDA_VISIBLE_DEVICES || echo all)]"'}, type="batch"))
        node.wait(alloc, "complete")
        assert node.log(alloc) == "[]\n"
    finally:
        node.close()
