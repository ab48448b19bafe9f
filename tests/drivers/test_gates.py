"""Every driver config key is harmless or gated, and each gate rejects by default and names its node option."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import pytest
from msgspec.structs import replace

from orch.common.interfaces import LogFiles, TaskConfig
from orch.common.storage.node_db import NodeDatabase
from orch.config.settings.node_options import NODE_OPTIONS
from orch.drivers.catalog import OFF_BY_DEFAULT, make_drivers
from orch.drivers.configs import CONFIGS
from orch.drivers.containers.driver import ContainerDriver
from orch.drivers.processes.qemu_image import drive_source
from orch.drivers.schema import HARMLESS, typed
from orch.model.errors import DriverError, UserError
from orch.node.config import ClientConfig
from orch.node.fs.files import AllocFiles
from orch.node.fs.host_volumes import HostVolumes
from orch.node.fs.volume_plugins import HostVolumeRequest
from orch.node.processes.executor import Supervisors
from tests.drivers.key_effects import leaves
from tests.support.node import TestNode, job

BASE: Final[dict[str, dict[str, Any]]] = {
    "docker": {"image": "a"}, "podman": {"image": "a"}, "exec": {"command": "a"}, "java": {"class": "a"},
    "qemu": {"image_path": "disk"},
}  # fmt: skip


def mount(key: str) -> dict[str, tuple[dict[str, Any], str]]:
    def volume(driver: dict[str, Any]) -> dict[str, Any]:
        return {key: {"target": "/x", "volume_options": {"driver_config": driver}}}

    bind = {"type": "bind", "target": "/x"}
    return {
        f"{key}.type": ({key: {"type": "volume", "source": "db", "target": "/x"}}, "1"),
        f"{key}.source": ({key: {**bind, "source": "/srv"}}, "1"),
        f"{key}.bind_options.propagation": (
            {key: {**bind, "source": "local", "bind_options": {"propagation": "rshared"}}},
            "1",
        ),
        f"{key}.volume_options.driver_config.name": (volume({"name": "nfs"}), "1"),
        f"{key}.volume_options.driver_config.options": (volume({"options": {"o": "bind", "device": "/srv"}}), "1"),
    }


REACHING: Final[dict[str, tuple[dict[str, Any], str]]] = {
    **mount("mount"),
    **mount("mounts"),
    "apparmor_profile": ({"apparmor_profile": "unconfined"}, "apparmor=*"),
    "args": ({"args": ["-drive", "file=/srv/disk"]}, "-drive"),
    "cap_add": ({"cap_add": ["sys_admin"]}, "chown, SYS_ADMIN"),
    "cgroupns": ({"cgroupns": "host"}, "host"),
    "devices": ({"devices": ["/dev/dri/../loop0"]}, "/dev/loop*"),
    "devices.host_path": ({"devices": [{"host_path": "/dev/loop0"}]}, "/dev/loop*"),
    "emulator": ({"emulator": "riscv64"}, "riscv64"),
    "image_path": ({"image_path": __file__}, str(Path(__file__).parent)),
    "ipc_mode": ({"ipc_mode": "host"}, "host"),
    "logging.config": ({"logging": {"type": "syslog", "config": {"syslog-address": "unix:///srv/log"}}}, "1"),
    "logging.options": ({"logging": {"driver": "k8s-file", "options": {"path": "/srv/log"}}}, "1"),
    "network_mode": ({"network_mode": "container:other"}, "container:*"),
    "oom_score_adj": ({"oom_score_adj": -1000}, "1"),
    "pid_mode": ({"pid_mode": "host"}, "host"),
    "pids_limit": ({"pids_limit": 101}, "200"),
    "privileged": ({"privileged": "true"}, "1"),
    "runtime": ({"runtime": "kata"}, "runc,kata"),
    "security_opt": ({"security_opt": ["seccomp=unconfined"]}, "seccomp=*"),
    "selinux_opts": ({"selinux_opts": ["disable"]}, "label=disable"),
    "userns": ({"userns": "host"}, "host"),
    "userns_mode": ({"userns_mode": "host"}, "host"),
    "uts_mode": ({"uts_mode": "host"}, "host"),
    "volume_driver": ({"volume_driver": "local"}, "1"),
    "volumes": ({"volumes": ["/srv:/x"]}, "1"),
}
"""For each gated key: a configuration that reaches the host, and a value of the gate's option that allows it."""

