"""Which placement groups a host holds for CPU or memory.

Allocations share coarse blocks, and an unused block is kept for a while, so that most starts need no call to Ray. The
host prefers a few large groups, like the digits of a binary number. It removes a group only when other granted groups
cover the allocations, so it falls back to single blocks if Ray's own work leaves no capacity for both.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Set
from dataclasses import dataclass
from math import inf
from typing import Final, final

from orch.core.ledger.layout import Pool

STEADY: Final = 10.0
"""Seconds for which Ray must use an amount before the scheduler is told. Each report is a Raft write."""
EPSILON: Final = 1e-3


@dataclass(slots=True)
class Group:
    """A placement group that has been requested. `card` is the accelerator that Ray chose for it, once known."""

    is_granted: bool = False
    needed_at: float = -inf
    card: str | None = None
    is_queued: bool = False
    """Ray's head has yet to decide. It may already count the group as used, which looks like Ray's own work."""


@final
class Blocks:
    """The groups of one pool, by slot number, and what Ray's own work leaves of the pool."""

    def __init__(self, pool: Pool) -> None:
        self.pool = pool
        self.groups: dict[int, Group] = {}
        self.observed_at = -inf
        self._sizes = pool.sizes()
        self._total = self._obtainable = sum(pool.blocks)
        self._samples: deque[tuple[float, int]] = deque([(-inf, self._obtainable)])

    @property
    def held(self) -> int:
        """The amount that Ray has granted."""
        return self._amount(self._granted())

    @property
    def is_ray_idle(self) -> bool:
        """Whether Ray's own work used none of the pool at the last observation."""
        return self._obtainable >= self._total

    def _granted(self) -> set[int]:
        return {number for number, group in self.groups.items() if group.is_granted}

    def _amount(self, numbers: Iterable[int]) -> int:
        return sum(self._sizes[number] for number in numbers)

    def covers(self, used: float) -> bool:
        """Whether the granted groups suffice for allocations that use this much."""
        return self.pool.need(used) <= self.held

    def is_contended(self, used: float, since: float) -> bool:
        """Whether an observation made after `since` shows that Ray's own work leaves too little for `used`."""
        return self.observed_at >= since and self.pool.need(used) > max(self._obtainable, self.held)

    def plan(self, used: float, now: float, linger: float, brief: float) -> None:
        """Add and drop groups so that they suffice for `used`.

        An unused group stays for `linger`. Allocations stay on groups that are too large for at most `brief`, because
        those groups cannot go back once Ray's own work has taken the room for their replacements.
        """
        need, granted = self.pool.need(used), self._granted()
        best = self._with_blocks(self._large_groups(need), need, granted)
        in_use = self._cover(need, granted, best)
        is_covered = self._amount(in_use) >= need
        if self._amount(best | granted) > max(self._obtainable, self.held):
            needed = self._with_blocks(in_use, need, granted)
        elif is_covered and all(now - self.groups[number].needed_at < brief for number in in_use - best):
            needed = best & granted  # a brief change of the need is not worth new groups
        else:
            needed = best
        for number in needed:
            self.groups.setdefault(number, Group()).needed_at = now
        for number in self.groups.keys() - needed - in_use:
            kept_for = linger if self._is_replaceable(number) else brief
            if number not in granted or now - self.groups[number].needed_at >= kept_for:
                del self.groups[number]

    def _is_replaceable(self, number: int) -> bool:
        """Whether Ray's own work leaves room for the groups of a smaller allocation that would inherit this group."""
        smaller = self._sizes[number] - self.pool.blocks[0]
        return self.is_ray_idle or smaller <= max(self._obtainable - self.held, 0)

    def _large_groups(self, need: float) -> set[int]:
        """The large groups that the need fills, up to less than a block."""
        chosen: set[int] = set()
        for number in sorted(self._sizes.keys() - range(len(self.pool.blocks))):
            if self._amount({*chosen, number}) < need + self.pool.blocks[0]:
                chosen.add(number)
        return chosen

    def _with_blocks(self, groups: Set[int], need: float, granted: Set[int]) -> set[int]:
        """These groups and enough single blocks for the need, granted blocks first."""
        chosen = set(groups)
        for number in sorted(range(len(self.pool.blocks)), key=lambda number: number not in granted):
            if self._amount(chosen) < need and self._amount({*chosen, number}) <= self._total:
                chosen.add(number)
        return chosen

    def _cover(self, need: float, granted: Set[int], best: Set[int]) -> set[int]:
        """The granted groups on which the allocations rely, preferably those of `best`."""
        kept = set(granted)
        for number in sorted(granted, key=lambda number: (number in best, -self._sizes[number], -number)):
            if self._amount(kept - {number}) >= need:
                kept.remove(number)
        return kept

    def observe(self, available: float, now: float) -> None:
        """Take in how much Ray reports as free."""
        self._obtainable, granted = self.held, self._granted()
        for number, size in enumerate(self.pool.blocks):
            if number not in granted and self._obtainable + size <= self._total:
                if size > available + EPSILON:
                    break
                available -= size
                self._obtainable += size
        self.observed_at = now
        self._samples.append((now, self._obtainable))
        while self._samples[1][0] <= now - STEADY:
            self._samples.popleft()

    def confirm(self) -> None:
        """An allocation was declined: report the latest observation without waiting for it to be steady."""
        self._samples = deque([(-inf, self._obtainable)])

    def unavailable(self, used: float) -> float:
        """How much the scheduler must leave alone. It never cuts into what running allocations use."""
        obtainable = max(amount for _, amount in self._samples)
        if obtainable >= self._total:
            return 0
        return max(self.pool.usable - max(self.pool.private + obtainable, used), 0)
