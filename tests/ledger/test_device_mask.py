"""The cards of a host whose Ray was started with a device mask."""

import pytest

from tests.support.shared_host import eventually, shared_host

pytestmark = pytest.mark.extended


def test_a_node_offers_the_cards_of_rays_mask_until_an_option_restores_the_others() -> None:
    with shared_host(gpus=4) as host:
        host.ray.environment["CUDA_VISIBLE_DEVICES"] = "2,3"
        host.ray.start("a")
        host.up()

        def offered() -> list[str]:
            [node] = host.api.nodes()
            groups = host.api.get(f"/v1/node/{node['ID']}").data["NodeResources"]["Devices"]
            return [card["ID"] for group in groups for card in group["Instances"] if group["Type"] == "gpu"]

        assert offered() == ["GPU-2", "GPU-3"]
        host.submit("train", 2)
        assert sorted(host.running("train")) == ["GPU-2", "GPU-3"]

        host.up("-option", "ray.follow_device_mask=0")
        eventually(lambda: len(offered()) == 4, "all cards")
