"""The write-ahead log: synced entries survive, unsynced entries do not, and corruption is reported."""

from __future__ import annotations

import os
import subprocess
import sys
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from orch.common.platform import disk
from orch.common.storage.frames import OVERHEAD, STEP, frame
from orch.common.storage.segments import MAGIC, SPARE, read_segment, segment_path
from orch.core.raft.messages import HardState, SnapshotMeta
from orch.model.errors import DiskFull, StorageError
from tests.common.storage.logs import SMALL, entries, fill, open_log


def test_a_new_log_is_empty(tmp_path: Path) -> None:
    with open_log(tmp_path / "new") as log:
        assert log.recovered == (HardState(), SnapshotMeta(), (), ())


def test_only_synced_entries_survive_reopening(tmp_path: Path) -> None:
    with open_log(tmp_path) as log:
        log.append(HardState(3, 2, 1), entries(1, 3))
        log.sync()
        log.append(HardState(9, 9, 9), entries(4, 1))
    with open_log(tmp_path) as log:
        assert log.recovered.hard_state == HardState(3, 2, 1)
        assert log.recovered.entries == entries(1, 3)


def test_new_entries_replace_those_from_their_index_on(tmp_path: Path) -> None:
    with open_log(tmp_path) as log:
        log.append(None, entries(1, 5))
        log.sync()
        log.append(None, entries(3, 1, term=2))
        log.sync()
    with open_log(tmp_path) as log:
        assert log.recovered.entries == entries(1, 2) + entries(3, 1, term=2)


def test_log_spans_many_segments_and_compaction_deletes_those_before_a_snapshot(tmp_path: Path) -> None:
    fill(tmp_path, 100, size=500)
    assert len(list(tmp_path.glob("*.log"))) > 5
    with open_log(tmp_path) as log:
        assert log.recovered.entries == entries(1, 200, size=500)
        log.mark_snapshot(SnapshotMeta(150, 1))
        log.sync()
        assert log.compact() > 3
    with open_log(tmp_path) as log:
        assert log.recovered.snapshot == SnapshotMeta(150, 1)
        assert log.recovered.entries == entries(151, 50, size=500)
        assert log.recovered.hard_state == HardState(1, 1, 99)


def test_snapshot_at_the_end_of_a_deleted_segment_keeps_the_entries_after_it(tmp_path: Path) -> None:
    fill(tmp_path, 60, size=500)
    for index in range(1, 121, 7):
        directory = tmp_path / f"copy{index}"
        directory.mkdir()
        for path in tmp_path.glob("*.log"):
            (directory / path.name).write_bytes(path.read_bytes())
        with open_log(directory) as log:
            log.mark_snapshot(SnapshotMeta(index, 1))
            log.sync()
            log.compact()
        with open_log(directory) as log:
            assert log.recovered.entries == entries(index + 1, 120 - index, size=500)


def test_snapshot_from_the_leader_replaces_a_conflicting_log(tmp_path: Path) -> None:
    fill(tmp_path, 5)
    with open_log(tmp_path) as log:
        log.mark_snapshot(SnapshotMeta(8, 7))
        log.append(HardState(7, 0, 8), entries(9, 1, term=7))
        log.sync()
    with open_log(tmp_path) as log:
        assert log.recovered.snapshot == SnapshotMeta(8, 7)
        assert log.recovered.entries == entries(9, 1, term=7)


def test_a_sync_larger_than_a_segment_gets_its_own_segment(tmp_path: Path) -> None:
    with open_log(tmp_path) as log:
        log.append(None, entries(1, 1))
        log.sync()
        log.append(None, entries(2, 3, size=SMALL))
        log.sync()
        log.append(None, entries(5, 1))
        log.sync()
    with open_log(tmp_path) as log:
        assert log.recovered.entries == entries(1, 1) + entries(2, 3, size=SMALL) + entries(5, 1)


def _written(path: Path) -> int:
    return len(path.read_bytes().rstrip(b"\0"))


