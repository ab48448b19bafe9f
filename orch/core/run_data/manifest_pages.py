"""Reads the files of a manifest in pages, so that a manifest of millions of files is never in memory as a whole.

A page is a `Manifest` with some of the written or the unchanged entries. The other roles and fields are skipped.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, final

import msgpack
import msgspec
from msgspec.structs import replace

from orch.core.run_data.manifest import READABLE_LISTS, Entry, FileRole, Manifest, decode
from orch.model.errors import BadRequest

PAGE_ENTRIES = 2000
"""A page then takes about 1 MiB."""
_READ_BYTES: Final = 64 << 10


def read_pages(parts: Iterable[bytes]) -> Iterator[Manifest]:
    """The pages of the encoded manifest that arrives in these parts. Raises: BadRequest, as `decode` does."""
    stream = _Stream(parts)
    unpacker = msgpack.Unpacker(stream, read_size=_READ_BYTES, max_buffer_size=0)

    def next_values(count: int) -> list[msgspec.Raw]:
        values = []
        for _ in range(count):
            start = unpacker.tell()
            unpacker.skip()
            values.append(msgspec.Raw(stream.take(start, unpacker.tell())))
        return values

    try:
        for _ in range(unpacker.read_map_header()):
            field = msgspec.msgpack.decode(next_values(1)[0], type=str)
            if field in READABLE_LISTS:
                count = unpacker.read_array_header()
                for start in range(0, count, PAGE_ENTRIES):
                    yield decode(msgspec.msgpack.encode({field: next_values(min(PAGE_ENTRIES, count - start))}))
            elif field == "version":
                decode(msgspec.msgpack.encode({field: next_values(1)[0]}))
            else:
                next_values(1)
    except (msgpack.UnpackException, msgspec.DecodeError, ValueError) as error:
        raise BadRequest(f"the manifest is malformed: {error}") from None


def joined(pages: Iterable[Manifest]) -> Manifest:
    """One manifest with the files of all pages. Its entries share their equal values, which saves a quarter."""
    chunks: dict[bytes, bytes] = {}
    numbers: dict[int, int] = {}

    def compact(entry: Entry) -> Entry:
        return replace(
            entry,
            chunks=chunks.setdefault(entry.chunks, entry.chunks),
            mode=numbers.setdefault(entry.mode, entry.mode),
            size=numbers.setdefault(entry.size, entry.size),
        )

    files: dict[FileRole, list[Entry]] = {}
    for page in pages:
        for role, entries in page.files.items():
            files.setdefault(role, []).extend(map(compact, entries))
    return Manifest(files={role: tuple(entries) for role, entries in files.items()})


@final
class _Stream:
    """The parts as a file for `msgpack`, which only finds where each value ends. Keeps what was read until `take`."""

    def __init__(self, parts: Iterable[bytes]) -> None:
        self._parts = filter(None, parts)
        self._unread = memoryview(b"")
        self._kept = bytearray()
        self._kept_from = 0

    def read(self, size: int) -> bytes:
        if not self._unread:
            self._unread = memoryview(b"")  # frees the last part before the next part is fetched
            self._unread = memoryview(next(self._parts, b""))
        data = bytes(self._unread[:size])
        self._unread = self._unread[size:]
        self._kept += data
        return data

    def take(self, start: int, end: int) -> bytes:
        """The bytes between two positions. All bytes before `end` are forgotten."""
        data = bytes(self._kept[start - self._kept_from : end - self._kept_from])
        del self._kept[: end - self._kept_from]
        self._kept_from = end
        return data
