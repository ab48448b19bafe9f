"""A port that a node has reserved after an allocation got that port."""

import pytest

from orch.model.allocs.alloc import Allocation
from orch.model.encoding.codec import from_json
from orch.model.nodes.node import Node
from orch.model.nodes.port_use import PortsInUse
from tests.support.cases import cases

NODE = from_json({"ReservedResources": {"Networks": {"ReservedHostPorts": "80"}}}, Node)
NETWORKS = [{"IP": "10.0.0.1", "ReservedPorts": [{"Label": "web", "Value": 80}]}]


@cases(
    "resources",
    a_mapped_port={"Shared": {"Ports": [{"Label": "web", "Value": 80, "HostIP": "10.0.0.1"}]}},
    a_groups_network={"Shared": {"Networks": NETWORKS}},
    a_tasks_network={"Tasks": {"main": {"Networks": NETWORKS}}},
)
@pytest.mark.parametrize(("indexes", "collides"), [([0], True), ([1], False), ([1, 2], True)])
def test_only_one_stored_allocation_may_keep(resources, indexes, collides):
    allocs = [from_json({"CreateIndex": index, "AllocatedResources": resources}, Allocation) for index in indexes]
    assert ("port 80 already in use" in PortsInUse(NODE).add_allocs(allocs)) == collides
