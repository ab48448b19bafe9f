"""Decides which allocation updates go to the servers at once, and which are delayed.

Each update is an entry in every server's log. An update that drives decisions (a status, deployment health, a hold, a
check that fails or recovers) is sent at once. A purely informational update, such as another event of a starting task,
waits up to a second, and longer in a large fleet: most such updates are superseded by then, and are never sent.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from orch.model.allocs.alloc import PENDING, Allocation

HOLD_SECONDS: Final = 1.0


@final
class Reports:
    """Tracks the updates that were sent to the servers, and the delayed updates."""

    def __init__(self) -> None:
        self._reported: dict[str, tuple[object, ...]] = {}
        self._waiting: dict[str, Allocation] = {}

    def add(self, allocs: Iterable[Allocation]) -> tuple[Allocation, ...]:
        """Add updates, and return those that must be sent now. The others wait for `take`."""
        urgent = []
        for alloc in allocs:
            facts = _facts(alloc)
            if facts == self._reported.get(alloc.id, (PENDING, None, (), 0)):
                self._waiting[alloc.id] = alloc
                continue
            urgent.append(alloc)
            self._waiting.pop(alloc.id, None)
            if alloc.is_client_terminal:
                self._reported.pop(alloc.id, None)  # any later update of this allocation is sent at once
            else:
                self._reported[alloc.id] = facts
        return tuple(urgent)

    def not_sent(self, allocs: Iterable[Allocation]) -> None:
        """The servers did not get these urgent updates, so their repetition is urgent too."""
        for alloc in allocs:
            if alloc.id in self._reported or not alloc.is_client_terminal:
                self._reported[alloc.id] = ()

    @property
    def has_waiting(self) -> bool:
        """Whether any update is delayed."""
        return bool(self._waiting)

    def take(self) -> tuple[Allocation, ...]:
        """Remove and return all delayed updates."""
        taken, self._waiting = tuple(self._waiting.values()), {}
        return taken


def _facts(alloc: Allocation) -> tuple[object, ...]:
    """The fields of an allocation that drive the servers' decisions."""
    health = alloc.deployment_status.healthy if alloc.deployment_status else None
    checks = tuple((one.service, one.check) for one in alloc.failing_checks)
    return alloc.client_status, health, checks, alloc.held_since
