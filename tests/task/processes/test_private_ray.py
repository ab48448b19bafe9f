"""The ports of a run's own Ray."""

import json
import os
import socket
import sys
import threading
from types import SimpleNamespace

import pytest

from orch.task.processes import private_ray
from orch.task.processes.private_ray import reserved_port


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
    with pytest.raises(Started) as caught:
        start(0, 0)
    flags = dict(word.partition("=")[::2] for word in caught.value.args[0])
    assert json.loads(api.blobs["private-ray-first"])["address"] == f"127.0.0.2:{flags['--port']}"
    assert flags["--port"] != flags["--ray-client-server-port"]


def test_another_rank_ends_with_rank_0(start):
    with socket.create_server(("127.0.0.1", 0)) as leader:
        threading.Thread(target=lambda: leader.accept()[0].close(), daemon=True).start()
        assert start(1, leader.getsockname()[1]) == 0
