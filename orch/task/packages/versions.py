"""Which versions of Python a specifier such as `>=3.10,!=3.11.*` allows. The caller and the task use this module."""

from __future__ import annotations

import operator
import re

_CLAUSE = re.compile(r"(===?|!=|~=|<=?|>=?)\s*v?(\d{1,9}(?:\.\d{1,9})*)(\.\*)?(?:\.?(?:a|b|rc|dev|post)\d*)?")
_COMPARISONS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


def numbers(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in re.findall(r"\d+", version))


def is_specifier(text: str) -> bool:
    return all(_CLAUSE.fullmatch(clause) for clause in _clauses(text))


def allows(specifier: str, version: str) -> bool:
    """An empty specifier allows every version."""
    return all(_satisfies(numbers(version)[:3], clause) for clause in _clauses(specifier))


def shown(specifier: str) -> str:
    """`3.12` for `==3.12.*`."""
    exact = re.fullmatch(r"==([\d.]+\d)(\.\*)?", specifier)
    return exact[1] if exact else specifier


def _clauses(specifier: str) -> list[str]:
    return [clause.strip() for clause in specifier.split(",") if clause.strip()]


def _satisfies(version: tuple[int, ...], clause: str) -> bool:
    parts = _CLAUSE.fullmatch(clause)
    if parts is None:
        return False
    sign, bound = parts[1], numbers(parts[2])
    padded = bound + (0,) * (len(version) - len(bound))
    if sign in _COMPARISONS:
        return bool(_COMPARISONS[sign](version, padded))
    if sign == "~=":
        return version >= padded and version[: len(bound) - 1] == bound[:-1]
    is_equal = version[: len(bound)] == bound if parts[3] else version == padded
    return is_equal != (sign == "!=")
