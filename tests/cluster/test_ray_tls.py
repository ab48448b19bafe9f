"""Which TLS variables a host starts or joins Ray with. The heads are gRPC servers that are set up as Ray's are."""

from __future__ import annotations

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import grpc
import msgspec
import pytest

from orch.actors.hosts.disks import prepare
from orch.cluster.agent.election import Election
from orch.cluster.agent.ray_process import client_environment
from orch.cluster.agent.tls import allows_tls
from orch.cluster.ray_tls import join_variables, start_variables
from orch.common.platform.derived_certificates import VARIABLES, tls_variables
from orch.common.storage.data_dir import Identity
from orch.common.storage.level_file import LEVEL_FILE, store_level
from orch.model.errors import UserError
from tests.support.cases import cases
from tests.support.host_agents import ORCH
from tests.support.host_settings import OLD, settings_of
from tests.support.ports import free_port
from tests.support.wait import wait_until

TOKEN = b"t" * 64
OWN = dict(zip(VARIABLES, ("1", "/own/ca.pem", "/own/host.pem", "/own/key.pem"), strict=True))


@pytest.fixture(autouse=True)
def shell(tmp_path, monkeypatch):
    for name in (*VARIABLES, "RAY_ADDRESS", "RAY_AUTH_TOKEN_PATH"):
        monkeypatch.delenv(name, raising=False)
    for name in ("HOME", "RAY_TMPDIR", "ORCH_CONFIG"):
        monkeypatch.setenv(name, str(tmp_path))
    monkeypatch.setenv("RAY_AUTH_TOKEN", TOKEN.decode())

    def export(variables):
        for name, value in variables.items():
            monkeypatch.setenv(name, value)

    return export


def files(variables):
    return [Path(variables[name]).read_bytes() for name in VARIABLES[1:]]


@pytest.fixture
def head(tmp_path):
    servers = []

    def start(token, host="127.0.0.1", names=(), handlers=()):
        servers.append(server := grpc.server(ThreadPoolExecutor(1), handlers))
        if token:
            ca, certificate, key = files(tls_variables(token, tmp_path / "head", names))
            port = server.add_secure_port(f"{host}:0", grpc.ssl_server_credentials([(key, certificate)], ca, True))
        else:
            port = server.add_insecure_port(f"{host}:0")
        server.start()
        return host, port

    yield start
    for server in servers:
        server.stop(None).wait()


def test_a_new_shell_joins_with_private_certificates_that_it_issues_itself(head):
    host, port = head(TOKEN)
    variables = join_variables((host, port))
    ca, certificate, key = files(variables)
    with grpc.secure_channel(f"{host}:{port}", grpc.ssl_channel_credentials(ca, key, certificate)) as channel:
        with pytest.raises(grpc.RpcError) as raised:
            channel.unary_unary("/no/method")(b"", timeout=60)
        assert raised.value.code() is grpc.StatusCode.UNIMPLEMENTED
    assert Path(variables["RAY_TLS_SERVER_KEY"]).stat().st_mode & 0o077 == 0


def test_a_host_of_a_plain_ray_stays_plain_until_that_ray_has_stopped(head):
    plain = head(None)
    assert start_variables((), head=None, last_head=plain) == join_variables(plain) == {}
    assert start_variables((), head=plain, last_head=None) == {"RAY_USE_TLS": "0"}
    assert start_variables((), head=None, last_head=("127.0.0.1", free_port()))["RAY_USE_TLS"] == "1"


def test_a_host_with_certificates_turns_to_plain_text_only_on_request(head, shell):
    plain, variables = head(None), start_variables((), head=None, last_head=None)
    assert start_variables((), head=None, last_head=plain) == variables
    with pytest.raises(UserError, match=r"runs without TLS.*RAY_USE_TLS=0"):
        join_variables(plain)
    shell({"RAY_USE_TLS": "0"})
    assert join_variables(plain) == {}


