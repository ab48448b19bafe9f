"""A cluster of three servers with ACLs, on a thread, for tests that use the blocking SDK."""

from __future__ import annotations

import asyncio
import threading
from contextlib import AsyncExitStack
from functools import partial

import orch
from orch.server.api.http.server import serve
from tests.support.cluster import _listens, local_cluster, until
from tests.support.ports import free_port


class Running:
    """`cluster` talks to a follower with a management token; `do` runs a coroutine on the cluster's loop."""

    def __init__(self, directory, node_options=None, **settings):
        self.directory, self._settings = directory, settings
        self._options = {"cpu_total_compute": "20000", "network_interface": "lo", **(node_options or {})}
        self._loop, self._stack = asyncio.new_event_loop(), AsyncExitStack()
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()
        self.address = self.do(self._start(directory))
        token = orch.Client(self.address).put("/v1/acl/bootstrap").data["SecretID"]
        self.cluster = orch.Cluster(orch.Client(self.address, token=token))

    def do(self, work):
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(120)

    async def _start(self, directory):
        started = local_cluster(
            directory, servers=3, server_options={"acl_enabled": "1"}, options=self._options, **self._settings
        )
        self.local = await self._stack.enter_async_context(started)
        ports = {server.id: free_port() for server in self.local.servers.values()}
        for server in self.local.servers.values():
            server.spawn("server", partial(serve, server, "127.0.0.1", ports[server.id]))
        await until(lambda: all(map(_listens, ports.values())))
        self.follower = next(server for server in self.local.servers.values() if not server.replica.is_leader)
        return f"http://127.0.0.1:{ports[self.follower.id]}"

    def close(self):
        self.do(self._stack.aclose())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
