"""Finds a set of victims of which none can be spared, in few trials."""

from __future__ import annotations

from collections.abc import Callable


def needed_among[T](candidates: list[T], ended: list[T], suffices: Callable[[list[T]], bool]) -> list[T]:
    """The candidates that must end besides `ended`, given that all together suffice. Earlier candidates go first."""
    if ended and suffices(ended):
        return []
    if len(candidates) == 1:
        return candidates
    middle = len(candidates) // 2
    later = needed_among(candidates[middle:], ended + candidates[:middle], suffices)
    return needed_among(candidates[:middle], ended + later, suffices) + later
