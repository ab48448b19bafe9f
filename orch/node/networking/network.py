"""Allocation networks: the host's network, or a namespace behind a bridge with forwarded ports.

With `mode = "bridge"` an allocation gets a network namespace, a veth pair into the bridge, and iptables rules for its
ports. Its address is a lease: a symlink that only one allocation can create. Everything is named after the allocation,
so what a crash leaves behind is found and removed.

Each MAC address follows from its IP address, so that no ARP entry goes stale. Left to the kernel, the bridge would take
the lowest address of its current ports, and a reused IP address would get a new MAC address.
"""

from __future__ import annotations

import contextlib
import ctypes
import ipaddress
import logging
import os
import shutil
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final, NamedTuple, final

import psutil

from orch.common.interfaces import Driver, MakesSandboxes, NetworkSpec, Sandbox
from orch.common.platform import LINUX, users
from orch.common.platform import host as host_platform
from orch.model.allocs.alloc import Allocation, NetworkStatus
from orch.model.errors import DriverError
from orch.model.jobs.job import TaskGroup
from orch.model.jobs.resources import AllocatedNetwork, NetworkResource
from orch.model.options.drivers import BRIDGE_NAME, BRIDGE_SUBNET, CNI_CONFIG_DIR, CNI_PATH
from orch.model.serving.endpoints import RELAY_PORT
from orch.node.networking import firewall
from orch.node.networking.cni import INTERFACE, MODE, CniNetworks, PortMap
from orch.node.networking.host_ports import HostPorts
from orch.node.networking.resolv import Resolver, host_resolver

log: Final = logging.getLogger("orch.runtime")

ETHERNET_MTU: Final = 1500
PLUGIN_VERSION: Final = "1.0.0"
"""The version reported for the CNI plugins that the built-in bridge replaces."""
NAMESPACES: Final = Path("/run/netns")
FORWARDING: Final = Path("/proc/sys/net/ipv4/ip_forward")
HOST_MODES: Final = ("", "host")
"""Modes in which an allocation has no network of its own."""
MAC_PREFIX: Final = b"\x02\x6f"
"""Unicast and locally administered. The IPv4 address supplies the other four bytes."""
CLONE_NEWNET: Final = 0x40000000
_NAMING: Final = threading.Lock()
"""The first name on a host mounts `NAMESPACES`. Two threads would each mount the directory, and hide a name."""


class Made(NamedTuple):
    """An allocation's network: `spec` for the drivers, `status` for the servers."""

    spec: NetworkSpec
    status: NetworkStatus | None


class Repair(NamedTuple):
    """The allocations whose rules were restored, and those that have lost rules of a CNI plugin."""

    restored: list[str]
    broken: list[str]


def port_map(alloc: Allocation) -> PortMap:
    """Host address, host port and mapped port by label. A relay's port is not mapped, but stays in the host."""
    resources = alloc.allocated_resources
    ports = [port for port in resources.shared.ports if port.label != RELAY_PORT] if resources else ()
    return {port.label: (port.host_ip, port.value, port.to if port.to > 0 else port.value) for port in ports}


def wanted_network(group: TaskGroup) -> NetworkResource:
    """The network block of a group; without one, the host's network."""
    return group.networks[0] if group.networks else NetworkResource(mode="host")


def maker_of(group: TaskGroup, drivers: Mapping[str, Driver]) -> MakesSandboxes | None:
    """The driver that must create the group's network namespace, if any must."""
    if wanted_network(group).mode in HOST_MODES:
        return None
    for task in group.tasks:
        driver = drivers.get(task.driver)
        if isinstance(driver, MakesSandboxes):
            return driver
    return None


