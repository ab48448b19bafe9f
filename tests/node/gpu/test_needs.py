"""What a task gets with its devices: descriptions, node options, CDI specifications and NCCL's interface."""

import json
import os
import shutil
from functools import partial
from random import Random

import pytest
import yaml
from msgspec.structs import replace

from orch.common.limits.deadlines import PathHangs
from orch.config.settings.node_options import invalid_options
from orch.core.lifecycle.fake_nodes import fake_node
from orch.model.errors import DriverError
from orch.model.jobs.job import Task
from orch.model.jobs.resources import AllocatedDevice, AllocatedNetwork, TaskResources
from orch.node.gpu import cdi, reserve
from orch.node.gpu.cdi import cdi_edits
from orch.node.gpu.imex import imex_channel
from orch.node.gpu.nccl import nccl_variables
from orch.node.gpu.needs import described
from orch.sdk.client.sync_client import Client
from tests.support.cluster import local_cluster
from tests.support.gpu_node import Gpus
from tests.support.gpu_world import H100, GpuWorld
from tests.support.nvml import FakeNvml
from tests.support.sysfs_files import write


def paths(reservation):
    return [item.task_path for item in (*reservation.devices, *reservation.mounts)]


def test_a_kind_brings_the_files_and_directories_that_the_host_has(tmp_path):
    channel = "/dev/nvidia-caps-imex-channels/channel0"
    write(tmp_path, dict.fromkeys(("dev/gdrdrv", channel[1:], "opt/rocm-7.0/bin/x", "opt/amazon/efa/lib/x"), ""))
    (tmp_path / "opt/rocm").symlink_to("rocm-7.0")

    def given(vendor, kind, *, runs_host_programs=True):
        return paths(described(vendor, kind, {}, tmp_path, runs_host_programs=runs_host_programs))

    assert given("nvidia", "gpu") == ["/dev/gdrdrv"]
    assert given("amd", "gpu") == ["/opt/rocm", "/opt/rocm-7.0"]
    assert given("amd", "gpu", runs_host_programs=False) == []
    assert given("linux", "rdma") == ["/opt/amazon/efa"]


@pytest.mark.parametrize("gang_namespace", ["", "default"], ids=["single", "gang"])
async def test_a_gang_gets_a_channel_beside_the_files_of_a_single_task(tmp_path, monkeypatch, gang_namespace):
    channel, root = "/dev/nvidia-caps-imex-channels/channel0", tmp_path / "root"
    write(root, {"dev/gdrdrv": "", channel[1:]: ""})
    FakeNvml(tmp_path / "nvml", 1).load(monkeypatch)
    monkeypatch.setattr(reserve, "described", lambda *given, **named: described(*given[:3], root, **named))
    monkeypatch.setattr(reserve, "imex_channel", partial(imex_channel, root=root))
    held = TaskResources(devices=(AllocatedDevice(vendor="nvidia", type="gpu", name="", device_ids=("GPU-0",)),))
    async with local_cluster(tmp_path) as cluster:
        shared, task = cluster.nodes["n1"].client._shared, Task.model_validate({"Driver": "exec"})
        given = paths(reserve.reserve_devices(shared, held, task, isolated=True, gang_namespace=gang_namespace))
    assert "/dev/gdrdrv" in given
    assert (channel in given) == bool(gang_namespace)


def test_a_gang_gets_only_the_imex_channel_of_its_namespace(tmp_path):
    def given(namespace, channels=""):
        found = imex_channel(namespace, {"nvidia.imex_channels": channels}, tmp_path)
        return [int(path.removeprefix("/dev/nvidia-caps-imex-channels/channel")) for path in paths(found)]

    assert given("a") == given("a", "a=2") == []
    write(tmp_path, {f"dev/nvidia-caps-imex-channels/channel{number}": "" for number in (0, 2, 10)})
    assert (given("a"), given("a", "a=10,b=0"), given("c", "a=10,b=0")) == ([0], [10], [2])
    assert given("d", "a=0,b=2,c=10") == []
    with pytest.raises(DriverError, match=r"no /dev/nvidia-caps-imex-channels/channel3"):
        given("a", "a=3")


@pytest.mark.parametrize(
    ("name", "value", "problem"),
    [
        ("device.files.rdma", "dev/x", "absolute paths"),
        ("device.directories.amd/gpu", "/opt/**", "absolute paths"),
        ("device.env.gpu", "A='open", "variables as in a shell"),
        ("device.env.gpu", "A", "variables as in a shell"),
        ("nvidia.imex_channels", "a=1,b", "a channel number each"),
        ("nvidia.imex_channels", "a=1,a=2", "distinct namespaces"),
        ("device.mounts.gpu", "/opt", "unknown node option"),
    ],
)
def test_wrong_options_are_rejected(name, value, problem):
    assert problem in "".join(invalid_options({name: value}))


