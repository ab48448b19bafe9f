"""Finds the addresses of this host that belong to its `host_network` blocks."""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Iterable

import psutil

from orch.devices.fingerprint import DEFAULT_SPEED_MBITS
from orch.model.node import HostNetwork, NodeNetwork, NodeNetworkAddress


def addresses_of(networks: Iterable[HostNetwork]) -> tuple[NodeNetwork, ...]:
    """An entry for each network and matching interface. An address must match both `cidr` and `interface`."""
    found = []
    for network in networks:
        for device, entries in sorted(psutil.net_if_addrs().items()):
            if network.interface not in ("", device):
                continue
            strings = [
                one.address.partition("%")[0] for one in entries if one.family in (socket.AF_INET, socket.AF_INET6)
            ]
            addresses = tuple(
                NodeNetworkAddress(
                    family=f"ipv{address.version}",
                    alias=network.name,
                    address=str(address),
                    reserved_ports=network.reserved_ports,
                )
                for address in map(ipaddress.ip_address, strings)
                if not (address.version == 6 and address.is_link_local)
                and (not network.cidr or address in ipaddress.ip_network(network.cidr, strict=False))
            )
            if addresses:
                found.append(NodeNetwork(mode="host", device=device, speed=DEFAULT_SPEED_MBITS, addresses=addresses))
    return tuple(found)
