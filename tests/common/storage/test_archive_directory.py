"""An archive in a directory: its guard, conditional writes and partial reads."""

from pathlib import Path

import pytest

from orch.common.storage.archive import Archive
from orch.model.errors import Conflict, SystemFailure
from tests.support.hung_path import hung_path


@pytest.fixture
def options(tmp_path):
    return {"archive.url": str(tmp_path / "missing" / "archive")}


async def test_an_object_is_replaced_only_on_request_and_is_read_from_an_offset(options):
    archive = Archive(options)
    assert not await archive.has_below("job")
    await archive.put("job/log", b"first")
    await archive.put("job/log", b"second")
    await archive.put("job/log", b"third", overwrites=False)
    assert b"".join([bytes(part) async for part in archive.read("job/log", 3)]) == b"ond"
    assert (await archive.has_below("job"), await archive.has_below("other")) == (True, False)


async def test_the_guard_is_asked_before_each_write_and_deletion(options):
    asked = []

    async def forbid(is_write):
        asked.append(is_write)
        raise Conflict("another cluster owns the archive")

    await Archive(options).put("job/log", b"first")
    guarded = Archive(options, forbid)
    with pytest.raises(Conflict):
        await guarded.put("job/log", b"second")
    with pytest.raises(Conflict):
        await guarded.delete("job")
    assert (asked, await guarded.get("job/log")) == ([True, False], b"first")


async def test_other_users_cannot_enter_the_archive_nor_a_directory_of_an_earlier_release(options):
    root, archive = Path(options["archive.url"]), Archive(options)
    await archive.put("cluster/first", b"")
    (root / "cluster").chmod(0o755)
    await archive.put("cluster/second", b"")
    assert [path.stat().st_mode & 0o077 for path in (root, root / "cluster", root / "cluster/second")] == [0, 0, 0]


async def test_an_open_archive_on_a_hung_mount_fails_until_the_mount_responds(options, monkeypatch):
    monkeypatch.setattr("orch.common.limits.deadlines.RECENT", 0.0)
    archive = Archive(options)
    await archive.put("log", b"first")
    with hung_path(options["archive.url"]), pytest.raises(SystemFailure, match="does not respond"):
        await archive.get("log")
    assert await archive.get("log") == b"first"
