"""The operators of constraints and affinities on strings (R-521 to R-523).

A target that a node lacks is None. Nothing here raises: an invalid operand does not match.
"""

from __future__ import annotations

import re
from typing import Final

from orch.model.lang.regexp import BadPattern, compile_pattern
from orch.model.lang.versions import matches_version

DISTINCT_HOSTS: Final = "distinct_hosts"
DISTINCT_PROPERTY: Final = "distinct_property"
EQUAL: Final = frozenset({"=", "==", "is"})
UNEQUAL: Final = frozenset({"!=", "not"})
ORDER: Final = frozenset({"<", "<=", ">", ">="})

_INT: Final = re.compile(r"[+-]?[0-9]+")
_FLOAT: Final = re.compile(r"[+-]?(?:[0-9][0-9_]*+\.?[0-9_]*+|\.[0-9][0-9_]*+)(?:[eE][+-]?[0-9][0-9_]*+)?")
_HEX_FLOAT: Final = re.compile(r"[+-]?0[xX](?:[0-9a-fA-F]++\.?[0-9a-fA-F]*+|\.[0-9a-fA-F]++)[pP][+-]?[0-9]+")
_SPECIAL: Final = re.compile(r"[+-]?inf(?:inity)?|nan", re.IGNORECASE)
_LONGEST: Final = 400


def check(operand: str, left: str | None, right: str | None) -> bool:
    """Whether `left operand right` holds; False for an unknown operand.

    `distinct_hosts` and `distinct_property` always pass here: they depend on other allocations, not on the node.
    """
    if operand in (DISTINCT_HOSTS, DISTINCT_PROPERTY):
        return True
    if operand == "is_set":
        return left is not None
    if operand == "is_not_set":
        return left is None
    if operand in UNEQUAL:
        return (left or "") != (right or "")
    if left is None or right is None:
        return False
    return check_strings(operand, left, right)


def check_strings(operand: str, left: str, right: str) -> bool:
    """Evaluate the operators that need both sides to be set."""
    if operand in EQUAL:
        return left == right
    if operand in ORDER:
        return _check_order(operand, left, right)
    if operand in ("version", "semver"):
        return matches_version(left, right, semver=operand == "semver")
    if operand == "regexp":
        return matches_pattern(left, right)
    if operand in ("set_contains", "set_contains_all"):
        return split_set(right) <= split_set(left)
    if operand == "set_contains_any":
        return bool(split_set(right) & split_set(left))
    return False


def matches_pattern(text: str, pattern: str) -> bool:
    """Whether the pattern matches anywhere in the string. An invalid pattern never matches."""
    try:
        return compile_pattern(pattern).search(text)
    except BadPattern:
        return False


def split_set(text: str) -> frozenset[str]:
    """The elements of a comma-separated list, stripped of whitespace; empty elements are kept."""
    return frozenset(part.strip() for part in text.split(","))


def holds(operand: str, order: int) -> bool:
    """Whether a comparison result `order` (negative, 0, positive) satisfies `operand`."""
    return {"<": order < 0, "<=": order <= 0, ">": order > 0, ">=": order >= 0}[operand]


def _check_order(operand: str, left: str, right: str) -> bool:
    """Compare as integers, else as floats, else as strings."""
    for read in (parse_int, parse_float):
        a, b = read(left), read(right)
        if a is not None and b is not None:
            if a != a or b != b:  # NaN is unordered
                return False
            return holds(operand, (a > b) - (a < b))
    return holds(operand, (left > right) - (left < right))


def parse_int(text: str) -> int | None:
    """Parse a 64-bit integer in base 10, as Go does."""
    if len(text) > _LONGEST or _INT.fullmatch(text) is None:
        return None
    value = int(text)
    return value if -(1 << 63) <= value < 1 << 63 else None


def parse_float(text: str) -> float | None:
    """Parse a float as Go does: no surrounding spaces, hexadecimal only with an exponent, None if out of range."""
    if _SPECIAL.fullmatch(text):
        return float(text)
    try:
        if _HEX_FLOAT.fullmatch(text):
            return float.fromhex(text)
        value = float(text) if _FLOAT.fullmatch(text) else None
    except ValueError, OverflowError:
        return None
    return None if value is not None and abs(value) == float("inf") else value
