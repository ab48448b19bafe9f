"""Reads chunks back from the files that the node has written, so that serving other nodes takes no second copy."""

from __future__ import annotations

from array import array
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, final

from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import Entry
from orch.model.run_data.stored import split_digests
from orch.node.run_data.host.scanner import Cursor


class _Piece(NamedTuple):
    path: bytes
    start: int
    size: int


@final
class _Pieces:
    """The pieces of one chunk. An object for each piece would take 100 MiB more for a million files."""

    __slots__ = ("_numbers", "_paths")

    def __init__(self) -> None:
        self._paths: list[bytes] = []
        self._numbers = array("q")
        """For each path, the piece's offset in the chunk, its start in the file, and its size."""

    def add(self, offset: int, piece: _Piece) -> None:
        if not self._paths or self._numbers[-3] != offset:  # a file may repeat one chunk many times
            self._paths.append(piece.path)
            self._numbers.extend((offset, piece.start, piece.size))

    def in_order(self) -> list[_Piece]:
        """One piece for each offset."""
        by_offset: dict[int, _Piece] = {}
        for position, path in enumerate(self._paths):
            offset, start, size = self._numbers[3 * position : 3 * position + 3]
            by_offset.setdefault(offset, _Piece(path, start, size))
        return [by_offset[offset] for offset in sorted(by_offset)]


@final
class SharedTree:
    """Implements `Tree`. A task may change the files, so only content with the requested digest leaves this class.

    `directories` are where the entries are, or will be after a rename. `cached` is another place for chunks.
    A pack that also holds other files cannot be read back, so other nodes get such a pack from the store.
    """

    def __init__(
        self,
        entries: Iterable[Entry],
        *directories: Path,
        cached: Callable[[bytes], bytes | None] = lambda _: None,
    ) -> None:
        self._directories = directories
        self._cached = cached
        self._pieces: defaultdict[bytes, _Pieces] = defaultdict(_Pieces)
        for entry in entries:
            for number, digest in enumerate(split_digests(entry.chunks)):
                start = number * CHUNK_BYTES
                piece = _Piece(entry.path, start, min(entry.size - start, CHUNK_BYTES))
                self._pieces[digest].add(entry.offset, piece)

    def exists(self) -> bool:
        with suppress(OSError):
            return any(directory.is_dir() for directory in self._directories)
        return False

    def read(self, digest: bytes) -> bytes | None:
        if digest not in self._pieces:
            return None
        pieces = self._pieces[digest].in_order()
        if sum(piece.size for piece in pieces) <= CHUNK_BYTES:
            for directory in self._directories:
                with suppress(OSError), Cursor(directory) as cursor:
                    content = b"".join(_read(cursor, piece) for piece in pieces)
                    if digest_of(content) == digest:
                        return content
        return self._cached(digest)


def _read(cursor: Cursor, piece: _Piece) -> bytes:
    with cursor.open(piece.path) as file:
        file.seek(piece.start)
        return file.read(piece.size)