@final
class Networks:
    """Creates and removes the networks of this node's allocations."""

    def __init__(self, directory: Path, options: Mapping[str, str] | None = None, region: str = "global") -> None:
        """`options` are the node's options."""
        given = options or {}
        self.region = region
        self.cni = CniNetworks(directory / "cni", config_dir=CNI_CONFIG_DIR.of(given), plugin_dirs=CNI_PATH.of(given))
        self.host_ports = HostPorts(directory / "ports")
        self._bridge = BRIDGE_NAME.of(given)
        self._subnet = BRIDGE_SUBNET.of(given)
        self._leases = directory / "leases"
        self._files = directory / "files"
        self._lock = threading.Lock()
        self._repairing = threading.Lock()
        """Keeps a repair from restoring the rules of a network that is being removed."""
        self._rules: dict[str, list[firewall.Rule]] = {}
        self._cni_rule_counts: dict[str, int] = {}

    def create(self, alloc: Allocation, group: TaskGroup, maker: MakesSandboxes | None, host_ip: str = "") -> Made:
        """The network of an allocation, created if necessary.

        `maker` is the driver that must create the namespace, if any. `host_ip`: what the host's name resolves to.

        Raises: DriverError, and leaves nothing behind.
        """
        wanted = wanted_network(group)
        ports = port_map(alloc)
        if wanted.mode in HOST_MODES:
            resolv = self._write_resolv(alloc.id, wanted, NetworkStatus()) if wanted.dns else ""
            return Made(NetworkSpec(mode="host", ports=ports, resolv_file=resolv, dns=wanted.dns), None)
        if wanted.mode not in ("bridge", "none") and not wanted.mode.startswith(MODE):
            known = ", ".join(("host, bridge, none", *(MODE + name for name in self.cni.names())))
            raise DriverError(f'network mode "{wanted.mode}" is not known on this node: it has {known}')
        if not (LINUX and users.is_root()):
            raise DriverError(f'network mode "{wanted.mode}" needs orch to run as root on Linux')
        try:
            sandbox = maker.create_sandbox(alloc.id, wanted.hostname) if maker else _own_sandbox(alloc.id)
            status = self._join(alloc, wanted, sandbox.namespace, ports)
        except DriverError:
            self.remove(alloc.id, maker)
            raise
        except (OSError, subprocess.SubprocessError) as error:
            self.remove(alloc.id, maker)
            raise DriverError(f"cannot create the allocation's network: {error}", recoverable=True) from error
        hosts = self._write_hosts(alloc.id, wanted, status.address, host_ip)
        spec = NetworkSpec(
            mode=wanted.mode,
            namespace=sandbox.namespace,
            hostname=wanted.hostname,
            hosts_file=hosts,
            resolv_file=self._write_resolv(alloc.id, wanted, status),
            ports=ports,
            sandbox=sandbox.owner,
            address=status.address,
            gateway=str(self._subnet[1]) if wanted.mode == "bridge" else "",
            dns=wanted.dns,
        )
        return Made(spec, status)

    def _join(self, alloc: Allocation, wanted: NetworkResource, namespace: str, ports: PortMap) -> NetworkStatus:
        """Connect a namespace according to its network mode."""
        _bring_up_loopback(namespace)
        if wanted.mode.startswith(MODE):
            workload = {
                "NOMAD_ALLOC_ID": alloc.id,
                "NOMAD_NAMESPACE": alloc.namespace,
                "NOMAD_JOB_ID": alloc.job_id,
                "NOMAD_GROUP_NAME": alloc.task_group,
                "NOMAD_REGION": self.region,
            }
            arguments = {
                **(wanted.cni.args if wanted.cni else {}),
                **{k: v for k, v in workload.items() if ";" not in v},
            }
            status = self.cni.add(alloc.id, wanted.mode.removeprefix(MODE), namespace, ports, arguments)
            with contextlib.suppress(OSError):  # CNI networks do not need iptables
                if count := firewall.count_by_allocation()[alloc.id]:
                    self._cni_rule_counts[alloc.id] = count
            return status
        if wanted.mode == "none":
            return NetworkStatus()
        address = self._connect(alloc.id, namespace, ports)
        self._rules[alloc.id] = list(firewall.bridge_rules(alloc.id, address, ports, self._subnet))
        return NetworkStatus(interface_name=INTERFACE, address=address)

    def repair(self) -> Repair:
        """Restore what a firewall reload has taken from bridge networks. Raises: OSError."""
        bridged = self._rules.copy()  # before the listing, which may lack the rules of a newer network
        attached = self._cni_rule_counts.copy()
        if not (bridged or attached):
            return Repair([], [])
        counts = firewall.count_by_allocation()
        restored = []
        for alloc_id, rules in bridged.items():
            with self._repairing:
                if counts[alloc_id] != len(rules) and alloc_id in self._rules and (lost := firewall.missing(rules)):
                    firewall.insert(lost)
                    restored.append(alloc_id)
        if bridged:
            _enable_forwarding()
        return Repair(restored, [alloc_id for alloc_id, count in attached.items() if counts[alloc_id] < count])

    def remove(self, alloc_id: str, maker: MakesSandboxes | None) -> None:
        """Tear down an allocation's network. Idempotent."""
        with self._repairing:
            self._rules.pop(alloc_id, None)
            self._cni_rule_counts.pop(alloc_id, None)
        try:
            self.cni.remove(alloc_id)
        except DriverError as error:
            log.warning("the network of allocation %s may not be fully removed: %s", alloc_id, error)
        is_free = self._disconnect(alloc_id)
        if maker is not None:
            maker.destroy_sandbox(alloc_id)
        if LINUX:
            with contextlib.suppress(OSError):
                _namespaces().remove(_name(alloc_id))
        if is_free and (address := self._leased(alloc_id)):
            (self._leases / address).unlink(missing_ok=True)
        for file in self._files.glob(f"{alloc_id}.*"):  # hosts, resolv.conf, and the drivers' copies of them
            file.unlink(missing_ok=True)

    def remove_leftovers(self, is_needed: Callable[[str], bool]) -> None:
        """Retry the teardown of networks that no allocation needs, after a plugin failure or an agent crash."""
        made = self._addresses().keys() | set(self.cni.used())  # listed first, so new networks are known
        for alloc_id in made:
            if not is_needed(alloc_id):
                self.remove(alloc_id, None)

    def _connect(self, alloc_id: str, namespace: str, ports: PortMap) -> str:
        """Create the veth pair and the rules, unless an earlier agent did. Returns the allocation's address."""
        address = self._leased(alloc_id)
        if address and _is_plugged(alloc_id):
            self._adopt(alloc_id, namespace, address)
            return address
        for label, (host_ip, _, _) in ports.items():
            if ":" in host_ip:
                raise DriverError(
                    f'port "{label}" has the IPv6 address {host_ip}, but the bridge forwards only IPv4; '
                    "use an IPv4 host_network or a CNI network"
                )
        if address and ipaddress.IPv4Address(address) not in self._subnet:
            (self._leases / address).unlink()
            address = ""
        address = address or self._lease(alloc_id)
        with self._lock:
            _ensure_bridge(self._bridge, self._subnet)
        _plug_in(namespace, alloc_id, address, self._bridge, self._subnet)
        firewall.insert(list(firewall.bridge_rules(alloc_id, address, ports, self._subnet)))
        return address

    def _adopt(self, alloc_id: str, namespace: str, address: str) -> None:
        """Set the MAC addresses in an earlier agent's network. Its tasks run, so a failure removes nothing."""
        try:
            with self._lock, _routes() as routes:
                if routes.link_lookup(ifname=self._bridge):  # the option may name another bridge by now
                    _ensure_mac(self._bridge, str(self._subnet[1]), routes)
            _within(namespace, lambda routes: _ensure_mac(INTERFACE, address, routes))
        except OSError as error:
            log.warning("cannot set the MAC addresses in the network of allocation %s: %s", alloc_id, error)

    def _disconnect(self, alloc_id: str) -> bool:
        """Remove the rules and the veth pair. Returns whether the address can be reused safely."""
        if self._leased(alloc_id):
            try:
                firewall.remove(alloc_id)
            except OSError as error:
                log.warning("the network of allocation %s is not removed yet: %s", alloc_id, error)
                return False
            _unplug(alloc_id)
        return True

    def has_address(self, alloc_id: str) -> bool:
        """Whether this or an earlier agent has connected the allocation to the bridge."""
        return bool(self._leased(alloc_id))

    def _leased(self, alloc_id: str) -> str:
        return self._addresses().get(alloc_id, "")

    def _addresses(self) -> dict[str, str]:
        """The address of each allocation that has one. Leases can be released during the listing."""
        found = {}
        for lease in self._leases.glob("*"):
            with contextlib.suppress(FileNotFoundError):
                found[str(lease.readlink())] = lease.name
        return found

    def _lease(self, alloc_id: str) -> str:
        """Lease a free address. Creating the symlink is atomic."""
        self._leases.mkdir(parents=True, exist_ok=True)
        taken = {lease.name for lease in self._leases.iterdir()}
        for host in self._subnet.hosts():
            if host == self._subnet[1] or str(host) in taken:
                continue
            with contextlib.suppress(FileExistsError):
                (self._leases / str(host)).symlink_to(alloc_id)
                return str(host)
        raise OSError(f"every address of {self._subnet} is taken; enlarge the node option bridge_network_subnet")

    def _write(self, name: str, text: str) -> str:
        """Write a file for tasks that have their own root file system; returns its path."""
        self._files.mkdir(parents=True, exist_ok=True)
        self._files.parent.chmod(0o711)
        (self._files / name).write_text(text)
        (self._files / name).chmod(0o644)
        return str(self._files / name)

    def _write_hosts(self, alloc_id: str, wanted: NetworkResource, address: str, host_ip: str) -> str:
        name = wanted.hostname or alloc_id[:8]
        text = f"127.0.0.1 localhost\n::1 localhost ip6-localhost\n{address or '127.0.0.1'} {name}\n"
        if host_ip and not wanted.hostname:
            text += f"{host_ip if address else '127.0.0.1'} {socket.gethostname()}\n"
        return self._write(f"{alloc_id}.hosts", text)

    def _write_resolv(self, alloc_id: str, wanted: NetworkResource, status: NetworkStatus) -> str:
        """Each setting comes from the group's `dns` block, or else from the CNI result, or else from the host."""
        group = Resolver(wanted.dns.servers, wanted.dns.searches, wanted.dns.options) if wanted.dns else Resolver()
        plugin = Resolver(*((status.dns or {}).get(key) or () for key in ("Servers", "Searches", "Options")))
        host = host_resolver(is_isolated=True)  # also in host mode, where a container may be in the daemon's network
        if wanted.mode in HOST_MODES:
            host = host.over(host_resolver(is_isolated=False))
        return self._write(f"{alloc_id}.resolv.conf", group.over(plugin).over(host).text())


