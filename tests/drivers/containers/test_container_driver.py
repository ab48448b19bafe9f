"""The container driver's decisions at a start and an inspection. A mock stands for the daemon's client."""

from unittest.mock import MagicMock

from orch.common.interfaces import LogFiles, TaskConfig, TaskHandle
from orch.drivers.containers import driver as driver_module
from orch.drivers.containers.driver import REMOVED, ContainerDriver
from orch.node.processes import cgroups
from tests.support.cases import cases

LOCAL, REMOTE = "unix:///nonexistent.sock", "tcp://daemon.invalid:2375"


def driver_of(root, address=LOCAL, *, cgroup_driver="cgroupfs", is_running=True):
    driver = ContainerDriver(MagicMock(pin_directory=lambda _: root / "pins"), address)
    driver._images, driver._client = MagicMock(), MagicMock(api_version="1.41")
    driver._client.info.return_value = {"CgroupDriver": cgroup_driver, "ServerVersion": "24.0.0"}
    driver._client.inspect_container.return_value = {"State": {**REMOVED, "Running": is_running, "Pid": 7}}
    return driver


def start(driver, root):
    """The host settings of the new container."""
    (root / "alloc/logs").mkdir(parents=True)
    logs = LogFiles(folder="", name="main")
    task = TaskConfig(
        id="a.main",
        alloc_id="a",
        task_name="main",
        logs=logs,
        config={"image": "app"},
        task_dir=str(root / "main"),
        alloc_dir=str(root / "alloc"),
    )
    driver._start_container = MagicMock(return_value="c0ffee")
    driver.start_task(task)
    return driver._start_container.call_args.args[0]["HostConfig"]


@cases(
    "address, version, cgroup_driver, parent",
    the_hosts_systemd=(LOCAL, "v2", "systemd", "orch.slice"),
    remote_daemon=(REMOTE, "v2", "systemd", None),
    cgroup_v1=(LOCAL, "v1", "systemd", None),
    no_systemd=(LOCAL, "v2", "cgroupfs", None),
)
def test_the_parent_cgroup_of_a_container(tmp_path, monkeypatch, address, version, cgroup_driver, parent):
    monkeypatch.setattr(cgroups, "version", lambda *_: version)
    settings = start(driver_of(tmp_path, address, cgroup_driver=cgroup_driver), tmp_path)
    assert settings.get("CgroupParent") == parent


@cases("is_running, is_exiting", running=(True, False), only_its_output_is_left=(False, True))
def test_a_supervised_container(tmp_path, monkeypatch, is_running, is_exiting):
    monkeypatch.setattr(driver_module, "is_supervised", lambda _: True)
    handle = TaskHandle(driver="docker", id="a.main", state={"container": "c0ffee"})
    status = driver_of(tmp_path, is_running=is_running).inspect(handle)
    assert (status.state, status.attributes, status.is_exiting) == ("running", {"pid": "7"}, is_exiting)
