"""The reset of uploads, of special files, and without inotify's help. `../test_item_reset.py` has random changes."""

import io
import mmap
import os
import shutil
from pathlib import Path

import pytest

from orch.task.items import file_reset
from orch.task.items.file_changes import is_within
from orch.task.items.file_reset import FileReset
from orch.task.processes import kernel
from tests.support.cases import cases
from tests.support.projects import write
from tests.task.this_process import descriptors, entries, rewrite_in_secret


def start(local, excluded=(), uploaded=(), fetch=pytest.fail):
    return FileReset([f"{local}/code"], excluded, f"{local}/state", dict(uploaded), fetch)


def undo(reset):
    reset.undo(reset.changes())


@pytest.mark.parametrize(("path", "expected"), [("/out", True), ("/out/a/b", True), ("/outside", False), ("/", False)])
def test_a_path_is_within_a_root_only_by_whole_names(path, expected):
    assert is_within(path, ["/other", "/out"]) == expected


@pytest.mark.parametrize(("size", "fetches"), [(4, 1), (5, 2)])
def test_an_upload_is_fetched_again_only_if_it_is_large(local, monkeypatch, size, fetches):
    monkeypatch.setattr(file_reset, "COPIED_BYTES", 4)
    path, fetched = local / "code/data", []

    def fetch(paths):
        fetched.append(paths)
        path.write_text("u" * size)

    path.write_text("u" * size)
    reset = start(local, uploaded={str(path): [size, path.stat().st_mtime_ns]}, fetch=fetch)
    assert entries(local / "state") == ["baseline.json"], "an upload is not copied at the start"
    for _ in range(2):
        path.write_text("edited")
        undo(reset)
        assert path.read_text() == "u" * size
    assert fetched == [[str(path)]] * fetches


def test_a_restored_file_has_its_time_and_is_no_change_for_the_next_item(local):
    write(local, {"code/a.py": ""})
    os.utime("a.py", (5, 5))
    reset = start(local)
    assert reset.changes() is None
    write(local, {"code/a.py": "edited"})
    undo(reset)
    assert (Path("a.py").stat().st_mtime, reset.changes()) == (5, None)


def test_a_pipe_and_an_excluded_directory_outlast_a_restart(local):
    os.mkfifo("pipe")
    start(local, excluded=[f"{local}/code/cache"])
    write(local, {"code/cache/model": "", "code/new": ""})
    undo(start(local))
    assert entries() == ["cache", "pipe"]


def test_a_baseline_that_a_kill_has_cut_off_is_made_again(local):
    write(local, {"state/baseline.json": "[{", "code/a": ""})
    reset = start(local)
    write(local, {"code/new": ""})
    undo(reset)
    assert entries() == ["a"]


def test_a_mount_is_not_entered(local, monkeypatch):
    monkeypatch.setattr(kernel, "mount_points", lambda: {f"{local}/code", f"{local}/code/new/volume"})
    reset = start(local)
    write(local, {"code/new/volume/data": "", "code/new/a": ""})
    undo(reset)
    assert [str(path) for path in sorted(Path().rglob("*"))] == ["new", "new/volume", "new/volume/data"]


def test_nothing_is_reset_behind_a_parent_that_has_become_a_link(local):
    reset = start(local)
    write(local, {"code/data": ""})
    local.rename(local.with_name("moved"))
    local.symlink_to("moved")
    with pytest.raises(OSError, match="was replaced by a link"):
        reset.changes()


def test_a_closed_directory_is_reset_and_keeps_its_uploaded_mode(local):
    write(local, {"code/uploaded/a": ""})
    Path("uploaded").chmod(0o555)
    reset = start(local)
    assert Path("uploaded").stat().st_mode & 0o777 == 0o555
    write(local, {"code/new/a": ""})
    Path("new").chmod(0)
    changes = reset.changes()
    assert Path("new").stat().st_mode & 0o777 == 0o700
    reset.undo(changes)
    assert entries() == ["uploaded"]


@cases(
    "name, is_kept",
    module=("m.cpython-311.pyc", True),
    module_that_the_item_wrote=("new.cpython-311.pyc", False),
    file_with_the_name_of_a_module=("m.py", False),
    other_file=("m.index", False),
)
def test_cache_of_a(local, name, is_kept):
    write(local, {"code/m.py": ""})
    reset = start(local)
    write(local, {"code/new.py": "", f"code/__pycache__/{name}": ""})
    undo(reset)
    assert Path("__pycache__", name).exists() == is_kept


def test_a_watcher_that_misses_a_directory_reports_that_anything_may_have_changed(local):
    watcher = kernel.DirectoryWatcher()
    watcher.watch(f"{local}/code")
    assert watcher.take() == set()
    watcher.watch(f"{local}/missing")
    assert watcher.take() is None


def test_a_watcher_whose_queue_overflows_reports_that_anything_may_have_changed(local, monkeypatch):
    watcher = kernel.DirectoryWatcher()
    watcher.watch(f"{local}/code")
    Path("a").mkdir()
    read = os.read
    with monkeypatch.context() as patch:
        patch.setattr(os, "read", lambda *arguments: read(*arguments) + kernel.EVENT.pack(-1, 0x4000, 0, 0))
        assert watcher.take() is None


def test_files_leave_watches_for_directories(local, monkeypatch):
    monkeypatch.setattr(kernel, "MAX_FILE_WATCHES", 1)
    write(local, {"a/file": "", "b/file": ""})
    watcher = kernel.DirectoryWatcher()
    for name in "ab":
        watcher.watch_links(f"{local}/{name}/file")
        Path(name).hardlink_to(local / name / "file")
    assert watcher.take() == {f"{local}/a"}


