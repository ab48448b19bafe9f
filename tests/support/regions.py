"""Several federated regions in one event loop, with real gRPC through proxies that a test can cut."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Any

import aiohttp

from orch.common.protocols.region_messages import Reply
from orch.common.tasks import end_tasks
from orch.server.api.http.server import serve
from orch.server.regions import joining
from orch.server.server import Server
from tests.support.cluster import LocalCluster, until
from tests.support.ports import free_port


class FederatedRegions:
    """The regions by name. Every server has an HTTP API; a cluster's `address` is that of server 1."""

    def __init__(self, directory: Path) -> None:
        self.clusters: dict[str, LocalCluster] = {}
        self.options: dict[str, dict[str, str]] = {}
        self._directory = directory
        self._regions: dict[str, str] = {}
        self._ports: dict[tuple[str, int], int] = {}
        self._proxies: dict[tuple[str, str], str] = {}
        self._cuts: dict[frozenset[str], bool] = {}
        self._connections: dict[asyncio.Task[Any], frozenset[str]] = {}
        self._listeners: list[asyncio.Task[Any]] = []
        self._session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(force_close=True))

    def __getitem__(self, name: str) -> LocalCluster:
        return self.clusters[name]

    async def start(
        self,
        name: str,
        *,
        servers: int = 1,
        nodes: int = 0,
        region: str = "",
        options: Mapping[str, str] = MappingProxyType({}),
        owner_secret: str = "",
    ) -> LocalCluster:
        """Start a cluster that has joined no region. `region` defaults to `name`."""
        cluster = self.clusters[name] = LocalCluster(self._directory / name, owner_secret=owner_secret)
        self._regions[name], self.options[name] = region or name, dict(options)
        voters = tuple(range(1, servers + 1))
        for server_id in voters:
            self._start_server(name, server_id, voters)
        cluster.address = f"{'https' if options.get('tls.http') else 'http'}://{self.api(name)}"
        if nodes:
            cluster.start_scheduler("scheduler-1")
        for number in range(nodes):
            cluster.start_node(f"n{number + 1}", region=self._regions[name])
        await until(lambda: all(one.tunnels.is_open and one.state().cluster_id for one in cluster.servers.values()))
        await until(lambda: sum(one.status == "ready" for one in cluster.server.state().nodes()) == nodes)
        return cluster

    def _start_server(self, name: str, server_id: int, voters: tuple[int, ...] = ()) -> Server:
        port = self._ports.setdefault((name, server_id), free_port())
        server = self[name].start_server(
            server_id, voters, region=self._regions[name], name=f"s{server_id}", http_port=port,
            options=self.options[name],
        )  # fmt: skip
        server.regions.links.route = partial(self._route, name)
        server.spawn("server", partial(serve, server, "127.0.0.1", port))
        return server

    def api(self, name: str, server_id: int = 1) -> str:
        """The `HOST:PORT` of a server's API."""
        return f"127.0.0.1:{self._ports[name, server_id]}"

    async def restart(self, name: str, server_id: int = 1, *, new_port: bool = False) -> Server:
        """Start a server again on its disk with `options[name]`, after stopping the server if it runs."""
        if server_id in self[name].servers:
            await self[name].end_server(server_id)
        if new_port:
            del self._ports[name, server_id]
        server = self._start_server(name, server_id)
        self[name].address = f"{self[name].address.partition('//')[0]}//{self.api(name)}"
        await until(lambda: server.tunnels.is_open and server.replica.leader and server.state().cluster_id)
        return server

    async def join(self, name: str, other: str, token: str = "") -> tuple[str, ...]:
        """Join two clusters, and wait until every server of both knows all members. Returns the warnings."""
        warnings = await joining.join(self[name].server.regions, self.api(other), token)
        wanted = set(self[name].server.regions.names())
        servers = [one for cluster in (name, other) for one in self[cluster].servers.values()]
        await until(lambda: all(wanted <= set(one.regions.names()) for one in servers))
        return warnings

    async def http(
        self, name: str, method: str, target: str, body: Any = None, *, token: str = "", **more: Any
    ) -> Reply:
        """Send a user's request to a cluster's API."""
        headers = {"X-Nomad-Token": token, **more.pop("headers", {})}
        url = self[name].address + target
        async with self._session.request(method, url, json=body, headers=headers, **more) as response:
            return Reply(status=response.status, headers=response.headers, body=await response.read())

    # --- the network between regions ---------------------------------------------------------------------------------

    def cut(self, one: str, other: str, *, silently: bool = False) -> None:
        """Partition two regions. Connections are reset, or with `silently` their bytes are dropped."""
        pair = frozenset((one, other))
        self._cuts[pair] = silently
        if not silently:
            self._reset(pair)

    def heal(self) -> None:
        """End all partitions."""
        for pair in tuple(self._cuts):
            self._reset(pair)
        self._cuts.clear()

    def _reset(self, pair: frozenset[str]) -> None:
        for task in [task for task, between in self._connections.items() if between == pair]:
            task.cancel()

    def _route(self, source: str, address: str) -> str:
        target = next((key[0] for key in self._ports if self.api(*key) == address), None)
        if target is None:
            return address
        if (source, address) not in self._proxies:
            listener = socket.create_server(("127.0.0.1", 0))
            self._proxies[source, address] = f"127.0.0.1:{listener.getsockname()[1]}"
            self._listeners.append(asyncio.create_task(self._listen(listener, frozenset((source, target)), address)))
        return self._proxies[source, address]

    async def _listen(self, listener: socket.socket, pair: frozenset[str], address: str) -> None:
        listener.setblocking(False)
        with listener:
            while True:
                connection, _ = await asyncio.get_running_loop().sock_accept(listener)
                task = asyncio.create_task(self._proxy(connection, pair, address))
                self._connections[task] = pair
                task.add_done_callback(partial(self._forget, connection))

    def _forget(self, connection: socket.socket, task: asyncio.Task[Any]) -> None:
        del self._connections[task]
        connection.close()

    async def _proxy(self, near: socket.socket, pair: frozenset[str], address: str) -> None:
        loop = asyncio.get_running_loop()

        async def copy(source: socket.socket, sink: socket.socket) -> None:
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := await loop.sock_recv(source, 1 << 16):
                if pair not in self._cuts:
                    await loop.sock_sendall(sink, data)

        if self._cuts.get(pair) is False:
            return
        with socket.socket() as far, suppress(OSError):
            far.setblocking(False)
            await loop.sock_connect(far, ("127.0.0.1", int(address.rpartition(":")[2])))
            copies = [asyncio.create_task(copy(near, far)), asyncio.create_task(copy(far, near))]
            try:
                await asyncio.wait(copies, return_when=asyncio.FIRST_COMPLETED)
            finally:
                await end_tasks(copies)

    async def close(self) -> None:
        """Stop everything."""
        await self._session.close()
        for cluster in self.clusters.values():
            await cluster.close()
        await end_tasks(self._listeners)
        await end_tasks(tuple(self._connections))


@asynccontextmanager
async def local_regions(
    directory: Path,
    *names: str,
    servers: int = 1,
    nodes: int = 1,
    server_options: Mapping[str, str] = MappingProxyType({}),
) -> AsyncIterator[FederatedRegions]:
    """Regions that have joined each other. Without names the world is empty; see `FederatedRegions.start`."""
    world = FederatedRegions(directory)
    try:
        await asyncio.gather(*(world.start(one, servers=servers, nodes=nodes, options=server_options) for one in names))
        for name in names[1:]:
            await world.join(name, names[0])
        everywhere = [server for cluster in world.clusters.values() for server in cluster.servers.values()]
        await until(lambda: all(len(server.regions.names()) == len(names) for server in everywhere))
        yield world
    finally:
        await world.close()
