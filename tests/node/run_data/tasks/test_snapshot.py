"""What a snapshot still reads after the program has changed its files."""

import mmap
from contextlib import suppress

import pytest

from orch.core.run_data.manifest import PACKED_BYTES
from orch.node.run_data.host.scanner import walk
from orch.node.run_data.tasks import snapshot as snapshots
from orch.node.run_data.tasks.snapshot import FileChanged, Snapshot
from tests.support.cases import cases
from tests.support.wait import wait_until

CONTENTS = {b"small": b"s", b"large": b"l" * (PACKED_BYTES + 1), b"larger": b"r" * (PACKED_BYTES + 2)}


@pytest.fixture
def root(tmp_path):
    (directory := tmp_path / "task").mkdir()
    for name, content in CONTENTS.items():
        (directory / name.decode()).write_bytes(content)
    return directory


def is_intact(snapshot, name):
    with suppress(FileChanged):
        with snapshot.reading(name) as read:
            content = read(len(CONTENTS[name]))
        return content == CONTENTS[name]
    return False


@cases(
    "settings, room, intact",
    usual_round=({"copy_all": False}, 1 << 30, {b"small"}),
    declared_save=({"copy_all": False, "expects_writes": True}, 1 << 30, set(CONTENTS)),
    declared_save_without_room=({"copy_all": False, "expects_writes": True}, 1, {b"small"}),
    copies_of_all=({"copy_all": True}, 0, set(CONTENTS)),
)
def test_which_files_outlast_a_rewrite_in_a(root, monkeypatch, settings, room, intact):
    monkeypatch.setattr(snapshots, "COPIED_BYTES", room)
    with Snapshot(root, dict(walk(root, CONTENTS)), lambda _: False) as snapshot:
        snapshot.hold(CONTENTS, **settings)
        for path in root.iterdir():
            path.write_bytes(b"")
        assert {name for name in CONTENTS if is_intact(snapshot, name)} == intact


def test_the_copies_together_stay_within_their_room(root, monkeypatch):
    monkeypatch.setattr(snapshots, "COPIED_BYTES", 2 * PACKED_BYTES)
    with Snapshot(root, dict(walk(root, CONTENTS)), lambda _: False) as snapshot:
        snapshot.hold(CONTENTS, copy_all=False, expects_writes=True)
        for path in root.iterdir():
            path.write_bytes(b"")
        assert sum(is_intact(snapshot, name) for name in (b"large", b"larger")) == 1


def test_large_files_outlast_their_deletion_by_a_descriptor_or_a_copy(root, monkeypatch):
    monkeypatch.setattr(snapshots, "HELD_FILES", 1)
    with Snapshot(root, dict(walk(root, CONTENTS)), lambda _: False) as snapshot:
        snapshot.hold(CONTENTS, copy_all=False)
        for path in root.iterdir():
            path.unlink()
        assert all(is_intact(snapshot, name) for name in CONTENTS)


def test_a_copy_can_be_cancelled_before_and_after_each_block(root, monkeypatch):
    monkeypatch.setattr(snapshots, "BLOCK", PACKED_BYTES)
    checks = []
    with Snapshot(root, dict(walk(root, CONTENTS)), lambda _: False) as snapshot:
        snapshot.copy(b"large", lambda: checks.append(True))
        assert (len(checks), is_intact(snapshot, b"large")) == (3, True)


def test_a_second_read_notices_a_write_that_leaves_the_status_as_it_was(tmp_path):
    path = tmp_path / "task/table"
    path.parent.mkdir()
    path.write_bytes(bytes(2 << 20))
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as table:
        table[-1] = 1  # only the first write to a page changes the file's times
        with Snapshot(path.parent, dict(walk(path.parent, [b"table"])), lambda _: False) as snapshot:
            snapshot.copy(b"table")
            assert snapshot.matches_copy(b"table")
            table[-1] = 2
            with suppress(FileChanged):  # the page was written back meanwhile
                assert not snapshot.matches_copy(b"table")


@pytest.mark.parametrize("newest", [b"large", b"larger"])
def test_the_newest_file_gets_the_room_for_a_copy(root, monkeypatch, newest):
    def is_newest():
        (root / newest.decode()).touch()
        return len({status.ctime_ns for _, status in walk(root, names)}) == 2 and dict(walk(root, names))

    monkeypatch.setattr(snapshots, "COPIED_BYTES", PACKED_BYTES + 2)
    names = [b"large", b"larger"]
    with Snapshot(root, wait_until(is_newest), lambda _: False) as snapshot:
        snapshot.hold(names, copy_all=False, expects_writes=True)
        for path in root.iterdir():
            path.write_bytes(b"")
        assert [name for name in names if is_intact(snapshot, name)] == [newest]


def test_a_copy_from_a_pause_is_kept_although_its_file_has_changed_since(root):
    with Snapshot(root, dict(walk(root, CONTENTS)), lambda _: False) as snapshot:
        snapshot.copy(b"small")
        snapshot.open_largest(CONTENTS)
        (root / "small").write_bytes(b"changed")
        (root / "large").unlink()
        snapshot.hold(CONTENTS, copy_all=True)
        assert all(is_intact(snapshot, name) for name in CONTENTS)


def test_a_short_copy_is_an_error(root, monkeypatch):
    monkeypatch.setattr(snapshots.disk, "copy_at", lambda *_: 0)
    with Snapshot(root, dict(walk(root, CONTENTS)), lambda _: False) as snapshot, pytest.raises(FileChanged):
        snapshot.copy(b"large")


def test_a_small_file_that_was_not_held_is_not_read_after_a_change(root):
    with Snapshot(root, dict(walk(root, CONTENTS)), lambda _: False) as snapshot:
        (root / "small").write_bytes(b"s and more")
        assert not is_intact(snapshot, b"small")
