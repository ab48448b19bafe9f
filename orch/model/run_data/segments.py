"""Segments: one row of the state for up to 1,024 chunks.

A new chunk has a row of its own. The leader *folds* such rows into a segment, whose *members* have *addresses*. The
members' digests and object names are only in the segment's immutable index object. A *mask* is a set of one segment's
members, with a bit for each position.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterable, Mapping, Sequence
from itertools import compress, count
from typing import Final, Literal, TypeAlias

from orch.model.command_base import Command
from orch.model.record import Record
from orch.model.run_data.stored import ChunkKey, Hold, RecordKey

SEGMENTS: Final = "data_segments"
LAYOUTS: Final = "data_layouts"
INDEX_SPACE: Final = "0-index"
"""The space of the index objects, which keep their rows. No namespace of this name has the create index 0."""
MAX_MEMBERS: Final = 1024
STRIDE: Final = 4096
"""An address is the segment's ID times this number, plus a position. So consecutive addresses share their segment."""

Condition: TypeAlias = Literal["", "restored", "lost"]
"""`restored`: a member may have a twin, which is a second row or member with its digest. `lost`: the members' digests
are unknown."""
Place: TypeAlias = bytes | int
"""Where the state has a chunk: the digest of a row, or the address of a member."""


def positions(mask: int) -> list[int]:
    return list(compress(count(), map("1".__eq__, reversed(f"{mask:b}"))))


def masks_of(addresses: Iterable[int]) -> dict[int, int]:
    """The mask of each segment that has any of these addresses."""
    masks: dict[int, int] = {}
    for address in addresses:
        segment_id, position = divmod(address, STRIDE)
        masks[segment_id] = masks.get(segment_id, 0) | 1 << position
    return masks


def has_member(masks: Mapping[int, int], address: int) -> bool:
    segment_id, position = divmod(address, STRIDE)
    return bool(masks.get(segment_id, 0) >> position & 1)


def pack_sizes(sizes: Sequence[int]) -> bytes:
    """Most chunks are full, so this takes a few bytes for a whole segment."""
    return zlib.compress(struct.pack(f"<{len(sizes)}I", *sizes))


class Use(Record):
    """The fields of a `Chunk` that decide about its deletion."""

    references: int = 0
    live_references: int = 0
    hold: Hold = "upload"
    idle_clock: int = 0
    pin_clock: int | None = None
    is_checked: bool = False
    """A commit has seen the chunk durable, and records have needed the chunk ever since."""

    @property
    def is_unfinished(self) -> bool:
        """See `Chunk.is_unfinished`."""
        return not self.references and self.hold == "upload" and self.pin_clock is None


class Cohort(Record):
    """The members of a segment that have the same use, and the sum of their sizes."""

    use: Use
    bits: bytes
    size: int

    @property
    def mask(self) -> int:
        return int.from_bytes(self.bits)


class Segment(Record):
    """`digest` is that of the index object. A deleted member is in no cohort, and its address is never used again."""

    id: int
    space: str
    digest: bytes
    packed_sizes: bytes
    is_in_bucket: bool = False
    cohorts: tuple[Cohort, ...] = ()
    condition: Condition = ""
    restore_index: int = 0
    """What the leader has learned about the members before this log index may no longer hold."""
    modify_index: int = 0

    @property
    def index_key(self) -> ChunkKey:
        return INDEX_SPACE, self.digest

    @property
    def sizes(self) -> tuple[int, ...]:
        data = zlib.decompress(self.packed_sizes)
        return struct.unpack(f"<{len(data) // 4}I", data)

    @property
    def mask(self) -> int:
        return sum(cohort.mask for cohort in self.cohorts)

    @property
    def used_mask(self) -> int:
        return sum(cohort.mask for cohort in self.cohorts if cohort.use.references)

    @property
    def checked_mask(self) -> int:
        return sum(cohort.mask for cohort in self.cohorts if cohort.use.is_checked)

    @property
    def unfinished_bytes(self) -> int:
        return sum(cohort.size for cohort in self.cohorts if cohort.use.is_unfinished)

    def addresses(self, mask: int) -> list[int]:
        return [self.id * STRIDE + position for position in positions(mask)]

    def uses(self, mask: int) -> dict[int, Use]:
        """By address, without the deleted members."""
        return {address: cohort.use for cohort in self.cohorts for address in self.addresses(cohort.mask & mask)}

    def size_of(self, mask: int) -> int:
        """Whole cohorts know their sizes, so a mask rarely costs a step for each member."""
        whole = [cohort for cohort in self.cohorts if not cohort.mask & ~mask]
        rest = mask - sum(cohort.mask for cohort in whole)
        size = sum(cohort.size for cohort in whole)
        return size + sum(map(self.sizes.__getitem__, positions(rest))) if rest else size


class Layout(Record):
    """The log index at which a space last got a segment, or at which a segment's condition changed."""

    space: str
    index: int


class SegmentCreate(Command):
    """Move chunks to a new segment, whose index object is durable. `sources` has the old places of each member.

    `incarnations` are those of the rows among the sources, and `records` are all records that need a source.
    `garbage` are the objects of twins that no member keeps. The command fails unless all of this still holds.
    """

    segment: Segment
    sources: tuple[tuple[Place, ...], ...]
    incarnations: tuple[tuple[bytes, str], ...] = ()
    records: tuple[RecordKey, ...] = ()
    garbage: tuple[str, ...] = ()
    checked_index: int = 0


class SegmentsMark(Command):
    """Set the condition of those segments that were not restored after `checked_index`."""

    ids: tuple[int, ...]
    condition: Condition
    checked_index: int


SEGMENT_CODES: Final[Mapping[int, type[Command]]] = {223: SegmentCreate, 224: SegmentsMark}
