"""Who gets the owner's secret, and what the secret may do."""

import asyncio
import os
import socket
import subprocess
import sys
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

import orch
from orch.cluster.development import _shared_secret
from orch.common.owner import owner_secret
from orch.core.operations.acl import UUID, ExchangeOneTimeToken
from orch.model.errors import BadRequest, Forbidden, OrchError
from orch.sdk.client import owner
from orch.sdk.client.async_client import AsyncClient
from orch.sdk.client.sync_client import Client
from tests.support.owner import OWNER, RAY_TOKEN
from tests.support.programs import program
from tests.support.ray_cluster import BIN
from tests.support.threaded_cluster import threaded_cluster

OTHER_ACCOUNT = 4321
RELAY = f"""
import os, socket, sys
os.setuid({OTHER_ACCOUNT})
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
with listener.accept()[0] as client, socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as server:
    for _ in range(2):
        server.sendall(request := client.recv(65536))
        print(request, flush=True)
        client.sendall(server.recv(65536))
"""


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("RAY_AUTH_TOKEN_PATH", str(tmp_path / "token"))
    (tmp_path / "token").write_text(f"{RAY_TOKEN}\n")
    options = {"acl_enabled": "1"}
    with threaded_cluster(tmp_path, nodes=0, schedulers=0, server_options=options, owner_secret=OWNER) as running:
        yield running


@contextmanager
def impostor():
    """A server that knows no secret. Yields its address, and the tokens that it gets."""
    tokens = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            tokens.append(self.headers.get("X-Nomad-Token"))
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", tokens
        finally:
            server.shutdown()


async def accessor(address):
    async with AsyncClient(address) as client:
        return (await client.get("/v1/acl/token/self")).data


def test_the_secret_is_a_uuid_that_depends_on_rays_token():
    assert UUID.fullmatch(OWNER)
    assert owner_secret("another") != OWNER
    assert not owner_secret("")


def test_the_holder_of_rays_token_manages_the_cluster_without_a_stored_token(cluster):
    client = Client(cluster.address)
    client.put("/v1/namespace/team", {"Name": "team"})
    assert client.get("/v1/acl/tokens").data == []
    assert client.current_token() == OWNER
    assert asyncio.run(accessor(cluster.address))["AccessorID"] == "owner"


def test_the_secret_of_orch_dev_counts_beside_another_token_of_ray(cluster, monkeypatch):
    monkeypatch.setenv("RAY_AUTH_TOKEN_PATH", os.devnull)
    monkeypatch.setenv("RAY_AUTH_TOKEN", "of another Ray")
    client = Client(cluster.address)
    assert not client.current_token()
    path = owner.dev_file(os.environ, client.port)
    path.parent.mkdir(parents=True)
    path.write_text(OWNER)
    assert client.current_token() == OWNER


