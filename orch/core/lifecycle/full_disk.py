"""Decides whether a run that has failed on a full disk moves without using a retry.

A run that fills every disk must not move for ever. The request, `ephemeral_disk`, cannot settle that alone, because
many runs write more than the small default. So a run over its request moves too, but only a few times, and only while
most of the disk's data is not its own.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from orch.model.util.sizes import MIB

FULL_PART: Final = 100
"""A disk is full with less than one in so many parts free, up to the maximums below."""
FULL_BYTES: Final = 64 * MIB
"""Some file systems reject writes before their last block is used, and a failed program may delete its draft."""
FULL_INODES: Final = 64
MOVES_OVER_REQUEST: Final = 3


class Capacity(NamedTuple):
    """A disk's bytes or inodes. `total` is 0 on a file system that has no fixed number of inodes."""

    total: int
    free: int


class Claim(NamedTuple):
    """What an allocation has on the disk, the bytes that it has requested, and how often the run was requeued."""

    bytes: int
    inodes: int
    requested_bytes: int
    requeues: int


def is_full(space: Capacity, inodes: Capacity) -> bool:
    """Whether a write may have failed for lack of bytes or of inodes."""
    return _is_used_up(space, FULL_BYTES) or _is_used_up(inodes, FULL_INODES)


def is_filled_by_others(space: Capacity, inodes: Capacity, claim: Claim) -> bool:
    """Whether the host, and not the run, is at fault for a full disk."""
    capacity, own = (space, claim.bytes) if _is_used_up(space, FULL_BYTES) else (inodes, claim.inodes)
    if 2 * own >= capacity.total - capacity.free:
        return False
    # A share of the inodes is the same part of the disk as the requested bytes.
    is_within_request = own * space.total <= claim.requested_bytes * capacity.total
    return is_within_request or claim.requeues < MOVES_OVER_REQUEST


def _is_used_up(capacity: Capacity, most: int) -> bool:
    return capacity.free < min(capacity.total // FULL_PART, most)