@pytest.mark.parametrize("zeroed", [False, True], ids=["truncated", "zeros instead"])
def test_truncation_at_any_byte_loses_only_the_incomplete_write(tmp_path: Path, zeroed: bool) -> None:
    fill(tmp_path, 1)
    path = segment_path(tmp_path, 1)
    first = _written(path)
    with open_log(tmp_path) as log:
        log.append(None, entries(3, 2))
        log.sync()
    whole = path.read_bytes()
    end = _written(path)
    for cut in range(first, end):
        for later in tmp_path.glob("*.log"):
            later.unlink()
        path.write_bytes(whole[:cut].ljust(len(whole) if zeroed else 0, b"\0"))
        with open_log(tmp_path) as log:
            assert log.recovered.entries == entries(1, 2), f"cut at {cut}"
            assert bool(log.recovered.notes) == (cut > first), f"cut at {cut}"
            log.append(None, entries(3, 1, term=5))
            log.sync()
        with open_log(tmp_path) as log:
            assert log.recovered.entries == entries(1, 2) + entries(3, 1, term=5)


@pytest.mark.parametrize("size", [0, 700])
def test_flipped_bit_in_synced_data_is_rejected_with_its_offset(tmp_path: Path, size: int) -> None:
    fill(tmp_path, 3, size=size)
    path = segment_path(tmp_path, 1)
    whole = path.read_bytes()
    end = _written(path)
    for place in sorted({*range(len(MAGIC), len(MAGIC) + 60), *range(len(MAGIC), end, 23), *range(end - 60, end)}):
        damaged = bytearray(whole)
        damaged[place] ^= 1 << place % 8
        path.write_bytes(damaged)
        with pytest.raises(StorageError, match=r"is damaged at offset \d+"):
            open_log(tmp_path)


def test_a_lost_sector_in_the_last_write_counts_as_a_torn_write(tmp_path: Path) -> None:
    fill(tmp_path, 1)
    path = segment_path(tmp_path, 1)
    with open_log(tmp_path) as log:
        log.append(None, entries(3, 4, size=1000))
        log.sync()
    content = bytearray(path.read_bytes())
    content[1024:1536] = bytes(512)
    path.write_bytes(content)
    with open_log(tmp_path) as log:
        assert log.recovered.entries == entries(1, 2)


@pytest.mark.parametrize("length", [STEP - 1, STEP, STEP + 1, 2 * STEP, 2 * STEP + 1, 5 * STEP - 1, 5 * STEP])
@pytest.mark.parametrize("size", [5 * STEP, 6 * STEP + 7])
def test_a_segment_is_read_to_its_last_byte_wherever_the_zeros_begin(tmp_path: Path, length: int, size: int) -> None:
    payload = b"x" * (length - len(MAGIC) - OVERHEAD)
    path = segment_path(tmp_path, 1)
    path.write_bytes((MAGIC + frame(payload)).ljust(size, b"\0"))
    assert read_segment(path) == ([payload], length, False)


def test_a_frame_beyond_a_long_run_of_zeros_proves_damage(tmp_path: Path) -> None:
    path = segment_path(tmp_path, 1)
    path.write_bytes(MAGIC + bytes(5 * STEP) + frame(b"synced") + bytes(5 * STEP))
    with pytest.raises(StorageError, match=f"is damaged at offset {len(MAGIC)}"):
        read_segment(path)


def test_the_unwritten_part_of_a_segment_is_not_loaded(tmp_path: Path) -> None:
    path = segment_path(tmp_path, 1)
    path.write_bytes(MAGIC.ljust(100 * STEP + 5, b"\0"))
    tracemalloc.start()
    try:
        assert read_segment(path) == ([], len(MAGIC), False)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 50 * STEP


def test_missing_segment_is_named(tmp_path: Path) -> None:
    fill(tmp_path, 100, size=500)
    segment_path(tmp_path, 3).unlink()
    with pytest.raises(StorageError, match=r"000000000003\.log is missing"):
        open_log(tmp_path)


