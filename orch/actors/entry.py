"""The entry points that `actors.supervisor.Shell` calls in a Ray worker. Each decodes its settings from bytes.

Imports are inside the functions, so that a scheduler does not spend its start loading the API and the drivers.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import sys
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from orch.common.platform import LINUX
from orch.common.platform.memory_tuning import (
    calm_collector,
    importing,
    reclaim,
    release_large_buffers,
    shorten_pauses,
    shrink_server,
)
from orch.common.rpc.transport import RayPeers, Receiver, send
from orch.config.settings.records import (
    BrokerSettings,
    ClusterSettings,
    FakeNodeSettings,
    NodeSettings,
    SchedulerSettings,
    ServerSettings,
)
from orch.model.encoding.codec import unpack
from orch.model.errors import OrchError, UserError

if TYPE_CHECKING:
    from orch.server.server import Server

SERVER_NICENESS: Final = -10
SCHEDULER_NICENESS: Final = -5
"""Every job waits for a scheduler, but a CPU-starved leader loses leadership."""
LISTEN_SECONDS: Final = 1.0
"""How long a server waits before it retries binding its port."""
_TASKS: Final[list[asyncio.Task[None]]] = []
"""Tasks that run until the process exits."""


def make_server(config: bytes) -> Receiver:
    """A server with its HTTP API. As the leader, it starts node agents on hosts that join.

    A server with an empty directory waits: the disk may be mounted late, or another server will replace it.
    """
    from orch.actors.hosts.disks import DiskLost
    from orch.actors.wiring.log_setup import open_host_log
    from orch.common.protocols.status import ServerFacts
    from orch.server.consensus.missing_disk import MissingDisk

    settings = unpack(config, ServerSettings)
    open_host_log(f"server-{settings.id}", Path(settings.data_dir).parent, settings.log_options)
    calm_collector()
    shorten_pauses()
    _come_first(SERVER_NICENESS)
    try:
        return _open_server(settings)
    except DiskLost as error:
        logging.getLogger("orch").error("%s", error)
        facts = ServerFacts(
            id=settings.id,
            name=settings.name or socket.gethostname(),
            host=settings.host,
            is_alive=False,
            trouble=str(error),
            has_lost_disk=True,
        )
        return MissingDisk(facts, lambda: _open_server(settings))


def _open_server(settings: ServerSettings) -> Receiver:
    with importing():
        import ray

        from orch.actors.hosts.dedicated import started_by_dedicated_agent
        from orch.actors.hosts.host_watcher import watch_hosts
        from orch.actors.hosts.ray_drains import RayDrains
        from orch.actors.hosts.ray_launcher import RayLauncher
        from orch.actors.server import open_server
        from orch.actors.wiring.early_lookups import look_up_actors
        from orch.actors.wiring.fast_failover import tie
        from orch.actors.wiring.head_move import spare_waiting_hosts
        from orch.common.rpc.server_list import publish_servers
        from orch.server.api.http.server import import_routes

        import_routes()  # a server that waits for its directory is then ready to serve
    cluster = unpack(settings.fleet, ClusterSettings)
    peers = RayPeers()
    server = open_server(settings, peers, RayLauncher(cluster, settings.cluster_id, settings.data_dir))
    address = ray.util.get_node_ip_address()  # type: ignore[no-untyped-call]
    server.run_data.gateway.host = address
    api = asyncio.create_task(listen(server, settings))
    keeper = asyncio.create_task(
        watch_hosts(
            cluster,
            server.names,
            lambda: server.replica.is_leader,
            settings.data_dir,
            server.state,
            server.replica.telemetry,
        )
    )
    server.keep([asyncio.create_task(release_large_buffers())])
    shrinking = shrink_server(lambda: len(server.state().rows("allocs")), server.replica.need_snapshot)
    sparing = server.replica.telemetry.supervised("hosts", lambda: spare_waiting_hosts(server))
    server.keep([asyncio.create_task(shrinking), asyncio.create_task(sparing)])
    server.keep([asyncio.create_task(publish_servers(server.names, lambda: server.replica.is_leader))])
    supervised = server.replica.telemetry.supervised
    server.keep([asyncio.create_task(supervised("hosts", lambda: look_up_actors(server, peers, cluster.schedulers)))])
    if not started_by_dedicated_agent():  # `orch agent` drains a dedicated host itself
        server.keep([asyncio.create_task(supervised("hosts", RayDrains(server, peers, settings.host).run))])
    server.keep([api, keeper, *tie(server, address)])
    return server


async def listen(server: Server, settings: ServerSettings) -> None:
    """Serve the API, retrying while the port is in use.

    While this server lags behind, the host's node agent holds the port and proxies to another server.
    """
    from orch.server.api.http.server import serve

    def clear_error() -> None:
        """Not at each retry: `orch up` gives up only on an error that it sees without a break."""
        if server.trouble.startswith("the HTTP API"):
            server.trouble = ""

    reported = ""
    while True:
        try:
            while server.replica.is_left_behind:
                clear_error()
                await asyncio.sleep(LISTEN_SECONDS)
            await serve(server, settings.http_host, settings.http_port, on_open=clear_error)
            reported = ""
            continue
        except UserError as error:
            server.trouble = f"the HTTP API cannot serve TLS: {error}"
        except OSError as error:
            if await _is_given_up(settings):
                continue
            server.trouble = (
                f"the HTTP API cannot listen on {settings.http_host}:{settings.http_port}: {error}: "
                "choose another port with -http-port, or stop the program that uses it"
            )
        if server.trouble != reported:
            reported = server.trouble
            logging.getLogger("orch").error(reported)
        await asyncio.sleep(LISTEN_SECONDS)


async def _is_given_up(settings: ServerSettings) -> bool:
    """Ask this host's node agent to release the port; returns whether the agent held it."""
    from orch.common.protocols import to_node

    try:
        return await send(RayPeers(), f"node-{settings.host}", to_node.RELEASE_API_PORT, None, timeout=5)
    except OrchError:
        return False


