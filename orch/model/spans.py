"""How a folded record lists its chunks: in the order of `DataRecord.digests`, as spans of consecutive addresses.

A span with the address 0 stands for the next digests of `needs`, which have rows. Because the order is kept, a record
and its manifest together tell the digest of each address.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final

from msgspec.structs import replace

from orch.model.segments import STRIDE, Place
from orch.model.stored import DataRecord, split_digests

_SPAN: Final = struct.Struct("<QI")


def fingerprint(digests: Iterable[bytes]) -> bytes:
    return hashlib.sha256(b"".join(digests)).digest()


def pack_spans(spans: Iterable[tuple[int, int]]) -> bytes:
    """Joins neighbours. Each span is a first address and a length."""
    joined: list[list[int]] = []
    for start, length in spans:
        if joined and start == (joined[-1][0] and joined[-1][0] + joined[-1][1]):
            joined[-1][1] += length
        else:
            joined.append([start, length])
    return b"".join(_SPAN.pack(*span) for span in joined)


def masks_in(spans: bytes | None) -> dict[int, int]:
    """The mask of each segment that the spans touch."""
    masks: dict[int, int] = {}
    for start, length in _SPAN.iter_unpack(spans or b""):
        if start:
            segment_id, position = divmod(start, STRIDE)
            masks[segment_id] = masks.get(segment_id, 0) | ((1 << length) - 1) << position
    return masks


def _stretches(record: DataRecord) -> Iterator[range | list[bytes]]:
    digests = iter(record.row_digests)
    if not record.spans:
        yield list(digests)
        return
    for start, length in _SPAN.iter_unpack(record.spans):
        yield range(start, start + length) if start else list(islice(digests, length))


def places_of(record: DataRecord) -> list[Place]:
    """In the order of the record's digests."""
    places: list[Place] = []
    for stretch in _stretches(record):
        places += stretch
    return places


def moved(record: DataRecord, rows: Mapping[bytes, int], members: Mapping[int, Mapping[int, int]]) -> DataRecord:
    """The record with new addresses: for `rows` by digest, and for `members` by segment and old address."""
    spans: list[tuple[int, int]] = []
    needs: list[bytes] = []
    for stretch in _stretches(record):
        if not isinstance(stretch, range):
            spans += _spans_of_rows(stretch, rows)
            needs += [digest for digest in stretch if digest not in rows]
        elif addresses := members.get(stretch.start // STRIDE):
            spans += [(addresses.get(address, address), 1) for address in stretch]
        else:
            spans.append((stretch.start, len(stretch)))
    if not any(start for start, _ in spans):
        return record
    whole = record.fingerprint or fingerprint(record.digests)
    return replace(record, spans=pack_spans(spans), needs=b"".join(needs), fingerprint=whole)


def _spans_of_rows(digests: Sequence[bytes], rows: Mapping[bytes, int]) -> Iterator[tuple[int, int]]:
    done = 0
    for at in [at for at, digest in enumerate(digests) if digest in rows]:
        if at > done:
            yield 0, at - done
        yield rows[digests[at]], 1
        done = at + 1
    if done < len(digests):
        yield 0, len(digests) - done


def unfolded(record: DataRecord, digests: Sequence[bytes]) -> DataRecord:
    """The record as its writer made it, given the digest of each of its places."""
    own = len(set(split_digests(record.content.chunks)))
    return replace(record, needs=b"".join(digests[own:]), spans=None, fingerprint=None)
