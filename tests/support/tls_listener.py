"""A server that listens with TLS, and its certificates."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from orch.sdk.client.base import TLS
from orch.sdk.client.sync_client import Client
from orch.server.api.connections import tls as certificates
from orch.server.api.http.server import serve
from tests.support.certificates import client_tls, make, server_options
from tests.support.cluster import LocalCluster, until
from tests.support.ports import free_port


class Place(NamedTuple):
    """The API ports of the server and of a node that proxies connections to the server."""

    folder: Path
    server: int
    node: int

    def client(self, port: int, tls: TLS | None = None) -> Client:
        return Client(f"https://127.0.0.1:{port}", tls=tls or client_tls(self.folder), timeout=30)


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Place]:
    """A server and a node that runs one task."""
    directory = tmp_path_factory.mktemp("tls")
    make(directory, "-server")
    make(directory, "-cli")
    place = Place(directory, free_port(), free_port())
    ready, loop, stop = threading.Event(), asyncio.new_event_loop(), asyncio.Event()

    async def run() -> None:
        cluster = LocalCluster(directory / "cluster")
        server = cluster.start_server(1, (1,), options=server_options(directory))
        cluster.start_scheduler("scheduler-1")
        node = cluster.start_node("n1", http_addr=f"127.0.0.1:{place.node}", has_tls=True)
        server.spawn("server", partial(serve, server, "127.0.0.1", place.server))
        node.answer_api("127.0.0.1", place.node)
        try:
            await until(lambda: server.tunnels.is_open and any(one.status == "ready" for one in server.state().nodes()))
            ready.set()
            await stop.wait()
        finally:
            await cluster.close()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(certificates, "POLL_SECONDS", 0.05)
        thread = threading.Thread(target=lambda: loop.run_until_complete(run()))
        thread.start()
        assert ready.wait(60), "the cluster did not start within a minute"
        yield place
        loop.call_soon_threadsafe(stop.set)
        thread.join(60)
        loop.close()
