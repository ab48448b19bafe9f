"""When a `python` task gets an overlay of its cache, and when that overlay goes. A table stands for the mounts."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.common.interfaces import LogFiles, Mount, TaskConfig, TaskHandle
from orch.drivers.processes import python, python_overlay
from orch.drivers.processes.python import PythonDriver
from orch.model.errors import DriverError
from tests.support.cases import cases

PACKAGES = {"pip": ["numpy"]}


class Host:
    """The mounts of a host, and the driver that would start the processes."""

    def __init__(self, directory, patch):
        self.directory, self.has_own_root, self.has_overlays, self.can_start = directory, False, True, True
        self.mounted, self.started = {}, None
        patch.setattr(python, "LINUX", True)
        patch.setattr(python, "users", SimpleNamespace(is_root=lambda: True))
        patch.setattr(python, "user_identity", lambda user: None)
        patch.setattr(python_overlay, "mounts", self)

    def mount_overlay(self, lower, upper, work, target):
        if not self.has_overlays:
            raise OSError("unknown file system")
        self.mounted[str(target)] = (str(lower), str(upper))

    def unmount(self, target):
        self.mounted.pop(str(target), None)

    def start_task(self, task):
        if not self.can_start:
            raise DriverError("cannot start")
        self.started, self.mounted_at_start = task, dict(self.mounted)
        return TaskHandle(driver="exec", id=task.id, state={"pid": 7})

    def destroy_task(self, handle):
        assert handle.state["pid"] == 7

    def start(self, config, name="main", **env):
        (self.directory / "alloc" / name).mkdir(parents=True, exist_ok=True)
        self.driver = PythonDriver(self, None, self.directory / "python", {})
        task = TaskConfig(
            id=f"a.{name}",
            alloc_id="a",
            task_name=name,
            config={"args": ["main.py"], **config},
            env=env,
            task_dir=str(self.directory / "alloc" / name),
            logs=LogFiles(folder="", name=name),
        )
        return self.driver.start_task(task)

    def leftovers(self):
        return [*self.mounted, *self.directory.glob("alloc/.*")]


@pytest.fixture
def host(tmp_path, monkeypatch):
    return Host(tmp_path, monkeypatch)


@cases(
    "config, env, has_overlay",
    packages=(PACKAGES, {}, True),
    packages_of_a_run=({}, {"ORCH_PYTHON_PACKAGES": "1"}, True),
    only_ray=({"ray": True}, {}, False),
    agents_environment=({}, {}, False),
)
def test_a_task_gets_an_overlay_for(host, config, env, has_overlay):
    assert host.start(config, **env).driver == "python"
    assert ("ORCH_PYTHON_OVERLAY" in host.started.env) == bool(host.leftovers()) == has_overlay


def test_an_unisolated_task_has_its_own_overlay_until_it_is_destroyed(host):
    handles = [host.start(PACKAGES, name) for name in ("first", "second")]
    env = host.started.env
    assert host.mounted[env["ORCH_PYTHON_OVERLAY"]] == (env["ORCH_PYTHON_CACHE"], env["ORCH_PYTHON_UPPER"])
    host.driver.destroy_task(handles[0])
    assert list(host.mounted) == [env["ORCH_PYTHON_OVERLAY"]]
    host.driver.destroy_task(handles[1])
    assert host.leftovers() == []


def test_an_isolated_task_keeps_the_only_mount_and_cannot_write_the_upper_directory(host):
    host.has_own_root = True
    host.start(PACKAGES)
    [(merged, (_, upper))], env = host.mounted_at_start.items(), host.started.env
    assert Mount(host_path=merged, task_path=env["ORCH_PYTHON_OVERLAY"]) in host.started.mounts
    assert Mount(host_path=upper, task_path=env["ORCH_PYTHON_UPPER"], read_only=True) in host.started.mounts
    assert python.CACHE_INSIDE in [mount.task_path for mount in host.started.mounts]
    assert host.mounted == {}


def test_a_restarted_task_does_not_get_the_changes_of_its_earlier_attempt(host):
    host.start(PACKAGES)
    change = Path(host.started.env["ORCH_PYTHON_UPPER"], "edited.py")
    change.touch()
    host.start(PACKAGES)
    assert not change.exists()


def test_a_task_starts_without_an_overlay_where_the_mount_fails(host):
    host.has_overlays = False
    host.start(PACKAGES)
    assert ("ORCH_PYTHON_OVERLAY" in host.started.env, host.leftovers()) == (False, [])


def test_a_failed_start_leaves_no_overlay(host):
    host.can_start = False
    with pytest.raises(DriverError, match="cannot start"):
        host.start(PACKAGES)
    assert host.leftovers() == []


def test_an_agent_without_root_tries_no_overlay(host, monkeypatch):
    monkeypatch.setattr(python.users, "is_root", lambda: False)
    host.start(PACKAGES)
    assert host.leftovers() == []


def test_a_start_waits_for_the_paths_of_the_runner_and_of_the_interpreters(host, monkeypatch):
    host.host_paths = ("/usr",)
    monkeypatch.setattr(python, "find_interpreters", lambda _: {"3.12": Path("/nfs/bin/python3.12")})
    assert PythonDriver(host, None, host.directory / "python", {}).host_paths == ("/usr", "/nfs/bin/python3.12")
