"""One server's reads, writes and fetches of single copies."""

import asyncio
from functools import partial

import pytest
import zstandard
from msgspec.structs import replace

from orch.core.run_data import protocol
from orch.core.run_data.protocol import Scope
from orch.model.errors import BadRequest, ChunksMissing, DataLost, DiskFull, NotFound, StorageError, Unavailable
from orch.server.run_data.copies import Copies
from tests.server.run_data.parts import SIZED, add_non_voter, found, parts_of, raising, reserved, segments_of
from tests.server.run_data.segments import store
from tests.support.thread_calls import calls_of


def test_each_error_names_its_chunk(single):
    store(single, SIZED)
    (chunk, *_), copies = found(single), parts_of(single).copies
    unknown, name = (chunk.space, bytes(32)), chunk.digest.hex()[:16]
    copies.disk.delete(chunk.name)
    for call, kind, text in (
        (lambda: copies.put(unknown, b"1"), ChunksMissing, "0{16} is not reserved"),
        (lambda: copies.get(unknown), NotFound, "0{16} is not stored"),
        (lambda: copies.put(chunk.key, b"2"), BadRequest, f"{name} does not match"),
        (lambda: copies.get(chunk.key), DataLost, f"{name} is missing or damaged on every server"),
        (lambda: asyncio.to_thread(copies.own_copy, chunk, b"2"), Unavailable, f"{name} was damaged on its way"),
    ):
        with pytest.raises(kind, match=f"chunk {text}"):
            single.do(call())


def test_a_stored_form_is_no_longer_than_its_content_and_an_unsent_chunk_is_no_loss(single):
    (chunk,), copies = reserved(single, b"content"), parts_of(single).copies
    with pytest.raises(BadRequest):
        single.do(copies.put(chunk.key, zstandard.compress(b"content")))
    with pytest.raises(NotFound):
        single.do(copies.get(chunk.key))
    assert (single.do(copies.fetch([chunk])), copies.lost) == ("", {})


def test_a_copy_is_a_suspect_after_two_bad_reads_and_counts_once(single, monkeypatch):
    (chunk,), copies = reserved(single, b"good"), parts_of(single).copies
    for reads, content, damaged in (([b"good", b"bad"], b"good", 0), ([b"bad"] * 2, b"", 1), ([b"bad"] * 2, b"", 1)):
        monkeypatch.setattr(copies.disk, "get", lambda _, reads=reads: reads.pop())
        assert (copies.own_copy(chunk), copies.damaged, len(copies.suspects), reads) == (content, damaged, damaged, [])
    monkeypatch.setattr(copies.disk, "get", raising(StorageError("bad sector")))
    assert single.do(copies.lacking(protocol.Survey(chunks=(chunk,)))) == [0]


def test_a_server_fetches_on_request_and_gives_up_only_on_a_full_disk(single, monkeypatch):
    monkeypatch.setattr("orch.server.run_data.copies.FETCHES", 1)
    store(single, SIZED)
    wanted, copies = tuple(found(single)), parts_of(single, add_non_voter(single)).copies
    for error, tries in ((DiskFull("full"), 1), (StorageError("broken"), 4)):
        with monkeypatch.context() as patch:
            patch.setattr(copies.disk, "put", raising(error))
            writes = calls_of(patch, copies.disk, "put")
            assert (single.do(copies.fetch(wanted)), len(writes)) == (str(error), tries)
    assert single.do(copies.lacking(protocol.Survey(chunks=wanted))) == [0, 1, 2, 3]
    assert single.do(copies.lacking(protocol.Survey(chunks=wanted, fetch=60))) == []


def test_a_read_tries_the_own_disk_first_and_the_last_failed_server_last(three, monkeypatch):
    (chunk,), asked = reserved(three, b"content"), []

    def get(server, _):
        asked.append(server)
        if server == 1:
            raise StorageError("broken")
        return b""

    for server in (1, 2, 3):
        monkeypatch.setattr(parts_of(three, server).copies.disk, "get", partial(get, server))
    for _ in range(2):
        with pytest.raises(Unavailable, match="server 1 may have the only copy"):
            three.do(parts_of(three, 2).copies.read(chunk))
    assert asked == [2, 1, 3, 2, 3, 1]


def test_the_leader_learns_of_lost_members_and_index_objects_because_no_commit_looks_for_them(single, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
    store(single, SIZED)
    store(single, {"row": b"row"}, 2)
    (member, row), (segment,) = found(single, b"1", b"row"), segments_of(single)
    leader, other = parts_of(single).copies, parts_of(single, add_non_voter(single)).copies
    single.do(other.index.load(member.space))
    for path in single.copies(1):
        path.unlink()
    for key in (member.key, row.key, segment.index_key):
        with pytest.raises(DataLost):
            single.do(other.get(key))
    single.do(leader.note_suspects(protocol.Locate(scope=Scope(space=row.space), digests=(row.digest,))))
    assert (list(leader.lost), len(leader.suspects)) == ([member.key, segment.index_key], 0)


def test_the_bucket_follows_its_credentials_file(single, tmp_path):
    parts, key = parts_of(single), tmp_path / "key"
    with pytest.raises(Unavailable, match="set the server option"):
        parts.copies.bucket()
    settings = {"data_dir": str(tmp_path), "run_data.url": str(tmp_path), "run_data.credentials_file": str(key)}
    copies = Copies(parts.host, parts.workers, settings)
    for _ in ("absent", "empty"):
        with pytest.raises(Unavailable, match="server 1 cannot read"):
            copies.bucket()
        key.touch()
    for content in ('{"a": 1}', '{"a": 2}'):
        key.write_text(content)
        assert copies.bucket() is copies.bucket()
        assert (copies.bucket().settings.key, copies.bucket().settings.owner) == (content, "unnamed")


def test_a_reader_verifies_what_another_server_sends(single, monkeypatch):
    monkeypatch.setattr(parts_of(single).copies, "get", lambda _: asyncio.sleep(0, b"other"))
    with pytest.raises(StorageError, match=r"chunk 0{16} was damaged on its way from another server"):
        single.do(single.parts.server.run_data.contents.block("", bytes(32)))
    with single.node() as remote, pytest.raises(StorageError, match=r"chunk 0{16} was damaged on its way from the"):
        remote.get(bytes(32))


def test_a_fetched_member_that_the_index_lacks_is_no_longer_lost(single, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
    store(single, SIZED)
    (member, *_), other = found(single), parts_of(single, add_non_voter(single)).copies
    unknown = replace(member, space="9-deleted")
    parts_of(single).copies.disk.put(unknown.name, parts_of(single).copies.own_copy(member))
    other.lost[unknown.key] = unknown
    single.do(other.fetch([unknown]))
    assert other.disk.has(unknown.name)
    assert not other.lost, "each round would delete the file, and fetch the file again"
