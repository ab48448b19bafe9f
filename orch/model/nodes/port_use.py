"""Tracks a node's used host ports per address, for the scheduler and the plan applier."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Final, final

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.resources import AllocatedNetwork, AllocatedPort, PortMapping
from orch.model.nodes.node import MAX_DYNAMIC_PORT, MIN_DYNAMIC_PORT, Node, NodeNetworkAddress

PORT_LIMIT: Final = 65536
"""Ports are below this number."""


class BadPorts(ValueError):
    """A port list or port number is invalid."""


@lru_cache(maxsize=4096)
def parse_ports(text: str) -> tuple[int, ...]:
    """Parse ports such as `22,8000-8080`, in the order written.

    65536 is accepted, as in Nomad, although it is not a valid port; callers must reject it. Raises: BadPorts.
    """
    if text == "":
        return ()
    ports: list[int] = []
    for part in text.split(","):
        part = part.strip()
        if not part:
            raise BadPorts("the list of ports has an empty entry")
        if part.count("-") > 1:
            raise BadPorts("write ports and ranges separated by commas, such as 22,8000-8100")
        first_text, dash, last_text = part.partition("-")
        first = _number(first_text)
        last = _number(last_text) if dash else first
        if last < first:
            raise BadPorts(f"the range {first}-{last} ends before it starts")
        if first == 0:
            raise BadPorts("ports start at 1")
        if last > PORT_LIMIT:
            raise BadPorts(f"port {last} is too high: ports are below {PORT_LIMIT}")
        ports.extend(range(first, last + 1))
    return tuple(ports)


def _number(text: str) -> int:
    if not (text.isascii() and text.isdigit()):
        raise BadPorts(f'"{text}" is not a port number')
    return int(text)


@final
class PortsInUse:
    """One node's used ports by address. Stateful: `add_allocs` fills it and `is_taken` reads it.

    The node's reserved ports apply to every address, and an address's reserved ports only to that address (R-620).
    """

    __slots__ = ("_everywhere", "_taken", "addresses", "bandwidth", "dynamic")

    def __init__(self, node: Node) -> None:
        """Start with the node's reserved ports.

        Raises: BadPorts if the reserved ports cannot be parsed or include port 65536.
        """
        resources = node.node_resources
        first, last = resources.min_dynamic_port or MIN_DYNAMIC_PORT, resources.max_dynamic_port or MAX_DYNAMIC_PORT
        self.dynamic = range(first, max(last, first) + 1)
        self.bandwidth: dict[str, int] = {}
        self.addresses: dict[str, list[NodeNetworkAddress]] = {}
        self._taken: dict[str, set[int]] = {}
        for network in resources.node_networks:
            for address in network.addresses:
                self.addresses.setdefault(address.alias, []).append(address)
                if address.reserved_ports:
                    self._taken.setdefault(address.address, set()).update(_reserved(address.reserved_ports))
        self._everywhere = _reserved(node.reserved_resources.networks.reserved_host_ports)

    def copy(self) -> PortsInUse:
        """An independent copy."""
        other = PortsInUse.__new__(PortsInUse)
        other.dynamic, other.addresses = self.dynamic, self.addresses
        other._everywhere = self._everywhere
        other.bandwidth = self.bandwidth.copy()
        other._taken = {address: ports.copy() for address, ports in self._taken.items()}
        return other

    def is_taken(self, address: str, port: int) -> bool:
        """Whether the port is in use or reserved on that address."""
        return port in self._everywhere or port in self._taken.get(address, ())

    def add_allocs(self, allocs: Iterable[Allocation]) -> str:
        """Reserve the ports of non-terminal allocations. Returns the last collision, if any.

        All ports are reserved even after a collision. A stored allocation may have got its port before the node
        reserved that port. That is no collision, which would close the node to all other jobs.
        """
        reason = ""
        for alloc in allocs:
            if alloc.is_client_terminal or alloc.allocated_resources is None:
                continue
            shared = alloc.allocated_resources.shared
            is_stored = alloc.create_index > 0
            if shared.ports:
                if clash := self.take_mapped(shared.ports, is_stored=is_stored):
                    reason = f"collision when reserving port for alloc {alloc.id}: [{clash}]"
                continue
            for network in shared.networks:
                if clash := self.take_network(network, is_stored=is_stored):
                    reason = f"collision when reserving port for network {network.ip} in alloc {alloc.id}: [{clash}]"
            for name, task in sorted(alloc.allocated_resources.tasks.items()):
                if task.networks and (clash := self.take_network(task.networks[0], is_stored=is_stored)):
                    network = task.networks[0]
                    reason = (
                        f"collision when reserving port for network {network.ip} in task {name} "
                        f"of alloc {alloc.id}: [{clash}]"
                    )
        return reason

    def take_mapped(self, ports: Iterable[PortMapping], *, is_stored: bool = False) -> str:
        """Mark a group's ports as used, each on its own address. Returns the collisions; empty if there are none."""
        clashes: list[str] = []
        for port in ports:
            if not 0 <= port.value < PORT_LIMIT:
                return f"invalid port {port.value}"
            taken = self._taken.get(port.host_ip)
            if taken is None or port.value in taken or port.value in self._everywhere:
                clashes += self._take(port.host_ip, port, is_stored=is_stored)
            else:
                taken.add(port.value)
        return " ".join(clashes)

    def take_network(self, network: AllocatedNetwork, *, is_stored: bool = False) -> str:
        """Mark one network's ports and bandwidth as used. Returns the collisions; empty if there are none."""
        clashes = []
        for port in (*network.reserved_ports, *network.dynamic_ports):
            if not 0 <= port.value < PORT_LIMIT:
                return f"invalid port {port.value}"
            clashes += self._take(network.ip, port, is_stored=is_stored)
        self.bandwidth[network.device] = self.bandwidth.get(network.device, 0) + network.mbits
        return " ".join(clashes)

    def _take(self, address: str, port: PortMapping | AllocatedPort, *, is_stored: bool) -> list[str]:
        is_reserved = port.value in self._everywhere and not is_stored
        if is_reserved or port.value in self._taken.get(address, ()):
            return [] if port.ignore_collision else [f"port {port.value} already in use"]
        self._taken.setdefault(address, set()).add(port.value)
        return []


@lru_cache(maxsize=4096)
def _reserved(text: str) -> frozenset[int]:
    try:
        ports = frozenset(parse_ports(text))
    except BadPorts as error:
        raise BadPorts(f"reserved_ports is wrong: {error}") from None
    if PORT_LIMIT in ports:
        raise BadPorts(f"invalid port {PORT_LIMIT} in reserved_ports {text!r}: ports end at {PORT_LIMIT - 1}")
    return ports
