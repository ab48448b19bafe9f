"""An archive in a directory: its guard, conditional writes and partial reads."""

import pytest

from orch.common.storage.archive import Archive
from orch.model.errors import Conflict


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
