"""Allocations with their own network namespace, reached through host ports."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from orch.drivers.containers.driver import ContainerDriver
from orch.drivers.processes.process import RawExecDriver
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.resources import NetworkResource
from orch.node.networking import network
from orch.node.networking.network import Networks
from orch.node.processes.executor import Supervisors
from tests.node.networking.probes import ANSWER, NETWORK, ask, traces
from tests.support.docker import IMAGE, docker_daemon
from tests.support.node import TestNode, job
from tests.support.wait import wait_until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.getuid() != 0, reason="networks need root"),
    pytest.mark.skipif(shutil.which("iptables") is None, reason="iptables is needed"),
]


@pytest.fixture
def node(tmp_path: Path) -> Iterator[TestNode]:
    made = TestNode(tmp_path)
    yield made
    made.close()


def test_namespaces_are_created_side_by_side_without_a_fork() -> None:
    """In a Ray worker, the second of two concurrent forks fails."""
    forks: list[str] = []
    os.register_at_fork(before=lambda: forks.append("a copy"))
    alloc_ids = [str(uuid.uuid4()) for _ in range(4)]
    own = Path("/proc/thread-self/ns/net").stat().st_ino

    def create(alloc_id: str) -> int:
        namespace = network._own_sandbox(alloc_id).namespace
        assert Path("/proc/thread-self/ns/net").stat().st_ino == own
        return Path(namespace).stat().st_ino

    try:
        with ThreadPoolExecutor(len(alloc_ids)) as threads:
            created = set(threads.map(create, alloc_ids))
        assert not forks
        assert len(created - {own}) == len(alloc_ids)
    finally:
        for alloc_id in alloc_ids:
            subprocess.run(["ip", "netns", "delete", network._name(alloc_id)], check=False)


def test_network_setup_does_not_fork_this_process(tmp_path: Path) -> None:
    """Under Ray a forked child survives the signal that should stop it, so waiting for the child blocks forever."""
    forks: list[str] = []
    os.register_at_fork(before=lambda: forks.append("a copy"))
    name = f"orch-test-{os.getpid()}"
    subprocess.run(["ip", "netns", "add", name], check=True)
    try:
        forks.clear()
        Networks(tmp_path)._join(Allocation(id="x"), NetworkResource(mode="none"), f"/run/netns/{name}", {})
        assert not forks
        inside = subprocess.run(["ip", "-n", name, "link", "show", "lo"], capture_output=True, text=True, check=True)
        assert ",UP" in inside.stdout
    finally:
        subprocess.run(["ip", "netns", "delete", name], check=True)


@pytest.mark.skipif(shutil.which("busybox") is None, reason="busybox is needed")
def test_a_task_is_reachable_through_its_mapped_port_and_leaves_nothing_behind(node: TestNode) -> None:
    wanted = job({"script": ANSWER}, Networks=NETWORK)
    alloc = node.place(wanted)
    given = alloc.allocated_resources
    assert given is not None
    host = node.client.fingerprint().node_resources.networks[0].ip
    (port,) = (replace(port, host_ip=host) for port in given.shared.ports)
    alloc = replace(alloc, allocated_resources=replace(given, shared=replace(given.shared, ports=(port,))))
    node.run(alloc, wanted)
    running = node.wait(alloc, "running")
    assert running.network_status is not None
    assert running.network_status.address.startswith("172.26.")
    wait_until(lambda: b"hello" in ask(alloc), "an answer")
    driver, handle = node.client.runner(alloc.id).running("main")
    own = f"import socket; print(socket.create_connection(({host!r}, {port.value}), 5).recv(99))"

    def reaches_itself() -> bool:
        return b"hello" in driver.exec(handle, [sys.executable, "-c", own], 30).stdout

    wait_until(reaches_itself, "an answer to itself")
    assert traces(alloc)
    node.stop(alloc)
    node.wait(alloc, "complete")
    wait_until(lambda: not traces(alloc), "everything to be removed")


def test_dns_servers_of_a_group_in_host_network_mode(tmp_path: Path) -> None:
    wanted = job({}, Networks=[{"Mode": "host", "DNS": {"Servers": ["192.0.2.53"], "Searches": ["a.test"]}}])
    networks = Networks(tmp_path)
    made = networks.create(Allocation(id="a1"), wanted.task_groups[0], None)
    assert Path(made.spec.resolv_file).read_text().startswith("nameserver 192.0.2.53\nsearch a.test\n")
    networks.remove("a1", None)
    assert not Path(made.spec.resolv_file).exists()


def test_an_address_stays_leased_until_its_iptables_rules_are_removed(
    node: TestNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    alloc = node.submit(job({"script": "exec sleep 1000"}, Networks=NETWORK))
    node.wait(alloc, "running")
    networks = node.client.runner(alloc.id)._shared.networks
    silent = tmp_path / "bin" / "iptables"  # as if another process held the iptables lock
    silent.parent.mkdir()
    silent.write_text("#!/bin/sh\nexec sleep 100\n")
    silent.chmod(0o755)
    with monkeypatch.context() as patch:
        patch.setenv("PATH", f"{silent.parent}:{os.environ['PATH']}")
        patch.setattr("orch.node.networking.firewall.RULE_TIMEOUT", 0.1)
        node.stop(alloc)
        node.wait(alloc, "complete")
        wait_until(lambda: node.client.runner(alloc.id).is_finished, "the allocation to be cleaned up")
    assert networks._leased(alloc.id)
    networks.remove_leftovers(lambda alloc_id: alloc_id != alloc.id)
    assert not networks._leased(alloc.id)
    assert not traces(alloc)


def test_a_concurrently_released_lease_does_not_break_the_lookup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    networks, leases = Networks(tmp_path), tmp_path / "leases"
    leases.mkdir()
    for address, owner in (("172.26.64.2", "ended"), ("172.26.64.3", "running")):
        (leases / address).symlink_to(owner)
    readlink = Path.readlink

    def give_back_first(lease: Path) -> Path:
        (leases / "172.26.64.2").unlink(missing_ok=True)
        return readlink(lease)

    monkeypatch.setattr(Path, "readlink", give_back_first)
    assert networks._leased("running") == "172.26.64.3"


@pytest.mark.parametrize("count", [15, pytest.param(60, marks=pytest.mark.extended)])
def test_many_networks_are_created_and_removed_concurrently(node: TestNode, count: int) -> None:
    hosts = Path("/proc/self/ns/net").readlink()
    short = job({"script": f"readlink /proc/self/ns/net | grep -vF '{hosts}'"}, type="batch", Networks=NETWORK)
    allocs = [node.submit(short) for _ in range(count)]
    for alloc in allocs:
        assert not node.wait(alloc, "complete").task_states["main"].failed, "the task ran in the host's network"
    wait_until(lambda: not any(map(traces, allocs)), "everything to be removed")


def test_containers_and_processes_of_a_group_share_one_network(tmp_path: Path) -> None:
    with docker_daemon() as address:
        supervisors = Supervisors(tmp_path / "data" / "run")
        docker, process = ContainerDriver(supervisors, address), RawExecDriver(supervisors)
        node = TestNode(tmp_path, drivers={"docker": docker, "raw_exec": process})
        try:
            config: dict[str, Any] = {"image": IMAGE, "command": "/bin/sh", "args": ["-c", ANSWER]}
            reader = "until busybox wget -qO- http://127.0.0.1:8080; do sleep 0.1; done; exec sleep 1000"
            web = {"Name": "web", "Driver": "docker", "Config": config}
            alloc = node.submit(job(web, {"Name": "reader", "script": reader}, Networks=NETWORK))
            node.wait(alloc, "running")
            wait_until(lambda: "hello" in node.log(alloc, "reader"), "the neighbour's answer")
            wait_until(lambda: b"hello" in ask(alloc), "an answer")
            node.stop(alloc)
            node.wait(alloc, "complete")
            wait_until(lambda: not traces(alloc), "everything to be removed")
            wait_until(lambda: not docker._client.containers(all=True), "every container to be removed")
        finally:
            node.close()
            supervisors.close()
