"""What a scan of a tree lists while tasks change the tree, and which parts the scan leaves out."""

import os
import shutil
import stat
from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.node.fs import tree_walk
from tests.support.cases import cases

PLATFORMS = pytest.mark.parametrize("platform", ["linux", "win32"])


@pytest.fixture
def tree(tmp_path):
    """Each of the directories `a/1` and `a/2` has a file whose size is the directory's name."""
    for size in (1, 2):
        (tmp_path / f"tree/a/{size}").mkdir(parents=True)
        (tmp_path / f"tree/a/{size}/file").write_bytes(bytes(size))
    return tmp_path / "tree"


def scan(root, at_file=lambda size: None):
    """The sizes of the files, and whether the scan has left something out."""
    sizes, is_partial = [], False
    for status in tree_walk.statuses(str(root)):
        is_partial |= status is None
        if status is not None and stat.S_ISREG(status.st_mode):
            sizes.append(status.st_size)
            at_file(status.st_size)
    return sorted(sizes), is_partial


def change_os(patch, **functions):
    patch.setattr(tree_walk, "os", SimpleNamespace(**vars(os) | functions))


@PLATFORMS
@pytest.mark.parametrize("change", ["deletion", "link"])
def test_a_directory_that_vanishes_before_its_turn_is_no_gap(tree, monkeypatch, platform, change):
    def remove_other(size):
        shutil.rmtree(other := tree / f"a/{3 - size}")
        if change == "link":
            other.symlink_to(tree / f"a/{size}/file")

    monkeypatch.setattr(tree_walk, "sys", SimpleNamespace(platform=platform))
    (tree / "loop").symlink_to(tree)
    sizes, is_partial = scan(tree, remove_other)
    assert (len(sizes), is_partial) == (1, False)


@PLATFORMS
def test_a_directory_that_cannot_be_listed_is_a_gap(tree, monkeypatch, platform):
    def scandir(directory):
        status = os.fstat(directory) if isinstance(directory, int) else Path(directory).stat()
        if os.path.samestat(status, (tree / "a/1").stat()):
            raise PermissionError
        return os.scandir(directory)

    monkeypatch.setattr(tree_walk, "sys", SimpleNamespace(platform=platform))
    change_os(monkeypatch, scandir=scandir)
    assert scan(tree) == ([2], True)


def test_a_root_that_cannot_be_opened_is_a_gap_unless_it_is_no_directory(tree):
    (tree / "loop").symlink_to("loop")
    assert [scan(tree / name) for name in ("loop", "a/1/file", "absent")] == [([], True), ([], False), ([], False)]


def test_a_parent_that_is_lost_with_its_directory_is_a_gap(tree, tmp_path):
    def move_both(size):
        (tree / f"a/{size}").rename(tmp_path / "moved")
        (tree / "a").rename(tmp_path / "parent")

    sizes, is_partial = scan(tree, move_both)
    assert (len(sizes), is_partial) == (1, True)


@cases("read_only, sizes", input_in_a_writable_tree=(["a/1"], [2]), whole_tree=([".", "a", "a/1", "a/2"], [1, 2]))
def test_a_read_only(tree, monkeypatch, read_only, sizes):
    inodes = {(tree / name).stat().st_ino for name in read_only}

    def fstatvfs(descriptor):
        return SimpleNamespace(f_flag=os.ST_RDONLY * (os.fstat(descriptor).st_ino in inodes))

    change_os(monkeypatch, fstatvfs=fstatvfs)
    assert scan(tree) == (sizes, False)


def test_another_file_system_is_not_entered(tree, monkeypatch):
    def entries(directory, real=tree_walk._entries):
        for name, status in real(directory):
            yield name, SimpleNamespace(st_mode=status.st_mode, st_dev=-1) if name == "1" else status

    monkeypatch.setattr(tree_walk, "_entries", entries)
    assert scan(tree) == ([2], False)


def test_a_scan_that_is_abandoned_leaves_no_descriptor_open(tree, monkeypatch):
    opened, closed = [], []
    change_os(
        monkeypatch,
        open=lambda *arguments, **settings: opened.append(True) or os.open(*arguments, **settings),
        close=lambda descriptor: closed.append(True) or os.close(descriptor),
    )
    statuses = tree_walk.statuses(str(tree))
    next(status for status in statuses if stat.S_ISREG(status.st_mode))
    statuses.close()
    assert closed == opened != []


def test_a_link_that_takes_the_place_of_a_directory_is_not_followed(tree):
    def replace_other(size):
        if not (other := tree / f"a/{3 - size}").is_symlink():
            shutil.rmtree(other)
            other.symlink_to(str(size))

    sizes, _ = scan(tree, replace_other)
    assert len(sizes) == 1
