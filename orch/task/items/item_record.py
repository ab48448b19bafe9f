"""What is stored of an array's item. `orch/model/runs/item_records.py` reads it.

An item's *content* is its stdout and its stderr. The head of the item's outcome is a line that says where the content
and the outputs are, and for a failed item the reason:

    item INDEX EXIT_CODE STDOUT_BYTES STDERR_BYTES PLACE LISTING_BYTES LISTING_PLACE

A place is `BLOB.OFFSET`, or `=` and the bytes in Base64. `@BLOB.0` as the listing's place names a manifest, which has
the item's outputs below `INDEX/`. LISTING_BYTES is 1 with a manifest, and 0 for an item without outputs.
"""

from __future__ import annotations

from typing import NamedTuple

INLINE = "="
IN_MANIFEST = "@"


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
