"""Reads what an array's worker has stored of an item. `task/items/item_record.py` writes the format.

A task is not trusted, so a malformed record is a ValueError.
"""

from __future__ import annotations

import binascii
from typing import Final, NamedTuple

from orch.model.errors import DataLost
from orch.model.runs.calls import CANCELLED, LogEntry, Outcome
from orch.task.calls import heads

INLINE: Final = "="
IN_MANIFEST: Final = "@"
CHECKPOINTS: Final = b"local/checkpoint/item-%d"
"""Where an item's generation has the checkpoint, by the item's index."""
INTERRUPTED: Final = b"interrupted"
"""Where the generation of an interrupted item has the outputs, below the item's index."""


class Span(NamedTuple):
    """`size` bytes from `start` of the content at a place."""

    place: str
    start: int
    size: int

    def inline(self) -> bytes | None:
        """The bytes, unless a blob has them."""
        if not self.place.startswith(INLINE):
            return None
        data = binascii.a2b_base64(self.place[1:])[self.start : self.start + self.size]
        if len(data) < self.size:
            raise ValueError("the content is too short")
        return data

    def in_blob(self) -> tuple[str, int]:
        """The name of the blob that has the bytes, and their offset in the blob."""
        name, offset = self.place.split(".")
        return name, _natural(offset) + self.start


class Head(NamedTuple):
    item: int
    exit_code: int
    stdout_bytes: int
    stderr_bytes: int
    place: str
    listing_bytes: int
    listing_place: str
    error: str

    @property
    def stdout(self) -> Span:
        return Span(self.place, 0, self.stdout_bytes)

    @property
    def stderr(self) -> Span:
        return Span(self.place, self.stdout_bytes, self.stderr_bytes)

    @property
    def manifest(self) -> str:
        """The blob of the manifest with the item's outputs; empty if the item has a listing or no outputs."""
        return self.listing_place[1:].removesuffix(".0") if self.listing_place.startswith(IN_MANIFEST) else ""

    @property
    def listing(self) -> Span:
        return Span(self.listing_place, 0, self.listing_bytes)


def damaged(job_id: str) -> DataLost:
    """The error that a reader gives its caller for a malformed record."""
    return DataLost(f"the record of an item of job {job_id!r} is damaged")


def _natural(text: str) -> int:
    if not text.isdecimal() or len(text) > 18:
        raise ValueError(f"{text!r:.40} is no size or index")
    return int(text)


def files_of(outcome: Outcome) -> tuple[int, str]:
    """The index of an item or of a map's call, and the blob of the manifest with its files; empty if it has none."""
    if outcome.item_index is None:
        return outcome.call, heads.files_blob(outcome.head)
    head = decode_head(outcome.head)
    return head.item, head.manifest


def decode_head(head: bytes) -> Head:
    line, _, error = head.decode(errors="replace").partition("\n")
    _, item, exit_code, stdout, stderr, place, listing, listing_place = line.split(" ")
    sizes = _natural(stdout), _natural(stderr)
    return Head(_natural(item), int(exit_code), *sizes, place, _natural(listing), listing_place, error)


def highest_exit_code(entry: LogEntry) -> int:
    """Of the items that have failed or were cancelled with this entry; 0 if there are none."""
    failed = (outcome for outcome in entry.outcomes if outcome.is_error and outcome.item_index is not None)
    return max([CANCELLED if entry.cancelled else 0, *map(_exit_code_of_failure, failed)])


def _exit_code_of_failure(outcome: Outcome) -> int:
    try:
        code = decode_head(outcome.head).exit_code
    except ValueError:  # the item's readers report the damage
        return 1
    return code if 0 < code < 256 else 1
