"""Which placement groups a host holds for its GPUs (or TPUs): one for each card, or one for all cards.

Ray chooses the card of a group, and says neither which card is free nor which card its own work uses. The host
therefore searches: it takes free cards and keeps them until it has the cards that it wants, and then returns the rest.
If a group stays pending during a search, every card that the host does not hold belongs to Ray's own work.

A group cannot shrink, and Ray's own work could take a card between two groups. So only an allocation that has all cards
to itself starts on the group for all cards.
"""

from __future__ import annotations

from collections.abc import Set
from math import inf
from typing import Final, final

from orch.core.ledger.blocks import EPSILON, Group

SETTLE: Final = 2.0
"""Seconds without a grant after which a pending group counts as blocked by Ray's own work."""


@final
class Cards:
    """The groups of one accelerator resource, by slot number, and the cards that Ray's own work holds."""

    def __init__(self, ids: tuple[str, ...]) -> None:
        self.ids = ids
        self.groups: dict[int, Group] = {}
        self.rays: frozenset[str] = frozenset()
        self.searched_at = -inf
        """When a search last established `rays`."""
        self._progress_at: float | None = None
        """When the current search began or was last granted a card; None: there is no search."""
        self._is_stale = False
        self._ray_use = self._explained_use = 0.0
        self._observed_at = -inf

    @property
    def held(self) -> set[str]:
        """The cards that Ray is known to have granted."""
        if self._count_granted() == len(self.ids):
            return set(self.ids)
        return {group.card for group in self.groups.values() if group.is_granted and group.card is not None}

    @property
    def whole(self) -> Group | None:
        """The group for all cards. While this group exists, there is no other."""
        return self.groups.get(len(self.ids))

    def _count_granted(self) -> int:
        if self.whole is not None and self.whole.is_granted:
            return len(self.ids)
        return sum(group.is_granted for group in self.groups.values())

    @property
    def is_ray_idle(self) -> bool:
        """Whether Ray's own work used no card at the last observation."""
        return self._ray_use < EPSILON

    def identified(self, number: int, card: str, now: float) -> None:
        """Take in which card a granted group has."""
        self.groups[number].card = card
        self.rays -= {card}
        if self._progress_at is not None:
            self._progress_at = now

    def observe(self, available: float, now: float) -> None:
        """Take in how many cards Ray reports as free. A change that lasts for two observations causes a search."""
        use = max(len(self.ids) - self._count_granted() - available, 0)
        is_steady = abs(use - self._ray_use) < EPSILON
        self._ray_use, self._observed_at = use, now
        if self._progress_at is not None:
            return
        if use < EPSILON:
            self.rays, self._explained_use = frozenset(), 0
        elif is_steady and abs(use - self._explained_use) > EPSILON:
            self._is_stale = True

    def doubt(self, cards: Set[str]) -> None:
        """A new allocation wants these cards: if Ray is believed to hold any of them, find out again."""
        self._is_stale = self._is_stale or bool(cards & self.rays)

    def plan_whole(self, wanted: Set[str], now: float, linger: float, *, wants_all: bool, is_in_use: bool) -> None:
        """Add or drop the group for all cards.

        `wants_all`: an allocation has all cards to itself. `is_in_use`: an allocation runs on any card.
        """
        group, may_request = self.whole, wants_all and self.is_ray_idle and not is_in_use
        if group is None:
            if may_request and len(self.ids) > 1 and not self.groups and self._progress_at is None:
                self.groups[len(self.ids)] = Group(needed_at=now)
        elif not group.is_granted:
            if not may_request or now - group.needed_at >= SETTLE:  # a search finds out which cards Ray holds
                self.groups.clear()
        elif wants_all or is_in_use:
            group.needed_at, self._is_stale = now, False
        elif wanted or now - group.needed_at >= linger:
            self.groups.clear()

    def plan(self, wanted: Set[str], now: float, linger: float) -> None:
        """Add and drop groups so that they come to hold the wanted cards."""
        if self.whole is not None:
            return
        missing = wanted - self.held
        if self._progress_at is None and (self._is_stale or missing - self.rays):
            self._progress_at = now
        if self._progress_at is not None and self._is_search_over(bool(missing), self._progress_at, now):
            self._progress_at, self._is_stale = None, False
        for number, group in list(self.groups.items()):
            if group.card in wanted:
                group.needed_at = now
            elif self._progress_at is None and group.card is not None and now - group.needed_at >= linger:
                del self.groups[number]
        if self._progress_at is not None:
            self._keep_open(len(self.ids) if self._is_stale else len(missing))
        else:  # while no card is free, a pending group gets the next card that Ray releases
            self._keep_open(1 if missing and self.rays | self.held >= set(self.ids) else 0)

    def trim(self, wanted: Set[str]) -> None:
        """End any search. Groups whose card is unknown stay only if a wanted card may be among them."""
        identified = {group.card for group in self.groups.values()}
        may_be_wanted = wanted | ({None} if wanted - identified else set())
        for number in [number for number, group in self.groups.items() if group.card not in may_be_wanted]:
            del self.groups[number]

    def _is_search_over(self, is_missing: bool, progress_at: float, now: float) -> bool:
        held = self.held
        if len(held) == len(self.ids):
            self.rays, self._explained_use, self.searched_at = frozenset(), 0, now
            return True
        if not is_missing and not self._is_stale:
            return True
        unidentified = [group for group in self.groups.values() if group.card is None]
        is_settled = bool(unidentified) and not any(group.is_granted or group.is_queued for group in unidentified)
        if is_settled and self._observed_at >= progress_at + SETTLE and self._ray_use > EPSILON:
            self.rays, self._explained_use, self.searched_at = frozenset(self.ids) - held, self._ray_use, now
            return True
        return False

    def _keep_open(self, count: int) -> None:
        """Have this many groups whose card is not known yet. A granted group stays until it is identified."""
        unidentified = [number for number, group in self.groups.items() if group.card is None]
        pending = [number for number in unidentified if not self.groups[number].is_granted]
        for number in pending[: max(len(unidentified) - count, 0)]:
            del self.groups[number]
        unused = [number for number in range(len(self.ids)) if number not in self.groups]
        self.groups |= {number: Group() for number in unused[: max(count - len(unidentified), 0)]}
