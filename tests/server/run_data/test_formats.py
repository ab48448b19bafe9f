"""Chunks, packs and manifests, with generated and damaged input."""

from contextlib import suppress
from random import Random

import pytest
import zstandard
from hypothesis import given
from hypothesis import strategies as st

from orch.core.run_data import chunks, manifest
from orch.core.run_data.manifest import Entry, FileRole, Manifest
from orch.model.errors import BadRequest
from tests.support.manifests import from_stored
from tests.support.store_world import MIB, files_of, noise, send


class Memory(dict):
    def reserve(self, sizes, sent_bytes):
        return [digest for digest, _ in sizes if digest not in self]

    def prepare(self, digests):
        assert self.keys() >= set(digests)

    put = dict.__setitem__


@given(st.binary(min_size=1), st.integers(1, 50), st.booleans(), st.integers(0))
def test_a_chunk_decodes_to_its_content_or_not_at_all(unit, repeats, is_frame, bit):
    content = zstandard.compress(unit) if is_frame else unit * repeats
    digest = chunks.digest_of(content)
    stored = bytearray(chunks.encode(content))
    assert chunks.decode(digest, bytes(stored)) == content
    assert chunks.decode(digest, bytes(stored[:-1])) is None
    stored[bit // 8 % len(stored)] ^= 1 << bit % 8
    assert chunks.decode(digest, bytes(stored)) in (None, content)


def test_a_frame_that_is_larger_than_a_chunk_is_not_decompressed():
    content = bytes(chunks.CHUNK_BYTES + 1)
    assert chunks.decode(chunks.digest_of(content), zstandard.compress(content)) is None


def test_files_of_every_boundary_size_come_back():
    sizes = [0, 1, MIB - 1, MIB, 8 * MIB, 8 * MIB + 1, 16 * MIB]
    files = {f"{copy}{size}": noise(size) for size in sizes for copy in "ab"}
    store = Memory()
    assert files_of(store, [send(store, files)[0]]) == files


def test_a_new_small_file_changes_few_packs():
    files = {f"{number:05}": noise(20_000, number) for number in range(2000)}
    store = Memory()
    send(store, files)
    before = len(store)
    send(store, {"0": b"first", **files})
    assert before > 10
    assert len(store) - before == 2  # the pack and the manifest


@pytest.mark.parametrize("path", [b"", b"/etc/passwd", b"local/../x", b"local//x", b"local/./x", b"local/x/", b"a\0b"])
def test_a_manifest_names_nothing_outside_its_directory(path):
    for field in ("entries", "removed"):
        with pytest.raises(BadRequest, match="invalid path"):
            from_stored(**{field: (Entry(path),)})


def test_a_damaged_manifest_is_valid_or_rejected():
    good = manifest.encode(
        Manifest(
            files={
                FileRole.WRITTEN: (Entry(b"local/a", size=3, chunks=bytes(32), target=b"x"),),
                FileRole.LEFT_NEW: (Entry(b"b"),),
            }
        )
    )
    rng = Random(0)
    for _ in range(20_000):
        data = bytearray(good)
        start = rng.randrange(len(data))
        data[start : start + rng.randrange(3)] = rng.randbytes(rng.randrange(3))
        with suppress(BadRequest):
            assert all(entry.size >= 0 and entry.path[:1] != b"/" for entry in manifest.decode(bytes(data)).entries)
