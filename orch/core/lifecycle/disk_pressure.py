"""Decides whether allocations have filled a node's disk, and which allocation is evicted for that.

A disk is *low* when less than its *margin* is free. Amounts are bytes or inodes. `node/watchers/disk/` measures them,
and acts on the decisions. A kill cannot be undone, so an allocation is evicted only if allocations are the cause.

An allocation's *share* is its disk request. If the disk cannot hold the requests in use, the largest requests are *cut*
to smaller shares, but none to less than the margin. The *victim* is the allocation that is furthest over its share.

Example: the margin is 2 GiB. The disk has lost 3 GiB since its last measurement, and 1.5 GiB are free. Allocation A has
grown by 2.5 GiB, to 3 GiB, and requested 1 GiB. B uses 10 GiB, as requested. Allocations explain more than half of the
loss, and A is more than half of the margin over its request, so A is evicted. Had A grown by only 1 GiB, another
program would be the cause, and nothing would be stopped.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from orch.model.tenants.shares import Pool, furthest_over, overdrawn
from orch.model.util.sizes import MIB

MINOR_PART: Final = 16
"""Less than one in this many parts of a change is not its cause: a log line does not make a volume grow."""
_LAST_PART: Final = 16
"""With less than one in this many parts of the margin free, there is no time to wait for the readers of an input."""


class Change(NamedTuple):
    """What has happened on a disk since an earlier measurement."""

    lost: int
    """How much less is free."""
    growth: int
    """How much the allocations' own files have grown."""


class Pressure(NamedTuple):
    """The measurements of a low disk."""

    free: int
    margin: int
    recently: Change
    """Since the last measurement."""
    since_low: Change
    """Since the last measurement before the disk was low."""
    shared_growth: int = 0
    """What allocations have added to volumes and caches, which the node observes only once the disk is nearly low."""
    has_growing_volume: bool = False
    """Whether some of `shared_growth` is in a volume, whose files no eviction deletes."""
    has_unmeasured: bool = False
    """Whether some files of an allocation could not be measured."""


class MountedInput(NamedTuple):
    """The node's copy of an input, and the IDs of the allocations that have mounted that copy."""

    size: int
    readers: frozenset[str]


def choose_victim[K: Hashable](
    pressure: Pressure, use: Mapping[K, int], requests: Mapping[K, int], has_larger_volume: Callable[[int], bool]
) -> tuple[K, int] | None:
    """The allocation to evict, and how much of its request the disk can honour. None if no allocation is the cause.

    `has_larger_volume` tells whether a volume or a cache may take more than an amount. The answer may cost a scan.
    """
    if not _are_allocations_the_cause(pressure, pressure.recently):
        return None
    # The candidates are over their requests by more than half of the margin, or use a part of a request that is cut.
    shares: Mapping[K, int] = overdrawn(use, requests, _shortfall(pressure), pressure.margin)
    if not shares:
        # No single overrun is large, but modest overruns may add up.
        excesses = [max(use[alloc] - requests[alloc], 0) for alloc in use]
        if sum(excesses) <= pressure.margin // 2:
            return None
        # No allocation gives way for an unmeasured allocation, or for a volume, that may be further over.
        if pressure.has_unmeasured or has_larger_volume(max(excesses)):
            return None
        shares = requests
    victim = furthest_over({alloc: use[alloc] for alloc in shares}, shares)
    return victim, shares[victim]


def choose_input(
    pressure: Pressure, victim: str, inputs: Sequence[MountedInput], unused: Mapping[str, int]
) -> MountedInput | None:
    """The input whose readers are evicted instead of a `victim` that has kept to its request. None: the victim goes.

    `unused` is what each allocation's own files leave of its request, and is negative after an overrun. An input
    beyond its readers' requests has taken space that the scheduler promised to others. Readers pay only then.
    """
    own_inputs = sum(mounted.size for mounted in inputs if victim in mounted.readers)
    is_victim_over_request = own_inputs > unused[victim]
    # An evicted reader first stores its checkpoint, so its input's space is not free at once.
    is_too_late = pressure.free < pressure.margin // _LAST_PART
    if is_victim_over_request or is_too_late:
        return None
    uncovered = _uncovered(inputs, unused)
    if sum(amount for amount, _ in uncovered) <= pressure.margin // 2:
        return None
    _, furthest = max(uncovered, key=lambda pair: pair[0])
    return furthest


