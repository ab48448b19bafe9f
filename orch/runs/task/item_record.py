"""What is stored of an array's item. `orch/model/item_records.py` reads it.

An item's *content* is its stdout, its stderr and the bytes of its output files. Its *listing* describes those files in
JSON, and is stored apart, so that it can be read without the content. The head of the item's outcome is a line that
says where both are, and for a failed item the reason:

    item INDEX EXIT_CODE STDOUT_BYTES STDERR_BYTES PLACE LISTING_BYTES LISTING_PLACE

A place is `BLOB.OFFSET`, or `=` and the bytes in Base64.
"""

from __future__ import annotations

from typing import NamedTuple

INLINE = "="
FILE, DIRECTORY, LINK = "file", "directory", "link"
DIGEST_BLOCK_BYTES = 8 << 20
"""The store's `CHUNK_BYTES`, in which a download compares and resumes files."""


class Head(NamedTuple):
    item: int
    exit_code: int
    stdout_bytes: int = 0
    stderr_bytes: int = 0
    place: str = INLINE
    listing_bytes: int = 0
    listing_place: str = INLINE
    error: str = ""

    def encode(self) -> bytes:
        line = " ".join(map(str, self[:-1]))
        return f"item {line}\n{self.error}".encode(errors="replace")


class Written(NamedTuple):
    """A row of the listing. `name` is a path from the working directory, and `target` is that of a link.

    `digests` has the hexadecimal SHA-256 of each block of a file. The standard library lacks the store's BLAKE3.
    """

    name: str
    kind: str
    mode: int = 0o755
    mtime_ns: int = 0
    size: int = 0
    target: str = ""
    digests: str = ""
