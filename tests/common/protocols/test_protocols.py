"""Each actor serves exactly its declared messages, in the form that earlier releases expect."""

import subprocess
import sys

import pytest
from msgspec import msgpack

from orch.actors.wiring.duties import start_duties
from orch.common.protocols import to_any, to_broker, to_node, to_scheduler, to_server
from orch.common.protocols.messages import TunnelData
from orch.core.run_data import protocol as to_store
from orch.model.errors import NotFound
from orch.model.method import Method
from orch.server.broker import Broker
from tests.support.cluster import local_cluster


def names(*modules):
    return {value.name for module in modules for value in vars(module).values() if isinstance(value, Method)}


async def test_every_declared_message_has_a_handler(tmp_path):
    async with local_cluster(tmp_path) as cluster:
        start_duties(cluster.server)
        for dispatcher, declared in (
            (cluster.server.rpc.dispatcher, names(to_server, to_store)),
            (cluster.nodes["n1"]._dispatcher, names(to_node)),
            (cluster.schedulers["scheduler-1"]._dispatcher, names(to_scheduler)),
            (Broker()._dispatcher, names(to_broker)),
        ):
            assert dispatcher.bindings.keys() == declared | {to_any.PING.name}


async def test_a_secret_message_has_no_unencrypted_form(tmp_path):
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        for name in ("variable.read", "identity.sign", "volume.claim", "store.access"):
            with pytest.raises(NotFound, match="unknown server RPC method"):
                await cluster.server.handle(name, b"")
            with pytest.raises(NotFound, match="unknown server RPC method"):
                await cluster.server.handle("forward", msgpack.encode({"Method": name, "Payload": b""}))


@pytest.mark.parametrize(
    ("method", "value", "payload"),
    [
        (to_any.PING, None, b""),
        (to_node.HOST_STATS, {}, b"\x80"),
        (to_node.READ_BLOB, {"key": ("a", "b", 1), "name": "c"}, b"\x82\xa3key\x93\xa1a\xa1b\x01\xa4name\xa1c"),
        (to_server.READ_TUNNEL, TunnelData("7"), b"\x92\xa17\xc4\x00"),
    ],
)
def test_a_request_keeps_its_released_form(method, value, payload):
    assert method.encode_request(value) == payload
    assert method.decode_request(payload) == value


@pytest.mark.parametrize(
    ("method", "value", "payload"),
    [
        (to_server.UPDATE_EVALS, None, b"\xc0"),
        (to_server.RAFT, None, b""),
        (to_server.RAFT, [], b"\x90"),
        (to_server.VALIDATE_JOB, b"", b""),
        (to_server.EXECUTE, b"\x80", b"\x80"),
        (to_node.READ_FORWARD, b"", b"\xc4\x00"),
        (to_node.STOP_TASKS, None, b""),
    ],
)
def test_a_response_keeps_its_released_form(method, value, payload):
    assert method.encode_response(value) == payload
    assert method.decode_response(payload) == value


def test_a_scheduler_loads_none_of_the_servers_code_with_the_protocol():
    heavy = {"orch.core.acl", "orch.core.raft", "orch.core.operations", "orch.core.state", "cryptography"}
    program = f"import sys, orch.common.protocols.to_server; print(sorted({heavy} & sys.modules.keys()))"
    assert subprocess.check_output([sys.executable, "-c", program], text=True).strip() == "[]"
