"""The device masks of the raylet, as an actor sees them."""

import os
from types import SimpleNamespace

from orch.actors.hosts.device_limits import limits_of_this_host
from orch.common.ledger import groups
from orch.common.rpc import ray_internals
from orch.model.nodes.device_limits import NVIDIA
from tests.support.cases import cases


@cases(
    ("environment", "names"),
    a_mask=({"CUDA_VISIBLE_DEVICES": "1"}, ("1",)),
    a_mask_that_ray_has_emptied=({"CUDA_VISIBLE_DEVICES": ""}, ("2", "3")),
    no_mask=({}, None),
    a_pod_has_as_many_cards_as_its_raylet=({"KUBERNETES_SERVICE_HOST": "cluster"}, ("0", "1")),
)
def test_limits(monkeypatch, environment, names):
    with monkeypatch.context() as patch:
        patch.setattr(os, "environ", environment)
        patch.setattr(ray_internals, "original_mask", {"GPU": ["2", "3"]}.__getitem__)
        patch.setattr(groups, "HostGroups", lambda: SimpleNamespace(node_id="own"))
        patch.setattr(groups, "node_record", {"own": {"Resources": {"GPU": 2.0}}}.__getitem__)
        assert dict(limits_of_this_host()).get(NVIDIA) == names
