"""The in-process cluster on a thread of its own, for tests that block: the CLI and the SDK."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from orch.core.state.snapshot import Snapshot
from orch.sdk.client.sync_client import Client
from tests.support.cluster import LocalCluster, local_cluster


class ThreadedCluster(NamedTuple):
    """`parts` belong to the thread of `loop`."""

    address: str
    parts: LocalCluster
    loop: asyncio.AbstractEventLoop

    def read[T](self, look: Callable[[Snapshot], T]) -> T:
        """Read the leader's state between two writes."""

        async def read() -> T:
            return look(self.parts.server.state())

        return asyncio.run_coroutine_threadsafe(read(), self.loop).result()


class OperatedCluster:
    """A threaded cluster with its operator's client, which has a management token if ACLs are on."""

    def __init__(self, cluster: ThreadedCluster, has_acl: bool = False) -> None:
        self.cluster, self.parts, self.address = cluster, cluster.parts, cluster.address
        self.token = Client(self.address).put("/v1/acl/bootstrap").data["SecretID"] if has_acl else ""
        self.client = Client(self.address, token=self.token)

    def do[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the cluster's thread."""
        return asyncio.run_coroutine_threadsafe(work, self.cluster.loop).result(90)


@contextmanager
def threaded_cluster(directory: Path, **settings: Any) -> Iterator[ThreadedCluster]:
    """A cluster with an HTTP API; `settings` as for `local_cluster`."""
    started: Future[tuple[LocalCluster, asyncio.AbstractEventLoop, asyncio.Event]] = Future()

    async def serve() -> None:
        async with local_cluster(directory, http=True, **settings) as cluster:
            stop = asyncio.Event()
            started.set_result((cluster, asyncio.get_running_loop(), stop))
            await stop.wait()

    thread = threading.Thread(target=lambda: asyncio.run(serve()))
    thread.start()
    cluster, loop, stop = started.result(60)
    try:
        yield ThreadedCluster(cluster.address, cluster, loop)
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join(60)