GATED: Final = {
    f"{driver}:{key}": field.gate.format(driver=driver)
    for driver in BASE
    for key, field in leaves(CONFIGS[driver])
    if field.gate != HARMLESS
}


class Node:
    """Applies a node's checks to a task without starting it."""

    def __init__(self, supervisors: Supervisors, directory: Path) -> None:
        self.supervisors = supervisors
        self.task = TaskConfig(
            id="a.t", alloc_id="a", task_name="t", task_dir=f"{directory}/t", alloc_dir=f"{directory}/alloc",
            logs=LogFiles(folder="", name=""),
        )  # fmt: skip
        for name in ("t/local", "alloc/data"):
            (directory / name).mkdir(parents=True)
        (directory / "t/disk").touch()
        self.folder = directory

    def driver(self, name: str, options: Mapping[str, str]) -> Any:
        return make_drivers(ClientConfig(data_dir=self.folder, options=options), self.supervisors)[name]

    def rejection(self, name: str, config: dict[str, Any], options: Mapping[str, str] = {}, **fields: Any) -> str:
        driver, config = self.driver(name, options), BASE[name] | config
        if problems := driver.validate(config):
            return "; ".join(problems)
        limit = int(options.get("task.max_processes", 100))
        task = typed(replace(self.task, config=config, max_processes=limit, **fields), CONFIGS[name])
        try:
            if isinstance(driver, ContainerDriver):
                driver._request(task)
            elif name == "qemu":
                drive_source(task, driver._image_paths)
        except DriverError as error:
            return str(error)
        return ""


@pytest.fixture
def node(supervisors: Supervisors, tmp_path: Path) -> Node:
    return Node(supervisors, tmp_path)


@pytest.mark.parametrize("driver", CONFIGS)
def test_every_key_is_harmless_or_gated_by_a_node_option(driver: str) -> None:
    gates = {key: field.gate.format(driver=driver) for key, field in leaves(CONFIGS[driver])}
    assert {key for key, gate in gates.items() if gate != HARMLESS and gate not in NODE_OPTIONS} == set()


def test_every_driver_with_gated_keys_is_tested_or_off_by_default() -> None:
    gated = {driver for driver in CONFIGS if any(field.gate != HARMLESS for _, field in leaves(CONFIGS[driver]))}
    assert gated <= BASE.keys() | OFF_BY_DEFAULT.keys()


@pytest.mark.parametrize("gated", GATED)
def test_a_gate_rejects_by_default_and_its_option_allows(node: Node, gated: str) -> None:
    driver, key = gated.split(":")
    config, value = REACHING[key]
    assert f"node option {GATED[gated]}" in node.rejection(driver, config)
    assert node.rejection(driver, config, {GATED[gated]: value}) == ""


@pytest.mark.parametrize("key", ["pid_mode", "ipc_mode", "uts_mode", "userns_mode", "network_mode"])
def test_cve_2026_14891_foreign_namespaces_need_permission(node: Node, key: str) -> None:
    strict = {"docker.allowed_modes.network": ""}
    for mode in ("host", "container:other", "ns:/proc/1/ns/net"):
        assert "is not allowed" in node.rejection("docker", {key: mode}, strict)
        assert node.rejection("docker", {key: mode}, strict | {"docker.privileged.enabled": "1"}) == ""
    assert node.rejection("docker", {key: "none"}, strict) == ""


def test_cve_2026_14896_no_path_leads_past_disabled_volumes(node: Node, tmp_path: Path) -> None:
    (tmp_path / "t/local/link").symlink_to(tmp_path)
    (tmp_path / "t/local/colon").symlink_to("link:rest")
    for source in ("local/link", "..", "../alloc/../other", f"/proc/self/root{tmp_path}", "local/missing/../link"):
        for config in ({"volumes": [f"{source}:/x"]}, {"mount": {"type": "bind", "source": source, "target": "/x"}}):
            assert "does not let a task" in node.rejection("docker", config), source
    assert "contains a colon" in node.rejection("docker", {"volumes": ["local/colon:/x"]})
    assert "does not let a task" in node.rejection("podman", {"volumes": ["local:/x:O,upperdir=/srv"]})
    assert node.rejection("docker", {"volumes": ["local/conf:/x:ro", "../alloc/data:/y"]}) == ""


def test_cve_2020_28348_volumes_are_off_by_default(node: Node) -> None:
    for config in ({"volumes": ["/srv:/x"]}, {"mounts": [{"target": "/x", "source": "db"}]}):
        assert "does not let a task" in node.rejection("docker", config)
    assert node.rejection("podman", {"volumes": ["/srv:/x"]}, {"docker.volumes.enabled": "1"}) == ""


