"""No task gets a port of the server on its host."""

import pytest
from msgspec.structs import replace

from orch.core.state.store import StateStore
from orch.core.watchers import nodes
from orch.model.nodes.node import READY, NodeNetwork, NodeNetworkAddress, ReservedNetworks
from orch.model.nodes.port_use import PortsInUse
from orch.node.config import ClientConfig
from orch.node.describe import reserved_ports
from orch.server.serving.ingress_settings import server_ports
from orch.sim.lone_leader import LoneLeader
from tests.support.cluster import local_cluster, until
from tests.support.virtual_cluster import START, job, machine


@pytest.mark.parametrize(
    ("options", "http_port", "ports"),
    [
        ({}, 4646, (4646, 4656)),
        ({"ingress.port": "443", "run_data.port": "4650"}, 4646, (443, 4646, 4650)),
        ({}, 65530, (65530,)),
    ],
)
def test_the_ports_of_a_server(options, http_port, ports):
    assert server_ports(options, http_port) == ports


def test_only_a_host_with_a_server_reserves_them(tmp_path):
    server = {"server_dir": str(tmp_path / "server"), "server_ports": (4646, 4656)}
    config = ClientConfig(data_dir=tmp_path, reserved_ports="22", options={"run_data.peer_port": "4660"}, **server)
    assert reserved_ports(config) == "22"
    (tmp_path / "server").mkdir()
    assert reserved_ports(config) == "22,4646,4656,4660"


async def test_the_scheduler_learns_of_a_server_that_has_come_to_the_host(tmp_path):
    async with local_cluster(tmp_path / "cluster", nodes=0) as cluster:
        cluster.start_node("n1", server_dir=str(tmp_path / "server"), server_ports=(4656,))
        await until(lambda: cluster.server.state().nodes())
        (tmp_path / "server").mkdir()
        await until(lambda: all(PortsInUse(node).is_taken("", 4656) for node in cluster.server.state().nodes()))


def job_with_port(name, **port):
    document = job(name)
    kind = "ReservedPorts" if port else "DynamicPorts"
    document["TaskGroups"][0]["Networks"] = [{"Mode": "host", kind: [{"Label": "web", **port}]}]
    return document


@pytest.mark.parametrize(("port", "is_placed"), [({}, True), ({"Value": 8080}, True), ({"Value": 4646}, False)])
def test_a_job_on_a_port_that_is_reserved_later_keeps_no_other_job_off_its_node(port, is_placed):
    leader = LoneLeader(StateStore(), now=START)
    address = NodeNetworkAddress(alias="default", address="10.0.0.1")
    node = machine(1, cpu=10_000)
    networks = (NodeNetwork(mode="host", addresses=(address,)),)
    node = replace(node, node_resources=replace(node.node_resources, node_networks=networks))

    def register(reserved_ports):
        reserved = replace(node.reserved_resources, networks=ReservedNetworks(reserved_host_ports=reserved_ports))
        leader.write(
            nodes.register(leader.state, replace(node, reserved_resources=reserved), now=START, ids=leader.ids)
        )
        leader.write(nodes.update_status(leader.state, node.id, READY, now=START, ids=leader.ids))

    def submit(name, **port):
        leader.ask("job.register", Job=job_with_port(name, **port), JobID=name, Namespace="default")
        leader.settle()

    register("")
    submit("old", Value=4656)
    register("4646,4656")
    submit("new", **port)
    placed = {alloc.job_id for alloc in leader.state.allocs() if not alloc.is_terminal}
    assert placed == ({"old", "new"} if is_placed else {"old"})
    live = [alloc for alloc in leader.state.allocs() if not alloc.is_terminal]
    assert PortsInUse(leader.state.node(node.id)).add_allocs(live) == "", "the plan applier agrees"
    assert PortsInUse(leader.state.node(node.id)).add_allocs(replace(alloc, create_index=0) for alloc in live)
