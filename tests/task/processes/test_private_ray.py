"""The ports of a run's own Ray."""

import json
import os
import socket
import sys
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.task.processes import private_ray
from orch.task.processes.private_ray import reserved_port
from tests.support.cases import cases
from tests.task.this_process import response

ISSUED = response(200, json.dumps({"CA": "ca", "Certificate": "certificate", "Key": "key"}).encode())


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lets a server listen on a reserved port")
@pytest.mark.parametrize("host", ["127.0.0.1", "127.0.0.2"])
def test_a_reserved_port_is_kept_for_the_server_on_every_address(host):
    with reserved_port() as port:
        with socket.socket() as other, pytest.raises(OSError, match="in use"):
            other.bind((host, port))
        with socket.create_server((host, port)) as server, socket.create_connection((host, port)) as client:
            accepted, peer = server.accept()
            with accepted:
                assert peer == client.getsockname()


class Started(Exception):
    """Has the arguments of `ray start`."""


@pytest.fixture
def start(api, monkeypatch):
    """Starts a rank of two, up to the start of its Ray."""

    def running(self, arguments, token, *, is_head):
        raise Started(arguments)

    monkeypatch.setattr(private_ray._Ray, "running", running)
    monkeypatch.setattr(private_ray, "signal", SimpleNamespace(SIGINT=2, SIGTERM=15, signal=lambda *_: None))

    def start(rank, port):
        os.environ |= {"RANK": str(rank), "WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(port)}
        os.environ["NOMAD_ALLOC_ID"] = "first"
        return private_ray.run_with_ray("true", ["true"])

    return start


def test_rank_0_gives_its_head_two_ports_and_tells_the_members_the_first(start, api):
    api.scripted = [ISSUED]
    with pytest.raises(Started) as caught:
        start(0, 0)
    flags = dict(word.partition("=")[::2] for word in caught.value.args[0])
    assert json.loads(api.blobs["private-ray-first"])["address"] == f"127.0.0.2:{flags['--port']}"
    assert flags["--port"] != flags["--ray-client-server-port"]


@cases(
    "responses, given, has_tls",
    by_default=([ISSUED], {}, True),
    during_an_upgrade=([response(404)], {}, False),
    turned_off=([], {"RAY_USE_TLS": "0"}, False),
)
def test_rank_0_decides_whether_ray_has_tls(start, api, responses, given, has_tls):
    api.scripted = list(responses)
    os.environ |= given
    with pytest.raises(Started):
        start(0, 0)
    assert json.loads(api.blobs["private-ray-first"])["has_tls"] is has_tls
    assert (os.environ.get("RAY_USE_TLS") == "1") is has_tls


def test_another_rank_gets_a_certificate_for_the_token_of_rank_0(start, api):
    head = {"address": "127.0.0.2:1", "token": "shared", "versions": "", "has_tls": True}
    api.scripted = [response(200, json.dumps(head).encode()), ISSUED]

    def lead():
        with leader.accept()[0] as member:
            member.sendall(b"private-ray-first\n")

    with socket.create_server(("127.0.0.1", 0)) as leader, pytest.raises(Started):
        threading.Thread(target=lead, daemon=True).start()
        start(1, leader.getsockname()[1])
    assert json.loads(api.requests[-1].body) == {"Token": "shared", "Address": "127.0.0.2"}
    key = Path(os.environ["RAY_TLS_SERVER_KEY"])
    assert (key.read_text(), key.stat().st_mode & 0o077) == ("key", 0)


def test_another_rank_ends_with_rank_0(start):
    with socket.create_server(("127.0.0.1", 0)) as leader:
        threading.Thread(target=lambda: leader.accept()[0].close(), daemon=True).start()
        assert start(1, leader.getsockname()[1]) == 0