@cases(
    "variables, message",
    other_token=({"RAY_AUTH_TOKEN": "other"}, "has another token"),
    no_token=({"RAY_AUTH_TOKEN": ""}, "no token was found"),
    turned_off=({"RAY_USE_TLS": "0"}, "uses TLS: unset RAY_USE_TLS"),
)
def test_a_host_that_cannot_join_learns_why(head, shell, variables, message):
    shell(variables)
    with pytest.raises(UserError, match=message):
        join_variables(head(TOKEN))


def test_a_head_needs_the_name_by_which_it_is_joined(head):
    with pytest.raises(UserError, match=r"ray-env -name 127\.0\.0\.2"):
        start_variables((), head=head(TOKEN, "127.0.0.2"), last_head=None)
    assert start_variables((), head=head(TOKEN, "127.0.0.2", ["127.0.0.2"]), last_head=None)["RAY_USE_TLS"] == "1"


@cases("variables", certificates=OWN, turned_off={"RAY_USE_TLS": "0"})
def test_the_operators_own_variables_stay(tmp_path, shell, variables):
    shell(variables)
    settings = settings_of(tmp_path)
    assert start_variables((), head=None, last_head=None) == variables
    assert not allows_tls(settings)
    assert variables.items() <= client_environment(settings, OLD).items()


def test_a_new_token_replaces_the_certificates_of_a_shell(shell):
    shell((before := start_variables((), head=None, last_head=None)) | {"RAY_AUTH_TOKEN": "new"})
    assert files(start_variables((), head=None, last_head=None))[2] != files(before)[2]


@cases(
    "flags, token, message",
    no_token=([], "", "ray get-auth-token --generate"),
    bad_name=(["-name", "a b"], "t", "not a DNS name"),
    bad_address=(["-address", "a"], "t", "not a valid Ray address"),
    no_head=(["-address", "127.0.0.1:1"], "t", "no Ray head responds"),
)
def test_ray_env_prints_no_variable_after_an_error(flags, token, message):
    environment = os.environ | {"RAY_AUTH_TOKEN": token}
    done = subprocess.run([ORCH, "ray-env", *flags], env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, message in done.stderr) == (1, "", True)


def test_an_agent_allows_tls_unless_its_cluster_may_have_hosts_of_0_6(tmp_path):
    settings = settings_of(tmp_path)
    directory = settings.data_dir / f"server-{settings.name}"
    assert allows_tls(settings)
    assert not allows_tls(replace(settings, is_server=False))
    prepare(str(directory), Identity(server_id=1))
    assert allows_tls(settings)
    (directory / LEVEL_FILE).unlink()
    assert not allows_tls(settings)
    for level in (6, 7):
        store_level(directory, level)
        assert allows_tls(settings) == (level == 7)


def test_an_agent_follows_its_head(tmp_path, shell):
    shell(start_variables((), head=None, last_head=None))  # as after `orch ray-env`
    settings, election = settings_of(tmp_path), Election("a", is_server=True, servers=1, timeout=30)
    election.step((), now=0, run="1", address="a:1", has_tls=allows_tls(settings))
    assert client_environment(settings, election.head)["RAY_TLS_CA_CERT"].startswith(str(settings.ray_dir))
    assert client_environment(settings, msgspec.structs.replace(election.head, has_tls=False))["RAY_USE_TLS"] == "0"


def test_a_program_that_has_imported_ray_joins_with_tls(head):
    calls = []

    class Recorder(grpc.GenericRpcHandler):
        def service(self, details):
            calls.append(details.method)

    host, port = head(TOKEN, "127.0.0.2", ["127.0.0.2"], [Recorder()])  # Ray would replace 127.0.0.1
    program = f"import ray; from orch import cluster; cluster.connect('{host}:{port}')"
    with subprocess.Popen([sys.executable, "-c", program]) as driver:
        try:
            wait_until(lambda: calls, "a call from the driver")
        finally:
            driver.kill()
