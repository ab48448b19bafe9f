"""Turns the content of files into chunks and manifest entries, and back. The callers open and write the files."""

from __future__ import annotations

import zlib
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from itertools import groupby
from operator import attrgetter
from typing import Final, final

from msgspec.structs import replace

from orch.common.run_data.transfer import Sender, Source, fetch
from orch.core.run_data.chunks import CHUNK_BYTES, Buffer, digest_of
from orch.core.run_data.manifest import PACKED_BYTES, Entry, Kind, file_digest
from orch.core.run_data.reuse import PackedFiles
from orch.model.errors import BadRequest, DataLost
from orch.model.run_data.stored import DIGEST_BYTES, split_digests

MIN_PACK_BYTES: Final = 512 << 10
MEAN_PACK_BYTES: Final = 2 << 20

Read = Callable[[int], bytes]
"""Reads up to that many bytes of a file, as `os.read` does."""
Hash = Callable[[bytes], bytes]


class FileShrank(OSError):
    """A file ended before the size that its entry has."""


@final
class Packer:
    """Collects the entries of one manifest.

    A file's path decides whether a pack ends after that file. If files are added in a fixed order, a changed file
    therefore changes its own pack, and rarely any other. A small file that is among the `stored` files is not packed.
    """

    def __init__(self, sender: Sender, stored: PackedFiles | None = None) -> None:
        self._sender = sender
        self._stored = stored or PackedFiles()
        self._entries: list[Entry] = []
        self._pack = bytearray()
        self._packed: list[tuple[Entry, bytes, int]] = []

    def add(self, entry: Entry) -> None:
        """Add a directory, a symlink, or a file whose chunks `Sender.keep` has confirmed."""
        self._entries.append(entry)

    def add_file(self, entry: Entry, read: Read) -> None:
        """Add a file with the first `entry.size` bytes that `read` gives. Raises: FileShrank."""
        if 0 < entry.size < PACKED_BYTES:
            self._add_small(entry, _read_exactly(read, entry.size))
            return
        digests = [self._sender.add(block) for block in _blocks(read, entry.size)]
        self._entries.append(replace(entry, digest=file_digest(digests), chunks=b"".join(digests), offset=0))

    def _add_small(self, entry: Entry, content: bytes) -> None:
        digest = digest_of(content)
        if place := self._stored.find(digest):
            self._entries.append(replace(entry, digest=digest, chunks=place[0], offset=place[1]))
            self._sender.skip(len(content))
            return
        if len(self._pack) + len(content) > CHUNK_BYTES:
            self.end_pack()
        self._packed.append((entry, digest, len(self._pack)))
        self._pack += content
        if len(self._pack) >= MIN_PACK_BYTES and zlib.crc32(entry.path) % MEAN_PACK_BYTES < len(content):
            self.end_pack()

    def end_pack(self) -> None:
        """Keep the files so far apart from later files, such as files that change with every run."""
        if not self._packed:
            return
        pack = self._sender.add(bytes(self._pack))
        for entry, digest, offset in self._packed:
            self._entries.append(replace(entry, digest=digest, chunks=pack, offset=offset))
        self._pack.clear()
        self._packed.clear()

    def entries(self) -> tuple[Entry, ...]:
        """All entries, by path."""
        self.end_pack()
        return tuple(sorted(self._entries, key=attrgetter("path")))


def digest_of_file(read: Read, size: int, digest_block: Hash = digest_of) -> bytes:
    """The digest that an entry of this file would have. Raises: FileShrank."""
    return file_digest([digest_block(block) for block in _blocks(read, size)])


def _blocks(read: Read, size: int) -> Iterator[bytes]:
    for start in range(0, size, CHUNK_BYTES):
        yield _read_exactly(read, min(CHUNK_BYTES, size - start))


def _read_exactly(read: Read, size: int) -> bytes:
    data = read(size)
    while len(data) < size:
        more = read(size - len(data))
        if not more:
            raise FileShrank("the file became shorter while it was read")
        data += more
    return data


@final
class Salvage:
    """A `Source` that gives an empty chunk for a lost chunk, so that `unpack` reaches the intact files."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self.losses: dict[bytes, DataLost] = {}

    def prepare(self, digests: Sequence[bytes]) -> None:
        self._source.prepare(digests)

    def get(self, digest: bytes) -> Buffer:
        try:
            return self._source.get(digest)
        except DataLost as error:
            self.losses[digest] = error
            return b""

    def has_lost(self, entry: Entry) -> bool:
        """Whether an unpacked file is incomplete."""
        return bool(self.losses) and any(digest in self.losses for digest in split_digests(entry.chunks))


def unpack(source: Source, entries: Iterable[Entry]) -> Generator[tuple[Entry, Iterable[memoryview]]]:
    """Each file among the entries with its content in parts, in an order that fetches each pack once.

    Where the source gives an empty chunk, as `Salvage` does, the content of that chunk's files ends early.
    Raises: what `Source.get` raises; BadRequest if an entry does not match its chunks.
    """
    files = sorted((entry for entry in entries if entry.kind is Kind.FILE), key=attrgetter("chunks"))
    groups = [list(group) for _, group in groupby(files, key=attrgetter("chunks"))]
    digests: list[bytes] = []
    for group in groups:
        for entry in group if len(group[0].chunks) > DIGEST_BYTES else group[:1]:
            digests += split_digests(entry.chunks)
    with closing(fetch(source, digests)) as contents:
        for group in groups:
            if len(group[0].chunks) > DIGEST_BYTES:
                for entry in group:
                    parts = _large_file(entry, contents)
                    yield entry, parts
                    deque(parts, maxlen=0)  # the caller may have skipped the file
                continue
            pack = memoryview(next(contents) if group[0].chunks else b"")
            for entry in group:
                if pack and entry.offset + entry.size > len(pack):
                    raise _mismatch(entry)
                yield entry, (pack[entry.offset : entry.offset + entry.size],)


def _large_file(entry: Entry, contents: Iterator[Buffer]) -> Iterator[memoryview]:
    has_gap = False
    for start in range(0, entry.size, CHUNK_BYTES):
        content = next(contents)
        has_gap = has_gap or not content
        if has_gap:
            continue
        if entry.offset or len(content) != min(CHUNK_BYTES, entry.size - start):
            raise _mismatch(entry)
        yield memoryview(content)


def _mismatch(entry: Entry) -> BadRequest:
    return BadRequest(f"the manifest's chunks do not match the size of {entry.path!r:.200}")
