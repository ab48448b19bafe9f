"""What a node offers of its disk."""

import shutil
from types import SimpleNamespace

import pytest

from orch.node.fs import disk_capacity
from orch.node.fs.disk_capacity import DiskCapacity
from orch.node.fs.disk_space import Use, measure

MIB = 1 << 20


@pytest.fixture(autouse=True)
def private_disk(tmp_path, monkeypatch):
    """A disk of 100 MiB with only the test's files. Other tests write to the real disk."""

    def usage(_):
        return SimpleNamespace(total=100 * MIB, free=100 * MIB - measure(str(tmp_path)).bytes)

    monkeypatch.setattr(shutil, "disk_usage", usage)
    monkeypatch.setattr(disk_capacity, "TOLERANCE", MIB)


def fill(directory, megabytes=8):
    directory.mkdir()
    (directory / "file").write_bytes(b"x" * megabytes * MIB)


@pytest.mark.parametrize("name", ["alloc", "inputs", "uploads", "python"])
def test_files_of_tasks_and_caches_do_not_count(tmp_path, name):
    earlier = DiskCapacity(tmp_path)
    assert earlier.megabytes() == 100
    fill(tmp_path / name)
    assert not earlier.refresh(is_idle=True)
    assert DiskCapacity(tmp_path).megabytes() in (99, 100)


def test_files_of_other_programs_count_until_they_are_deleted(tmp_path):
    capacity = DiskCapacity(tmp_path)
    capacity.megabytes()
    fill(tmp_path / "other")
    assert not capacity.refresh(is_idle=False)
    assert capacity.refresh(is_idle=True) and capacity.megabytes() in (91, 92)
    shutil.rmtree(tmp_path / "other")
    assert capacity.refresh(is_idle=True) and capacity.megabytes() == 100


def test_a_busy_node_raises_its_capacity_at_its_next_scan_and_never_lowers_it(tmp_path, monkeypatch):
    fill(tmp_path / "other")
    capacity = DiskCapacity(tmp_path)
    capacity.megabytes()
    shutil.rmtree(tmp_path / "other")
    assert not capacity.refresh(is_idle=False)
    monkeypatch.setattr(disk_capacity, "BUSY_SECONDS", 0)
    assert capacity.refresh(is_idle=False) and capacity.megabytes() == 100
    fill(tmp_path / "other")
    assert not capacity.refresh(is_idle=False)
    assert capacity.refresh(is_idle=True)


def test_an_idle_node_is_not_scanned_while_its_free_space_stays(tmp_path, monkeypatch):
    capacity = DiskCapacity(tmp_path)
    assert not capacity.refresh(is_idle=True)  # nothing has asked for the capacity yet
    fill(tmp_path / "alloc")
    capacity.megabytes()
    capacity.refresh(is_idle=True)
    monkeypatch.setattr(disk_capacity, "measure", lambda *_: pytest.fail("a scan"))
    assert not capacity.refresh(is_idle=True)


def test_a_first_scan_that_was_cut_short_is_corrected(tmp_path, monkeypatch):
    (tmp_path / "alloc").mkdir()
    for name in "abc":
        fill(tmp_path / "alloc" / name)
    monkeypatch.setattr(disk_capacity, "MAX_FILES", 1)
    capacity = DiskCapacity(tmp_path)
    assert capacity.megabytes() < 95
    assert capacity.refresh(is_idle=True) and capacity.megabytes() in (99, 100)


@pytest.mark.parametrize("doubt", ["partial scan", "deletion during the scan"])
def test_an_inexact_scan_does_not_lower_the_capacity_and_is_repeated(tmp_path, monkeypatch, doubt):
    def scan(*_):
        if doubt == "partial scan":
            return Use(is_partial=True)
        shutil.rmtree(tmp_path / "alloc")
        return Use()

    capacity = DiskCapacity(tmp_path)
    capacity.megabytes()
    fill(tmp_path / "alloc", 2)
    fill(tmp_path / "other", 2)
    with monkeypatch.context() as patch:
        patch.setattr(disk_capacity, "measure", scan)
        assert not capacity.refresh(is_idle=True)
    assert capacity.refresh(is_idle=True) and capacity.megabytes() in (97, 98)


def test_files_on_another_disk_give_nothing_back_and_no_disk_offers_more_than_its_size(tmp_path, monkeypatch):
    fill(tmp_path / "alloc", 2)
    monkeypatch.setattr(disk_capacity, "measure", lambda *_: Use(50 * MIB))
    assert DiskCapacity(tmp_path).megabytes() == 100
    monkeypatch.setattr(disk_capacity, "is_same_disk", lambda *_: False)
    assert DiskCapacity(tmp_path).megabytes() in (97, 98)


def test_a_busy_node_is_scanned_every_ten_minutes(tmp_path, monkeypatch):
    def scan(*_):
        scans.append(now)
        return Use()

    now, scans = 0, []
    (tmp_path / "alloc").mkdir()
    monkeypatch.setattr(disk_capacity, "time", SimpleNamespace(monotonic=lambda: now))
    monkeypatch.setattr(disk_capacity, "measure", scan)
    capacity = DiskCapacity(tmp_path)
    capacity.megabytes()
    for _ in range(4):
        now += 300
        capacity.refresh(is_idle=False)
    assert scans == [0, 600, 1200]


@pytest.mark.parametrize("frees", [(50, 60), (60, 50)])
def test_a_change_during_the_scan_leaves_the_lower_figure(tmp_path, monkeypatch, frees):
    usages = (SimpleNamespace(total=100 * MIB, free=free * MIB) for free in frees)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: next(usages))
    assert DiskCapacity(tmp_path).megabytes() == 50
