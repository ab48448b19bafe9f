"""The tar archives of release 0.3.0 as manifests. Chunks are tiny, so files span several."""

import io
import tarfile

import pytest

from orch.common.run_data import packing
from orch.common.run_data.transfer import Sender
from orch.core.run_data.manifest import Kind
from orch.formats.run_data import tar
from orch.model.errors import DataLost
from orch.model.run_data.stored import split_digests
from tests.support.memory_store import Memory
from tests.support.tar_archives import CHECKPOINT, OUTPUT, blobs_of, member, packed


@pytest.fixture(autouse=True)
def _tiny_chunks(monkeypatch):
    monkeypatch.setattr(packing, "CHUNK_BYTES", 700)
    monkeypatch.setattr(packing, "PACKED_BYTES", 600)


def convert(blobs, *layers):
    store = Memory()
    with Sender(store) as sender:
        manifest, work = tar.convert(layers, blobs.__getitem__, sender)
        sender.flush()
    return store, manifest, work


def test_a_manifest_has_each_member_with_its_content():
    data = packed(
        member("c", type=tarfile.DIRTYPE),
        *(member(f"c/{size:04}", size) for size in (0, 1, 30, 512, 700, 701, 4000)),
        member("c/hard", type=tarfile.LNKTYPE, linkname="c/0701"),
        member("c/soft", type=tarfile.SYMTYPE, linkname="0001"),
    )
    store, manifest, work = convert(blobs_of(CHECKPOINT, data), CHECKPOINT)
    entries = {entry.path.decode(): entry for entry in manifest.entries}
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        assert (entries.keys(), work) == (set(archive.getnames()), "w")
        for stored in archive:
            entry = entries[stored.name]
            assert (entry.mode, entry.uid, entry.gid) == (stored.mode, stored.uid, stored.gid)
            assert entry.mtime_ns == round(stored.mtime * 1e9)
            if entry.kind is Kind.FILE:
                blocks = b"".join(store.get(digest) for digest in split_digests(entry.chunks))
                assert blocks[entry.offset : entry.offset + entry.size] == archive.extractfile(stored).read()
    assert (entries["c"].kind, entries["c/soft"].kind) == (Kind.DIRECTORY, Kind.SYMLINK)
    assert (entries["c/soft"].target, entries["c/hard"].target) == (b"0001", b"c/0701")


def test_later_layers_replace_files_and_layers_of_other_work_are_left_out():
    layers = [CHECKPOINT._replace(rank=rank) for rank in range(4)]
    blobs = {
        **blobs_of(layers[0], packed(member("c/stale")), "a"),
        **blobs_of(layers[1], packed(member("c/stale")), "z"),
        **blobs_of(layers[2], packed(member("c", type=tarfile.DIRTYPE), member("c/w", 1))),
        **blobs_of(layers[3], packed(member("c/w", 2))),
        **blobs_of(OUTPUT, packed(member("out", type=tarfile.DIRTYPE), member("out/x", 3)), "output"),
    }
    _, manifest, work = convert(blobs, *layers, OUTPUT)
    assert {entry.path: entry.size for entry in manifest.entries} == {b"c": 0, b"c/w": 2, b"out": 0, b"out/x": 3}
    assert (manifest.checkpoint, manifest.outputs, work) == (b"c", (b"out",), "w")
    assert convert(blobs, OUTPUT)[2] == "output"


@pytest.mark.parametrize(
    "damage",
    [
        {OUTPUT.name: b"{"},
        {OUTPUT.part(1): packed(member("a"))[99:] + b"\0"},
        blobs_of(OUTPUT, b"no archive" * 99),
        blobs_of(OUTPUT, packed(member("a", type=tarfile.LNKTYPE, linkname="absent"))),
    ],
)
def test_a_damaged_archive_counts_as_lost(damage):
    with pytest.raises(DataLost):
        convert(blobs_of(OUTPUT, packed(member("a"))) | damage, OUTPUT)


@pytest.mark.parametrize("size", [64_000, 130_000])
def test_a_changed_byte_is_found_although_the_reader_of_the_archive_stops_before_the_end(size):
    """With these sizes, the end marker fills a buffer of the reader, which then asks for no further part."""
    blobs = blobs_of(OUTPUT, packed(member("a", size, mtime=12)))
    part = bytearray(blobs[OUTPUT.part(1)])
    part[600] ^= 1
    with pytest.raises(DataLost):
        convert(blobs | {OUTPUT.part(1): bytes(part)}, OUTPUT)
