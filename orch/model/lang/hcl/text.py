"""HCL string handling: escape sequences, normalization, and the definition of whitespace."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable
from typing import Final

from orch.model.lang.quoting import quoted

SPACE: Final = "\t\n\v\f\r \x85\xa0\u1680" + "".join(map(chr, range(0x2000, 0x200B))) + "\u2028\u2029\u202f\u205f\u3000"
"""The characters that trimming removes; a subset of Python's whitespace."""

_ESCAPES = re.compile(r"\\(u[0-9A-Fa-f]{0,4}|U[0-9A-Fa-f]{0,8}|[\s\S]?)|\$\$\{|%%\{")
_TEMPLATE_ESCAPES = re.compile(r"([$%])\1\{")
_SIMPLE: Final = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\"}

Complain = Callable[[str, int, int], None]
"""An error callback, which takes a message and the offsets of its subject within the text."""


def unescape_quoted(text: str, complain: Complain) -> str:
    """Resolve the escapes of a quoted string. An invalid escape is reported and left unchanged."""

    def resolve(found: re.Match[str]) -> str:
        whole, escape = found.group(), found.group(1)
        if escape is None:
            return whole[1:]
        if escape in _SIMPLE:
            return _SIMPLE[escape]
        problem, result = _other_escape(escape)
        if problem:
            complain(problem, *found.span())
        return whole if result is None else result

    return _ESCAPES.sub(resolve, text)


def _other_escape(escape: str) -> tuple[str, str | None]:
    """An error message if the escape is invalid, and the escape's value (None: the escape itself)."""
    if not escape:
        return "Nothing follows this backslash. For a literal backslash, write \\\\.", None
    if escape[0] == "u" and len(escape) != 5:
        return "Write four hex digits after \\u.", None
    if escape[0] == "U" and len(escape) != 9:
        return "Write eight hex digits after \\U.", None
    if escape[0] not in "uU":
        return f"A backslash cannot escape {quoted(escape)}. For a literal backslash, write \\\\.", escape
    code = int(escape[1:], 16)
    if code > 0x10FFFF or 0xD800 <= code <= 0xDFFF:
        return f"U+{code:04x} is not a Unicode character.", None
    return "", chr(code)


def unescape_template(text: str) -> str:
    """Template text outside quotes: only `$${` and `%%{` are escapes."""
    return _TEMPLATE_ESCAPES.sub(r"\1{", text) if "{" in text else text


def normalize(text: str) -> str:
    """Normalize to NFC, so that strings that look equal are equal."""
    return unicodedata.normalize("NFC", text)
