"""The duties of a server that Ray has started. `duties.py` has the table from which they start."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import NamedTuple

from orch.actors.hosts.dedicated import started_by_dedicated_agent
from orch.actors.hosts.host_watcher import watch_hosts
from orch.actors.hosts.ray_drains import RayDrains
from orch.actors.wiring.api_port import listen
from orch.actors.wiring.early_lookups import look_up_actors
from orch.actors.wiring.fast_failover import be_watched, follow_leaders
from orch.actors.wiring.head_move import spare_waiting_hosts
from orch.actors.wiring.level_copy import copy_level
from orch.common.platform.memory_tuning import release_large_buffers, shrink_server
from orch.common.rpc.server_list import publish_servers
from orch.common.rpc.transport import Peers
from orch.config.settings.records import ClusterSettings, ServerSettings
from orch.server.server import Loop, Server


class OnRay(NamedTuple):
    """How Ray has started a server. `address` is the IP address of the server's Ray node."""

    settings: ServerSettings
    cluster: ClusterSettings
    peers: Peers
    address: str


def serve_api(server: Server, on_ray: OnRay) -> list[Loop]:
    """Serve the HTTP API and the web UI."""
    return [partial(listen, server, on_ray.settings)]


def publish_level(server: Server, on_ray: OnRay) -> list[Loop]:
    """Keep a copy of the feature level on the disk, for `orch agent`."""
    return [partial(copy_level, server, Path(on_ray.settings.data_dir))]


def free_memory(server: Server, on_ray: OnRay) -> list[Loop]:
    """Return the process's unused pages to the kernel."""

    def count_allocs() -> int:
        return len(server.state().rows("allocs"))

    return [release_large_buffers, partial(shrink_server, count_allocs, server.replica.need_snapshot)]


def fail_over_fast(server: Server, on_ray: OnRay) -> list[Loop]:
    """Start an election as soon as the leader's process exits."""
    return [partial(be_watched, server, on_ray.address), partial(follow_leaders, server)]


def start_agents(server: Server, on_ray: OnRay) -> list[Loop]:
    """As the leader, give each host that joins a node agent, and report demand to Ray's autoscaler."""
    watch = partial(
        watch_hosts,
        on_ray.cluster,
        server.names,
        lambda: server.replica.is_leader,
        on_ray.settings.data_dir,
        server.state,
        server.replica.telemetry,
    )
    return [watch]


def spare_hosts(server: Server, on_ray: OnRay) -> list[Loop]:
    """Keep the hosts that wait to join a new Ray head from being declared down."""
    return [partial(spare_waiting_hosts, server)]


def publish_peer_set(server: Server, on_ray: OnRay) -> list[Loop]:
    """As the leader, list the servers in Ray's head, for a node that has lost all its servers."""
    return [partial(publish_servers, server.names, lambda: server.replica.is_leader)]


def look_up_early(server: Server, on_ray: OnRay) -> list[Loop]:
    """Look up the schedulers and the node agents while Ray's head is there."""
    return [partial(look_up_actors, server, on_ray.peers, on_ray.cluster.schedulers)]


def follow_drains(server: Server, on_ray: OnRay) -> list[Loop]:
    """Move work off the hosts that Ray drains. `orch agent` drains a dedicated host itself."""
    if started_by_dedicated_agent():
        return []
    return [RayDrains(server, on_ray.peers, on_ray.settings.host).run]
