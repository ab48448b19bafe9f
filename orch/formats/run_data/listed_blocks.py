"""The files of items' listings as manifest entries and chunks, so that the SDK's ordinary download applies them."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Sequence
from typing import Final, final

from msgspec.structs import replace

from orch.core.run_data.chunks import CHUNK_BYTES
from orch.core.run_data.manifest import Entry, Kind, file_digest
from orch.formats.run_data.item_listings import ItemFile, listed_files
from orch.model.run_data.stored import DIGEST_BYTES, split_digests
from orch.model.runs.item_records import Head, Span
from orch.sdk.array.item_results import Contents

_KINDS: Final = {"file": Kind.FILE, "directory": Kind.DIRECTORY, "link": Kind.SYMLINK}


@final
class ListedBlocks:
    """A `Source` whose chunks are the blocks of the listed files."""

    def __init__(self, contents: Contents) -> None:
        self._contents = contents
        self._spans: dict[bytes, Span] = {}
        self._lock = threading.Lock()

    @staticmethod
    def digest_block(block: bytes) -> bytes:
        """The hash of a listing's digests."""
        return hashlib.sha256(block).digest()

    def entries(self, head: Head, declared: Sequence[str]) -> list[Entry]:
        """What an item wrote below the declared outputs. Raises: OrchError."""
        listing = b"".join(self._contents.read(head.listing))
        try:
            files = list(listed_files(head, listing, declared))
        except ValueError:
            raise self._contents.damaged() from None
        return [self.add(row, span) for row, span in files]

    def add(self, row: ItemFile, span: Span) -> Entry:
        """The row as an entry, with its path from the working directory. Raises: OrchError."""
        try:
            path, target = (text.encode("utf-8", "surrogateescape") for text in (row.name, row.target))
            digests = split_digests(bytes.fromhex(row.digests))
        except ValueError:
            raise self._contents.damaged() from None
        entry = Entry(path, _KINDS[row.kind], row.mode, row.mtime_ns, row.size, target=target)
        if entry.kind is not Kind.FILE:
            return entry
        place, start, size = span
        if len(digests) != -(-size // CHUNK_BYTES):
            raise self._contents.damaged()
        # Chunks are fetched in the order of their names, so a counter keeps together the small files of one blob.
        names = [len(self._spans).to_bytes(DIGEST_BYTES)] if len(digests) == 1 else digests
        for name, offset in zip(names, range(0, size, CHUNK_BYTES), strict=True):
            self._spans[name] = Span(place, start + offset, min(CHUNK_BYTES, size - offset))
        return replace(entry, digest=file_digest(digests), chunks=b"".join(names))

    def prepare(self, digests: Sequence[bytes]) -> None:
        """Each read locates its own chunks."""

    def get(self, digest: bytes) -> bytes:
        with self._lock:  # or else each thread would fetch the chunk that neighbouring files share
            return b"".join(self._contents.read(self._spans[digest]))
