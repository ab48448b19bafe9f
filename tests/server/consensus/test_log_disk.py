"""A full disk delays a sync and rejects writes, until there is space again."""

import asyncio

from orch.common.storage.wal import WriteAheadLog
from orch.common.tasks import end_tasks
from orch.model.errors import DiskFull
from orch.server.consensus import log_disk
from tests.support.cluster import until


async def test_a_sync_waits_for_space_and_writes_resume_afterwards(tmp_path, monkeypatch):
    def fail():
        raise DiskFull("no space left")

    monkeypatch.setattr(log_disk, "FULL_DISK_SECONDS", 0.005)
    wal = WriteAheadLog(tmp_path, segment_bytes=1 << 16)
    disk = log_disk.LogDisk(wal, 1)
    with monkeypatch.context() as full:
        full.setattr(WriteAheadLog, "sync", lambda _: fail())
        syncing = asyncio.create_task(disk.sync())
        await until(lambda: disk.waits_for_space)
        assert "no space left" in disk.writes_refused and disk.saving_since is not None and not syncing.done()
    await syncing
    assert (disk.waits_for_space, disk.saving_since) == (False, None)
    watching = asyncio.create_task(disk.watch())
    await until(lambda: not disk.writes_refused)
    await end_tasks([watching])
    await disk.close()


async def test_writes_are_rejected_before_a_sync_fails(tmp_path, monkeypatch):
    wal = WriteAheadLog(tmp_path, segment_bytes=1 << 16)
    disk = log_disk.LogDisk(wal, 7)
    monkeypatch.setattr(WriteAheadLog, "has_space", lambda _: False)
    watching = asyncio.create_task(disk.watch())
    await until(lambda: "the disk of server 7 is full" in disk.writes_refused)
    await end_tasks([watching])
    disk.writes_refused = ""
    monkeypatch.setattr(WriteAheadLog, "is_tight", property(lambda _: True, lambda *_: None), raising=False)
    await disk.sync()
    assert "the disk of server 7 is full" in disk.writes_refused and not disk.waits_for_space
    await disk.close()


async def test_a_sync_is_timed_until_its_end(tmp_path):
    disk = log_disk.LogDisk(WriteAheadLog(tmp_path, segment_bytes=1 << 16), 1)
    clock = asyncio.get_running_loop().time
    began = clock()
    await disk.sync()
    ended = clock()
    assert 0 < disk.sync_times.speed(ended + 1).slowest <= ended - began
    await disk.close()