def _name(alloc_id: str) -> str:
    return f"orch-{alloc_id}"


def _cable(alloc_id: str) -> str:
    """The name of the host's end of the veth pair, within the 15 characters that the kernel allows."""
    return f"orch{alloc_id.replace('-', '')[:11]}"


def _own_sandbox(alloc_id: str) -> Sandbox:
    """A network namespace that no driver owns."""
    if not (NAMESPACES / _name(alloc_id)).exists():
        in_namespace("", lambda: _enter_new_namespace(_name(alloc_id)))
    return Sandbox(namespace=str(NAMESPACES / _name(alloc_id)), owner="")


def _enter_new_namespace(name: str) -> None:
    """Move this thread to a new network namespace, which outlasts the thread under its name. Raises: OSError.

    pyroute2's `create` would fork. In a Ray worker, filelock makes a fork fail while another thread forks.
    """
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
    with _NAMING:
        _namespaces().attach(name, "thread-self")


def close(network: NetworkSpec) -> None:
    """Let an allocation's own network admit only its declared ports. Idempotent. Raises: DriverError."""
    declared = [inside for _, _, inside in network.ports.values()]
    try:
        in_namespace(network.namespace, lambda: firewall.close_namespace(declared))
    except OSError as error:
        raise DriverError(f"cannot close the allocation's undeclared ports: {error}", recoverable=True) from error


