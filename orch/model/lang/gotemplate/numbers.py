"""Numbers as Go reads and writes them."""

from __future__ import annotations

import math
import re
from typing import Final

from orch.model.lang.gotemplate.nodes import Number
from orch.model.lang.gotemplate.quoting import unquote
from orch.model.lang.quoting import quoted

_INTEGER: Final = re.compile(
    r"([+-]?)(?:0[xX]((?:_?[0-9a-fA-F])+)|0[bB]((?:_?[01])+)|0[oO]?((?:_?[0-7])+)|(0|[1-9](?:_?[0-9])*))"
)
_REAL: Final = re.compile(r"([+-]?)(?:([0-9_]*)(?:\.([0-9_]*))?(?:[eE]([+-]?[0-9_]+))?)")
_HEX: Final = re.compile(r"[+-]?0[xX][0-9a-fA-F_]*(?:\.[0-9a-fA-F_]*)?[pP][+-]?[0-9]+")
_WORDS: Final = re.compile(r"[+-]?(inf|infinity|nan)", re.IGNORECASE)


def integer(text: str, base: int = 0) -> int | None:
    """Parse an integer of any size; `base` 0 accepts `0x`, `0b`, `0o` and `_`."""
    if base:
        try:
            return int(text, base) if text.isascii() and "_" not in text and text.strip() == text else None
        except ValueError:
            return None
    found = _INTEGER.fullmatch(text)
    if found is None:
        return None
    sign, *spelled = found.groups()
    value = next(int(digits, base) for digits, base in zip(spelled, (16, 2, 8, 10), strict=True) if digits)
    return -value if sign == "-" else value


def real(text: str) -> float | None:
    """Parse a float64; None where Go fails, including overflow."""
    if _WORDS.fullmatch(text):
        return float(text)
    if _HEX.fullmatch(text):
        return _finite(lambda: float.fromhex(text.replace("_", "")))
    found = _REAL.fullmatch(text)
    if found is None or not (found[2] or found[3]) or "_" in text:
        return None
    return _finite(lambda: float(text))


def _finite(read: object) -> float | None:
    try:
        value = read()  # type: ignore[operator]
    except ValueError, OverflowError:
        return None
    return value if math.isfinite(value) else None


def number_node(text: str, at: int) -> Number:
    """A number or character literal. Raises: ValueError."""
    if text[0] == "'":
        char = unquote(text)
        if len(char) != 1:
            raise ValueError(f"{text} is not a single character; put strings in double quotes")
        code = ord(char) - 0xDC00 if 0xDC80 <= ord(char) <= 0xDCFF else ord(char)
        return Number(text, code, code, float(code), at)
    whole = integer(text)
    if whole is not None and -(2**63) <= whole < 2**64:
        signed = whole if whole < 2**63 else None
        unsigned = whole if whole >= 0 and (text[0] not in "+-" or whole == 0) else None
        if signed is not None or unsigned is not None:
            return Number(text, signed, unsigned, float(whole), at)
    value = real(text)
    if value is None:
        raise ValueError(f"{quoted(text)} is not a valid number")
    if not any(mark in text for mark in ".eEpP"):
        raise ValueError(f"{text} is not a valid 64-bit integer")
    is_whole = value.is_integer()
    signed = int(value) if is_whole and abs(value) < 2**63 else None
    unsigned = int(value) if is_whole and 0 <= value < 2**64 else None
    return Number(text, signed, unsigned, value, at)


def shortest(value: float, low: int = -4, high: int = 6) -> str:
    """The shortest round-trip form of a float; with an exponent below `low` and from `high` on."""
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else "+Inf" if value > 0 else "-Inf"
    sign = "-" if math.copysign(1, value) < 0 else ""
    digits, power = _digits(abs(value))
    if low <= power < high:
        if power < 0:
            return f"{sign}0.{'0' * (-power - 1)}{digits}"
        whole, part = digits[: power + 1].ljust(power + 1, "0"), digits[power + 1 :]
        return f"{sign}{whole}.{part}" if part else sign + whole
    part = f".{digits[1:]}" if len(digits) > 1 else ""
    return f"{sign}{digits[0]}{part}e{'-' if power < 0 else '+'}{abs(power):02}"


def _digits(value: float) -> tuple[str, int]:
    """The digits without trailing zeros, and the exponent of the first digit."""
    mantissa, _, exponent = f"{value!r}e0".partition("e")
    whole, _, part = mantissa.partition(".")
    power = int(exponent.removesuffix("e0") or 0)
    digits = whole + (part if part != "0" or whole == "0" else "")
    stripped = digits.lstrip("0")
    if not stripped:
        return "0", 0
    return stripped.rstrip("0") or "0", power + len(whole) - 1 - (len(digits) - len(stripped))