def test_an_orch_dev_that_loses_the_port_leaves_the_secret_of_the_winner(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    path = owner.dev_file(os.environ, 1)
    with _shared_secret(1, OWNER) as share:
        with _shared_secret(1, "of the loser"):
            share()
        assert path.read_text() == OWNER
    assert not path.exists()


def test_a_stranger_can_neither_read_nor_bootstrap_nor_join(cluster, monkeypatch):
    with monkeypatch.context() as stranger:
        stranger.setenv("RAY_AUTH_TOKEN_PATH", os.devnull)
        for method, path in (("GET", "nodes"), ("PUT", "acl/bootstrap"), ("PUT", "agent/join?address=127.0.0.1:1")):
            with pytest.raises(Forbidden, match=r"Permission denied.*`orch context env`"):
                Client(cluster.address).request(method, f"/v1/{path}", None, {})
    assert not cluster.parts.server.regions.is_unverified
    assert Client(cluster.address).put("/v1/acl/bootstrap").data["Type"] == "management"


def test_a_one_time_token_gives_the_secret_once_and_the_log_never_has_it(cluster):
    client = Client(cluster.address)
    body = {"OneTimeSecretID": client.put("/v1/acl/token/onetime").data["OneTimeToken"]["OneTimeSecretID"]}
    exchange = ExchangeOneTimeToken(body["OneTimeSecretID"])
    _commands, respond, *_ = cluster.read(lambda state: exchange.decide(state, cluster.parts.server.context()))
    assert (respond(1).record.accessor_id, respond(1).record.secret_id) == ("owner", "")
    assert client.put("/v1/acl/token/onetime/exchange", body).data["Token"]["SecretID"] == OWNER
    with pytest.raises(Forbidden):
        client.put("/v1/acl/token/onetime/exchange", body)


def test_a_server_without_the_proof_gets_no_secret(cluster):
    with impostor() as (address, tokens):
        client = Client(address)
        client.get("/v1/jobs")
        assert not client.headers()
        asyncio.run(accessor(address))
    assert set(tokens) == {None}


def test_each_new_connection_needs_a_new_proof(cluster):
    async def move(address):
        async with AsyncClient(cluster.address) as client:
            await client.get("/v1/jobs")
            client.address = client.origin = address
            with pytest.raises(OrchError, match="another listener"):
                await client.get("/v1/jobs")

    with impostor() as (address, tokens):
        client = Client(cluster.address)
        client.get("/v1/jobs")
        client._idle.pop().close()
        client.port = Client(address).port
        client.get("/v1/jobs")
        asyncio.run(move(address))
    assert set(tokens) == {None}


@pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="needs root on Linux")
def test_another_account_that_relays_the_proof_gets_no_secret(cluster):
    command = [sys.executable, "-c", "import encodings.idna\n" + RELAY, str(Client(cluster.address).port)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as relay:
        with pytest.raises(Forbidden):
            Client(f"http://127.0.0.1:{int(relay.stdout.readline())}").get("/v1/nodes")
        seen = relay.stdout.read()
    assert "/v1/nodes" in seen
    assert OWNER not in seen


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.parametrize("bound", ["127.0.0.1", "0.0.0.0"])
def test_the_account_of_a_listener_is_observed(bound):
    with socket.create_server((bound, 0)) as listener:
        port = listener.getsockname()[1]
        assert list(owner.listening_accounts("127.0.0.1", port)) == [os.geteuid()]
    assert not list(owner.listening_accounts("127.0.0.1", port))


def test_without_a_bridge_even_the_owner_must_choose_the_hosts_network(cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "app").mkdir()
    own = orch.Cluster(Client(cluster.address))
    settings = {"name": "chat", "cluster": own, "working_dir": tmp_path / "app", "wait": False}
    with pytest.raises(BadRequest, match="pass -network host"):
        orch.serve("app", **settings)
    endpoint = orch.serve("app", network="host", **settings)
    assert endpoint.job.describe()["TaskGroups"][0]["Networks"][0]["Mode"] == "host"


@pytest.mark.extended
def test_nomads_cli_works_with_the_printed_variables(cluster):
    nomad, environment = program("nomad"), {**os.environ, "ORCH_ADDR": cluster.address, "NOMAD_ADDR": cluster.address}

    def run(script):
        return subprocess.run(["bash", "-ec", script], env=environment, capture_output=True, text=True)

    assert "orch context env" in run(f"{nomad} namespace apply team").stderr
    script = f'eval "$({BIN}/orch context env)"; {nomad} namespace apply team; {nomad} acl token self'
    assert "Cluster Owner" in run(script).stdout
    assert Client(cluster.address).get("/v1/namespace/team").data


def test_context_env_prints_the_variables_or_says_why_not(cluster):
    def printed(**variables):
        environment = {**os.environ, "ORCH_ADDR": cluster.address, **variables}
        return subprocess.run([BIN / "orch", "context", "env"], env=environment, capture_output=True, text=True)

    lines = printed().stdout.splitlines()
    assert lines[:3] == [f"export NOMAD_ADDR={cluster.address}", f"export NOMAD_TOKEN={OWNER}", "unset NOMAD_NAMESPACE"]
    refused = printed(RAY_AUTH_TOKEN_PATH=os.devnull)
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "this account has no token" in refused.stderr


def test_context_env_replaces_a_token_that_no_longer_works(cluster):
    def token_after(earlier):
        environment = {**os.environ, "ORCH_ADDR": cluster.address, "NOMAD_TOKEN": earlier}
        printed = subprocess.check_output([BIN / "orch", "context", "env"], env=environment, text=True)
        return printed.splitlines()[1].removeprefix("export NOMAD_TOKEN=")

    assert token_after(owner_secret("of the last start")) == OWNER
    valid = Client(cluster.address).put("/v1/acl/bootstrap").data["SecretID"]
    assert token_after(valid) == valid
