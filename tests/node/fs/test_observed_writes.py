"""Which writes to a shared directory count for an allocation."""

import importlib
import os
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.node.fs.disk_space import Access, Use
from tests.support.cases import cases
from tests.support.wait import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")

HOST, TASK = 1, 2


@pytest.fixture
def module():
    return importlib.import_module("orch.node.fs.observed_writes")


def append(path):
    """Returns the bytes that the file has gained on the disk."""
    before = path.stat().st_blocks
    with path.open("ab") as file:
        file.write(os.urandom(1 << 16))
        os.fsync(file.fileno())
    return (path.stat().st_blocks - before) * 512


@cases(
    "name, mode, holders, counts",
    open_for_writing=("volume/file", "ab", "a", True),
    open_for_reading=("volume/file", "rb", "a", False),
    outside_the_directory=("file", "ab", "a", False),
    open_in_two_allocations=("volume/file", "ab", "ab", False),
)
def test_the_growth_of_a_file_that_is(module, tmp_path, name, mode, holders, counts):
    volume, path = tmp_path.resolve() / "volume", tmp_path / name
    volume.mkdir()
    path.touch()
    append(path)
    writes, processes = module.ObservedWrites(), {Access(volume, holder): [os.getpid()] for holder in holders}
    with path.open(mode):
        assert not any(use.bytes for use in writes.poll(processes).values())
        added = 0
        for _ in range(2):
            added += append(path)
            assert writes.poll(processes) == ({Access(volume, "a"): Use(added)} if counts else {})
    assert writes.poll({}) == {}


@cases(
    "mount_id, age, links, first, second",
    new_file=(TASK, -1, 1, Use(512, 1), Use(1536, 1)),
    older_file=(TASK, 3600, 1, None, Use(1024)),
    deleted_file=(TASK, -1, 0, None, None),
    mount_of_the_host=(HOST, -1, 1, None, None),
)
def test_a_write_through_a_mount_to_a(module, monkeypatch, mount_id, age, links, first, second):
    """Mount events need root. Here each process has a namespace with one mount, whose ID is the process's ID."""
    written, access = [], Access(Path("/volume"), "a")
    watch = SimpleNamespace(add=lambda pid, directory: [pid], take=lambda: written)
    monkeypatch.setattr(module, "MountWatch", lambda: watch)
    monkeypatch.setattr(module, "mount_namespace", lambda pid: TASK if pid == TASK else HOST)
    monkeypatch.setattr(module, "open_for_writing", lambda pid: ())
    writes, processes = module.ObservedWrites(), {access: [HOST, TASK]}
    assert writes.poll(processes) == {}
    created = time.time_ns() - age * 10**9
    for blocks, expected in ((1, first), (3, second)):
        status = SimpleNamespace(st_ino=9, st_nlink=links, st_blocks=blocks)
        written[:] = [module.WrittenFile(mount_id, status, created)]
        assert writes.poll(processes).get(access) == expected


class Host:
    """The processes -1 and -2 each have a mount of the volume with the process's ID. The volume has one file."""

    def __init__(self, module, patch):
        self.module, self.events, self.open_in, self.blocks, self.inode = module, [], {}, 0, 9
        watch = SimpleNamespace(add=lambda pid, directory: [pid], take=lambda: self.events)
        link = SimpleNamespace(readlink=lambda: Path("/path/in/the/container"))
        patch.setattr(module, "MountWatch", lambda: watch)
        patch.setattr(module, "mount_namespace", lambda pid: 0 if pid == os.getpid() else pid)
        patch.setattr(
            module, "open_for_writing", lambda pid: [(link, self.open_in[pid])] if pid in self.open_in else []
        )
        patch.setattr(module, "describe", lambda _: self.file(0))
        self.writes, self.created = module.ObservedWrites(), time.time_ns()
        self.grow(0)

    def file(self, mount_id):
        status = SimpleNamespace(st_ino=self.inode, st_nlink=1, st_blocks=self.blocks)
        return self.module.WrittenFile(mount_id, status, self.created)

    def grow(self, blocks, through=None):
        """Returns the blocks that count for each process."""
        self.blocks += blocks
        self.events = [] if through is None else [self.file(through)]
        added = self.writes.poll({Access(Path("/volume"), str(pid)): [pid] for pid in (-1, -2)})
        return {int(access.alloc_id): use.bytes // 512 for access, use in added.items()}


def test_an_open_file_counts_in_the_tasks_own_mount_unless_another_allocation_wrote_last(module, monkeypatch):
    host = Host(module, monkeypatch)
    host.open_in = {-1: 77}
    assert host.grow(1) == {}
    host.open_in = {-1: -1}
    assert (host.grow(0), host.grow(2), host.grow(4, through=-2)) == ({-1: 0}, {-1: 2}, {-1: 2, -2: 4})
    assert host.grow(8) == {-1: 2, -2: 4}


def test_a_new_file_with_a_used_inode_counts_in_full(module, monkeypatch):
    host = Host(module, monkeypatch)
    host.grow(4, through=-1)
    host.created += 1
    assert host.grow(0, through=-1) == {-1: 8}


def test_files_that_were_forgotten_for_their_number_do_not_count_again(module, monkeypatch):
    host = Host(module, monkeypatch)
    host.grow(4, through=-1)
    monkeypatch.setattr(module, "MAX_FILES", 0)
    wait_until(lambda: time.time_ns() > host.created)
    assert host.grow(1, through=-1) == {-1: 4}


def test_the_mount_of_an_exited_task_counts_for_nobody(module, monkeypatch):
    host = Host(module, monkeypatch)
    host.writes.poll({})
    assert host.grow(4, through=-1) == {}
