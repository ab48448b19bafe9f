"""Builds the node record, which the servers schedule by."""

from __future__ import annotations

import socket
import time
from collections.abc import Mapping
from concurrent.futures import Future
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from orch.common.interfaces import Device, Driver, Host
from orch.common.platform import LINUX
from orch.common.platform.ray_certificate import ray_certificate_expiry
from orch.model.allocs.stopping import KILL_LIMIT_ATTRIBUTE, RUN_KILL_LIMIT_ATTRIBUTE
from orch.model.errors import OrchError
from orch.model.lang.durations import format_duration
from orch.model.nodes.device_limits import within_limits
from orch.model.nodes.isolation import isolation_attribute
from orch.model.nodes.node import (
    ELIGIBLE,
    INELIGIBLE,
    INITIALIZING,
    NODE_GROUP_ATTRIBUTE,
    NVLINK_DOMAIN,
    RAY_EXPIRY_ATTRIBUTE,
    STATE_UNKNOWN,
    DeviceGroup,
    DriverInfo,
    Node,
    NodeCPU,
    NodeDisk,
    NodeMemory,
    NodeNetwork,
    NodeReserved,
    NodeResources,
    ReservedNetworks,
)
from orch.model.options.node import MAX_ALLOCS, PEER_PORT, STARTS_INELIGIBLE, max_run_kill_timeout
from orch.node.config import ClientConfig, Shared
from orch.node.consul.mesh import mesh_attributes
from orch.node.health.services import CONSUL_ATTRIBUTES, stands_in
from orch.node.host.host_cores import host_cores
from orch.node.networking.host_networks import addresses_of
from orch.node.networking.network import network_facts
from orch.node.processes import cgroups
from orch.node.tasks.task_secrets import ATTRIBUTES as SECRETS

PROBE_TIMEOUT: Final = 20.0
"""Seconds that a driver or device plugin may take to fingerprint."""
DEVICE_ERROR: Final = "unique.device_error."


def reserved_ports(config: ClientConfig) -> str:
    """The operator's reserved ports, and orch's own ports while the host has a server's directory.

    A free port proves nothing here. The ingress starts with the first endpoint, and a bridge's forwarding rule comes
    before any later listener, so a task with that port would receive the calls and tokens of other teams.
    """
    has_server = bool(config.server_dir) and Path(config.server_dir).exists()
    own = (*config.server_ports, PEER_PORT.of(config.options)) if has_server else ()
    return ",".join(str(ports) for ports in (config.reserved_ports, *own) if ports)


def describe_node(shared: Shared, node_id: str, secret_id: str, host: Host, meta: Mapping[str, str]) -> Node:
    """Fingerprint drivers and devices, and build the node record."""
    config = shared.config
    drivers = probe_drivers(shared)
    network_attributes, more_networks = network_facts(shared.networks.cni)
    attributes = {**host.attributes, **network_attributes, **SECRETS, **shared.vaults.attributes}
    attributes[KILL_LIMIT_ATTRIBUTE] = format_duration(config.max_kill_timeout)
    attributes[RUN_KILL_LIMIT_ATTRIBUTE] = format_duration(max_run_kill_timeout(config.options))
    if ray_expiry := ray_certificate_expiry():
        attributes[RAY_EXPIRY_ATTRIBUTE] = str(ray_expiry[0])
    if config.ray_node_group:
        attributes[NODE_GROUP_ATTRIBUTE] = config.ray_node_group
    devices, failed = probe_devices(shared)
    attributes |= device_errors(failed)
    domains = (group.attributes.get(NVLINK_DOMAIN) for group in devices)
    attributes |= {f"gpu.{NVLINK_DOMAIN}": domain.string for domain in domains if domain and domain.string}
    if stands_in(config.options):
        attributes |= CONSUL_ATTRIBUTES
    for consul in shared.consuls.values():
        attributes |= mesh_attributes(consul.upkeep.attributes(), config.options)
    for info in drivers.values():
        attributes |= info.attributes if info.detected else {}
    starts_ineligible = STARTS_INELIGIBLE.of(config.options)
    return Node(
        id=node_id,
        secret_id=secret_id,
        datacenter=config.datacenter,
        name=config.name or socket.gethostname(),
        node_class=config.node_class,
        node_pool=config.node_pool,
        http_addr=config.http_addr,
        tls_enabled=config.has_tls,
        links=_links(attributes),
        cgroup_parent=cgroups.PARENT if LINUX else "",
        attributes=attributes,
        meta=meta,
        drivers=drivers,
        host_networks={network.name: network for network in config.host_networks},
        host_volumes={volume.name: volume for volume in config.host_volumes},
        node_resources=NodeResources(
            cpu=host.cpu,
            memory=NodeMemory(memory_mb=config.memory_total_mb or host.memory_mb),
            disk=NodeDisk(disk_mb=host.disk_mb),
            networks=(*host.networks, *more_networks),
            node_networks=node_networks(config, host),
            devices=devices,
            min_dynamic_port=config.min_dynamic_port,
            max_dynamic_port=config.max_dynamic_port,
            processors=host.processors,
        ),
        reserved_resources=NodeReserved(
            cpu=_reserved_cpu(config, host.cpu),
            memory=NodeMemory(memory_mb=config.reserved_memory_mb),
            disk=NodeDisk(disk_mb=config.reserved_disk_mb),
            networks=ReservedNetworks(reserved_host_ports=reserved_ports(config)),
        ),
        node_max_allocs=MAX_ALLOCS.of(config.options),
        status=INITIALIZING,
        scheduling_eligibility=INELIGIBLE if starts_ineligible else ELIGIBLE,
    )


