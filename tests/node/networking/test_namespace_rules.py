"""What a node sets up for an allocation's own network, as far as that needs no root."""

import ipaddress
import threading
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock

from orch.common.limits.deadlines import PathHangs
from orch.model.jobs.resources import AllocatedResources, PortMapping, SharedResources
from orch.model.serving.endpoints import RELAY_PORT
from orch.node.networking import cni, firewall, network
from orch.node.networking.cni import CniNetworks
from tests.support.cases import cases


def test_a_relays_port_is_not_mapped_into_the_replicas_network():
    ports = (PortMapping(label="http", value=1, to=80, host_ip="127.0.0.1"), PortMapping(label=RELAY_PORT, value=2))
    alloc = SimpleNamespace(allocated_resources=AllocatedResources(shared=SharedResources(ports=ports)))
    assert network.port_map(alloc) == {"http": ("127.0.0.1", 1, 80)}


def test_a_closed_namespace_accepts_its_declared_ports_and_then_rejects_other_connections(tmp_path, monkeypatch):
    tables = []
    monkeypatch.setattr(firewall, "_run", lambda _, stdin: tables.append(stdin))
    monkeypatch.setattr(firewall, "Path", lambda path: tmp_path / path.rpartition("/")[2])
    firewall.close_namespace([9090])
    (table,) = tables
    assert table.splitlines()[-5:] == [
        "-A INPUT -p tcp --dport 9090 -j ACCEPT",
        "-A INPUT -p udp --dport 9090 -j ACCEPT",
        "-A INPUT -m conntrack --ctstate NEW -j REJECT",
        "-A INPUT -j DROP",
        "COMMIT",
    ]
    assert (tmp_path / "disable_ipv6").read_text() == "1"


@cases("interface, mtu", tunnel=("wg0", 1420), only_loopback=("lo", 1500), no_default_route=("", 1500))
def test_an_allocation_gets_the_mtu_of_the_default_route(monkeypatch, interface, mtu):
    interfaces = {"wg0": SimpleNamespace(mtu=1420), "lo": SimpleNamespace(mtu=65536)}
    monkeypatch.setattr(network.host_platform, "default_interface", lambda: interface)
    monkeypatch.setattr(network.psutil, "net_if_stats", lambda: interfaces)
    assert network._host_mtu() == mtu


@cases("hung", none="", configurations="/config", later_plugins="/second")
def test_a_hung_directory_of_cni_is_named(tmp_path, monkeypatch, hung):
    monkeypatch.setattr(cni, "responds", lambda path: path != hung)
    assert CniNetworks(tmp_path, config_dir="/config", plugin_dirs="/first:/second").hung_directory() == hung


@cases("namespace, steps", own=("/run/netns/a", ["/run/netns/a", "work"]), the_hosts=("", ["work"]))
def test_only_a_thread_of_its_own_enters_a_namespace(monkeypatch, namespace, steps):
    done = {}

    def note(step, **_):
        done[step] = threading.get_ident()

    monkeypatch.setattr(network, "_namespaces", lambda: SimpleNamespace(setns=note))
    network.in_namespace(namespace, lambda: note("work"))
    assert list(done) == steps
    assert set(done.values()) == {done["work"]} != {threading.get_ident()}


def test_an_allocations_cable_gets_the_hosts_mtu_and_the_mac_of_its_address(monkeypatch):
    routes = Mock(link_lookup=lambda ifname: [1])
    monkeypatch.setattr(network, "_routes", lambda: nullcontext(routes))
    monkeypatch.setattr(network, "_namespaces", Mock)
    monkeypatch.setattr(network, "Path", Mock())
    monkeypatch.setattr(network, "_host_mtu", lambda: 1420)
    network._plug_in("own", "0123456789abcdef", "172.26.64.2", "bridge", ipaddress.IPv4Network("172.26.64.0/20"))
    (cable,) = (call.kwargs for call in routes.link.call_args_list if call.args == ("add",))
    assert (cable["mtu"], cable["peer"]["mtu"]) == (1420, 1420)
    assert cable["peer"]["address"] == "02:6f:ac:1a:40:02"


@cases("mac, is_set", the_kernels=("3a:00:00:00:00:01", True), derived=("02:6f:ac:1a:40:01", False))
def test_a_bridge_gets_the_mac_of_its_address_once(monkeypatch, mac, is_set):
    routes = Mock(link_lookup=lambda ifname: [1], get_links=lambda _: [Mock(get_attr=lambda _: mac)])
    monkeypatch.setattr(network, "_routes", lambda: nullcontext(routes))
    monkeypatch.setattr(network, "Path", Mock())
    monkeypatch.setattr(network, "FORWARDING", Mock())
    network._ensure_bridge("bridge", ipaddress.IPv4Network("172.26.64.0/20"))
    given = [call.kwargs["address"] for call in routes.link.call_args_list if "address" in call.kwargs]
    assert given == (["02:6f:ac:1a:40:01"] if is_set else [])


def test_the_first_directory_of_plugins_counts_and_a_hung_directory_keeps_its_versions(tmp_path, monkeypatch):
    def hang(directory):
        raise PathHangs(str(directory))

    networks = CniNetworks(tmp_path, plugin_dirs="/first:/second")
    monkeypatch.setattr(cni, "programs_in", lambda directory: [directory / "bridge"])
    monkeypatch.setattr(cni, "_version_of", lambda path: path.parent.name)
    assert networks.versions() == {"bridge": "first"}
    monkeypatch.setattr(cni, "programs_in", hang)
    assert networks.versions() == {"bridge": "first"}
