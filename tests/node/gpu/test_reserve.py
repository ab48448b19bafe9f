"""What a task inherits with its GPUs, and what the node reports of a plugin's devices."""

from types import SimpleNamespace

import pytest

from orch.common.interfaces import DeviceReservation, Mount
from orch.common.interfaces.drivers import NO_STATISTICS, OWN_SUMMARY, Described
from orch.model.encoding.codec import from_json
from orch.model.errors import DriverError
from orch.model.jobs.job import Task
from orch.model.jobs.resources import AllocatedDevice, TaskResources
from orch.model.nodes.device_limits import AMD, DeviceLimit
from orch.model.nodes.node import Node
from orch.node.gpu import reserve
from orch.node.gpu.reserve import reserve_devices
from orch.node.gpu.stats import SUMMARY, DeviceStats
from tests.support.cases import cases
from tests.support.sysfs_files import write

INSTANCES = [{"ID": "whole"}, *({"ID": f"mig-{number}", "Locality": {"Parent": "card"}} for number in range(3))]
NODE = from_json({"NodeResources": {"Devices": [{"Vendor": "nvidia", "Type": "gpu", "Instances": INSTANCES}]}}, Node)


def held(*ids, vendor="nvidia", kind="gpu"):
    return TaskResources(devices=(AllocatedDevice(vendor=vendor, type=kind, name="", device_ids=ids),))


def plugin(**methods):
    return type("Plugin", (), {"provides": lambda *_: True, "reserve": lambda *_: DeviceReservation(), **methods})()


@pytest.fixture
def given(tmp_path, monkeypatch):
    """The reservation of a task on a host whose agent has NCCL's variables and the driver on its library path."""
    write(tmp_path, {"driver/libcuda.so.1": ""})
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path / "driver"))
    monkeypatch.setenv("NCCL_SOCKET_IFNAME", "eth9")
    monkeypatch.setattr(reserve, "cdi_edits", lambda *_: DeviceReservation())
    monkeypatch.setattr(reserve, "imex_channel", lambda namespace, _: DeviceReservation(env={"CHANNEL": namespace}))
    config = SimpleNamespace(options={}, device_limits=())
    shared = SimpleNamespace(node=lambda: NODE, config=config, devices=[plugin()])

    def given(driver="exec", *, isolated=True, env=None, resources=None, limits=(), **named):
        config.device_limits = limits
        task = Task.model_validate({"Driver": driver, "Env": env or {}})
        return reserve_devices(shared, resources or held("whole"), task, isolated=isolated, **named)

    return given


@cases(
    "arguments, interface",
    isolated_program_of_the_host=({}, "eth9"),
    unisolated_task=({"driver": "raw_exec", "isolated": False}, "eth9"),
    container=({"driver": "docker"}, None),
    bridged_task=({"has_host_network": False}, None),
    other_kind_of_device=({"resources": held("0", vendor="acme", kind="fpga")}, None),
    task_with_its_own_value=({"env": {"NCCL_SOCKET_IFNAME": "own"}}, None),
)
def test_the_hosts_nccl_interface_for_a(given, arguments, interface):
    assert given(**arguments).env.get("NCCL_SOCKET_IFNAME") == interface


@cases("env, before", no_path=({}, ""), own_path=({"LD_LIBRARY_PATH": "/own"}, "/own:"))
def test_the_drivers_directory_comes_after_the_tasks_own_libraries(given, tmp_path, env, before):
    reservation = given(env=env)
    assert reservation.env["LD_LIBRARY_PATH"] == f"{before}{tmp_path}/driver"
    assert f"{tmp_path}/driver" in [mount.task_path for mount in reservation.mounts]


@cases(
    "arguments, channel",
    isolated_member=({}, "team"),
    unisolated_member=({"driver": "raw_exec", "isolated": False}, None),
    other_vendor=({"resources": held("0", vendor="amd")}, None),
)
def test_the_imex_channel_of_a_gangs(given, arguments, channel):
    assert given(gang_namespace="team", **arguments).env.get("CHANNEL") == channel


def statistics(stats):
    [group] = DeviceStats([plugin(stats=stats)]).of(NODE, (), {"whole"})
    return group["InstanceStats"]["whole"]


@cases(
    "value, total, fields",
    flag=(False, None, {"BoolVal": False}),
    text=("ok", None, {"StringVal": "ok"}),
    number=(0, None, {"IntNumeratorVal": 0}),
    fraction=(1.5, 8, {"FloatNumeratorVal": 1.5, "IntDenominatorVal": 8}),
)
def test_a_plugins_own_summary_as_a(value, total, fields):
    summary = Described(value=value, total=total, unit="GiB", description="in use")
    found = statistics(lambda _: {"whole": {"GPU utilization": 97, OWN_SUMMARY: summary}})
    assert found["Summary"] == {**fields, "Unit": "GiB", "Desc": "in use"}
    assert list(found["Stats"]["Attributes"]) == ["GPU utilization"]


def test_a_plugin_that_fails_leaves_its_reason_as_the_summary():
    def fail(_):
        raise DriverError("the plugin has exited")

    assert statistics(fail)["Summary"]["StringVal"] == f"{NO_STATISTICS}the plugin has exited"


@cases("values", memory={"Clock": 1, SUMMARY: 2}, first_value={"Load": 2, "Clock": 1})
def test_without_a_plugins_own_summary_a_device_shows_its(values):
    assert statistics(lambda _: {"whole": values})["Summary"]["IntNumeratorVal"] == 2


def test_a_plugin_is_not_asked_again_for_recent_statistics(monkeypatch):
    monkeypatch.setattr("orch.node.gpu.stats.time", SimpleNamespace(monotonic=lambda: 100.0))
    calls = []
    devices = DeviceStats([plugin(stats=lambda _: calls.append(True) or {})])
    devices.of(NODE, ())
    devices.of(NODE, ())
    assert len(calls) == 1


def test_a_task_keeps_its_library_path_on_a_host_without_such_a_path(given, monkeypatch):
    monkeypatch.delenv("LD_LIBRARY_PATH")
    assert "LD_LIBRARY_PATH" not in given(env={"LD_LIBRARY_PATH": "/own"}).env


@cases("limits, mask", all_cards_left_out=((DeviceLimit(AMD, ()),), ""), no_such_cards=((), None))
def test_cards_that_the_node_does_not_offer_are_masked(given, limits, mask):
    assert given("raw_exec", isolated=False, limits=limits).env.get("ROCR_VISIBLE_DEVICES") == mask


def test_a_task_gets_the_cdi_mounts_that_it_does_not_see_anyway(given, monkeypatch):
    paths = {"/usr/lib/visible": "/usr/lib/visible", "/opt/driver": "/usr/lib/moved", "/opt/tools": "/opt/tools"}
    mounts = tuple(Mount(host_path=source, task_path=target) for source, target in paths.items())
    monkeypatch.setattr(reserve, "cdi_edits", lambda *_: DeviceReservation(mounts=mounts))
    assert {mount.host_path for mount in given().mounts} & paths.keys() == {"/opt/driver", "/opt/tools"}
