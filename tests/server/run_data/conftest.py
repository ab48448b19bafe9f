from functools import partial

import pytest

from orch.sdk.client.sync_client import Client
from orch.server.api.http.server import serve
from tests.support.certificates import client_tls, make, server_options
from tests.support.cluster import _listens
from tests.support.ports import free_port
from tests.support.store_world import world_of
from tests.support.wait import wait_until


@pytest.fixture
def single(tmp_path):
    with world_of(tmp_path) as world:
        world.register()
        yield world


@pytest.fixture
def three(tmp_path):
    with world_of(tmp_path, 3) as world:
        world.register()
        yield world


@pytest.fixture(params=["plain", "tls"])
def client(request, single, tmp_path):
    """A client of the server of `single`."""
    if request.param == "plain":
        return single.client
    make(tmp_path, "-server")
    make(tmp_path, "-cli")
    port = free_port()

    async def listen():
        server = single.parts.server
        server.settings.update(server_options(tmp_path))
        server.spawn("server", partial(serve, server, "127.0.0.1", port))

    single.do(listen())
    wait_until(lambda: _listens(port))
    return Client(f"https://127.0.0.1:{port}", tls=client_tls(tmp_path))