def _come_first(niceness: int) -> None:
    """Give this process priority over the host's tasks; Ray starts workers at a low priority."""
    if sys.platform == "linux" and LINUX:
        with suppress(OSError):  # only root may
            for thread in Path("/proc/self/task").iterdir():
                os.setpriority(os.PRIO_PROCESS, int(thread.name), niceness)


def make_broker(config: bytes) -> Receiver:
    """An eval broker."""
    with importing():
        from orch.actors.broker import open_broker

    settings = unpack(config, BrokerSettings) if config else BrokerSettings()
    _open_log(settings.name, settings.data_dir)
    calm_collector()
    _come_first(SERVER_NICENESS)
    return open_broker()


def make_scheduler(config: bytes) -> Receiver:
    """A scheduler."""
    with importing():
        from orch.actors.wiring.scheduler import open_scheduler

    settings = unpack(config, SchedulerSettings)
    _open_log(settings.name, settings.data_dir)
    calm_collector()
    _come_first(SCHEDULER_NICENESS)
    return open_scheduler(settings, RayPeers())


def make_node(config: bytes) -> Receiver:
    """The node agent of a host."""
    with importing():
        from orch.actors.wiring.log_setup import open_host_log
        from orch.actors.wiring.memory import with_memory_offer
        from orch.actors.wiring.node import open_node

    settings = unpack(config, NodeSettings)
    open_host_log(settings.actor, Path(settings.data_dir).parent, settings.log_options)
    calm_collector()
    agent = open_node(replace(settings, options=with_memory_offer(settings.options)), RayPeers())
    _TASKS.append(asyncio.create_task(reclaim(lambda: {runner.alloc.id for runner in agent.client.runners()})))
    return agent


def make_fake_nodes(config: bytes) -> Receiver:
    """An agent for fake nodes."""
    from orch.actors.wiring.fake_nodes import open_fake_nodes

    settings = unpack(config, FakeNodeSettings)
    _open_log(settings.actor, "")
    calm_collector()
    return open_fake_nodes(settings, RayPeers())


def _open_log(actor: str, data_dir: str) -> None:
    from orch.common.logs.output import open_log

    open_log(actor, Path(data_dir) if data_dir else None)
