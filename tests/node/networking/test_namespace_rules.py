"""What a node sets up for an allocation's own network, as far as that needs no root."""

from types import SimpleNamespace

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
    rules = []
    monkeypatch.setattr(firewall, "append", rules.extend)
    monkeypatch.setattr(firewall, "Path", lambda path: tmp_path / path.rpartition("/")[2])
    firewall.close_namespace([9090])
    assert [(table, " ".join(rule)) for table, rule in rules] == [
        ("filter", "INPUT ! -i lo -p tcp --dport 9090 -j ACCEPT"),
        ("filter", "INPUT ! -i lo -p tcp --syn -j REJECT"),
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
