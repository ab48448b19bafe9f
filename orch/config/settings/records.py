"""The settings that each kind of actor receives as its constructor argument."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from orch.common.platform import WINDOWS
from orch.model.nodes.node import HostNetwork
from orch.model.record import Record
from orch.model.values import MILLISECOND, SECOND
from orch.model.volumes.volume import ClientHostVolume

DEFAULT_DATA_DIR: Final = os.environ.get("PROGRAMDATA", "C:\\ProgramData") + "\\orch" if WINDOWS else "/var/lib/orch"


class ServerSettings(Record):
    """The settings of one server."""

    id: int
    data_dir: str
    voters: tuple[int, ...] = ()
    """The initial Raft peers, if the first start is to prepare the directory; empty: it is already prepared."""
    cluster_id: str = ""
    host: str = ""
    """Label of the server's host."""
    http_host: str = "127.0.0.1"
    http_port: int = 4646
    region: str = "global"
    datacenter: str = "dc1"
    name: str = ""
    """Empty: the hostname."""
    options: Mapping[str, str] = {}
    fleet: bytes = b""
    """The packed `ClusterSettings` of the server's host."""
    http_advertise: str = ""
    """The API address for other regions, as `HOST:PORT`; empty: derived from `http_host`."""
    log_options: Mapping[str, str] = {}


class ClusterSettings(Record):
    """The settings of a cluster, or those of one host after its own files and labels are applied."""

    servers: int = 1
    data_dir: str = DEFAULT_DATA_DIR
    http_host: str = "127.0.0.1"
    http_port: int = 4646
    schedulers: int = 1
    region: str = "global"
    datacenter: str = "dc1"
    node_class: str = ""
    node_pool: str = "default"
    node_name: str = ""
    meta: Mapping[str, str] = {}
    node_options: Mapping[str, str] = {}
    server_options: Mapping[str, str] = {}
    is_new: bool = False
    """Create a new cluster even if the hosts have data of another cluster."""
    http_advertise: str = ""
    """The API address that the node publishes, with or without a port; empty: derived from `http_host`."""
    host_volumes: tuple[ClientHostVolume, ...] = ()
    host_networks: tuple[HostNetwork, ...] = ()
    port_offset: int = 0
    """What was added to `http_port` because several raylets share an address."""
    log_options: Mapping[str, str] = {}
    """The options of `model/options/log.py`."""


class BrokerSettings(Record):
    """Where an eval broker logs. The leader sends all else that the broker needs."""

    name: str = "broker"
    data_dir: str = ""
    """The host's data directory."""


class SchedulerSettings(Record):
    """The settings of one scheduler. It prefers shard `number` of `schedulers` shards of the nodes."""

    name: str
    servers: tuple[str, ...]
    number: int = 0
    schedulers: int = 1
    data_dir: str = ""
    """The host's data directory, for the log."""


class NodeSettings(Record):
    """The settings of a host's node agent. `actor` is the agent's actor name."""

    actor: str
    servers: tuple[str, ...]
    data_dir: str
    name: str = ""
    datacenter: str = "dc1"
    region: str = "global"
    node_class: str = ""
    node_pool: str = "default"
    http_addr: str = ""
    """The advertised API address of this host."""
    has_tls: bool = False
    """Whether the API requires TLS."""
    http_host: str = ""
    """Where the agent proxies the API while no server on this host listens; empty: nowhere."""
    http_port: int = 4646
    network_interface: str = ""
    """The interface whose address tasks get; empty: the interface of the default route."""
    host_volumes: tuple[ClientHostVolume, ...] = ()
    meta: Mapping[str, str] = {}
    options: Mapping[str, str] = {}
    host_networks: tuple[HostNetwork, ...] = ()
    port_offset: int = 0
    ray_node: str = ""
    """Ray's node id when these settings were computed. Another id means that labels and files may have changed."""
    private_paths: tuple[str, ...] = ()
    """The data directory and the keys of the host's server, which isolated tasks do not see."""
    log_options: Mapping[str, str] = {}
    server_dir: str = ""
    server_ports: tuple[int, ...] = ()
    """The directory and the ports that a server of this host has, or would have."""


class FakeNodeSettings(Record):
    """The settings of an agent for the fake nodes `first` to `first + size - 1`. Times are in ns, as in `Script`."""

    actor: str
    servers: tuple[str, ...]
    size: int
    first: int = 1
    node_pool: str = "default"
    start_after: int = 50 * MILLISECOND
    run_for: int = 5 * SECOND
    failures: int = 0
    """Failed starts per million."""