def node_networks(config: ClientConfig, host: Host) -> tuple[NodeNetwork, ...]:
    """The current addresses of the default network and of each `host_network`."""
    has_own_default = any(network.name == "default" for network in config.host_networks)
    return (*(() if has_own_default else host.node_networks), *addresses_of(config.host_networks))


def _reserved_cpu(config: ClientConfig, cpu: NodeCPU) -> NodeCPU:
    """`reserved.cpu`, and the host's own cores with their share of the node's MHz."""
    cores = host_cores(config.options, cpu.reservable_cpu_cores)
    mhz = cpu.cpu_shares * len(cores) // cpu.total_cpu_cores if cores else 0
    return NodeCPU(cpu_shares=config.reserved_cpu + mhz, reservable_cpu_cores=tuple(sorted(cores)))


def _links(attributes: Mapping[str, str]) -> dict[str, str]:
    """The host's name in Consul."""
    name = attributes.get("unique.consul.name")
    return {"consul": f"{attributes['consul.datacenter']}.{name}"} if name else {}


def probe_drivers(shared: Shared) -> dict[str, DriverInfo]:
    """Fingerprint all drivers in parallel, each with a timeout."""
    probes = {name: shared.workers.submit(_probe_driver, driver) for name, driver in shared.drivers.items()}
    return {name: _driver_result(name, probe) for name, probe in probes.items()}


def probe_devices(shared: Shared) -> tuple[tuple[DeviceGroup, ...], dict[Device, str]]:
    """All devices, and the reason for each plugin that failed.

    The last known devices of a failed plugin stay listed as unhealthy. The first plugin that provides a device type
    supplies all devices of that type.
    """
    probes = {plugin: shared.workers.submit(_probe_device, plugin) for plugin in shared.devices}
    groups: list[DeviceGroup] = []
    failed: dict[Device, str] = {}
    for plugin, probe in probes.items():
        found = _device_result(plugin, probe)
        if isinstance(found, str):
            failed[plugin] = found
            known = shared.node().node_resources.devices
            found = tuple(_unknown(group, found) for group in known if plugin.provides(group.vendor, group.type))
        taken = {(group.vendor, group.type) for group in groups}
        groups += [group for group in found if (group.vendor, group.type) not in taken]
    return within_limits(groups, shared.config.device_limits), failed


def device_errors(failed: Mapping[Device, str]) -> dict[str, str]:
    """Node attributes that say why device plugins failed."""
    return {f"{DEVICE_ERROR}{plugin.name}": reason for plugin, reason in failed.items()}


def _probe_driver(driver: Driver) -> DriverInfo:
    try:
        info = driver.fingerprint()
    except (OrchError, OSError) as error:
        info = DriverInfo(detected=False, healthy=False, health_description=str(error))
    if info.detected:
        declared = {isolation_attribute(driver.name): str(int(driver.is_isolated))}
        info = replace(info, attributes={**info.attributes, **declared})
    return replace(info, update_time=time.time_ns())


def _driver_result(name: str, probe: Future[DriverInfo]) -> DriverInfo:
    try:
        result: DriverInfo | None = probe.result(PROBE_TIMEOUT)
        text = f"the {name} driver failed inside orch; the log of the node's agent has the details"
    except TimeoutError:
        result = None
        text = f"the {name} driver did not respond within {PROBE_TIMEOUT:g} s"
    return result or DriverInfo(detected=False, healthy=False, health_description=text, update_time=time.time_ns())


def _probe_device(plugin: Device) -> tuple[DeviceGroup, ...] | str:
    try:
        return plugin.fingerprint()
    except (OrchError, OSError) as error:
        return str(error)


def _device_result(plugin: Device, probe: Future[tuple[DeviceGroup, ...] | str]) -> tuple[DeviceGroup, ...] | str:
    """The plugin's devices, or why the plugin failed."""
    try:
        result: tuple[DeviceGroup, ...] | str | None = probe.result(PROBE_TIMEOUT)
    except TimeoutError:
        return f"the {plugin.name} plugin did not respond within {PROBE_TIMEOUT:g} s"
    return f"internal error in the {plugin.name} plugin; see the node agent's log" if result is None else result


def _unknown(group: DeviceGroup, reason: str) -> DeviceGroup:
    instances = (
        replace(item, healthy=False, health_description=STATE_UNKNOWN + reason, is_unreadable=True)
        for item in group.instances
    )
    return replace(group, instances=tuple(instances))
