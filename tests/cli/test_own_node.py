"""`-self` means the host of the command, whichever host responds."""

from types import SimpleNamespace

import pytest

from orch.cli.commands.node import status
from orch.model.errors import Forbidden


def test_self_names_this_hosts_node_or_fails(run, address, monkeypatch):
    assert "Name            = n1" in run("node", "status", "-self", "-address", address).out
    monkeypatch.setattr(status, "socket", SimpleNamespace(gethostname=lambda: "laptop"))
    drained = run("node", "drain", "-enable", "-self", "-yes", "-address", address)
    assert drained.code == 1 and "no node of this cluster runs on laptop" in drained.err


def node(node_id, hostname="here", address="127.0.0.1", status="ready"):
    attributes = {"unique.hostname": hostname, "unique.network.ip-address": address}
    return {"ID": node_id, "Name": hostname, "Status": status, "Attributes": attributes}


@pytest.mark.parametrize(
    ("nodes", "responding", "url", "expected"),
    [
        pytest.param([node("a"), node("b")], "b", "http://x", "b", id="the responding node is here"),
        pytest.param([node("a"), node("b", "server")], "b", "http://x", "a", id="another host responds"),
        pytest.param([node("a"), node("b", address="192.0.2.1")], "b", "http://x", "a", id="hosts share a name"),
        pytest.param([node("a"), node("b", "server")], "b", "unix://x", "b", id="a task's socket"),
        pytest.param([node("a", status="down"), node("b")], "", "http://x", "b", id="a node was left behind"),
        pytest.param([node("a"), node("b", "server")], None, "http://x", "a", id="the token may not read agents"),
        pytest.param([node("a", status="down")], "", "http://x", "a", id="the only node is down"),
        pytest.param([{**node("a"), "Name": "named"}], "", "http://x", "a", id="the node has its own name"),
        pytest.param([node("a"), node("b")], "", "http://x", "2 nodes run on here", id="two nodes"),
    ],
)
def test_which_node_is_this_hosts(monkeypatch, nodes, responding, url, expected):
    monkeypatch.setattr(status, "socket", SimpleNamespace(gethostname=lambda: "here"))
    responses = {"/v1/nodes": nodes, **{f"/v1/node/{row['ID']}": row for row in nodes}}

    def about_agent(_):
        if responding is None:
            raise Forbidden("Permission denied")
        return {"stats": {"client": {"node_id": responding}}}

    call = SimpleNamespace(
        client=SimpleNamespace(address=url),
        send=about_agent,
        read=lambda request: responses[request.path],
    )
    if len(expected) == 1:
        assert status.own_node(call) == expected
    else:
        with pytest.raises(status.Failure, match=expected):
            status.own_node(call)