def test_an_edit_that_keeps_the_size_and_the_time_is_undone(local):
    path = Path("a")
    path.write_text("old")
    reset = start(local)
    rewrite_in_secret(path, "new")
    undo(reset)
    assert path.read_text() == "old"


@cases("size, time", size=(1, 0), time=(0, 1))
def test_an_upload_is_copied_if_it_no_longer_has_its(local, size, time):
    path = local / "code/a"
    path.write_text("repaired")
    reset = start(local, uploaded={str(path): [path.stat().st_size + size, path.stat().st_mtime_ns + time]})
    path.unlink()
    undo(reset)
    assert path.read_text() == "repaired"


def test_a_file_that_cannot_be_read_is_left_alone(local, monkeypatch):
    write(local, {"code/closed": "1"})
    with monkeypatch.context() as patch:
        patch.setattr(os, "access", lambda path, mode: not path.endswith("closed"))  # root could read any file
        reset = start(local)
    write(local, {"code/closed": "22"})
    undo(reset)
    assert Path("closed").read_text() == "22"


def test_a_directory_on_another_device_is_not_entered(local, monkeypatch):
    """Such as a subvolume of Btrfs, which is no mount."""
    reset = start(local)
    write(local, {"code/subvolume/data": "", "code/new": ""})
    other = Path("/proc").lstat()
    lstat = os.lstat
    with monkeypatch.context() as patch:
        patch.setattr(
            os, "lstat", lambda path, **more: other if str(path).endswith("subvolume") else lstat(path, **more)
        )
        assert list(reset.changes().written) == [f"{local}/code/new"]


def test_a_directory_that_cannot_be_removed_fails_the_reset(local):
    reset = start(local)
    Path("new").mkdir()
    changes = reset.changes()
    Path("new").rmdir()
    Path("new").touch()
    with pytest.raises(NotADirectoryError):
        reset.undo(changes)


def test_neither_edited_bytecode_nor_a_link_stays_as_a_cache(local):
    write(local, {"code/m.py": "", "code/__pycache__/m.uploaded.pyc": "old"})
    reset = start(local)
    write(local, {"code/__pycache__/m.uploaded.pyc": "edited"})
    Path("__pycache__/m.linked.pyc").symlink_to("../m.py")
    undo(reset)
    assert {path.name: path.read_text() for path in Path("__pycache__").iterdir()} == {"m.uploaded.pyc": "old"}


def write_through_memory(path):
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
        memory[:1] = b"2"


@cases(
    "action, is_event",
    read=(Path.read_text, False),
    truncation=(lambda path: os.truncate(path, 0), True),
    write_through_memory=(write_through_memory, True),
    new_mode=(lambda path: path.chmod(0o600), True),
    new_link=(lambda path: path.with_name("link").symlink_to("a"), True),
    removal=(Path.unlink, True),
    move_out=(lambda path: path.rename("../moved"), True),
    move_in=(lambda path: Path("../outside").rename("inside"), True),
    move_of_the_directory=(lambda path: Path("../code").rename("../moved"), True),
)
def test_what_a_watcher_reports_after_a(local, action, is_event):
    write(local, {"code/a": "1", "outside": ""})
    watcher = kernel.DirectoryWatcher()
    watcher.watch(f"{local}/code")
    action(Path("a"))
    assert (watcher.take(), watcher.take()) == ({f"{local}/code"} if is_event else set(), set())


def test_no_item_inherits_a_watcher(local):
    before = descriptors().items()
    watcher = kernel.DirectoryWatcher()
    [own] = (number for number, target in descriptors().items() - before if target == "anon_inode:inotify")
    assert not os.get_inheritable(own)
    watcher.close()
    assert (descriptors().get(own) != "anon_inode:inotify", watcher.take()) == (True, None)


def test_the_kernels_escapes_in_a_mount_point_are_decoded(monkeypatch):
    table = "36 35 98:0 /source /data/é\\040a\\134b rw - ext4 /dev/vda rw\n".encode()
    monkeypatch.setattr(kernel, "open", lambda *_: io.BytesIO(table), raising=False)
    assert kernel.mount_points() == {"/data/é a\\b"}


@pytest.mark.parametrize("is_replaced", [False, True])
def test_the_removal_of_an_empty_root_is_a_change_although_a_process_is_still_there(local, is_replaced):
    reset = start(local)
    (local / "code").rmdir()
    write(local, {"code/new": ""} if is_replaced else {})
    changes = reset.changes()
    assert list(changes.written) == [f"{local}/code/new"] * is_replaced
    reset.undo(changes)
    assert (entries(local / "code"), reset.changes()) == ([], None)


def test_a_deleted_tree_returns_with_its_links_and_modes(local):
    write(local, {"code/data/sub/a": "1"})
    Path("data/sub/a").chmod(0o750)
    Path("data/link").symlink_to("missing")
    reset = start(local)
    shutil.rmtree("data")
    undo(reset)
    assert (Path("data/sub/a").stat().st_mode & 0o777, Path("data/link").readlink()) == (0o750, Path("missing"))


def test_a_partial_reset_leaves_the_other_changes(local):
    write(local, {"code/out/a": "uploaded", "code/notes": "uploaded"})
    reset = start(local)
    write(local, {"code/out/a": "edited", "code/notes": "edited"})
    reset.undo_part(reset.changes(), lambda path: "/out/" in path)
    assert [Path(name).read_text() for name in ("out/a", "notes")] == ["uploaded", "edited"]
