"""Name resolution, host names, CNI arguments and bridge options, as tasks see them."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from orch.common.interfaces import LogFiles, NetworkSpec, TaskConfig
from orch.drivers.containers.mounts import container_mounts
from orch.drivers.containers.network import ignored_keys, with_own_files
from orch.drivers.containers.policy import ContainerPolicy
from orch.model.errors import DriverError
from orch.model.jobs.resources import DNSConfig
from orch.node.networking.resolv import Resolver, host_resolver
from tests.support.marks import needs_isolation
from tests.support.node import TestNode, job


def test_an_isolated_network_uses_the_upstream_servers_of_a_loopback_stub(tmp_path: Path) -> None:
    files = tmp_path / "stub", tmp_path / "upstream"
    files[0].write_text("# stub\nnameserver 127.0.0.53\noptions edns0\nsearch lan\n\nnameserver\n")
    assert host_resolver(files, is_isolated=True).servers == ()
    files[1].write_text("nameserver 192.0.2.1\n")
    host = host_resolver(files, is_isolated=True)
    assert Resolver(searches=["corp"]).over(host).text() == "nameserver 192.0.2.1\nsearch corp\noptions edns0\n"
    assert host_resolver(files, is_isolated=False).servers == ["127.0.0.53"]


def test_a_containers_dns_keys_apply_in_the_groups_network(tmp_path: Path) -> None:
    (tmp_path / "resolv").write_text("nameserver 192.0.2.1\nsearch lan\n")
    task = TaskConfig(
        id="a.t", alloc_id="a", task_name="t", logs=LogFiles(folder="", name=""),
        config={"dns_servers": ["192.0.2.9"], "hostname": "box"},
        network=NetworkSpec(sandbox="s", resolv_file=str(tmp_path / "resolv")),
    )  # fmt: skip
    assert Path(with_own_files(task).network.resolv_file).read_text() == "nameserver 192.0.2.9\nsearch lan\n"
    assert ["hostname has no effect" in message for message in ignored_keys(task)] == [True]


def container(config: dict[str, object], network: NetworkSpec) -> TaskConfig:
    logs = LogFiles(folder="", name="")
    return TaskConfig(id="a.t", alloc_id="a", task_name="t", alloc_dir="/a", logs=logs, config=config, network=network)


def test_each_extra_host_becomes_an_address_or_fails_the_start(tmp_path: Path) -> None:
    hosts = tmp_path / "hosts"
    hosts.write_text("127.0.0.1 localhost\n")
    entries = ["a:host-gateway", "b=192.0.2.2", "c:[fd00::3]", "d:fd00::4"]
    task = with_own_files(container({"extra_hosts": entries}, NetworkSpec(hosts_file=str(hosts), gateway="192.0.2.1")))
    lines = Path(task.network.hosts_file).read_text().splitlines()
    assert lines[1:] == ["192.0.2.1 a", "192.0.2.2 b", "fd00::3 c", "fd00::4 d"]
    for entry in ("a:host-gateway", "a:b", "a", ":192.0.2.2"):
        with pytest.raises(DriverError, match=f'"extra_hosts" has "{entry}"'):
            with_own_files(container({"extra_hosts": [entry]}, NetworkSpec(hosts_file=str(hosts))))


def test_only_a_dns_block_makes_a_name_file_read_only() -> None:
    for config, dns, expected in (
        ({}, None, []),
        ({}, DNSConfig(servers=("127.0.0.1",)), ["/r:/etc/resolv.conf:ro,z"]),
        ({"readonly_rootfs": True}, None, []),
    ):
        task = container(config, NetworkSpec(hosts_file="/h", resolv_file="/r", dns=dns))
        binds = container_mounts(task, ContainerPolicy.of({}, "docker"))["Binds"]
        assert [bind for bind in binds if ":ro" in bind] == expected


@pytest.mark.slow
@needs_isolation
def test_a_cni_network_gets_interpolated_arguments_and_provides_dns(tmp_path: Path) -> None:
    result = {"ips": [{"address": "10.9.0.2/24"}], "dns": {"nameservers": ["10.9.0.1"], "search": ["plugin.test"]}}
    (tmp_path / "cni").mkdir()
    (tmp_path / "cni/fake").write_text(
        f'#!/bin/sh\n[ "$CNI_COMMAND" = ADD ] || exit 0\n'
        f"echo \"$CNI_ARGS\" >{tmp_path}/args\necho '{json.dumps(result)}'\n"
    )
    (tmp_path / "cni/fake").chmod(0o755)
    (tmp_path / "cni/blue.conf").write_text(json.dumps({"name": "blue", "type": "fake"}))
    network = {
        "Mode": "cni/blue", "Hostname": "${node.datacenter}-box", "CNI": {"Args": {"SITE": "${node.datacenter}"}},
        "DNS": {"Searches": ["${node.datacenter}.test"]},
    }  # fmt: skip
    node = TestNode(tmp_path, options=dict.fromkeys(("cni_path", "cni_config_dir"), f"{tmp_path}/cni"))
    try:
        node.client.fingerprint()
        task = {"Driver": "exec", "script": "uname -n; head -2 /etc/resolv.conf"}
        alloc = node.submit(job(task, type="batch", Networks=[network]))
        node.wait(alloc, "complete", 60)
        assert node.log(alloc) == "dc1-box\nnameserver 10.9.0.1\nsearch dc1.test\n"
    finally:
        node.close()
    arguments = dict(pair.split("=") for pair in (tmp_path / "args").read_text().strip().split(";"))
    assert arguments == {
        "IgnoreUnknown": "true", "SITE": "dc1", "NOMAD_ALLOC_ID": alloc.id, "NOMAD_JOB_ID": alloc.job_id,
        "NOMAD_NAMESPACE": "default", "NOMAD_GROUP_NAME": "g", "NOMAD_REGION": "global",
    }  # fmt: skip


BRIDGE = """
import subprocess, sys
from pathlib import Path
from orch.model.allocs.alloc import Allocation
from orch.model.errors import DriverError
from orch.model.jobs.resources import AllocatedResources, PortMapping, SharedResources
from orch.node.networking.network import Networks
from tests.support.node import job
networks = Networks(Path(sys.argv[1]), {"bridge_network_name": "blue0", "bridge_network_subnet": "198.18.9.0/24"})
group = job({}, Networks=[{"Mode": "bridge"}]).task_groups[0]
print(networks.create(Allocation(id="one"), group, None).spec.address, flush=True)
subprocess.run("ip -o -4 addr show blue0 | awk '{print $4}'", shell=True)
ports = SharedResources(ports=(PortMapping(label="web", value=80, host_ip="fd00::1"),))
try:
    networks.create(Allocation(id="two", allocated_resources=AllocatedResources(shared=ports)), group, None)
except DriverError as error:
    print(error)
"""


@pytest.mark.slow
@pytest.mark.skipif(os.getuid() != 0 or not shutil.which("iptables"), reason="root and iptables are needed")
def test_the_bridge_follows_its_options_and_rejects_ipv6_ports(tmp_path: Path) -> None:
    script = 'mkdir -p /run/netns && mount -t tmpfs none /run/netns && exec "$@"'
    command = ["unshare", "--net", "--mount", "sh", "-c", script, "sh", sys.executable, "-c", BRIDGE, str(tmp_path)]
    address, gateway, rejection = subprocess.check_output(
        command, text=True, cwd=Path(__file__).parents[2]
    ).splitlines()
    assert (address, gateway) == ("198.18.9.2", "198.18.9.1/24")
    assert "the bridge forwards only IPv4" in rejection
