"""Near misses: `Did you mean "memory_max"?`"""

from __future__ import annotations

from collections.abc import Iterable
from difflib import get_close_matches

MIN_SIMILARITY = 0.65
"""Admits one wrong letter in three. At difflib's default of 0.6, twice as many unrelated names get a suggestion."""


def near_miss(given: str, known: Iterable[str]) -> str | None:
    """The known name that is most like the given name, if any is close."""
    return next(iter(get_close_matches(given, known, 1, MIN_SIMILARITY)), None)


def did_you_mean(given: str, known: Iterable[str]) -> str:
    """A sentence to append to a message; empty without a suggestion."""
    near = near_miss(given, known)
    return f' Did you mean "{near}"?' if near is not None else ""
