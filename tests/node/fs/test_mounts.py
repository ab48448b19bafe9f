"""The system calls for the mounts of inputs. Those calls need root, so a table stands in for the kernel."""

import os
from pathlib import Path

import pytest

from orch.common.platform import handles
from orch.node.fs import mounts
from orch.node.fs.mounts import MS_BIND, MS_NODEV, MS_NOSUID, MS_RDONLY
from tests.support.cases import cases


class Kernel:
    """`calls` has the source, the target, the flags and the options of each mount, and `detached` each target."""

    def __init__(self, patch, directory):
        self.directory, self.calls, self.detached, self.rejects = directory, [], [], lambda target, data: False
        self.table = directory / "mountinfo"
        self.table.touch()
        patch.setattr(mounts, "TABLE", self.table)
        patch.setattr(mounts, "_mount", self.mount)
        patch.setattr(mounts, "unmount", lambda target: self.detached.append(self.name(target)))

    def name(self, path):
        return Path(os.fsdecode(path)).resolve().relative_to(self.directory).as_posix()

    def add(self, point, root="/", kind="ext4 /dev/sda"):
        (self.directory / point).mkdir(parents=True, exist_ok=True)
        with self.table.open("a") as file:
            file.write(f"1 1 8:0 {root} {self.directory / point} rw - {kind} rw\n")

    def mount(self, source, target, flags, kind=None, data=b""):
        if self.rejects(self.name(target), data):
            raise OSError("rejected")
        self.calls.append((source, self.name(target), flags, data))
        if source:
            self.add(self.name(target))


@pytest.fixture
def kernel(tmp_path, monkeypatch):
    for name in ("tree", "upper", "work", "view"):
        (tmp_path / name).mkdir()
    return Kernel(monkeypatch, tmp_path.resolve())


@cases("of, detached", trees=("/inputs.", ["task/in/inner", "task/in"]), views=("orch-input", ["task/view"]))
def test_only_the_named_mounts_of_a_task_are_detached_and_no_link_is_followed(kernel, tmp_path, of, detached):
    for point in ("task/in", "task/in/inner", "task-2/in", "task/moved/in"):
        kernel.add(point, root="/data/inputs.7-team/tree")
    kernel.add("task/view", kind="overlay orch-input")
    kernel.add("task/environment", kind="overlay orch")
    kernel.add("task/volume", root="/volumes/data")
    (tmp_path / "task/moved").rename(tmp_path / "outside")
    (tmp_path / "task/moved").symlink_to("../outside")
    (tmp_path / "link").symlink_to("task")
    mounts.unbind(tmp_path / "link", of)
    assert kernel.detached == detached


def test_a_tree_is_read_only_before_a_task_can_see_it_and_an_old_pin_is_replaced(kernel, tmp_path):
    (tmp_path / "pins/source").mkdir(parents=True)
    with handles.Handle.directory(str(tmp_path / "view")) as target:
        mounts.bind_read_only(tmp_path / "tree", target, tmp_path / "pins")
    *_, (_, pin, flags, _), last = kernel.calls
    assert (pin, flags & MS_RDONLY) == ("pins/source", MS_RDONLY)
    assert last == (bytes(tmp_path / "pins/source"), "view", MS_BIND, b"")
    assert (kernel.detached, (tmp_path / "pins").exists()) == (["pins/source"] * 2, False)


def test_a_mount_that_fails_leaves_no_pin(kernel, tmp_path):
    kernel.rejects = lambda target, _: target == "view"
    with handles.Handle.directory(str(tmp_path / "view")) as target, pytest.raises(OSError, match="rejected"):
        mounts.bind_read_only(tmp_path / "tree", target, tmp_path / "pins")
    assert (kernel.detached, (tmp_path / "pins").exists()) == (["pins/source"], False)


@cases("has_volatile", linux_5_10=True, earlier_kernel=False)
def test_an_overlay_has_its_source_and_no_setuid_or_devices_on(kernel, tmp_path, has_volatile):
    kernel.rejects = lambda _, data: b"volatile" in data and not has_volatile
    mounts.mount_overlay(*(tmp_path / name for name in ("tree", "upper", "work", "view")), source="orch-input")
    ((*call, data),) = kernel.calls
    assert (call, b"volatile" in data) == ([b"orch-input", "view", MS_NOSUID | MS_NODEV], has_volatile)
    assert {b"index=off", b"metacopy=off", b"redirect_dir=off"} < set(data.split(b","))
