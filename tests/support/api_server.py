"""One server without nodes, on a thread."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import local_cluster, until


@pytest.fixture(scope="session")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The HTTP address of the server."""
    directory = tmp_path_factory.mktemp("api")
    ready, loop, stop = threading.Event(), asyncio.new_event_loop(), asyncio.Event()
    found: list[str] = []

    async def serve(directory: Path) -> None:
        async with local_cluster(directory, nodes=0, schedulers=1, http=True) as cluster:
            found.append(cluster.address)
            port = int(cluster.address.rpartition(":")[2])
            await until(lambda: _is_responding(port))
            ready.set()
            await stop.wait()

    thread = threading.Thread(target=lambda: loop.run_until_complete(serve(directory)))
    thread.start()
    assert ready.wait(30), "the server did not start within half a minute"
    yield found[0]
    loop.call_soon_threadsafe(stop.set)
    thread.join(30)
    loop.close()


def _is_responding(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
