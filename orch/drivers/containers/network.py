"""A container's name resolution inside an allocation's network, and its address in the daemon's networks."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from orch.common.interfaces import DriverNetwork, TaskConfig
from orch.drivers.containers.api import NetworkSettings
from orch.drivers.containers.extra_hosts import hosts_line
from orch.drivers.containers.options import joins_sandbox, port_map
from orch.drivers.containers.schema import ContainerConfig
from orch.drivers.schema import config_of
from orch.model.errors import DriverError
from orch.node.networking.resolv import Resolver

DEFAULT_NETWORKS: Final = ("bridge", "podman", "nat")
"""Networks behind NAT, whose addresses are useless to other hosts."""


def with_own_files(task: TaskConfig) -> TaskConfig:
    """Give the task its own copies of the allocation's `hosts` and `resolv.conf`, where its keys add to them.

    Raises: DriverError.
    """
    config, network = config_of(task, ContainerConfig), task.network
    if network.hosts_file and config.get("extra_hosts"):
        try:
            lines = [hosts_line(entry, network.gateway) for entry in config["extra_hosts"]]
        except ValueError as error:
            raise DriverError(str(error)) from None
        own = Path(f"{network.hosts_file}.{task.task_name}")
        own.write_text("\n".join([Path(network.hosts_file).read_text().rstrip(), *lines, ""]))
        own.chmod(0o644)
        network = replace(network, hosts_file=str(own))
    wanted = Resolver(
        config.get("dns_servers", ()), config.get("dns_search_domains", ()), config.get("dns_options", ())
    )
    if network.resolv_file and any(wanted):
        own = Path(f"{network.resolv_file}.{task.task_name}")
        own.write_text(wanted.over(Resolver.read(Path(network.resolv_file))).text())
        own.chmod(0o644)
        network = replace(network, resolv_file=str(own))
    return replace(task, network=network)


def ignored_keys(task: TaskConfig) -> Iterator[str]:
    """Task event messages for the keys that have no effect in the allocation's network."""
    if joins_sandbox(task) and task.config.get("hostname"):
        yield "The task's hostname has no effect in the group's network; set hostname in the group's network block"
    if joins_sandbox(task) and task.config.get("port_map"):
        yield "The task's port_map has no effect in the group's network; set `to` in the group's port blocks"


def driver_network(task: TaskConfig, settings: NetworkSettings | None) -> DriverNetwork | None:
    """The address of an inspected container, if a network of the daemon gave it an address."""
    wants_ipv6 = task.config.get("advertise_ipv6_address", False)
    for name, endpoint in ((settings or {}).get("Networks") or {}).items():
        ipv6 = endpoint.get("GlobalIPv6Address") if wants_ipv6 else ""
        if address := ipv6 or endpoint.get("IPAddress"):
            is_routable = bool(ipv6) or name not in DEFAULT_NETWORKS
            return DriverNetwork(ip=address, auto_advertise=is_routable, port_map=port_map(task))
    return None
