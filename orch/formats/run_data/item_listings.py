"""The outputs of an array's item as feature level 4 stored them, and as an upload of release 0.4.0 still does.

The bytes of the files follow the item's logs, and a listing in JSON describes the files. A task is not trusted, so a
malformed listing is a ValueError.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

import msgspec

from orch.model.runs.item_records import Head, Span


class ItemFile(NamedTuple):
    """A row of a listing."""

    name: str
    kind: Literal["file", "directory", "link"]
    mode: int
    mtime_ns: int
    size: int
    target: str
    digests: str


def listed_files(head: Head, listing: bytes, declared: Sequence[str]) -> Iterator[tuple[ItemFile, Span]]:
    """What the item wrote below the declared paths, each with its content."""
    try:
        rows = msgspec.convert(json.loads(listing or b"[]"), list[ItemFile])  # names may have lone surrogates
    except (RecursionError, msgspec.ValidationError) as error:
        raise ValueError(str(error)) from None
    prefixes = tuple(f"{name}/" for name in declared)
    start = head.stdout_bytes + head.stderr_bytes
    for row in rows:
        if not 0 <= row.size < 1 << 60:
            raise ValueError("a file has an invalid size")
        if f"{row.name}/".startswith(prefixes):
            yield row, Span(head.place, start, row.size)
        start += row.size
