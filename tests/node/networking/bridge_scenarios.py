"""Scenarios on a real bridge: `python -m tests.node.networking.bridge_scenarios NAME DIRECTORY`.

The process must have a network namespace and a `/run/netns` of its own, which stand for the host.
"""

import json
import socket
import subprocess
import sys
from pathlib import Path

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.resources import AllocatedResources, PortMapping, SharedResources
from orch.node.networking import network
from orch.node.networking.network import Networks, in_namespace
from tests.support.node import job

GROUP = job({}, Networks=[{"Mode": "bridge"}]).task_groups[0]
HOST = ""
GATEWAY = "172.26.64.1"
SECONDS = 5
"""Far longer than a connection takes, and shorter than the life of a stale ARP entry."""


def ip(namespace, *words):
    prefix = ("-n", Path(namespace).name) if namespace else ()
    return subprocess.run(["ip", "-json", *prefix, *words], check=True, capture_output=True, text=True).stdout


def mac(namespace, interface):
    return json.loads(ip(namespace, "link", "show", interface))[0]["address"]


def start(networks, name, *ports):
    resources = AllocatedResources(shared=SharedResources(ports=ports))
    return networks.create(Allocation(id=name, allocated_resources=resources), GROUP, None).spec


def new_socket(namespace, kind=socket.SOCK_STREAM):
    made = []
    in_namespace(namespace, lambda: made.append(socket.socket(type=kind)))
    made[0].settimeout(SECONDS)
    return made[0]


def listen(namespace, port, kind=socket.SOCK_STREAM):
    server = new_socket(namespace, kind)
    server.bind(("0.0.0.0", port))
    if kind == socket.SOCK_STREAM:
        server.listen()
    return server


def connects(namespace, address, port):
    with new_socket(namespace) as client:
        return client.connect_ex((address, port)) == 0


def exchanges_datagrams(namespace, address, server):
    with new_socket(namespace, socket.SOCK_DGRAM) as client:
        client.connect((address, server.getsockname()[1]))
        client.send(b"request")
        server.settimeout(1)
        try:
            server.sendto(b"response", server.recvfrom(100)[1])
        except TimeoutError:
            return False
        return client.recv(100) == b"response"


def start_as_release_0_6(networks, name, port_mac):
    """The bridge has no MAC address of its own, and so takes the lowest of its ports. The run's address is random."""
    address, namespace = networks._lease(name), network._own_sandbox(name).namespace
    if not json.loads(ip(HOST, "link", "show", "type", "bridge")):
        ip(HOST, "link", "add", "orch0", "up", "type", "bridge")
        ip(HOST, "address", "add", f"{GATEWAY}/20", "dev", "orch0")
    cable = (network._cable(name), "address", port_mac, "master", "orch0", "up")
    ip(HOST, "link", "add", *cable, "type", "veth", "peer", "name", "eth0", "netns", Path(namespace).name)
    ip(namespace, "link", "set", "eth0", "up")
    ip(namespace, "address", "add", f"{address}/20", "dev", "eth0")
    return namespace, address


def neighbours_come_and_go(networks):
    run = start(networks, "run")
    with listen(HOST, 80) as server, new_socket(run.namespace) as client:
        client.connect((GATEWAY, 80))
        accepted, _ = server.accept()
        accepted.settimeout(SECONDS)
        for number in range(3):
            start(networks, f"short{number}")
            ip(HOST, "link", "set", network._cable(f"short{number}"), "address", "00:00:00:00:00:01")
            client.send(b"a")
            assert accepted.recv(1) == b"a"
            networks.remove(f"short{number}", None)
            client.send(b"b")
            assert accepted.recv(1) == b"b"
    assert (mac(HOST, "orch0"), mac(run.namespace, "eth0")) == ("02:6f:ac:1a:40:01", "02:6f:ac:1a:40:02")


def an_address_is_reused(networks):
    neighbour, addresses = start(networks, "neighbour"), set()
    for name in ("first", "second"):
        run = start(networks, name)
        addresses.add(run.address)
        with listen(run.namespace, 80):
            assert connects(HOST, run.address, 80)
            assert connects(neighbour.namespace, run.address, 80)
        networks.remove(name, None)
    assert len(addresses) == 1


def an_earlier_releases_runs_are_adopted(networks):
    namespace, address = start_as_release_0_6(networks, "run", "fe:00:00:00:00:01")
    start_as_release_0_6(networks, "lowest", "00:00:00:00:00:01")
    with listen(HOST, 80), listen(namespace, 80):
        assert connects(namespace, GATEWAY, 80)
        assert start(networks, "run").address == address
        assert connects(namespace, GATEWAY, 80)
        networks.remove("lowest", None)
        assert connects(namespace, GATEWAY, 80)
        assert connects(HOST, address, 80)
    assert (mac(HOST, "orch0"), mac(namespace, "eth0")) == ("02:6f:ac:1a:40:01", "02:6f:ac:1a:40:02")


def an_earlier_releases_address_is_reused(networks):
    neighbour = start(networks, "neighbour")
    namespace, address = start_as_release_0_6(networks, "old", "fe:00:00:00:00:01")
    with listen(namespace, 80):
        assert connects(HOST, address, 80)
        assert connects(neighbour.namespace, address, 80)
    networks.remove("old", None)
    run = start(networks, "new")
    assert run.address == address
    with listen(run.namespace, 80):
        assert connects(HOST, address, 80)
        assert connects(neighbour.namespace, address, 80)


def a_closed_network_admits_only_declared_ports(networks):
    ip(HOST, "link", "set", "lo", "up")
    neighbour = start(networks, "neighbour")
    run = start(networks, "run", PortMapping(label="web", value=20_000, to=80, host_ip="127.0.0.1"))
    for _ in range(2):  # as after an agent's restart
        network.close(run)
    with listen(run.namespace, 80), listen(run.namespace, 81), listen(HOST, 82):
        for outside in (HOST, neighbour.namespace):
            assert connects(outside, run.address, 80)
            assert not connects(outside, run.address, 81)
        assert connects(HOST, "127.0.0.1", 20_000)
        assert connects(run.namespace, "127.0.0.1", 81)
        assert connects(run.namespace, run.address, 81)
        assert connects(run.namespace, GATEWAY, 82)
    assert exchanges_datagrams(neighbour.namespace, run.address, listen(run.namespace, 80, socket.SOCK_DGRAM))
    assert not exchanges_datagrams(neighbour.namespace, run.address, listen(run.namespace, 81, socket.SOCK_DGRAM))
    assert exchanges_datagrams(run.namespace, GATEWAY, listen(HOST, 53, socket.SOCK_DGRAM))
    assert "inet6" not in ip(run.namespace, "address", "show", "eth0")


SCENARIOS = {
    scenario.__name__: scenario
    for scenario in (
        neighbours_come_and_go,
        an_address_is_reused,
        an_earlier_releases_runs_are_adopted,
        an_earlier_releases_address_is_reused,
        a_closed_network_admits_only_declared_ports,
    )
}

if __name__ == "__main__":
    SCENARIOS[sys.argv[1]](Networks(Path(sys.argv[2])))
