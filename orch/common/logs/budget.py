"""Limits the lines of each kind in a period, and counts the rest."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable


class Budget[K: Hashable]:
    """The caller ends each period."""

    def __init__(self) -> None:
        self._written: Counter[K] = Counter()
        self._omitted: Counter[K] = Counter()

    def admits(self, kind: K, limit: int) -> bool:
        """Count a line; False if the period has had `limit` lines of its kind."""
        if self._written[kind] >= limit:
            self._omitted[kind] += 1
            return False
        self._written[kind] += 1
        return True

    def end_period(self) -> dict[K, int]:
        """The number of omitted lines of each kind."""
        omitted = dict(self._omitted)
        self._written.clear()
        self._omitted.clear()
        return omitted
