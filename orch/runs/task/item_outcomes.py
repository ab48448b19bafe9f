"""The outcomes of items that a worker has not reported yet. An outcome is reported once its content is stored."""

from __future__ import annotations

import binascii
import json
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from .item_record import DIGEST_BLOCK_BYTES, FILE, INLINE, Head, Written
from .node_api import Rejected, store, store_blocks

INLINE_BYTES = 2 << 10
INLINE_LISTING_BYTES = 16 << 10
REPORT_BYTES = 2 << 20
BLOB_BYTES = 8 << 20
BLOCK_BYTES = 1 << 20


class Part(NamedTuple):
    """The first `size` bytes of a file."""

    path: str
    size: int


def _blocks(parts: Sequence[Part]) -> Iterator[bytes]:
    """Raises: Rejected."""
    for path, size in parts:
        try:
            with open(path, "rb") as file:
                for start in range(0, size, BLOCK_BYTES):
                    wanted = min(BLOCK_BYTES, size - start)
                    if len(block := file.read(wanted)) < wanted:
                        raise Rejected(f"{path} became shorter while it was read")
                    yield block
        except OSError as error:
            raise Rejected(f"cannot read {path}: {error.strerror}") from None


def _with_digests(row: Written) -> Written:
    """Raises: Rejected."""
    import hashlib  # slow, and an array without outputs does without

    hashes = []
    for number, block in enumerate(_blocks([Part(row.name, row.size)]) if row.kind == FILE else ()):
        if number * BLOCK_BYTES % DIGEST_BLOCK_BYTES == 0:
            hashes.append(hashlib.sha256())
        hashes[-1].update(block)
    return row._replace(digests="".join(sha.hexdigest() for sha in hashes))


def _inline(data: bytes) -> str:
    return INLINE + binascii.b2a_base64(data, newline=False).decode()


def _with_listing(head: Head, written: Sequence[Written]) -> Head:
    """Raises: Rejected."""
    listing = json.dumps([_with_digests(row) for row in written], separators=(",", ":")).encode()
    place = _inline(listing) if len(listing) <= INLINE_LISTING_BYTES else f"{store([listing])}.0"
    return head._replace(listing_bytes=len(listing), listing_place=place)


class ItemOutcomes:
    def __init__(self) -> None:
        self.count = 0
        self._ready: list[dict[str, object]] = []
        self._ready_bytes = 0
        self._unstored: list[tuple[int, Head, bytes]] = []
        self._unstored_bytes = 0

    @property
    def is_full(self) -> bool:
        return self._ready_bytes > REPORT_BYTES or self._unstored_bytes >= BLOB_BYTES

    def add(self, call: int, head: Head, logs: Sequence[Part], written: Sequence[Written]) -> None:
        """Afterwards the logs and the written files may change."""
        self.count += 1
        parts = [part for part in (*logs, *(Part(row.name, row.size) for row in written)) if part.size]
        if not parts and not written:
            self._finish(call, head)
            return
        size = sum(part.size for part in parts)
        try:
            if written:
                head = _with_listing(head, written)
            if size >= BLOB_BYTES:
                self._finish(call, head._replace(place=f"{store_blocks(size, lambda: _blocks(parts))}.0"))
                return
            content = b"".join(_blocks(parts))
        except Rejected as rejection:
            self._fail(call, head, rejection)
            return
        if size <= INLINE_BYTES:
            self._finish(call, head._replace(place=_inline(content)))
            return
        self._unstored.append((call, head, content))
        self._unstored_bytes += size
        self._ready_bytes += 2 * len(head.listing_place)

    def report(self) -> list[dict[str, object]]:
        """The outcomes for an exchange. The contents of middling size share a blob."""
        unstored = self._unstored
        self._unstored = []
        try:
            blob = store([content for _, _, content in unstored]) if unstored else ""
        except Rejected as rejection:
            for call, head, _ in unstored:
                self._fail(call, head, rejection)
            return self._ready
        offset = 0
        for call, head, content in unstored:
            self._finish(call, head._replace(place=f"{blob}.{offset}"))
            offset += len(content)
        return self._ready

    def _fail(self, call: int, head: Head, rejection: Rejected) -> None:
        error = f"{head.error}\nthe item's log and outputs cannot be stored: {rejection}"
        self._finish(call, Head(head.item, head.exit_code, error=error.lstrip()))

    def _finish(self, call: int, head: Head) -> None:
        text = binascii.b2a_base64(head.encode(), newline=False).decode()
        self._ready.append({"Call": call, "IsError": bool(head.error), "Head": text})
        self._ready_bytes += len(text)
