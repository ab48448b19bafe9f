"""Reading a manifest in pages."""

import random
from contextlib import suppress

import msgspec
import pytest

from orch.core.run_data import manifest_pages
from orch.core.run_data.manifest import Entry, FileRole, Manifest, decode, encode
from orch.core.run_data.manifest_pages import joined, read_pages
from orch.model.errors import BadRequest


def files(prefix, count):
    return tuple(Entry(b"%b%d" % (prefix, n), size=600, chunks=bytes(32), offset=600 * n) for n in range(count))


WHOLE = Manifest(
    files={
        FileRole.WRITTEN: files(b"new", 7),
        FileRole.DELETED: files(b"gone", 2),
        FileRole.UNCHANGED: files(b"old", 3),
        FileRole.UNDECLARED: files(b"e", 1),
    }
)


@pytest.fixture(autouse=True)
def short_pages(monkeypatch):
    monkeypatch.setattr(manifest_pages, "PAGE_ENTRIES", 3)


@pytest.mark.parametrize("size", [1, 7, 10_000])
def test_the_pages_have_the_files_and_nothing_else_wherever_the_parts_end(size):
    data = encode(WHOLE)
    pages = list(read_pages([b"", *(data[start : start + size] for start in range(0, len(data), size))]))
    assert [len(page.stored_entries) for page in pages] == [3, 3, 1, 3]
    assert joined(pages) == Manifest(
        files={FileRole.WRITTEN: WHOLE.entries, FileRole.UNCHANGED: WHOLE.of(FileRole.UNCHANGED)}
    )


def test_a_page_needs_only_the_parts_up_to_its_end():
    data = encode(Manifest.plain(files(b"f", 100)))
    parts = iter([data[:500], data[500:]])
    next(read_pages(parts))
    assert list(parts) == [data[500:]]


def test_joined_entries_share_equal_values():
    first, *_, last = joined(read_pages([encode(WHOLE)])).entries
    assert (first.chunks is last.chunks, first.mode is last.mode, first.size is last.size) == (True, True, True)


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"", "malformed"),
        (encode(WHOLE)[:-30], "malformed"),
        (b"\x81\x01\x01", "malformed"),
        (b"\x81\xa1x" + b"\x91" * 5000, "malformed"),
        (msgspec.msgpack.encode({"version": 2}), "upgrade orch"),
        (encode(Manifest(files={FileRole.UNCHANGED: (Entry(b"../up"),)})), "invalid path"),
        (encode(Manifest.plain([Entry(b"short", size=1)])), "do not match"),
    ],
)
def test_a_bad_manifest_is_rejected(data, message):
    with pytest.raises(BadRequest, match=message):
        list(read_pages([data]))


def test_a_damaged_manifest_is_rejected_or_read_as_decode_reads_it():
    generator = random.Random(0)
    compared = 0
    for _ in range(1500):
        data = bytearray(encode(WHOLE))
        data[generator.randrange(len(data))] = generator.randrange(256)
        with suppress(BadRequest):
            paged = joined(read_pages([bytes(data)]))
            whole = decode(bytes(data))
            assert (paged.entries, paged.of(FileRole.UNCHANGED)) == (whole.entries, whole.of(FileRole.UNCHANGED))
            compared += 1
    assert compared > 100
