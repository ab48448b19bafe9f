"""A whole cluster in one event loop, without Ray: real disks, real processes, messages by function call."""

from __future__ import annotations

import asyncio
import gc
import socket
import zlib
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Any

from orch.actors.hosts.disks import prepare
from orch.actors.node import NodeAgent
from orch.actors.scheduler import Scheduler
from orch.actors.server import open_server
from orch.actors.wiring.node import open_node
from orch.actors.wiring.scheduler import open_scheduler
from orch.common.rpc.transport import LocalPeers
from orch.common.storage.data_dir import Identity, read_identity
from orch.config.settings.records import NodeSettings, SchedulerSettings, ServerSettings
from orch.model.errors import Conflict, NotFound, Timeout
from orch.server.api.http.server import serve
from orch.server.broker import Broker, broker_name
from orch.server.server import Server
from tests.support.ports import free_port
from tests.support.wait import TIMEOUT


@dataclass
class LocalCluster:
    """The running components, by name. `address` is the HTTP API of the first server."""

    folder: Path
    peers: LocalPeers = field(default_factory=LocalPeers)
    servers: dict[int, Server] = field(default_factory=dict)
    schedulers: dict[str, Scheduler] = field(default_factory=dict)
    nodes: dict[str, NodeAgent] = field(default_factory=dict)
    address: str = ""
    unreachable_hosts: set[str] = field(default_factory=set)
    """Hosts on which the leader cannot stop a server."""
    owner_secret: str = ""

    @property
    def server(self) -> Server:
        """The leader, or any server during an election."""
        return next((one for one in self.servers.values() if one.replica.is_leader), next(iter(self.servers.values())))

    def start_server(self, server_id: int, voters: tuple[int, ...] = (), **settings_: Any) -> Server:
        """Start a server, or start it again on the disk that it had. `voters`: create its directory if needed.

        Background duties write to the log at times of their own, so a test that needs them calls `start_duties`.
        """
        settings_.setdefault("host", f"h{server_id}")
        known = read_identity(Path(self.server_dir(server_id)))
        settings_.setdefault("cluster_id", (known and known.cluster_id) or self.cluster_id)
        settings = ServerSettings(id=server_id, voters=voters, data_dir=self.server_dir(server_id), **settings_)
        self.start_broker(server_id)
        peers = self.peers.seen_from(f"server-{server_id}")
        server = open_server(settings, peers, LocalLauncher(self), duties=(), owner_secret=self.owner_secret)
        self.peers.add(f"server-{server_id}", server)
        self.servers[server_id] = server
        return server

    def start_broker(self, server_id: int) -> Broker:
        """Start a server's broker, in place of the one that runs."""
        broker = Broker()
        self.peers.add(broker_name(server_id), broker)
        return broker

    @property
    def cluster_id(self) -> str:
        """The name under which the cluster owns a run data store."""
        return f"{zlib.crc32(bytes(self.folder)):08x}"

    def server_dir(self, server_id: int) -> str:
        """A server's data directory."""
        return str(self.folder / f"server-{server_id}")

    async def end_server(self, server_id: int) -> None:
        """Stop a server as if its process had died."""
        self.peers.remove(f"server-{server_id}")
        await self.servers.pop(server_id).close()

    def start_scheduler(self, name: str) -> Scheduler:
        """Start one more scheduler."""
        settings = SchedulerSettings(name=name, servers=self._names())
        self.schedulers[name] = open_scheduler(settings, self.peers.seen_from(name))
        self.peers.add(name, self.schedulers[name])
        return self.schedulers[name]

    def start_node(self, name: str, **settings: Any) -> NodeAgent:
        """Start the agent of one more simulated host; its tasks are real processes."""
        options = {"driver.raw_exec.enable": "1", **settings.pop("options", {})}
        node = NodeSettings(
            actor=f"node-{name}",
            servers=self._names(),
            data_dir=str(self.folder / name),
            name=name,
            options=options,
            **settings,
        )
        self.nodes[name] = open_node(node, self.peers.seen_from(node.actor))
        self.peers.add(node.actor, self.nodes[name])
        return self.nodes[name]

    def _names(self) -> tuple[str, ...]:
        return tuple(f"server-{server_id}" for server_id in self.servers)

    async def close(self) -> None:
        """Stop everything, tasks included."""
        for scheduler in self.schedulers.values():
            await scheduler.close()
        for node in self.nodes.values():
            await node.close(stop_tasks=True)
        while self.servers:  # a leader may stop a removed server meanwhile
            await self.servers.pop(next(iter(self.servers))).close()


class LocalLauncher:
    """Starts servers in the same process. Hosts are `h1` to `h9`."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._cluster = cluster

    async def check(self, host: str, members: tuple[int, ...]) -> None:
        if host not in {f"h{number}" for number in range(1, 10)}:
            raise NotFound(f"there is no host {host!r}")
        for server in self._cluster.servers.values():
            if server.settings["host"] == host and server.id in members:
                raise Conflict(f"host {host} has server {server.id} already")

    async def start(self, server_id: int, host: str, members: tuple[int, ...], *, is_reader: bool) -> None:
        prepare(self._cluster.server_dir(server_id), Identity(server_id=server_id, is_reader=is_reader))
        self._cluster.start_server(server_id, host=host)

    async def was_started(self, server_id: int) -> bool:
        return Path(self._cluster.server_dir(server_id)).exists()

    async def end(self, server_id: int, host: str) -> None:
        if f"h{server_id}" in self._cluster.unreachable_hosts:
            raise Timeout(f"host h{server_id} does not respond")
        if server_id in self._cluster.servers:
            await self._cluster.end_server(server_id)


@asynccontextmanager
async def local_cluster(
    directory: Path,
    *,
    servers: int = 1,
    nodes: int = 1,
    schedulers: int = 1,
    http: bool = False,
    server_options: Mapping[str, str] = MappingProxyType({}),
    owner_secret: str = "",
    **node: Any,
) -> AsyncIterator[LocalCluster]:
    """A cluster with a leader and ready nodes, which is stopped afterwards."""
    if schedulers:
        # A scheduler collects garbage as it starts. The objects of earlier tests would stall the servers for seconds.
        gc.collect()
        gc.freeze()
    cluster = LocalCluster(directory, owner_secret=owner_secret)
    voters = tuple(range(1, servers + 1))
    try:
        for server_id in voters:
            cluster.start_server(server_id, voters, options=dict(server_options))
        for number in range(schedulers):
            cluster.start_scheduler(f"scheduler-{number + 1}")
        for number in range(nodes):
            cluster.start_node(f"n{number + 1}", **node)
        if http:
            port = free_port()
            cluster.servers[1].spawn("server", partial(serve, cluster.servers[1], "127.0.0.1", port))
            cluster.address = f"http://127.0.0.1:{port}"
            await until(lambda: _listens(port))
        await until(lambda: cluster.server.state().cluster_id)  # a leader is elected
        await until(lambda: sum(one.status == "ready" for one in cluster.server.state().nodes()) == nodes)
        yield cluster
    finally:
        await cluster.close()


async def until(condition: Callable[[], Any], timeout: float = TIMEOUT) -> None:
    """Wait for a condition; fail after `timeout` seconds."""
    deadline = asyncio.get_running_loop().time() + timeout
    while not condition():
        assert asyncio.get_running_loop().time() < deadline, f"waited in vain for {timeout:g} s"
        await asyncio.sleep(0.02)


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
