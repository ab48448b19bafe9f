"""When a disk counts as low, and how files are counted."""

import os
import shutil
from types import SimpleNamespace

from orch.common.limits.deadlines import PathHangs
from orch.node.fs import disk_space
from orch.node.fs.disk_space import Space, Use, free_bytes, free_inodes, measure
from tests.support.cases import cases

GIB = 1 << 30


@cases(
    "total, has_server, reserved, margin",
    tenth_of_the_disk=(10 * GIB, False, 0, GIB),
    at_most_2_gib=(100 * GIB, False, 0, 2 * GIB),
    on_top_of_the_servers_part=(10 * GIB, True, GIB, GIB),
    half_of_what_a_server_leaves=(GIB + 100, True, GIB, 50),
    disk_too_small_for_the_servers_part=(GIB, True, 0, GIB // 10),
)
def test_margin_of_bytes(tmp_path, monkeypatch, total, has_server, reserved, margin):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=total, free=total - 1))
    monkeypatch.setattr(disk_space.store, "RESERVED_BYTES", GIB)
    (tmp_path / ("server-1" if has_server else "other")).mkdir()
    assert free_bytes(tmp_path, tmp_path / "node") == Space(total, total - 1 - reserved, margin)


@cases("total, margin", tenth_of_the_disk=(1000, 100), at_most_100_000=(10**7, 100_000))
def test_margin_of_inodes(tmp_path, monkeypatch, total, margin):
    monkeypatch.setattr(disk_space.disk, "inodes", lambda _: (total, margin))
    space = free_inodes(tmp_path)
    assert (space, space.is_low, space._replace(free=margin - 1).is_low) == ((total, margin, margin), False, True)


def test_hard_link_counts_once_and_a_scan_ends_at_its_limit(tmp_path):
    (tmp_path / "a").write_bytes(bytes(10_000))
    single = measure(str(tmp_path))
    os.link(tmp_path / "a", tmp_path / "b")
    assert measure(str(tmp_path), single.inodes + 1) == single._replace(inodes=single.inodes + 1)
    assert measure(str(tmp_path), single.inodes).is_partial


def test_a_scan_shows_its_progress_and_a_scan_that_hangs_is_partial(tmp_path, monkeypatch):
    def within_deadline(path, work, progress):
        steps.append(progress())
        work()
        steps.append(progress())
        raise PathHangs(path)

    steps = []
    (tmp_path / "a").touch()
    monkeypatch.setattr(disk_space, "within_deadline", within_deadline)
    assert (measure(str(tmp_path)), steps) == (Use(is_partial=True), [0, 1])


def test_deleted_files_are_no_negative_growth():
    assert (Use(5, 1).growth_since(Use(2, 3)), Use(1, 5).growth_since(Use(3, 2))) == (Use(3, 0), Use(0, 3))
