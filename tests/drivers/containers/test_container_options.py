"""Translation of a container task's config into a create request, without a daemon."""

from __future__ import annotations

from typing import Any

import pytest

from orch.common.interfaces import LogFiles, NetworkSpec, TaskConfig
from orch.drivers.containers.options import ContainerPolicy, container_request
from orch.drivers.containers.schema import DOCKER, PODMAN
from orch.drivers.schema import check_config, typed
from orch.model.errors import DriverError
from orch.model.jobs.resources import CPUShare, MemoryShare, TaskResources

PORTS = {"web": ("127.0.0.1", 23000, 8080)}


def request(policy: ContainerPolicy | None = None, **config: Any) -> dict[str, Any]:
    task = TaskConfig(
        id="a1.main",
        alloc_id="a1",
        task_name="main",
        config={"image": "web:1", **config},
        task_dir="/data/a1/main",
        alloc_dir="/data/a1/alloc",
        logs=LogFiles(folder="/l", name="main"),
        resources=TaskResources(cpu=CPUShare(cpu_shares=500), memory=MemoryShare(memory_mb=64, memory_max_mb=128)),
        cpu_cores=0.5,
        network=NetworkSpec(ports=PORTS),
    )
    fields = PODMAN if "shm_size" in config else DOCKER
    return container_request(typed(task, fields), policy or ContainerPolicy())


def test_resources_become_limits() -> None:
    host = request(cpu_hard_limit=True)["HostConfig"]
    assert (host["Memory"], host["MemorySwap"], host["MemoryReservation"]) == (128 << 20, 128 << 20, 64 << 20)
    assert (host["CpuShares"], host["CpuQuota"], host["CpuPeriod"]) == (500, 50_000, 100_000)


def test_host_ports_map_to_container_ports() -> None:
    made = request(ports=["web"])
    assert made["HostConfig"]["PortBindings"]["8080/tcp"] == [{"HostIp": "127.0.0.1", "HostPort": "23000"}]
    with pytest.raises(DriverError, match=r'has no port "api" \(its ports: web\)'):
        request(ports=["api"])


def test_short_forms_are_equivalent() -> None:
    made = request(
        ContainerPolicy(allowed_devices=("/dev/fuse",)),
        entrypoint="/run",
        devices=["/dev/fuse:/dev/f"],
        shm_size="16m",
        network_mode="task:web",
    )
    assert made["Entrypoint"] == ["/run"]
    host = made["HostConfig"]
    assert host["Devices"] == [{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/f", "CgroupPermissions": "rwm"}]
    assert (host["ShmSize"], host["NetworkMode"]) == (16 << 20, "container:web-a1")


REJECTED: dict[str, dict[str, Any]] = {
    "allows no privileged docker containers": {"privileged": True},
    "does not grant the capabilities net_admin": {"cap_add": ["NET_ADMIN"]},
    'requested runtime "kata" is not allowed': {"runtime": "kata"},
    'does not let a task mount host path "/etc"': {"volumes": ["/etc:/x"]},
    'does not let a task mount host path "../../../etc"': {"volumes": ["../../../etc:/x"]},
    "invalid docker volume": {"volumes": ["x"]},
}


@pytest.mark.parametrize("reason", REJECTED)
def test_options_that_the_node_does_not_allow_are_rejected(reason: str) -> None:
    with pytest.raises(DriverError, match=reason):
        request(**REJECTED[reason])


def test_network_addresses_and_names_are_passed_to_the_daemon() -> None:
    made = request(network_mode="net", network_aliases=["db"], ipv4_address="10.0.0.5", mac_address="02:42:ac:11:00:05")
    endpoint = made["NetworkingConfig"]["EndpointsConfig"]["net"]
    assert endpoint == {
        "Aliases": ["db"], "IPAMConfig": {"IPv4Address": "10.0.0.5"}, "MacAddress": "02:42:ac:11:00:05",
    }  # fmt: skip
    assert "NetworkingConfig" not in request()


def test_volumes_within_the_allocation_are_allowed() -> None:
    binds = request(volumes=["local/data:/data:ro"])["HostConfig"]["Binds"]
    assert binds[:3] == ["/data/a1/alloc:/alloc:z", "/data/a1/main/local:/local:z", "/data/a1/main/secrets:/secrets:z"]
    assert binds[3] == "/data/a1/main/local/data:/data:ro,z"


def test_only_an_operator_has_the_hosts_files_relabelled() -> None:
    def binds(label: str) -> list[str]:
        policy = ContainerPolicy(allows_host_volumes=True, selinux_label=label)
        return request(policy, volumes=["/srv:/srv", "local/a:/a:Z"])["HostConfig"]["Binds"]

    assert binds("")[3:5] == ["/srv:/srv", "/data/a1/main/local/a:/a:Z"]
    assert binds("Z")[2:4] == ["/data/a1/main/secrets:/secrets:Z", "/srv:/srv:Z"]


def test_a_mistyped_key_gets_a_suggestion() -> None:
    problems = check_config(
        {"image": "x", "comand": "y", "args": "z", "mount": {"type": "nfs", "target": "/x"}}, DOCKER
    )
    assert problems == (
        'The driver has no setting "comand". Did you mean "command"?',
        "\"args\" must be a list of strings, but is 'z'",
        "\"mount.type\" must be one of volume, bind, tmpfs, but is 'nfs'",
    )
    assert check_config({}, DOCKER) == ('"image" is required in the task\'s config block',)
