"""A node's configuration, and the objects that its components share."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from orch.common.interfaces import Consul, Device, Driver, NodeStore, Servers
from orch.common.platform import processes
from orch.common.workers import Workers
from orch.model.jobs.job import Task
from orch.model.nodes.device_limits import DeviceLimit
from orch.model.nodes.node import MAX_DYNAMIC_PORT, MIN_DYNAMIC_PORT, HostNetwork, Node
from orch.model.options.node import MAX_KILL_TIMEOUT, PEER_PORT, PEERS
from orch.model.tenants.shares import (
    NO_NAMESPACE,
)
from orch.model.volumes.volume import ClientHostVolume
from orch.node.background.timers import Timers
from orch.node.consul.queries import Queries
from orch.node.consul.upkeep import Upkeep
from orch.node.csi.plugins import StoragePlugins
from orch.node.csi.volumes import StorageVolumes
from orch.node.fs.disk_health import DiskHealth
from orch.node.host.task_counters import TaskCounters
from orch.node.host.vault import VaultHost
from orch.node.networking.network import Networks
from orch.node.run_data.host.cache import UploadCache
from orch.node.run_data.host.input_trees import InputTrees
from orch.node.run_data.host.peers.node import PeerNode


@dataclass(frozen=True, kw_only=True)
class ClientConfig:
    """A node's configuration. `data_dir` holds the identity, allocations and task state, so keep it across restarts."""

    data_dir: Path
    name: str = ""
    datacenter: str = "dc1"
    region: str = "global"
    node_class: str = ""
    node_pool: str = "default"
    meta: Mapping[str, str] = field(default_factory=dict)
    http_addr: str = ""
    has_tls: bool = False
    network_interface: str = ""
    advertise_address: str = ""
    cluster_address: str = "127.0.0.1"
    """The address that Ray uses, at which the other hosts reach this host."""
    ray_node_group: str = ""
    """The host's group under `ray up` or KubeRay."""
    host_volumes: tuple[ClientHostVolume, ...] = ()
    host_networks: tuple[HostNetwork, ...] = ()
    reserved_cpu: int = 0
    reserved_memory_mb: int = 0
    reserved_disk_mb: int = 0
    reserved_ports: str = ""
    server_dir: str = ""
    """The directory that a server of this host has, or would have."""
    server_ports: tuple[int, ...] = ()
    """The ports of that server, which no task gets while the directory exists."""
    cpu_total_mhz: int = 0
    memory_total_mb: int = 0
    min_dynamic_port: int = MIN_DYNAMIC_PORT
    max_dynamic_port: int = MAX_DYNAMIC_PORT
    max_kill_timeout: int = MAX_KILL_TIMEOUT.default
    options: Mapping[str, str] = field(default_factory=dict)
    metadata_urls: Mapping[str, str] = field(default_factory=dict)
    """The cloud metadata services that this host may contact, by cloud."""
    device_limits: tuple[DeviceLimit, ...] = ()
    private_paths: tuple[str, ...] = ()
    """The configuration, keys and tokens of orch and Ray, which isolated tasks do not see."""

    @property
    def peer_address(self) -> tuple[str, int] | None:
        """Where other nodes fetch run data; None if the node takes no part in that."""
        return (self.cluster_address, PEER_PORT.of(self.options)) if PEERS.of(self.options) else None


@dataclass(frozen=True, kw_only=True)
class ConsulCluster:
    """A node's clients for one Consul cluster."""

    upkeep: Upkeep
    queries: Queries

    @classmethod
    def of(cls, consul: Consul, database: NodeStore, name: str) -> ConsulCluster:
        return cls(upkeep=Upkeep(consul, database, name), queries=Queries(consul))


@dataclass(frozen=True, kw_only=True)
class Shared:
    """The objects that all allocations of a node share."""

    config: ClientConfig
    node: Callable[[], Node]
    drivers: Mapping[str, Driver]
    devices: tuple[Device, ...]
    database: NodeStore
    networks: Networks
    storage: StoragePlugins
    volumes: StorageVolumes
    uploads: UploadCache
    inputs: InputTrees
    peers: PeerNode
    workers: Workers
    """Threads for work that may block on another system; the pool grows as needed."""
    starters: Workers
    """A small pool for local work, which limits contention."""
    timers: Timers
    servers: Servers
    vaults: VaultHost
    consuls: Mapping[str, ConsulCluster]
    """By cluster name; empty if orch's service catalog replaces Consul."""
    changed: Callable[[str], None]
    send: Callable[[Callable[[], None]], None]
    disabled_drivers: Mapping[str, Driver] = field(default_factory=dict)
    """These start no task, but still supervise and stop the tasks that they started earlier."""
    closing: threading.Event = field(default_factory=threading.Event)
    """Set when the agent shuts down."""
    counters: TaskCounters = field(default_factory=TaskCounters)
    disk: DiskHealth = field(default_factory=DiskHealth)
    task_env: Callable[[Task], Mapping[str, str]] = lambda task: {}
    """More variables for a task's environment. Raises: DriverError."""
    namespace: str = NO_NAMESPACE
    boot_id: str = field(default_factory=lambda: processes.boot_id())
    """The host's present boot; empty on a platform without boot IDs."""

    def of(self, namespace: str) -> Shared:
        """The same objects, for work that uses the shares of a namespace."""
        return replace(
            self, namespace=namespace, workers=self.workers.of(namespace), starters=self.starters.of(namespace)
        )
