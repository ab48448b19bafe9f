"""Files as chunks of ten bytes: short reads, packs, lost chunks, and what an upload sends."""

import io

import pytest
from msgspec.structs import replace

from orch.common.run_data import packing, transfer
from orch.common.run_data.packing import FileShrank, Packer, Salvage, digest_of_file, unpack
from orch.common.run_data.transfer import Sender, read_content, read_files
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import Entry, FileRole, Manifest
from orch.core.run_data.reuse import PackedFiles
from orch.model.errors import BadRequest
from orch.model.run_data.stored import split_digests
from tests.support.memory_store import Memory

LARGE = b"0123456789abcdefghijABCDE"


@pytest.fixture(autouse=True)
def _tiny_chunks(monkeypatch):
    for module in (packing, transfer):
        monkeypatch.setattr(module, "CHUNK_BYTES", 10)
    monkeypatch.setattr(packing, "PACKED_BYTES", 6)
    monkeypatch.setattr(transfer, "MAX_BATCH", 2)
    monkeypatch.setattr(transfer, "INLINE_BYTES", 4)


def short_reads(content):
    stream = io.BytesIO(content)
    return lambda size: stream.read(min(size, 3))


def pack(*contents):
    store = Memory()
    with Sender(store) as sender:
        packer = Packer(sender)
        for number, content in enumerate(contents):
            packer.add_file(Entry(b"%d" % number, size=len(content)), short_reads(content + b"appended later"))
        entries = packer.entries()
        sender.flush()
    return store, entries


def contents_of(source, entries):
    found = {entry: b"".join(parts) for entry, parts in unpack(source, entries)}
    return [found[entry] for entry in entries]


def test_small_files_fill_packs_and_keep_their_digests():
    contents = [b"aaaaa", b"bbbb", b"c", b"", b"dd", b"eeeeee", LARGE, LARGE]
    store, entries = pack(*contents)
    assert set(store.values()) == {b"aaaaabbbbc", b"dd", b"eeeeee", LARGE[:10], LARGE[10:20], LARGE[20:]}
    assert contents_of(store, entries) == contents
    assert [entry.digest for entry in entries] == [digest_of_file(short_reads(one), len(one)) for one in contents]


def test_a_file_that_shrinks_is_an_error():
    with pytest.raises(FileShrank):
        digest_of_file(short_reads(LARGE), len(LARGE) + 1)


def test_a_reader_may_skip_a_file():
    _, (_, parts) = ((entry, list(parts) if entry.path == b"1" else ()) for entry, parts in unpack(*pack(LARGE, LARGE)))
    assert b"".join(parts) == LARGE


def test_a_lost_chunk_ends_only_its_own_files():
    store, entries = pack(b"small", LARGE, LARGE, b"another large file")
    del store[entries[0].chunks], store[entries[1].chunks[32:64]]
    source = Salvage(store)
    assert contents_of(source, entries) == [b"", LARGE[:10], LARGE[:10], b"another large file"]
    assert list(map(source.has_lost, entries)) == [True, True, True, False]


@pytest.mark.parametrize(
    ("content", "claim"),
    [(b"abc", {"offset": 1}), (LARGE, {"offset": 1}), (LARGE, {"size": 24}), (LARGE, {"size": 26})],
)
def test_an_entry_must_match_its_chunks(content, claim):
    store, (entry,) = pack(content)
    with pytest.raises(BadRequest, match="do not match the size"):
        contents_of(store, [replace(entry, **claim)])


def test_an_upload_sends_only_what_is_missing_and_reports_all_progress():
    store, (entry,) = pack(b"stored")
    done = []
    with Sender(store, done.append) as sender:
        for content in (b"stored", b"new", b"new", b"last"):
            sender.add(content)
        sender.flush()
        assert (sender.sent_bytes, sorted(done)) == (7, [3, 3, 4, 6])
        assert sender.keep([b"a", entry.chunks, b"b", b"c", b"d"]) == {b"a", b"b", b"c", b"d"}


@pytest.mark.parametrize("size", [0, 4, 5, 10, 25])
def test_short_content_is_inline(size):
    store = Memory()
    with Sender(store) as sender:
        content = sender.add_content(LARGE[:size])
        sender.flush()
    assert b"".join(read_content(store, content)) == LARGE[:size]
    assert bool(store) == (size > 4)


def test_a_stored_small_file_is_not_packed_again_and_counts_as_done():
    (store, (_, earlier)), done = pack(b"aa", b"bbb"), []
    with Sender(store, done.append) as sender:
        packer = Packer(sender, PackedFiles([earlier]))
        packer.add_file(Entry(b"moved", size=3), short_reads(b"bbb"))
        assert (packer.entries(), done) == ((replace(earlier, path=b"moved"),), [3])


def test_a_record_needs_the_chunks_of_its_unchanged_and_edited_files_and_each_rank_is_read():
    written, unchanged, edited = (Entry(name, size=1, chunks=digest_of(name)) for name in (b"a", b"b", b"c"))
    ranks, store = (
        [
            Manifest(
                files={FileRole.WRITTEN: (written,), FileRole.UNCHANGED: (unchanged,), FileRole.UNDECLARED: (edited,)}
            ),
            Manifest(),
        ],
        Memory(),
    )
    with Sender(store) as sender:
        records = [sender.finish(manifest, "generation", "g") for manifest in ranks]
    assert split_digests(records[0].needs) == [written.chunks, unchanged.chunks, edited.chunks]
    assert read_files(store, [record.content for record in records]) == ranks
