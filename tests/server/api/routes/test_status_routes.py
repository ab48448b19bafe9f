"""Fields of status responses that depend on the caller or the host."""

import socket
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from orch.common.protocols import to_server
from orch.common.rpc.tunnels import TUNNEL_NODE
from orch.core.acl.principals import Principal
from orch.core.run_data import protocol
from orch.core.state.snapshot import Snapshot
from orch.model.command import NodeRegister
from orch.model.errors import NoLeader
from orch.model.jobs.resources import AllocatedNetwork
from orch.model.nodes.node import AGENT_ATTRIBUTE
from orch.model.serving.endpoints import token_digest
from orch.model.tenants.security import ACLToken
from orch.server.api.http.node_proxy import HOSTNAME, chosen_node, local_node
from orch.server.api.http.query import Query, Rejected
from orch.server.api.routes import metrics, named_data, operator, serving, ui_data, ui_live
from tests.server.lone_server import call, capabilities_for, failing, holder_of, register
from tests.server.lone_server import server as server
from tests.support.cases import cases
from tests.support.given_state import state_of
from tests.support.state_commands import make_node


def node(name, agent="node-h2", host=None, **fields):
    return make_node(name, attributes={HOSTNAME: host or socket.gethostname(), AGENT_ATTRIBUTE: agent}, **fields)


def server_with(*nodes):
    state = state_of(*nodes)
    return SimpleNamespace(state=lambda: state, settings={"host": "h1"})


@cases(
    "nodes, found",
    own_agent_among_hosts_of_one_name=([node("a"), node("b", "node-h1", status="down")], "b"),
    successor_of_a_lost_node=([node("a", "node-h1", status="down"), node("b", "node-h1")], "b"),
    node_of_this_host=([node("a", "node-h1", "elsewhere"), node("b")], "b"),
)
def test_a_request_without_a_node_means_the(nodes, found):
    assert chosen_node(server_with(*nodes), Query()) == found


def test_a_server_without_a_node_asks_for_a_node():
    with pytest.raises(Rejected, match="select a node with node_id"):
        chosen_node(server_with(node("a", host="elsewhere")), Query())


@cases("tunnel, found", port_of_the_server=("", "here"), port_of_another_host=("there", "there"))
async def test_the_node_and_its_metrics_at_the(monkeypatch, tunnel, found):
    async def of_node(server, node):
        return [node.id]

    monkeypatch.setattr(metrics, "_of_node", of_node)
    TUNNEL_NODE.set(tunnel)
    server = server_with(node("here"), node("there", host="elsewhere"))
    assert (local_node(server).id, await metrics._of_nodes(server, "")) == (found, [found])


async def test_the_speed_of_cores_is_for_readers_of_jobs_or_nodes():
    async def shows(principal):
        return ui_data.session(state_of(), Query(principal=principal)).body()["CoreMHz"]

    assert await capabilities_for(shows) == {"read-job", "outsider"}
    assert await shows(holder_of(rules='node { policy = "read" }'))


async def test_the_gauges_name_no_tenant_and_need_no_leader(server, monkeypatch):
    async def measures(*_):
        return [SimpleNamespace(name=name, value=1, labels=labels) for name, labels in (("a", {}), ("b", {"job": "j"}))]

    for of_leader, names in ((measures, {"a"}), (failing(NoLeader()), set())):
        monkeypatch.setattr(server.rpc, "call", of_leader)
        assert (await call(ui_live.gauges, server)).keys() == {"nomad.raft.appliedIndex", *names}


async def test_the_ingress_offers_the_bridge_of_any_node(server):
    for name, mode in (("a", "host"), ("b", "bridge")):
        plain = make_node(name)
        resources = replace(plain.node_resources, networks=(AllocatedNetwork(mode=mode),))
        await server.replica.propose(NodeRegister(node=replace(plain, node_resources=resources)))
        assert (await call(serving.show_ingress, server))["HasBridge"] == (mode == "bridge")


async def test_a_token_of_an_endpoint_has_its_owner_and_is_sent_to_the_ingresses(server, monkeypatch):
    async def call_server(server_id, method, index, *, timeout):
        if method is not to_server.SYNC_INGRESS:  # a background task's call
            raise NoLeader
        synced.append(index)

    synced, member = [], ACLToken(accessor_id="m", name="default/ann", policies=("team-default",))
    await register(server, "chat", kind="service", Orch={"Endpoint": {"MinReplicas": 0, "MaxReplicas": 1}})
    monkeypatch.setattr(Snapshot, "acl_token", lambda _, accessor: member if accessor == "m" else None)
    monkeypatch.setattr(serving, "is_on", lambda _: True)
    monkeypatch.setattr(server.rpc, "call_server", call_server)
    path, body = {"name": "chat", "token": "laptop"}, {"Digest": token_digest("secret")}
    created = await call(serving.create_endpoint_token, server, Principal(token=member), path=path, body=body)
    assert [one["Owner"] for one in await call(serving.list_endpoint_tokens, server, path=path)] == ["default/ann"]
    assert created["Index"] in synced and not created["Unconfirmed"]
    for sync, is_synced in (("false", False), ("true", True)):
        synced.clear()
        await call(serving.show_endpoint, server, path=path, sync=sync)
        assert any(one >= created["Index"] for one in synced) == is_synced


@cases(
    "handler",
    list=serving.list_endpoints,
    status=serving.show_endpoint,
    tokens=serving.list_endpoint_tokens,
    ingress=serving.show_ingress,
    named_data=named_data.list_data,
)
async def test_a_server_without_a_quorum_gives_no_stale(handler):
    server = SimpleNamespace(
        replica=SimpleNamespace(read_barrier=failing(NoLeader())), rpc=SimpleNamespace(admission=None)
    )
    with pytest.raises(NoLeader):
        await call(handler, server, path={"name": "chat"})


async def test_a_collection_drops_unfinished_uploads(server, monkeypatch):
    async def ask(method, request):
        asked.append(method)

    asked = []
    monkeypatch.setattr(server.run_data, "ask", ask)
    await call(operator.collect_garbage, server)
    assert asked == [protocol.DROP_UNFINISHED]
