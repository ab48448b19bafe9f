"""What the hooks for devices and volumes pass on about a task."""

import pytest

from orch.common.interfaces import DeviceReservation
from orch.model.volumes.volume import ClientHostVolume
from orch.node.state.context import SetupFailed
from orch.node.task_hooks import devices
from orch.node.task_hooks.devices import DeviceHook
from orch.node.task_hooks.volume_mounts import VolumeMountHook
from tests.support.cases import cases
from tests.support.state_commands import make_node


@cases(
    "group, is_gang, has_host_network",
    single_task=({}, False, True),
    host_network=({"Networks": [{"Mode": "host"}]}, False, True),
    bridge=({"Networks": [{"Mode": "bridge"}]}, False, False),
    gang=({"Count": 2}, True, True),
)
def test_devices_are_reserved_also_after_an_adoption(runs, monkeypatch, group, is_gang, has_host_network):
    def reserve(*_, **settings):
        asked.append(settings)
        return DeviceReservation()

    asked = []
    monkeypatch.setattr(devices, "reserve_devices", reserve)
    runs.submit(None, group=group)
    task = runs.place(DeviceHook)[0]
    task.shared.task_env = lambda _: {}
    task.start().restart_agent(is_running=True)
    namespace = runs.namespace if is_gang else ""
    assert asked == [{"isolated": False, "gang_namespace": namespace, "has_host_network": has_host_network}] * 2


def test_an_allocation_mounts_its_own_volume_unless_the_driver_supports_no_mounts(runs):
    volume = {"Name": "data", "Type": "host", "Source": "disk", "PerAlloc": True}
    mount = {"Volume": "data", "Destination": "/data"}
    runs.submit(None, task={"VolumeMounts": [mount]}, group={"Volumes": {"data": volume}})
    (task,) = runs.place(VolumeMountHook)
    task.shared.node = lambda: make_node(host_volumes={"disk[0]": ClientHostVolume(name="disk[0]", path="/disk-0")})
    runs.driver.has_own_root = True
    assert [mount.host_path for mount in task.start().context.grants["volumes"].mounts] == ["/disk-0"]
    runs.driver.mounts_volumes = False
    with pytest.raises(SetupFailed, match="its plugin supports no mounts"):
        task.start()
