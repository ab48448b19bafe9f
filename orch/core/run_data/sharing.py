"""What another team gets of a version: a listing, and *blocks* that hold only bytes of the listed files.

The package's docstring has the design. A listing and its blocks depend only on the stored manifests, so every server
gives the same names to the same bytes, and a download may continue on another server.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Sequence
from typing import NamedTuple, final

from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import Entry, Kind
from orch.model.errors import BadRequest
from orch.model.run_data.stored import DIGEST_BYTES, split_digests

MAX_BLOCKS = 1 << 22
"""Bounds a server's memory for one version. Large files reach the bound at 32 TiB."""


@final
class Listing:
    """Turns the stored entries of one version, in their order, into the entries that the reader sees.

    The version's files of one pack form a block, whose name is a serial number.
    """

    def __init__(self) -> None:
        self._block_count = 0
        self._open_blocks: dict[bytes, tuple[bytes, int]] = {}
        """For each pack, the name and the size so far of its newest block."""

    def show(self, stored: Entry) -> Entry:
        """The entry without the digest of its pack, and without what the entry says about its run."""
        common = stored.path, stored.kind, stored.mode, stored.mtime_ns
        if stored.kind is not Kind.FILE:
            return Entry(*common, target=stored.target)
        blocks, offset = self._place(stored)
        return Entry(*common, stored.size, stored.digest, blocks, offset)

    def _place(self, file: Entry) -> tuple[bytes, int]:
        """The names of the file's blocks, and the file's offset in the first block."""
        if not file.size:
            return b"", 0
        is_packed = len(file.chunks) == DIGEST_BYTES and file.chunks != file.digest
        if not is_packed:
            return file.chunks, 0
        name, offset = self._open_blocks.get(file.chunks, (b"", 0))
        if not name or offset + file.size > CHUNK_BYTES:  # equal files can repeat one range of a pack
            self._block_count += 1
            name, offset = self._block_count.to_bytes(DIGEST_BYTES), 0
        self._open_blocks[file.chunks] = name, offset + file.size
        return name, offset


class Block(NamedTuple):
    """Some ranges of a stored chunk. `bounds` has the start and the end of each range, in turns."""

    chunk: bytes
    bounds: array[int]

    def cut_from(self, content: bytes) -> bytes:
        """The block's bytes, given the chunk's content."""
        whole = memoryview(content)
        return b"".join(whole[start:end] for start, end in zip(self.bounds[::2], self.bounds[1::2], strict=True))


def blocks_of(entries: Iterable[Entry]) -> dict[bytes, Block]:
    """All that a reader may fetch, by the names in the `Listing` of these entries. Raises: BadRequest."""
    listing = Listing()
    blocks: dict[bytes, Block] = {}
    for stored in entries:
        shown = listing.show(stored)
        if shown.offset:
            _extend(stored, into=blocks[shown.chunks])
            continue
        for number, (name, chunk) in enumerate(
            zip(split_digests(shown.chunks), split_digests(stored.chunks), strict=False)
        ):
            size = min(CHUNK_BYTES, stored.size - number * CHUNK_BYTES)
            start = 0 if number else min(stored.offset, CHUNK_BYTES)
            blocks.setdefault(name, Block(chunk, array("I", (start, start + max(size, 0)))))
        if len(blocks) > MAX_BLOCKS:
            raise BadRequest("the version is too large to download from another namespace: use it as an input")
    return blocks


def _extend(file: Entry, *, into: Block) -> None:
    if into.bounds[-1] == file.offset:
        into.bounds[-1] += file.size
    else:
        into.bounds.extend((file.offset, file.offset + file.size))


def is_intact(name: bytes, content: bytes, files: Sequence[Entry]) -> bool:
    """Whether a fetched block is right. A serial number proves nothing, so the digests of the block's `files` do."""
    if not files:
        return digest_of(content) == name
    whole = memoryview(content)
    return all(digest_of(whole[file.offset : file.offset + file.size]) == file.digest for file in files)
