"""Which files the submitter's cache keeps."""

import os
import stat
import time
from pathlib import Path

import pytest

from orch.sdk.launch import user_cache
from tests.support.cases import cases

DAY = 24 * 3600


@pytest.fixture
def directory(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    return tmp_path / "orch/kind"


@cases(
    "days, is_read, unused_seconds, stays",
    a_recent_file=(29, False, None, True),
    an_unused_file=(31, False, None, False),
    an_old_file_that_was_read=(31, True, None, True),
    a_kind_that_stays_longer=(31, False, 60 * DAY, True),
)
def test_a_save_deletes_the_unused_files(directory, days, is_read, unused_seconds, stays):
    user_cache.save("kind", b"old", b"data")
    (path,) = directory.iterdir()
    os.utime(path, (time.time() - days * DAY,) * 2)
    if is_read:
        user_cache.load("kind", b"old")
    user_cache.save("kind", b"new", b"other", unused_seconds=unused_seconds)
    assert [user_cache.load("kind", key) for key in (b"old", b"new")] == [b"data" * stays, b"other"]


def test_the_cache_is_private_and_a_damaged_file_is_absent(directory):
    user_cache.save("kind", b"key", b"data")
    assert stat.S_IMODE(directory.stat().st_mode) == 0o700
    assert user_cache.load("other", b"key") == b""
    (path,) = directory.iterdir()
    path.write_bytes(path.read_bytes()[:-1])
    assert user_cache.load("kind", b"key") == b""


def test_a_failed_save_leaves_no_draft(directory):
    user_cache.save("kind", b"key", b"data")
    (path,) = directory.iterdir()
    path.unlink()
    path.mkdir()
    user_cache.save("kind", b"key", b"data")
    assert list(directory.iterdir()) == [path]


def test_a_user_without_a_home_directory_has_no_cache(monkeypatch):
    def home():
        raise RuntimeError("no home directory")

    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    monkeypatch.setattr(Path, "home", home)
    user_cache.save("kind", b"key", b"data")
    assert user_cache.load("kind", b"key") == b""