def network_facts(cni: CniNetworks) -> tuple[dict[str, str], tuple[AllocatedNetwork, ...]]:
    """Attributes and networks of a host that supports network namespaces for allocations; empty on other hosts.

    Jobs in bridge mode are constrained to certain versions of CNI plugins; orch's own bridge replaces those plugins.
    """
    if not (LINUX and users.is_root()):
        return {}, ()
    versions = cni.versions()
    networks = [AllocatedNetwork(mode=MODE + name) for name in cni.names()]
    if shutil.which("iptables") is not None:
        versions |= dict.fromkeys(("bridge", "firewall", "host-local", "loopback", "portmap"), PLUGIN_VERSION)
        networks.append(AllocatedNetwork(mode="bridge", device=BRIDGE_NAME.default))
    attributes = {f"plugins.cni.version.{plugin}": version for plugin, version in versions.items()}
    return {**attributes, "nomad.bridge.hairpin_mode": "true"}, tuple(networks)


@contextlib.contextmanager
def _routes() -> Iterator[Any]:
    """The kernel's interfaces and routes, those of the namespace that this thread is in. Raises: OSError.

    pyroute2 is imported on first use, because the import would take a quarter of the agent's start time.
    """
    from pyroute2 import IPRoute
    from pyroute2.netlink.exceptions import NetlinkError

    try:
        with IPRoute() as routes:
            yield routes
    except NetlinkError as error:
        raise OSError(error.code, str(error)) from error


def _namespaces() -> Any:
    from pyroute2 import netns

    return netns


