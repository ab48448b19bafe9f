"""The types of option values."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import PurePath
from typing import Any, Final

from orch.model.lang.durations import parse_duration

Read = Callable[[str], Any]
"""Parses a value. Raises: ValueError that says what is allowed."""

_BOOLEANS: Final = {"1": True, "t": True, "true": True, "0": False, "f": False, "false": False}


@dataclass(frozen=True)
class Kind[T]:
    """A `Read` for the texts that `parse` converts to a value that `accepts` holds for.

    `allowed` completes the sentence "the option must be".
    """

    allowed: str
    parse: Callable[[str], T]
    accepts: Callable[[T], object] = lambda value: True

    def __call__(self, text: str) -> T:
        with suppress(ValueError, KeyError):
            if self.accepts(value := self.parse(text)):
                return value
        raise ValueError(self.allowed)


def _digits(text: str) -> int:
    if not text.isdecimal():  # `int` also takes signs, spaces and underscores
        raise ValueError(text)
    return int(text)


def number(least: int, most: int) -> Kind[int]:
    """A whole number in a range."""
    return Kind(f"a whole number from {least} to {most}", _digits, lambda value: least <= value <= most)


def matching(pattern: str, allowed: str) -> Kind[str]:
    """A text that matches a regular expression."""
    return Kind(allowed, str, lambda text: re.fullmatch(pattern, text))


def one_of(*words: str) -> Kind[str]:
    """One of a few words."""
    return Kind(" or ".join(words), str, words.__contains__)


def listed(text: str) -> tuple[str, ...]:
    """The items of a comma-separated list, which may be empty."""
    return tuple(part.strip() for part in text.split(",") if part.strip())


def is_true(value: object) -> bool:
    """Whether a value is one of the spellings of true."""
    return _BOOLEANS.get(str(value).lower(), False)


def is_false(value: object) -> bool:
    """Whether a value is one of the spellings of false."""
    return not _BOOLEANS.get(str(value).lower(), True)


SWITCH: Final = Kind("true or false (1 or 0)", lambda text: _BOOLEANS[text.lower()])
COUNT: Final = Kind("a whole number", _digits)
PORT: Final = number(1, 65535)
PERCENT: Final = Kind("a percentage such as 80 or 92.5", float, lambda value: value >= 0)
DURATION: Final = Kind("a duration such as 90s, 10m or 24h", parse_duration, lambda value: value > 0)
"""In nanoseconds, and positive."""
DELAY: Final = Kind("a duration such as 0s, 90s or 24h", parse_duration, lambda value: value >= 0)
"""In nanoseconds; may be zero."""
NAMES: Final = Kind("a comma-separated list of names", lambda text: tuple(map(str.strip, text.split(","))), all)
WEB_ADDRESS: Final = matching(r"https?://[^\s@?#<>|/][^\s@?#<>|]*", "a URL that starts with https:// or http://")
ABSOLUTE_PATH: Final = Kind(
    "an absolute path, because each host resolves it",
    str,
    lambda text: text.startswith("/") or PurePath(text).is_absolute(),  # the second: a drive on Windows
)
