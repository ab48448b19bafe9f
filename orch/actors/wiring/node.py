"""Assembles the node agent of a host: runtime, drivers and Ray ledger."""

from __future__ import annotations

import os
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import cast

from orch.actors import supervisor
from orch.actors.hosts.dedicated import reject_ray_driver, started_by_dedicated_agent
from orch.actors.hosts.device_limits import limits_of_this_host
from orch.actors.hosts.private_paths import named_by, of_this_host
from orch.actors.node import NodeAgent
from orch.actors.wiring.caches import TaskCaches
from orch.actors.wiring.ledger import attach_ledger
from orch.common.integrations.vault import open_vaults
from orch.common.ledger.groups import own_node_group
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.transport import Peers, RayPeers
from orch.common.storage.data_dir import lock_directory, own_directory
from orch.config.settings.node_options import limits
from orch.config.settings.records import NodeSettings
from orch.devices.xid import XidEvents, fatal_xids
from orch.drivers.catalog import open_client
from orch.drivers.processes.python import PythonDriver
from orch.model.options.node import RAY_DRAIN, RAY_MASKS
from orch.node.config import ClientConfig
from orch.node.host.host_checks import checks_of
from orch.node.host.node_identity import node_identity
from orch.node.ledger.ray_driver import driver_environment
from orch.node.node_health import NodeHealth


def open_node(settings: NodeSettings, peers: Peers) -> NodeAgent:
    """Start this host's agent, which adopts the tasks that run here.

    Raises: StorageError while another agent holds the data directory: two agents must never manage the same tasks.
    """
    config = ClientConfig(
        data_dir=Path(settings.data_dir).absolute(),  # on Windows this adds the drive
        name=settings.name,
        datacenter=settings.datacenter,
        region=settings.region,
        node_class=settings.node_class,
        node_pool=settings.node_pool,
        meta=settings.meta,
        http_addr=settings.http_addr,
        has_tls=settings.has_tls,
        network_interface=settings.network_interface,
        host_volumes=settings.host_volumes,
        host_networks=settings.host_networks,
        server_dir=settings.server_dir,
        server_ports=settings.server_ports,
        options=settings.options,
        private_paths=(*settings.private_paths, *named_by(settings.options), *of_this_host()),
    )
    config = replace(config, **limits(settings.options))
    if isinstance(peers, RayPeers):
        import ray

        config = replace(config, cluster_address=ray.util.get_node_ip_address())  # type: ignore[no-untyped-call]
        config = replace(config, ray_node_group=own_node_group())
        if RAY_MASKS.of(config.options):
            config = replace(config, device_limits=limits_of_this_host())
    own_directory(config.data_dir, mode=0o711)  # other users' tasks must reach their directories, but not list this one
    lock = lock_directory(config.data_dir)
    try:
        pool = Servers(settings.servers, peers)
        agent = NodeAgent(settings.actor, pool)
        servers = agent.for_tasks(*node_identity(config.data_dir))
        vaults = open_vaults(config.options)
        runtime = open_client(config, servers=servers, on_updates=agent.report, vaults=vaults)
        runtime.task_env = reject_ray_driver if started_by_dedicated_agent() else driver_environment
        xids = XidEvents(fatal_xids(config.options))
        agent.health = NodeHealth(runtime, checks_of(config.options), xids.poll, agent.record_changed)
        if isinstance(peers, RayPeers) and not started_by_dedicated_agent():
            attach_ledger(agent, runtime, pool, settings.actor, config.options)
            if RAY_DRAIN.of(config.options):
                agent.exit_after_drain = partial(supervisor.end_actor, settings.actor)
        agent.start(runtime, lock)
        python = cast(object, runtime.drivers.get("python"))
        agent.report_caches(TaskCaches(python.caches if isinstance(python, PythonDriver) else None, runtime))
        if settings.http_host:
            agent.answer_api(settings.http_host, settings.http_port)
    except BaseException:
        os.close(lock)
        raise
    return agent