def test_cve_2021_43415_qemu_takes_no_host_options_by_default(node: Node) -> None:
    for config in (
        {"args": ["-drive", "file=/srv/disk"]},
        {"args": ["/srv/disk"]},
        {"machine_type": "pc,dumpdtb=/srv/x"},
        {"accelerator": "tcg,kernel=/srv/x"},
    ):
        assert node.rejection("qemu", config, {"qemu.args_allowlist": "-smp"}), config
    assert "not allowed" in node.rejection("qemu", {"args": ["-smp", "2"]})


def test_a_qemu_image_may_not_refer_to_host_files(node: Node, tmp_path: Path) -> None:
    backing = f"{tmp_path}/images/base".encode()
    header = struct.pack(">4sIQI", b"QFI\xfb", 3, 200, len(backing)).ljust(200, b"\0") + backing
    external = struct.pack(">4sI", b"QFI\xfb", 3).ljust(79, b"\0") + b"\x04"
    for content in (external, b"# Disk DescriptorFile\n", header):
        (tmp_path / "t/disk").write_bytes(content)
        assert "qemu.image_paths" in node.rejection("qemu", {})
    assert node.rejection("qemu", {}, {"qemu.image_paths": f"{tmp_path}/images"}) == ""


def test_a_container_gets_no_gpus_by_naming_them(node: Node) -> None:
    env = {"NVIDIA_VISIBLE_DEVICES": "all"}
    assert "docker.allow_devices" in node.rejection("docker", {"runtime": "nvidia"}, env=env)
    assert node.rejection("docker", {}, {"docker.allow_devices": "nvidia.com/gpu=*"}, env=env) == ""


@pytest.mark.parametrize("driver", ["docker", "exec"])
def test_cve_2024_21626_the_working_directory_is_not_a_descriptor(node: Node, driver: str) -> None:
    assert "must not be below /proc" in node.rejection(driver, {"work_dir": "//proc/self/fd/7"})


@pytest.mark.parametrize("driver", ["exec", "java", "qemu"])
@pytest.mark.parametrize("user", ["root", "0", "00", "0:5"])
def test_root_is_denied_by_name_and_number(node: Node, driver: str, user: str) -> None:
    with pytest.raises(DriverError, match=r"the node option user\.denylist forbids"):
        node.driver(driver, {}).start_task(replace(node.task, config=BASE[driver], user=user))


@pytest.fixture
def without_raw_exec(tmp_path: Path) -> Iterator[TestNode]:
    made = TestNode(tmp_path, options={"driver.raw_exec.enable": "0"})
    yield made
    made.close()


def test_cve_2019_15928_disabled_raw_exec_starts_nothing(without_raw_exec: TestNode, tmp_path: Path) -> None:
    alloc = without_raw_exec.submit(job({"script": f"touch {tmp_path}/ran"}, type="batch"))
    events = without_raw_exec.wait(alloc, "failed").task_states["main"].events
    assert any("raw_exec" in event.display_message for event in events)
    assert not (tmp_path / "ran").exists()


def test_cve_2026_7474_a_volume_plugin_name_is_not_a_path(tmp_path: Path) -> None:
    (tmp_path / "plugins").mkdir()
    (tmp_path / "program").write_text(f"#!/bin/sh\ntouch {tmp_path}/ran\n")
    (tmp_path / "program").chmod(0o755)
    store = NodeDatabase(tmp_path / "node.db")
    volumes = HostVolumes(tmp_path / "volumes", store, str(tmp_path / "plugins"))
    for name in ("../program", f"{tmp_path}/program"):
        with pytest.raises(UserError, match="no volume plugin"):
            volumes.create(HostVolumeRequest(id="v", name="v", plugin=name))
    store.close()
    assert not (tmp_path / "ran").exists()


def test_the_file_api_reads_no_secret_under_any_spelling(tmp_path: Path) -> None:
    for name in ("secrets", "Secrets", "private", "local"):
        (tmp_path / "t" / name).mkdir(parents=True)
        (tmp_path / "t" / name / "token").write_text("marker")
    (tmp_path / "t/local/link").symlink_to("../secrets")
    for path in ("t/secrets", "/t//secrets/.", "t/Secrets", "t/private", "t/local/../secrets", "t/local/link"):
        with pytest.raises(UserError, match="which the API does not serve"):
            list(AllocFiles(tmp_path).read(f"{path}/token"))
