"""Which chunks a backup's directory needs and offers."""

import errno
from pathlib import Path

from orch.common.run_data.backup import BackupChunks
from orch.core.run_data import index_objects
from orch.core.run_data.chunks import digest_of
from orch.model.run_data.segments import INDEX_SPACE, SEGMENTS, Cohort, Segment, Use, pack_sizes
from orch.model.run_data.stored import CHUNKS, Chunk
from tests.support.memory_store import Memory


def saved(backup, space, content):
    chunk = Chunk(space=space, digest=digest_of(content), size=len(content), incarnation="i", references=1)
    backup.download({space: Memory({chunk.digest: content})}, [chunk], int)
    return chunk


def test_only_used_members_are_needed_and_only_the_space_of_an_unknown_segment_has_strays(tmp_path):
    backup = BackupChunks(tmp_path)
    used, unused, _ = (saved(backup, *place) for place in (("1-a", b"1"), ("1-a", b"2"), ("2-b", b"3")))
    row = saved(backup, INDEX_SPACE, index_objects.encode(7, [used, unused]))
    cohorts = (Cohort(use=Use(references=1), bits=b"\1", size=1), Cohort(use=Use(), bits=b"\2", size=1))
    segment = Segment(id=7, space="1-a", digest=row.digest, packed_sizes=pack_sizes([1, 1]), cohorts=cohorts)
    tables = {CHUNKS: [row], SEGMENTS: [segment]}
    assert [chunk.key for chunk in backup.needed(tables).chunks] == [used.key, row.key]
    next(tmp_path.rglob(row.digest.hex())).unlink()
    (tmp_path / "chunks/1-a/notes").touch()
    assert {chunk.key for chunk in backup.strays(backup.needed(tables))} == {used.key, unused.key}


def test_a_file_on_a_bad_sector_is_lacking(tmp_path, monkeypatch):
    def fail(_):
        raise OSError(errno.EIO, "bad sector")

    backup = BackupChunks(tmp_path)
    chunk = saved(backup, "1-a", b"1")
    monkeypatch.setattr(Path, "read_bytes", fail)
    assert backup.lacking([chunk], int) == [chunk]
