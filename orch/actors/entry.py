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
from typing import Final

from msgspec.structs import replace

from orch.common.owner import server_secret
from orch.common.platform import LINUX
from orch.common.platform.memory_tuning import (
    calm_collector,
    importing,
    reclaim,
    shorten_pauses,
)
from orch.common.rpc.ray_internals import requires_token
from orch.common.rpc.transport import RayPeers, Receiver
from orch.config.settings.records import (
    BrokerSettings,
    ClusterSettings,
    FakeNodeSettings,
    NodeSettings,
    SchedulerSettings,
    ServerSettings,
)
from orch.model.encoding.codec import unpack

SERVER_NICENESS: Final = -10
SCHEDULER_NICENESS: Final = -5
"""Every job waits for a scheduler, but a CPU-starved leader loses leadership."""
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

        from orch.actors.hosts.ray_launcher import RayLauncher
        from orch.actors.server import open_server
        from orch.actors.wiring.ray_duties import OnRay
        from orch.server.api.http.server import import_routes

        import_routes()  # a server that waits for its directory is then ready to serve
    cluster = unpack(settings.fleet, ClusterSettings)
    address = ray.util.get_node_ip_address()  # type: ignore[no-untyped-call]
    on_ray = OnRay(settings, cluster, RayPeers(), address)
    launcher = RayLauncher(cluster, settings.cluster_id, settings.data_dir)
    secret = server_secret(os.environ) if requires_token() else ""
    server = open_server(settings, on_ray.peers, launcher, on_ray=on_ray, owner_secret=secret)
    server.run_data.gateway.host = address
    return server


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
