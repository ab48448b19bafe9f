"""What another team can see of a version."""

import random

import pytest

from orch.core.run_data import sharing
from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import Entry, Kind, Manifest, decode, encode, file_digest
from orch.core.run_data.sharing import Listing, blocks_of, is_intact
from orch.model.errors import BadRequest


def packed(path, pack, start, end):
    return Entry(path, size=end - start, digest=digest_of(pack[start:end]), chunks=digest_of(pack), offset=start)


def reader_view(entries, chunks):
    """The listing, and the content of every block that the reader can fetch."""
    stored = {digest_of(chunk): chunk for chunk in chunks}
    shown = list(map(Listing().show, entries))
    blocks = blocks_of(entries)
    return shown, {name: block.cut_from(stored[block.chunk]) for name, block in blocks.items()}


@pytest.mark.parametrize("seed", range(20))
def test_a_reader_gets_each_file_and_no_other_byte(seed):
    generator = random.Random(seed)
    packs, entries, contents = [], [], {}
    for _ in range(3):
        pack, ranges = b"", []
        for _ in range(12):
            size = generator.randint(1, 9)
            if generator.random() < 0.4:
                pack += b"\xff" * size  # a private file; no shared file has this byte
            else:
                ranges += [(len(pack), len(pack) + size)] * generator.randint(1, 2)
                pack += bytes(generator.choices(range(255), k=size))
        packs.append(pack)
        for start, end in ranges:
            entries.append(packed(b"f%d" % len(entries), pack, start, end))
            contents[entries[-1].path] = pack[start:end]
    if seed % 2:
        generator.shuffle(entries)
    shown, blocks = reader_view(entries, packs)
    assert {file.path: blocks[file.chunks][file.offset :][: file.size] for file in shown} == contents
    assert b"\xff" not in b"".join(blocks.values())
    assert blocks.keys() == {file.chunks for file in shown}
    assert not any(digest_of(pack) in encode(Manifest.plain(shown)) for pack in packs)
    assert len(blocks) == len(packs)


def test_neighbours_in_a_pack_take_one_range():
    pack = b"aabbSSc"
    entries = [packed(b"a", pack, 0, 2), packed(b"b", pack, 2, 4), packed(b"c", pack, 6, 7)]
    (block,) = blocks_of(entries).values()
    assert list(block.bounds) == [0, 4, 6, 7]


def test_a_large_file_keeps_its_chunks():
    chunks = [bytes(CHUNK_BYTES), b"end"]
    digests = list(map(digest_of, chunks))
    large = Entry(b"large", size=CHUNK_BYTES + 3, digest=file_digest(digests), chunks=b"".join(digests))
    (shown, alone), blocks = reader_view([large, packed(b"alone", b"end", 0, 3)], chunks)
    assert (shown.chunks, alone.chunks) == (large.chunks, digests[1])
    assert blocks == dict(zip(digests, chunks, strict=True))


def test_equal_files_never_make_a_block_longer_than_a_chunk():
    pack = b"S" + bytes(CHUNK_BYTES // 16)
    shown, blocks = reader_view([packed(b"copy", pack, 1, len(pack))] * 17, [pack])
    assert sorted(map(len, blocks.values())) == [CHUNK_BYTES // 16, CHUNK_BYTES]
    assert decode(encode(Manifest.plain(shown))).entries[-1].offset == 0


@pytest.mark.parametrize(
    "fields", [{"size": 0}, {"kind": Kind.DIRECTORY, "size": 2}, {"kind": Kind.SYMLINK, "size": 2}]
)
def test_only_a_file_with_content_has_a_block(fields):
    entry = Entry(b"path", chunks=digest_of(b"secret"), offset=1, **fields)
    (shown,), blocks = reader_view([entry], [b"secret"])
    assert (shown.chunks, shown.size, blocks) == (b"", 0, {})


def test_the_listing_says_nothing_about_the_run():
    private = {"uid": 7, "gid": 7, "uploaded_digest": b"earlier", "is_restored": True, "creator": 2}
    show = Listing().show
    hard_link = Entry(b"w", mode=0o755, mtime_ns=5, target=b"local/ckpt/private", **private)
    assert show(hard_link) == show(Entry(b"w", mode=0o755, mtime_ns=5))
    assert (show(hard_link).mode, show(hard_link).mtime_ns) == (0o755, 5)
    assert show(Entry(b"link", Kind.SYMLINK, target=b"w", **private)).target == b"w"


def test_the_number_of_blocks_is_bounded(monkeypatch):
    monkeypatch.setattr(sharing, "MAX_BLOCKS", 2)
    entries = [packed(b"f", pack, 0, 1) for pack in (b"ab", b"cd", b"ef")]
    assert len(blocks_of(entries[:2])) == 2
    with pytest.raises(BadRequest, match="use it as an input"):
        blocks_of(entries)


@pytest.mark.parametrize(
    ("content", "expected"), [(b"abcd", True), (b"abcX", False), (b"Xbcd", False), (b"abc", False)]
)
def test_a_block_is_verified_by_its_files_or_its_name(content, expected):
    files = [packed(b"a", b"abcd", 0, 2), packed(b"b", b"abcd", 2, 4)]
    assert is_intact(bytes(32), content, files) == expected
    assert is_intact(digest_of(b"abcd"), content, ()) == expected
