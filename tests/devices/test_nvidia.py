"""The NVIDIA plugin, through the real bindings, against the fake NVML."""

from __future__ import annotations

import ctypes
import os
import re
from pathlib import Path

import pynvml
import pytest

from orch.devices.nvidia import NvidiaDevice
from orch.devices.nvml import HARDWARE_ERRORS
from orch.devices.xid import FATAL_XIDS, XidEvents
from orch.model.errors import DriverError
from orch.model.nodes.node import DeviceAttribute, DeviceInstance
from tests.support.nvml import LIBRARY, FakeNvml
from tests.support.paths import ROOT
from tests.support.sysfs_files import write

ERRORS = (*range(1, 31), 999)
SOURCE = (ROOT / "tests/support/fake_nvml.c").read_text()
FUNCTIONS = sorted({*re.findall(r'(?:FAIL\("|NUMBER\()(Get\w+)', SOURCE), "Init", "Shutdown"})


@pytest.fixture
def nvml(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeNvml:
    write(tmp_path, dict.fromkeys(("dev/nvidiactl", "dev/nvidia-uvm", "dev/nvidia0", "dev/nvidia1"), ""))
    return FakeNvml(tmp_path / "nvml", 3).load(monkeypatch)


def instances(plugin: NvidiaDevice) -> dict[str, DeviceInstance]:
    return {item.id: item for group in plugin.fingerprint() for item in group.instances}


def test_gpus_are_discovered_reserved_and_measured(nvml: FakeNvml, tmp_path: Path) -> None:
    plugin = NvidiaDevice(ignored=["GPU-2"], root=tmp_path)
    [group] = plugin.fingerprint()
    assert (group.vendor, group.type, group.name) == ("nvidia", "gpu", "Fake H200")
    assert [item.id for item in group.instances] == ["GPU-0", "GPU-1"]
    assert group.attributes["memory"] == DeviceAttribute(int_=141 * 1024, unit="MiB")
    assert group.attributes["pci_bandwidth"] == DeviceAttribute(int_=63008, unit="MB/s")
    reserved = plugin.reserve(["GPU-1"])
    assert (reserved.env, reserved.host_env) == ({"NVIDIA_VISIBLE_DEVICES": "GPU-1"}, {"CUDA_VISIBLE_DEVICES": "GPU-1"})
    assert [node.host_path for node in reserved.devices] == ["/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia1"]
    assert plugin.stats()["GPU-0"] == {
        "Power usage": 71.5, "Temperature": 41, "GPU utilization": 87, "Memory utilization": 12,
        "Memory state": "1024 / 144384 MiB",
    }  # fmt: skip
    nvml.set("processes.1", "10 500\n11 700\n")
    assert plugin.process_memory() == {"GPU-0": {}, "GPU-1": {10: 500, 11: 700}, "GPU-2": {}}


def test_a_missing_driver_means_no_gpus_unless_the_kernel_module_is_loaded(nvml: FakeNvml, tmp_path: Path) -> None:
    nvml.set("error.Init", 9)
    assert NvidiaDevice(root=tmp_path).fingerprint() == ()
    assert NvidiaDevice(root=tmp_path).stats() == {}
    write(tmp_path, {"proc/driver/nvidia/version": ""})
    with pytest.raises(DriverError, match="NVML_ERROR_DRIVER_NOT_LOADED"):
        NvidiaDevice(root=tmp_path).fingerprint()


def test_gpus_of_one_model_form_one_group_regardless_of_settings(nvml: FakeNvml, tmp_path: Path) -> None:
    nvml.set("power.1", 500)
    [group] = NvidiaDevice(root=tmp_path).fingerprint()
    assert (len(group.instances), group.attributes["power"].int_) == (3, 500)


def test_a_lost_gpu_is_unhealthy_until_it_recovers(nvml: FakeNvml, tmp_path: Path) -> None:
    plugin = NvidiaDevice(root=tmp_path)
    plugin.fingerprint()
    nvml.set("error.all.1", 15)
    assert {name: item.health_description for name, item in instances(plugin).items() if item.has_failed} == {
        "GPU-1": "it has fallen off the bus (NVML_ERROR_GPU_IS_LOST)"
    }
    assert list(plugin.stats()) == ["GPU-0", "GPU-2"]
    assert list(instances(NvidiaDevice(root=tmp_path))) == ["GPU-0", "GPU-2", "unidentified-1"]
    nvml.set("error.all.1", None)
    assert all(item.healthy for item in instances(plugin).values())


@pytest.mark.parametrize("function", FUNCTIONS)
def test_only_hardware_errors_fail_a_gpu_and_only_that_gpu(nvml: FakeNvml, tmp_path: Path, function: str) -> None:
    nvml.set("mig.1", 1)
    plugin = NvidiaDevice(root=tmp_path)
    is_global = function in ("Init", "Shutdown", "GetCount", "GetDriverVersion")
    name = f"error.{function}" if is_global else f"error.{function}.1"
    for code in ERRORS:
        nvml.set(name, 0)
        before = instances(plugin)
        nvml.set(name, code)
        if function in ("Init", "GetCount"):
            with pytest.raises(DriverError, match="NVML failed with NVML_ERROR_"):
                plugin.fingerprint()
            continue
        after = instances(plugin)
        assert "GPU-0" in plugin.stats().keys() & plugin.process_memory().keys()
        assert is_global or (after["GPU-0"], after["GPU-2"]) == (before["GPU-0"], before["GPU-2"])
        if code not in HARDWARE_ERRORS:
            assert not any(item.has_failed for item in after.values()), code
            is_answer = (function, code) in (("GetMigMode", 3), ("GetMigMode", 13), ("GetMigDeviceHandleByIndex", 6))
            assert is_answer or after.keys() == before.keys(), code


def test_a_mig_instance_gets_its_capability_files_and_missing_files_are_created(
    nvml: FakeNvml, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    nvml.set("mig.1", 2)
    minors = "config 1\ngpu1/gi7/access 201\ngpu1/gi7/ci0/access 202\ngpu1/gi8/access 210\ngpu1/gi8/ci0/access 211"
    modprobe = f"""#!/bin/sh
    cd {tmp_path}/dev; /bin/mkdir -p nvidia-caps
    case "$*" in
      "-u -c 0") : > nvidia-uvm;;
      "-f /proc/driver/nvidia/capabilities/gpu1/mig/gi8/access") : > nvidia-caps/nvidia-cap210;;
      "-f /proc/driver/nvidia/capabilities/gpu1/mig/gi8/ci0/access") : > nvidia-caps/nvidia-cap211;;
    esac"""
    write(tmp_path, {"proc/driver/nvidia-caps/mig-minors": minors, "bin/nvidia-modprobe": modprobe})
    (tmp_path / "bin/nvidia-modprobe").chmod(0o755)
    (tmp_path / "dev/nvidia-uvm").unlink()
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    plugin = NvidiaDevice(root=tmp_path)
    groups = {group.name: [item.id for item in group.instances] for group in plugin.fingerprint()}
    assert groups == {"Fake H200": ["GPU-0", "GPU-2"], "Fake H200 MIG 1g.18gb": ["MIG-1-0", "MIG-1-1"]}
    assert [node.host_path for node in plugin.reserve(["MIG-1-1"]).devices] == [
        "/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia1",
        "/dev/nvidia-caps/nvidia-cap210", "/dev/nvidia-caps/nvidia-cap211",
    ]  # fmt: skip


def test_nvlink_peers_are_reported(nvml: FakeNvml, tmp_path: Path) -> None:
    nvml.set("nvlink.0", 1)
    nvml.set("nvlink.2", 1)
    found = instances(NvidiaDevice(root=tmp_path))
    assert found["GPU-0"].locality == {"Index": 0, "PciBusID": "00000000:1A:00.0", "NVLinks": ["GPU-2"]}
    assert found["GPU-1"].locality == {"Index": 1, "PciBusID": "00000000:1B:00.0"}


@pytest.mark.parametrize(
    ("state", "reason"),
    [
        ({"fabric": 1}, "start nvidia-fabricmanager"),
        ({"fabric": 1, "old_fabric": 1}, "start nvidia-fabricmanager"),
        ({"ecc": 1}, "1 uncorrected memory errors"),
        ({"fabric": 2}, "start nvidia-fabricmanager"),
        ({"fabric": 3, "fabric_status": 10}, "could not join its NVLink fabric (NVML_ERROR_TIMEOUT)"),
        ({"remap_failed": 1}, "could not remap"),
        ({"compute_mode": 2}, "compute mode is prohibited"),
        ({"fabric": 3, "compute_mode": 3}, ""),
        ({"fabric": 2, "mig": 1}, ""),
    ],
)
def test_a_card_that_cannot_run_cuda_gets_no_new_tasks(nvml: FakeNvml, tmp_path: Path, state, reason: str) -> None:
    for name, value in state.items():
        nvml.set(f"{name}.1", value)
    cards = instances(NvidiaDevice(root=tmp_path))
    unhealthy = {name: reason in card.health_description for name, card in cards.items() if not card.healthy}
    assert unhealthy == ({"GPU-1": True} if reason else {})
    assert not any(card.has_failed for card in cards.values())


def test_cards_are_unhealthy_while_the_uvm_file_cannot_be_created(nvml: FakeNvml, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "dev/nvidia-uvm").unlink()
    plugin = NvidiaDevice(root=tmp_path)
    assert all("install nvidia-modprobe" in card.health_description for card in instances(plugin).values())
    write(tmp_path, {"proc/devices": "Character devices:\n195 nvidia\n234 nvidia-uvm"})
    if os.getuid() == 0:
        assert all(card.healthy for card in instances(plugin).values())
        assert (tmp_path / "dev/nvidia-uvm").stat().st_rdev == os.makedev(234, 0)


def test_a_driver_that_starts_slowly_stays_initialized_until_it_fails(
    nvml: FakeNvml, tmp_path: Path, monkeypatch
) -> None:
    sessions = ctypes.c_int.in_dll(ctypes.CDLL(LIBRARY), "fake_sessions")
    before, plugin = sessions.value, NvidiaDevice(root=tmp_path)
    monkeypatch.setattr("orch.devices.nvidia.SLOW_START", 600)
    plugin.fingerprint()
    assert sessions.value == before
    monkeypatch.setattr("orch.devices.nvidia.SLOW_START", -1)
    plugin.fingerprint()
    plugin.stats()
    assert sessions.value == before + 1
    nvml.set("error.GetCount", 999)
    with pytest.raises(DriverError):
        plugin.fingerprint()
    assert sessions.value == before


def test_the_fabric_check_needs_nothing_of_the_bindings_and_says_when_it_cannot_run(nvml, tmp_path, monkeypatch):
    for name in [name for name in vars(pynvml) if "fabric" in name.lower()]:
        monkeypatch.delattr(pynvml, name)
    nvml.set("fabric.0", 1)
    assert not instances(NvidiaDevice(root=tmp_path))["GPU-0"].healthy
    find = pynvml._nvmlGetFunctionPointer
    monkeypatch.setattr(pynvml, "_nvmlGetFunctionPointer", lambda name: find(name.replace("Fabric", "Missing")))
    (group,) = NvidiaDevice(root=tmp_path).fingerprint()
    assert group.attributes["fabric_check"].string == "could not run: NVML_ERROR_FUNCTION_NOT_FOUND"


def test_a_contained_memory_error_stops_no_task_on_the_cards_other_instances(nvml, tmp_path):
    nvml.set("mig.0", 7)
    nvml.set("ecc.0", 1)
    parts = [one for one in instances(NvidiaDevice(root=tmp_path)).values() if "Parent" in one.locality]
    assert [(one.healthy, one.is_unreadable) for one in parts] == [(False, True)] * 7
    events = XidEvents(FATAL_XIDS)
    events.poll(["GPU-0"])
    for code, evicts in ((48, False), (95, True)):
        nvml.set("xid.0", code)
        assert [fault.evicts for fault in events.poll(["GPU-0"])] == [evicts]
    events.poll([])


def test_a_memory_error_on_a_whole_card_moves_its_task(nvml):
    events = XidEvents(FATAL_XIDS)
    events.poll(["GPU-0"])
    nvml.set("xid.0", 48)
    assert [fault.evicts for fault in events.poll(["GPU-0"])] == [True]
    events.poll([])