def cdi_spec(directory):
    """Two cards, each under its index and its UUID, as NVIDIA's toolkit lists them."""

    def card(name, *files):
        return {"name": name, "containerEdits": {"deviceNodes": [{"path": f"{directory}/{file}"} for file in files]}}

    write(directory, dict.fromkeys(("nvidia0", "nvidia1", "render0", "render1", "libs/x"), ""))
    mounts = [
        {"hostPath": f"{directory}/{name}", "containerPath": f"/{name}", "options": ["ro"]} for name in ("libs", "old")
    ]
    return {
        "cdiVersion": "0.5.0",
        "kind": "nvidia.com/gpu",
        "devices": [
            *(card(name, f"nvidia{at}", f"render{at}") for at in (0, 1) for name in (str(at), f"GPU-{at}")),
            card("all", "nvidia0", "nvidia1"),
        ],
        "containerEdits": {"env": ["FROM_CDI=a=b"], "mounts": mounts, "hooks": [{"hookName": "createContainer"}]},
    }


def test_cdi_gives_a_task_the_edits_of_its_own_cards(tmp_path, caplog):
    write(tmp_path, {"cdi/nvidia.yaml": yaml.safe_dump(cdi_spec(tmp_path)), "cdi/broken.json": "{"})

    def edits(kind, name, file):
        return cdi_edits([f"{tmp_path}/cdi", f"{tmp_path}/none"], kind, [name], {f"{tmp_path}/{file}"})

    own = edits("nvidia.com/gpu", "GPU-1", "nvidia1")
    assert paths(own) == [f"{tmp_path}/nvidia1", f"{tmp_path}/render1", "/libs"]
    assert own.env == {"FROM_CDI": "a=b"} and own.mounts[0].read_only
    assert "broken.json is ignored" in caplog.text and f"{tmp_path}/old" in caplog.text
    assert paths(edits("nvidia.com/gpu", "GPU-1", "nvidia0")) == ["/libs"], "the cards were renumbered"
    assert paths(edits("amd.com/gpu", "GPU-1", "nvidia1")) == []


def test_a_later_cdi_directory_replaces_a_device_and_none_gives_no_access(tmp_path):
    stale, fresh = cdi_spec(tmp_path), cdi_spec(tmp_path)
    fresh["containerEdits"] = {"env": ["FRESH=1"]}
    for device in fresh["devices"]:
        device["containerEdits"]["deviceNodes"][1]["permissions"] = "none"
    write(tmp_path, {"etc/a.json": json.dumps(stale), "run/a.json": json.dumps(fresh)})
    edits = cdi_edits([f"{tmp_path}/etc", f"{tmp_path}/run"], "nvidia.com/gpu", ["GPU-1"], {f"{tmp_path}/nvidia1"})
    assert (paths(edits), edits.env) == ([f"{tmp_path}/nvidia1"], {"FRESH": "1"})


@pytest.mark.parametrize("suffix", ["json", "yaml"])
def test_a_damaged_cdi_specification_never_gives_another_card(tmp_path, suffix):
    spec, random = cdi_spec(tmp_path), Random(1)
    text = (json.dumps(spec) if suffix == "json" else yaml.safe_dump(spec)).encode()
    for _ in range(100):
        at = random.randrange(len(text))
        junk = random.choice((b"", b"\0", b"\xff", b"null", b"[", b"&a", b"\\u0000", b": ", b"2020-13-45"))
        (tmp_path / f"spec.{suffix}").write_bytes(text[:at] + junk + text[at + random.randrange(4) :])
        edits = cdi_edits([str(tmp_path)], "nvidia.com/gpu", ["GPU-1"], {f"{tmp_path}/nvidia1"})
        assert f"{tmp_path}/nvidia0" not in paths(edits)


