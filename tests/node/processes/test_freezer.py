"""A pause of a task, with plain files that stand for the controls of its cgroup."""

import sys
from functools import partial
from types import SimpleNamespace

import psutil
import pytest

from orch.common.interfaces import TaskHandle, TaskStatus
from orch.node.processes import cgroups, freezer
from orch.node.processes.freezer import Freezer, freezer_of
from tests.support.cases import cases
from tests.support.sysfs_files import write
from tests.support.wait import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")

VERSIONS = cases("control, frozen, thawed", v1=("freezer.state", "FROZEN", "THAWED"), v2=("cgroup.freeze", "1", "0"))


@pytest.fixture(autouse=True)
def guards(monkeypatch):
    """The IDs of the guard processes, which stay in the test's cgroup."""
    pids = []
    monkeypatch.setattr(cgroups, "leave_service", pids.append)
    return pids


def has_exited(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


@VERSIONS
def test_a_task_is_thawed_also_after_an_error_and_its_guard_ends(tmp_path, guards, control, frozen, thawed):
    write(tmp_path, {control: thawed, "cgroup.events": "frozen 1"})
    paused = Freezer(str(tmp_path))
    with pytest.raises(KeyError), paused.frozen(3600):
        assert ((tmp_path / control).read_text().strip(), paused.is_frozen) == (frozen, True)
        assert not has_exited(guards[0])
        raise KeyError
    assert (tmp_path / control).read_text().strip() == thawed
    wait_until(lambda: has_exited(guards[0]), "the guard's end")


@VERSIONS
def test_the_guard_thaws_a_task_whose_agent_hangs(tmp_path, monkeypatch, control, frozen, thawed):
    write(tmp_path, {control: frozen})
    monkeypatch.setattr(freezer, "GUARD_SECONDS", 0)
    monkeypatch.setattr(freezer, "write_control", lambda *_: False)
    with Freezer(str(tmp_path)).frozen(0):
        wait_until(lambda: (tmp_path / control).read_text().strip() == thawed, "the guard")


@cases("files", still_running={"cgroup.freeze": "0", "cgroup.events": "frozen 0"}, removed={})
def test_a_pause_that_does_not_hold_ends_at_its_deadline(tmp_path, files):
    write(tmp_path, files)
    paused = Freezer(str(tmp_path))
    with paused.frozen(0.001):
        assert not paused.is_frozen


V1 = {"pids/tasks": "", "pids/orch/t/cgroup.procs": "7"}
V2 = {"cgroup.controllers": "", "orch/t/cgroup.procs": "7"}


@cases(
    "files, group",
    v2=(V2, "orch/t"),
    no_process=(V2 | {"orch/t/cgroup.procs": ""}, None),
    v1=(V1 | {"freezer/tasks": "", "freezer/orch/t/cgroup.procs": ""}, "freezer/orch/t"),
    v1_without_a_freezer=(V1, None),
    v1_that_takes_no_process=(V1 | {"freezer/tasks": ""}, None),
)
def test_the_cgroup_that_freezes_all_processes_of_a_task(tmp_path, files, group):
    write(tmp_path, files)
    assert cgroups.freezable_group("t", tmp_path) == (f"{tmp_path}/{group}" if group else "")
    assert not group or (tmp_path / group / "cgroup.procs").read_text().split() == ["7"]


@cases(
    "task, container, group, is_found",
    process=("t", "", "", True),
    container=("other", "c0ffee", "docker-c0ffee.scope", True),
    container_in_its_daemons_cgroup=("other", "c0ffee", "docker.service", False),
    process_without_a_cgroup=("other", "", "docker.service", False),
    cgroup_without_controls=("other", "c0ffee", "c0ffee", False),
)
def test_only_a_cgroup_of_the_task_alone_is_frozen(tmp_path, monkeypatch, task, container, group, is_found):
    groups = ("orch/t", "docker-c0ffee.scope", "docker.service")
    write(tmp_path, V2 | {f"{name}/cgroup.freeze": "0" for name in groups})
    monkeypatch.setattr(cgroups, "freezable_group", partial(cgroups.freezable_group, root=tmp_path))
    monkeypatch.setattr(cgroups, "group_of", lambda *asked: {(7, "freezer"): f"{tmp_path}/{group}"}[asked])
    driver = SimpleNamespace(inspect=lambda _: TaskStatus(state="running", started_at=1, attributes={"pid": "7"}))
    found = freezer_of(driver, TaskHandle(driver="any", id=task, state={"container": container}))
    assert (found is not None) == is_found


def test_a_pause_begins_only_once_all_processes_have_stopped(tmp_path, monkeypatch):
    write(tmp_path, {"cgroup.freeze": "0"})
    states = [b"frozen 1", b"frozen 0", b"frozen 0"]
    monkeypatch.setattr(freezer, "read_control", lambda _: states.pop())
    with Freezer(str(tmp_path)).frozen(3600):
        assert states == []


def test_the_group_of_a_guard_that_has_had_its_time_is_not_killed(tmp_path, monkeypatch, guards):
    killed = []
    monkeypatch.setattr(freezer, "GUARD_SECONDS", 0)
    monkeypatch.setattr(freezer.os, "killpg", lambda *group: killed.append(group))
    with Freezer(str(tmp_path)).frozen(0):
        wait_until(lambda: has_exited(guards[0]), "the guard's end")
    assert killed == []
