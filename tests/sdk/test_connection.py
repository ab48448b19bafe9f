"""Which cluster the functions of `orch` use."""

import os
import sys
from types import SimpleNamespace

import pytest

import orch
from orch.model.errors import SystemFailure
from orch.sdk import cluster, connection
from orch.sdk.client.base import NEEDS_TLS, error_of
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.ports import refusing_address
from tests.support.web_server import Reply, serve


@pytest.fixture(autouse=True)
def no_cluster(monkeypatch):
    for name in [name for name in os.environ if name.startswith("NOMAD_")]:
        monkeypatch.delenv(name)
    for name in ("ADDR", "NAMESPACE"):
        monkeypatch.delenv(f"ORCH_{name}", raising=False)
    monkeypatch.setattr("orch.sdk.client.settings.DEFAULT_ADDRESS", f"http://{refusing_address()}")
    earlier = connection.chosen.copy()
    connection.chosen.clear()
    yield
    connection.chosen[:] = earlier


def test_the_environment_names_the_cluster_until_the_program_connects(space, monkeypatch, tmp_path):
    monkeypatch.setenv("ORCH_ADDR", space.client.address)
    monkeypatch.setenv("ORCH_NAMESPACE", space.name)
    job = orch.run_command("true", working_dir=tmp_path)
    assert job.namespace == space.name and orch.job(job.id).client is job.client
    assert cluster.current() is cluster.current()
    connected = orch.connect(space.client.address, "token", "default", region="global")
    client = cluster.current().client
    assert client is connected.client
    assert (client.token, client.namespace, client.region) == ("token", "default", "global")


def test_a_job_and_a_call_are_found_in_another_namespace(space):
    space.register(Orch=run_blocks.kept_worker())
    space.client.put("/v1/calls/submit", {"Key": "a", "Arguments": "YQ=="}, job="run", namespace=space.name)
    orch.connect(space.client.address)
    assert [orch.job("run", space.name, call=call).position for call in (None, 0)] == [None, 0]


def test_a_failed_connection_keeps_the_earlier_cluster(space):
    connected = orch.connect(space.client.address)
    with pytest.raises(SystemFailure):
        orch.connect(f"http://{refusing_address()}")
    assert cluster.current() is connected


def test_a_program_on_ray_finds_the_server_on_its_host(space, monkeypatch):
    ray = SimpleNamespace(is_initialized=lambda: False, nodes=list)
    monkeypatch.setitem(sys.modules, "ray", ray)
    monkeypatch.setattr(connection, "API_PORT", space.client.port)
    with pytest.raises(SystemFailure):
        orch.connect()
    ray.is_initialized = lambda: True
    assert orch.connect().client.address == space.client.address


def test_kept_calls_and_endpoints_use_the_connected_cluster(space, tmp_path):
    orch.connect(space.client.address, namespace=space.name)
    assert orch.function(abs, keep_warm=60).submit(1).namespace == space.name
    orch.serve("app", name="chat", network="host", working_dir=tmp_path, wait=False)
    assert orch.endpoint("chat").job.describe()["Namespace"] == space.name


def test_a_server_that_denies_the_first_request_is_connected(tmp_path):
    with serve(tmp_path, lambda _: Reply(403)) as site:
        assert orch.connect(site.url).client.address == site.url
    assert len(site.requests) == 1


@cases(
    "statuses, given, address",
    the_own_host_comes_first=({1: 200, 2: 200}, "", "http://127.0.0.1:4646"),
    another_host=({2: 200, 3: 200}, "", "http://127.0.0.2:4646"),
    a_server_with_tls=({3: NEEDS_TLS}, "", "https://127.0.0.3:4646"),
    only_a_dead_node_has_a_server=({4: 200}, "", "http://127.0.0.9:1"),
    a_given_address=({1: 200}, "http://127.0.0.8:1", "http://127.0.0.8:1"),
)
def test_which_host_of_ray_has_the_server(monkeypatch, statuses, given, address):
    """`statuses` has the responses by the last number of the host. No request is sent."""

    def greet(client):
        status = statuses.get(int(client.url.hostname[-1]), 503)
        if client.url.scheme == "http" and client.port == connection.API_PORT and status != 200:
            raise error_of(status, b"")

    nodes = [{"NodeManagerAddress": f"127.0.0.{number}", "Alive": number != 4} for number in (4, 3, 2)]
    monkeypatch.setitem(sys.modules, "ray", SimpleNamespace(is_initialized=lambda: True, nodes=lambda: nodes))
    monkeypatch.setattr("orch.sdk.client.settings.DEFAULT_ADDRESS", "http://127.0.0.9:1")
    monkeypatch.setattr(connection, "_greet", greet)
    assert orch.connect(given).client.address == address


def test_a_program_connects_during_an_election(tmp_path):
    with serve(tmp_path, lambda _: Reply(500, b"No cluster leader")) as site:
        assert orch.connect(site.url).client.address == site.url