@pytest.mark.slow
@pytest.mark.skipif(os.getuid() != 0 or not shutil.which("runc"), reason="isolation needs root and runc")
async def test_an_isolated_task_gets_what_the_operator_and_cdi_add(tmp_path, monkeypatch):
    nvml = FakeNvml(tmp_path / "nvml", 1).load(monkeypatch)
    nvml.set("fabric.0", 3)
    nvml.set("clique.0", 7)
    spec = cdi_spec(tmp_path)
    spec["containerEdits"]["deviceNodes"] = [{"path": "/dev/vendor", "hostPath": "/dev/zero"}]
    write(tmp_path, {"cdi/nvidia.json": json.dumps(spec), "tools/x": "tool"})
    (tmp_path / "extra").symlink_to("/dev/null")
    options = {
        "device.cdi_dirs": f"{tmp_path}/cdi",
        "device.files.gpu": f"{tmp_path}/ext*",
        "device.directories.nvidia/gpu": f"{tmp_path}/tools",
        "device.env.gpu": "FIRST='a,b' SECOND=node",
        "device.env.rdma": "FIRST=other",
    }
    script = (
        f"echo $FIRST $SECOND $FROM_CDI $(cat {tmp_path}/tools/x; ls /libs /dev/vendor {tmp_path}/extra); sleep 999"
    )
    async with local_cluster(tmp_path, http=True, options=options) as cluster:
        gpus = Gpus(cluster, nvml, Client(cluster.address))
        task = (
            f'driver = "exec"\nconfig {{\ncommand = "/bin/sh"\nargs = ["-c", "{script}"]\n}}\nenv {{ SECOND = "job" }}'
        )
        gpus.text = lambda name, more: f'job "{name}" {{\ngroup "g" {{\ntask "main" {{\n{task}\n{more}\n}}\n}}\n}}'
        await gpus.submit("j", "orch { gpus = 1 }")
        assert await gpus.output("j") == [
            "a,b",
            "job",
            "a=b",
            "tool",
            "/dev/vendor",
            f"{tmp_path}/extra",
            "/libs:",
            "x",
        ]
        assert gpus.client.node.attributes["gpu.nvlink_domain"] == "00000000-0000-0000-0000-000000000001.7"
        for connection in gpus.api._idle:
            connection.close()


def test_a_gang_gets_the_interface_of_its_address_unless_somebody_chooses(tmp_path):
    world = GpuWorld([H100])
    world.gang("gang", 1, 1)
    [alloc] = world.live("gang")

    def variables(alloc=alloc, **task):
        return nccl_variables(alloc, Task.model_validate(task), fake_node(1), tmp_path)

    chosen = {"NCCL_SOCKET_IFNAME": "=eth0"}
    assert variables() == variables(Driver="docker", Config={"network_mode": "host"}) == chosen
    resources = alloc.allocated_resources
    bridged = replace(resources, shared=replace(resources.shared, networks=(AllocatedNetwork(mode="bridge"),)))
    assert variables(replace(alloc, allocated_resources=bridged)) == variables(replace(alloc, gang=None)) == {}
    assert variables(Driver="docker") == variables(Env={"NCCL_SOCKET_IFNAME": "ib"}) == {}
    write(
        tmp_path, {"etc/nccl.conf": "# NCCL_SOCKET_IFNAME=x", "sys/class/net/ib0/type": "", "proc/net/route": "eth0\t0"}
    )
    assert variables() == chosen
    write(tmp_path, {"proc/net/route": "eth0\t0\nib0\t0"})
    assert variables() == {}
    write(tmp_path, {"proc/net/route": "", "etc/nccl.conf": "A=1\nNCCL_SOCKET_IFNAME==bond0\nB=2"})
    assert variables() == variables(Driver="docker") == {}
    assert variables(Driver="docker", Config={"network_mode": "host"}) == {"NCCL_SOCKET_IFNAME": "=bond0"}
    write(tmp_path, {"etc/nccl.conf": " NCCL_SOCKET_IFNAME=bond0"})
    assert variables() == chosen


@pytest.mark.parametrize(("card", "source"), [("GPU-1", "etc"), ("GPU-7", "run")])
def test_the_common_cdi_edits_come_with_the_card_or_else_from_the_last_directory(tmp_path, card, source):
    for name, devices in {"etc": cdi_spec(tmp_path)["devices"], "run": []}.items():
        spec = {"kind": "nvidia.com/gpu", "devices": devices, "containerEdits": {"env": [f"{name}=1"]}}
        write(tmp_path, {f"{name}/a.json": json.dumps(spec)})
    directories = [f"{tmp_path}/{name}" for name in ("etc", "run", "empty")]
    files = {f"{tmp_path}/nvidia{card[-1]}"}
    assert cdi_edits(directories, "nvidia.com/gpu", [card], files).env == {source: "1"}


@pytest.mark.parametrize("hung", ["cdi", "libs"])
def test_a_task_does_not_start_without_what_lies_on_a_hung_mount(tmp_path, monkeypatch, hung):
    def probe(path):
        if path.endswith(hung):
            raise PathHangs(path)

    write(tmp_path, {"cdi/a.json": json.dumps(cdi_spec(tmp_path))})
    monkeypatch.setattr(cdi, "probe", probe)
    with pytest.raises(PathHangs):
        cdi_edits([f"{tmp_path}/cdi"], "nvidia.com/gpu", ["GPU-1"], {f"{tmp_path}/nvidia1"})