def _ensure_bridge(name: str, subnet: ipaddress.IPv4Network) -> None:
    with _routes() as routes:
        if not routes.link_lookup(ifname=name):
            routes.link("add", ifname=name, kind="bridge", address=_mac_of(str(subnet[1])))
        _ensure_mac(name, str(subnet[1]), routes)
        number = _number_of(name, routes)
        routes.addr("replace", index=number, address=str(subnet[1]), prefixlen=subnet.prefixlen)
        routes.link("set", index=number, state="up")
    Path(f"/proc/sys/net/ipv4/conf/{name}/route_localnet").write_text("1")
    _enable_forwarding()


def _mac_of(address: str) -> str:
    return (MAC_PREFIX + ipaddress.IPv4Address(address).packed).hex(":")


def _ensure_mac(interface: str, address: str, routes: Any) -> None:
    """Setting even the same MAC address would empty the interface's ARP table."""
    (link,) = routes.get_links(_number_of(interface, routes))
    if link.get_attr("IFLA_ADDRESS") != _mac_of(address):
        _announce_mac(interface, address, routes)


def _announce_mac(interface: str, address: str, routes: Any) -> None:
    """Set the MAC address. The kernel then sends a gratuitous ARP request, which corrects the neighbours' entries."""
    Path(f"/proc/sys/net/ipv4/conf/{interface}/arp_notify").write_text("1")
    routes.link("set", index=_number_of(interface, routes), address=_mac_of(address))


def _enable_forwarding() -> None:
    if FORWARDING.read_text().strip() != "1":
        FORWARDING.write_text("1")


def _is_plugged(alloc_id: str) -> bool:
    with _routes() as routes:
        return bool(routes.link_lookup(ifname=_cable(alloc_id)))


def _unplug(alloc_id: str) -> None:
    with contextlib.suppress(OSError), _routes() as routes:
        for number in routes.link_lookup(ifname=_cable(alloc_id)):
            routes.link("del", index=number)


def in_namespace(namespace: str, work: Callable[[], None]) -> None:
    """Run `work` in a network namespace ("": the host's), in a thread that enters the namespace and then exits.

    pyroute2 would instead fork and stop the child with SIGTERM. Under Ray that signal has a handler that keeps the
    child alive, so the allocation would wait forever.
    """

    def enter() -> None:
        if namespace:
            _namespaces().setns(namespace, flags=0, fork=False)
        work()

    with ThreadPoolExecutor(1) as thread:
        thread.submit(enter).result()


def _within(namespace: str, work: Callable[[Any], None]) -> None:
    def with_routes() -> None:
        with _routes() as routes:
            work(routes)

    in_namespace(namespace, with_routes)


def _number_of(interface: str, routes: Any) -> int:
    """Raises: OSError if the namespace no longer exists, as when the allocation was stopped meanwhile."""
    found: list[int] = routes.link_lookup(ifname=interface)
    if not found:
        raise OSError(f"there is no interface {interface}")
    return found[0]


def _bring_up_loopback(namespace: str) -> None:
    _within(namespace, lambda routes: routes.link("set", index=_number_of("lo", routes), state="up"))


def _host_mtu() -> int:
    """The MTU of the default route's interface. Larger packets would be lost wherever ICMP is filtered."""
    name = host_platform.default_interface()
    found = psutil.net_if_stats().get(name)
    return found.mtu if found and found.mtu and name != "lo" else ETHERNET_MTU


def _plug_in(namespace: str, alloc_id: str, address: str, name: str, subnet: ipaddress.IPv4Network) -> None:
    """Create a veth pair from the bridge to `eth0` in the namespace."""
    _unplug(alloc_id)
    with _routes() as routes:
        size = _host_mtu()  # the bridge takes the smallest MTU of its ports
        peer = {"ifname": INTERFACE, "net_ns_fd": namespace, "mtu": size, "address": _mac_of(address)}
        routes.link("add", ifname=_cable(alloc_id), kind="veth", mtu=size, peer=peer)
        number = _number_of(_cable(alloc_id), routes)
        bridge = _number_of(name, routes)
        routes.link("set", index=number, master=bridge, state="up")
    with contextlib.suppress(OSError):  # lets the allocation reach its own host ports
        Path(f"/sys/class/net/{_cable(alloc_id)}/brport/hairpin_mode").write_text("1")

    def configure(routes: Any) -> None:
        inside = _number_of(INTERFACE, routes)
        routes.link("set", index=inside, state="up")
        routes.addr("add", index=inside, address=address, prefixlen=subnet.prefixlen)
        routes.route("add", dst="default", gateway=str(subnet[1]))
        _announce_mac(INTERFACE, address, routes)  # the address's last holder may have had another MAC address

    _within(namespace, configure)