def _uncovered(inputs: Sequence[MountedInput], unused: Mapping[str, int]) -> list[tuple[int, MountedInput]]:
    """Charge the inputs, smallest first, to their readers' `unused` requests. Returns what is left of each input.

    For example, a reader with 3 GiB unused covers its input of 1 GiB, and leaves 2 GiB of its input of 4 GiB uncovered.
    """
    left = {alloc: max(amount, 0) for alloc, amount in unused.items()}
    uncovered = []
    for mounted in sorted(inputs, key=lambda mounted: mounted.size):
        rest = mounted.size
        for reader in sorted(mounted.readers & left.keys()):
            covered = min(left[reader], rest)
            left[reader] -= covered
            rest -= covered
        uncovered.append((rest, mounted))
    return uncovered


def _are_allocations_the_cause(pressure: Pressure, change: Change) -> bool:
    """Whether allocations explain half of the loss, or have written a whole margin."""
    if pressure.shared_growth > pressure.margin // 2:
        # The loss may have begun before the node observed the volumes, so their growth need not explain half of it.
        return True
    written = change.growth + pressure.shared_growth
    return written >= min(change.lost // 2, pressure.margin)


def _shortfall(pressure: Pressure) -> int:
    """The amount that cuts of requests must win back to restore the margin; 0 while no request may be cut."""
    # A cut can evict an allocation that has kept to its request. So cuts wait until half of the margin is gone, which
    # gives an allocation that overruns its request the time to show.
    is_half_gone = pressure.free < pressure.margin // 2
    has_waited = is_half_gone and _are_allocations_the_cause(pressure, pressure.since_low)
    # A growing volume gets no such time, because no eviction frees what the volume takes meanwhile.
    if has_waited or pressure.has_growing_volume:
        return pressure.margin - pressure.free
    return 0


def main_writers[K: Hashable](written: Mapping[K, int], added: int) -> list[K]:
    """The writers that are charged for a shared directory that has grown by `added`.

    A writer is spared if the writer has added only a minor part of an equal share of that growth.
    """
    if not written:
        return []
    equal_share = added // len(written)
    negligible = equal_share // MINOR_PART
    return [writer for writer, amount in written.items() if amount > negligible]


def eviction_message(pool: Pool, used: int, requested: int, share: int, volumes: Sequence[tuple[str, int]]) -> str:
    """Tell a user why the allocation was evicted. `volumes` are the names and sizes of the volumes that it filled."""
    amount = partial(_amount, pool)
    if pool is Pool.INODES:
        amounts = f"{amount(used)}, and the request covers {requested}"
    else:
        amounts = f"{amount(used)} used, {amount(requested)} requested"
    if share < requested:
        cause = f"could honour only {amount(share)} of this allocation's disk request ({amounts})"
        advice = "Write less, or use a node with more free space"
    else:
        cause = f"this allocation was furthest over its disk request ({amounts})"
        advice = "Request more with -disk, disk= or ephemeral_disk if a node has that much free, or write less"
    if volumes:
        sizes = " and ".join(f'{amount(size)} in the volume "{name}"' for name, size in volumes)
        advice = f"That includes {sizes}, whose files are kept. Delete files there, or use a volume on another disk"
    kept = "Of its own files, only logs, checkpoint, outputs and a sticky disk are kept"
    return f"The node was running out of {pool}, and {cause}. {kept}. {advice}"


def reader_message(pool: Pool, size: int) -> str:
    """Tell a user why the reader of an input of this size was evicted."""
    return (
        f"The node was running out of {pool} that another allocation had requested, and this allocation's request does "
        f"not cover its input of {_amount(pool, size)}. Add the input's size to -disk, disk= or ephemeral_disk"
    )


def _amount(pool: Pool, number: int) -> str:
    return f"{number} files" if pool is Pool.INODES else f"{number // MIB} MiB"