@pytest.mark.parametrize(
    ("start", "complaint"),
    [(b"orch log 2\n", "was written by another version"), (b"holiday.jpg", "has no valid log header")],
)
def test_file_of_another_format_or_version_is_rejected(tmp_path: Path, start: bytes, complaint: str) -> None:
    fill(tmp_path, 1)
    path = segment_path(tmp_path, 1)
    path.write_bytes(start + path.read_bytes()[len(start) :])
    with pytest.raises(StorageError, match=complaint):
        open_log(tmp_path)


def test_second_process_gets_the_pid_that_locks_the_directory(tmp_path: Path) -> None:
    with open_log(tmp_path):
        imports = "from pathlib import Path; from orch.common.storage.wal import WriteAheadLog"
        program = f"{imports}; WriteAheadLog(Path({str(tmp_path)!r}))"
        result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert f"is in use by process {os.getpid()}: stop that process" in result.stderr


def test_failed_fsync_fails_all_later_writes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with open_log(tmp_path) as log:
        log.append(None, entries(1, 1))
        with monkeypatch.context() as patch:
            patch.setattr(disk, "sync_data", _fail_once)
            with pytest.raises(StorageError, match="disk sync failed"):
                log.sync()
        with pytest.raises(StorageError, match="disk sync failed"):
            log.sync()
        with pytest.raises(StorageError, match="disk sync failed"):
            log.append(None, entries(2, 1))


def _fail_once(_: int) -> None:
    raise OSError(5, "Input/output error")


def test_full_disk_is_detected_one_segment_ahead_and_is_recoverable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def no_space(*_: int) -> None:
        raise OSError(28, "No space left on device")

    with open_log(tmp_path) as log:
        (tmp_path / SPARE).unlink()
        with monkeypatch.context() as patch:
            patch.setattr(disk, "preallocate", no_space)
            assert not log.has_space()
            log.append(None, entries(1, 20, size=500))
            log.sync()
            log.append(None, entries(21, 20, size=500))
            with pytest.raises(DiskFull, match="no space left on the disk"):
                log.sync()
        assert log.has_space()
        log.sync()
    with open_log(tmp_path) as log:
        assert log.recovered.entries == entries(1, 40, size=500)


def test_a_nearly_full_disk_gets_smaller_segments(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    allocate, capacity = disk.preallocate, 0

    def allocate_little(file: int, size: int) -> None:
        if size > capacity:
            raise OSError(28, "No space left on device")
        allocate(file, size)

    with open_log(tmp_path) as log:
        usual = (tmp_path / SPARE).stat().st_size
        (tmp_path / SPARE).unlink()
        monkeypatch.setattr(disk, "preallocate", allocate_little)
        capacity = usual // 4 - 1
        assert not log.has_space()
        capacity = usual // 4
        assert log.has_space()
        for first in range(1, 200, 5):
            log.append(None, entries(first, 5, size=100))
            log.sync()
        assert {path.stat().st_size for path in tmp_path.glob("*.log")} & {capacity}
        with pytest.raises(DiskFull):
            log.append(None, entries(201, 20, size=500))
            log.sync()
    with open_log(tmp_path) as log:
        assert log.recovered.entries == entries(1, 200, size=100)


def test_appends_during_a_concurrent_sync_are_neither_lost_nor_duplicated(tmp_path: Path) -> None:
    with open_log(tmp_path) as log, ThreadPoolExecutor(1) as other:
        syncs = []
        for index in range(1, 400):
            log.append(HardState(1, 1, index), entries(index, 1))
            if index % 3 == 0:
                syncs.append(other.submit(log.sync))
        for done in syncs:
            done.result()
        log.sync()
    with open_log(tmp_path) as log:
        assert log.recovered.entries == entries(1, 399)
        assert log.recovered.hard_state == HardState(1, 1, 399)
