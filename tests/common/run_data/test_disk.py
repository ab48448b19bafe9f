"""Chunks in a directory: listings, the reserve of free space, and errors of the disk."""

import errno
import os
import shutil
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.common.run_data import disk
from orch.common.run_data.disk import ChunkDirectory
from orch.common.run_data.shared_directory import SharedDirectory
from orch.model.errors import DiskFull, StorageError

NAMES = ["1-a/00/x", "1-a/00/y", "1-a/ff/x", "2-b/00/x"]


@pytest.fixture
def chunks(tmp_path):
    directory = ChunkDirectory(tmp_path)
    for name in NAMES:
        directory.put(name, b"1")
    return directory


def failing(number):
    def fail(*_, **__):
        raise OSError(number, os.strerror(number))

    return fail


def test_a_listing_continues_after_any_name_and_enters_no_other_directory(chunks, tmp_path):
    chunks.put("lost+found/x", b"1")
    for at, after in enumerate(["", *NAMES]):
        assert [one.name for one in chunks.page(after, 2)] == NAMES[at : at + 2]
    assert list(ChunkDirectory(tmp_path / "absent").names()) == []
    (tmp_path / "3-link").symlink_to(tmp_path / "1-a")
    assert list(chunks.names(NAMES[-1])) == ["3-link"]


def test_a_listing_removes_only_the_old_drafts_among_the_chunks(chunks, tmp_path):
    for name, age in (("1-a/00/old", 1.1), ("1-a/00/new", 0.9), ("outside", 1.1)):
        (path := tmp_path / f"{name}.draft").touch()
        os.utime(path, (0, time.time() - age * disk.DRAFT_SECONDS))
    assert list(chunks.names()) == NAMES
    assert {path.stem for path in tmp_path.rglob("*.draft")} == {"new", "outside"}


def test_an_empty_or_deleted_file_is_absent(chunks, tmp_path):
    (tmp_path / NAMES[0]).write_bytes(b"")
    for _ in range(2):
        chunks.delete(NAMES[1])
    assert [(chunks.has(name), chunks.get(name)) for name in NAMES[:3]] == [(False, b""), (False, b""), (True, b"1")]


def test_files_and_directories_are_private(chunks, tmp_path):
    assert {path.stat().st_mode & 0o777 for path in tmp_path.rglob("*")} == {0o600, 0o700}


@pytest.mark.parametrize("number", [errno.EPERM, errno.EIO, errno.EACCES])
def test_only_a_bad_sector_may_count_as_absence_and_only_on_request(chunks, number, monkeypatch):
    monkeypatch.setattr(Path, "read_bytes", failing(number))
    with pytest.raises(StorageError, match=os.strerror(number)):
        chunks.get(NAMES[0])
    if number == errno.EIO:
        assert chunks.get(NAMES[0], skips_bad_sectors=True) == b""
    else:
        with pytest.raises(StorageError):
            chunks.get(NAMES[0], skips_bad_sectors=True)


def test_other_errors_of_the_disk_are_storage_errors(chunks, monkeypatch):
    for call in (lambda: chunks.delete("1-a"), lambda: chunks.page("", 1), chunks.room):
        with monkeypatch.context() as patch, pytest.raises(StorageError, match="run data in"):
            patch.setattr(os, "scandir", failing(errno.EIO))
            patch.setattr(shutil, "disk_usage", failing(errno.EIO))
            call()


@pytest.mark.parametrize(
    ("number", "kind"), [(errno.ENOSPC, DiskFull), (errno.EDQUOT, DiskFull), (errno.EIO, StorageError)]
)
def test_a_failed_write_keeps_the_old_file_and_leaves_no_draft(chunks, tmp_path, monkeypatch, number, kind):
    monkeypatch.setattr("orch.common.platform.disk.sync_data", failing(number))
    with pytest.raises(kind) as raised:
        chunks.put(NAMES[0], b"2")
    assert (raised.type, chunks.get(NAMES[0]), list(tmp_path.rglob("*.draft"))) == (kind, b"1", [])


@pytest.mark.parametrize(("name", "reserve"), [("1-a/00/x", 1), ("0-index/00/x", 0.5)])
def test_only_an_index_object_may_take_a_part_of_the_reserve(tmp_path, monkeypatch, name, reserve):
    usage = shutil.disk_usage(tmp_path)._replace(free=int(reserve * disk.RESERVED_BYTES) + 3)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    ChunkDirectory(tmp_path).put(name, b"123")
    with pytest.raises(DiskFull, match=f"less than {disk.RESERVED_BYTES >> 30} GiB"):
        ChunkDirectory(tmp_path).put(name, b"1234")


def test_a_file_that_is_deleted_during_a_listing_leaves_no_gap_in_the_page(chunks, monkeypatch):
    monkeypatch.setattr(chunks, "names", lambda _: iter(["1-a/00/deleted", *NAMES]))
    assert [one.name for one in chunks.page("", 2)] == NAMES[:2]


@pytest.mark.parametrize(("uid", "owner"), [(4321, (4321, 7)), (0, None)])
def test_new_files_and_directories_go_to_the_user_who_wrote_the_marker(tmp_path, monkeypatch, uid, owner):
    def stat(path, original=Path.stat, **settings):
        is_marker = path.name == "orch-run-data"
        return SimpleNamespace(st_uid=uid, st_gid=7) if is_marker else original(path, **settings)

    given = []
    monkeypatch.setattr(Path, "stat", stat)
    monkeypatch.setattr("orch.common.platform.users.give", lambda _, user: given.append(user))
    SharedDirectory(tmp_path).put(NAMES[0], b"1")
    assert given == [owner] * 3
