"""Which files of a previous version a new version may point at."""

import pytest

from orch.core.run_data.manifest import PACKED_BYTES, Entry
from orch.core.run_data.reuse import PackedFiles

PACK, OTHER = b"p" * 32, b"o" * 32
FILES = [Entry(b"f", size=10, digest=b"%d" % number, chunks=PACK, offset=10 * number) for number in range(4)]


def test_only_small_files_of_remembered_packs_are_found():
    large = Entry(b"large", size=PACKED_BYTES, digest=b"large", chunks=b"l" * 32)
    known = PackedFiles([*FILES, large, Entry(b"empty"), Entry(b"g", size=1, digest=b"g", chunks=OTHER)])
    assert known.packs == [PACK, OTHER]
    known.forget([OTHER])
    assert [known.find(digest) for digest in (b"2", b"large", b"", b"g")] == [(PACK, 20), None, None, None]


@pytest.mark.parametrize(
    ("kept", "wasteful"), [((), set()), ((0,), {PACK}), ((0, 0, 0), {PACK}), ((0, 1), set()), ((0, 1, 2, 3), set())]
)
def test_a_pack_is_kept_while_half_of_it_is_used(kept, wasteful):
    entries = [Entry(b"new", size=1, chunks=OTHER), *(FILES[number] for number in kept)]
    assert PackedFiles(reversed(FILES)).wasteful_packs(entries) == wasteful


def test_the_size_of_a_pack_includes_its_last_file():
    last = Entry(b"last", size=30, digest=b"last", chunks=PACK, offset=10)
    assert PackedFiles([FILES[0], last]).wasteful_packs(FILES[:1]) == {PACK}


def test_a_small_file_that_spans_two_chunks_is_not_found():
    assert PackedFiles([Entry(b"f", size=2, digest=b"f", chunks=PACK + OTHER)]).find(b"f") is None
