"""Which networks are closed, and how an allocation waits for a hung directory of CNI without losing an attempt."""

import pytest
from msgspec.structs import replace

from orch.common.interfaces import NetworkSpec
from orch.model.errors import DriverError
from orch.model.jobs.resources import AllocatedNetwork
from orch.node.alloc_hooks import network
from orch.node.networking.cni import CniNetworks
from orch.node.networking.network import Made, Networks, wanted_network
from tests.node.mock_node import messages, mock_job, outcome
from tests.node.mock_node import node as node
from tests.support.cases import cases
from tests.support.wait import wait_until


@pytest.fixture(autouse=True)
def no_networks(monkeypatch):
    def reject(*_):
        raise DriverError("no such network")

    monkeypatch.setattr(network, "RETRY_SECONDS", 0.001)
    monkeypatch.setattr(Networks, "create", reject)
    monkeypatch.setattr(Networks, "remove", lambda *_: None)


def submit(node, mode):
    return node.client.runner(node.submit(mock_job(Networks=[{"Mode": mode}])).id)


@cases("mode, named", cni=("cni/own", ["/config:", "/plugins:"]), bridge=("bridge", []))
def test_each_hung_directory_is_named_once_before_the_network_is_created(node, monkeypatch, mode, named):
    hung = iter(["/config", "/config", "/plugins"])
    monkeypatch.setattr(CniNetworks, "hung_directory", lambda _: next(hung, ""))
    runner = submit(node, mode)
    outcome(runner)
    waits, _, _ = messages(runner).partition("no such network")
    assert [word for word in waits.split() if word.startswith("/")] == named


def test_a_stop_ends_the_wait(node, monkeypatch):
    created = []
    monkeypatch.setattr(CniNetworks, "hung_directory", lambda _: "/config")
    monkeypatch.setattr(Networks, "create", lambda *_: created.append(True))
    runner = submit(node, "cni/own")
    wait_until(lambda: "/config" in messages(runner), "the wait")
    assert created == []
    node.stop(runner.alloc)
    assert outcome(runner) == "complete"
    wait_until(lambda: created, "the end of the wait")


RUN = {"Run": {"Script": {}, "FetchesUpload": True}}


@cases(
    "mode, block, is_closed",
    a_run=("bridge", RUN, True),
    a_job_file=("bridge", None, False),
    a_gang=("bridge", {**RUN, "Gang": True}, False),
    a_run_in_the_hosts_network=("host", RUN, False),
)
def test_only_a_single_runs_bridge_is_closed(node, monkeypatch, mode, block, is_closed):
    spec, closed = NetworkSpec(mode=mode), []
    monkeypatch.setattr(Networks, "create", lambda *_: Made(spec, None))
    monkeypatch.setattr(network, "close", closed.append)
    runner = node.client.runner(node.submit(mock_job(orch=block, Networks=[{"Mode": mode}])).id)
    wait_until(lambda: runner._hooks.network._has_network, "the network")
    assert closed == ([spec] if is_closed else [])


@cases(
    "can_bridge, has_address, error, modes",
    with_a_bridge=(True, False, None, ["bridge"]),
    without_root=(False, False, None, ["host"]),
    made_by_an_earlier_agent=(False, True, None, ["bridge"]),
    a_daemon_elsewhere=(True, False, DriverError("not visible"), ["bridge", "host"]),
)
def test_a_runs_container_gets_a_bridge_where_the_node_can_make_one(
    node, monkeypatch, can_bridge, has_address, error, modes
):
    asked = []

    def create(_networks, _alloc, group, *_):
        asked.append(mode := wanted_network(group).mode)
        if error and mode == "bridge":
            raise error
        return Made(NetworkSpec(mode=mode), None)

    shared = node.client._shared
    resources = replace(shared.node().node_resources, networks=(AllocatedNetwork(mode="bridge"),) * can_bridge)
    described = replace(shared.node(), node_resources=resources)
    monkeypatch.setitem(vars(shared), "node", lambda: described)
    monkeypatch.setattr("orch.model.spec.intake.networks.CONTAINER_DRIVERS", ("mock_driver",))
    monkeypatch.setattr(Networks, "has_address", lambda *_: has_address)
    monkeypatch.setattr(Networks, "create", create)
    monkeypatch.setattr(network, "close", lambda _: None)
    runner = node.client.runner(node.submit(mock_job(orch=RUN)).id)
    wait_until(lambda: runner._hooks.network._has_network, "the network")
    assert asked == modes
    assert ("all ports are open" in messages(runner)) == bool(error)
