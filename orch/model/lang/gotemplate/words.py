"""Upper and lower case, titles and words, by the rules of Go and of the libraries that sprig uses."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable
from typing import Final

from orch.model.lang.gotemplate.quoting import from_bytes, to_bytes
from orch.model.lang.gotemplate.values import check_size

SPACES: Final = (
    "\t\n\v\f\r \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u2028\u2029\u202f\u205f\u3000"
)
_WORD: Final = re.compile(r"\w+(?:[.'’:·](?=[^\W\d_])\w+)*")


def _each(change: Callable[[str], str], *, shortens: bool = False) -> Callable[[str], str]:
    """Map each character to one character. If the mapping yields several, use the first if `shortens`, else none."""

    def changed(text: str) -> str:
        if text.isascii():
            return change(text)
        return "".join(new if len(new := change(char)) == 1 else new[0] if shortens else char for char in text)

    return changed


upper: Final = _each(str.upper)
lower: Final = _each(str.lower, shortens=True)


def title_words(text: str) -> str:
    """Capitalize the first letter of each word, and leave the other letters unchanged."""
    return _WORD.sub(lambda word: _capital(word[0]), text)


def _capital(word: str) -> str:
    at = next((at for at, char in enumerate(word) if char.isalpha()), 0)
    return word[:at] + _title(word[at]) + word[at + 1 :]


def _title(char: str) -> str:
    return new if len(new := char.title()) == 1 else char


def title(text: str) -> str:
    """Capitalize each character that follows anything but a letter, digit or `_`."""
    return "".join(_title(char) if not at or _separates(text[at - 1]) else char for at, char in enumerate(text))


def _separates(char: str) -> bool:
    if char.isascii():
        return not (char.isalnum() or char == "_")
    return not (char.isalpha() or char.isdecimal()) and char in SPACES


def untitle(text: str) -> str:
    """Lowercase the first letter of each word."""
    return "".join(lower(char) if not at or text[at - 1] in SPACES else char for at, char in enumerate(text))


def swap_case(text: str) -> str:
    """Swap upper and lower case, except that a word never starts in lower case."""
    return "".join(map(_swapped, text, f" {text}", strict=False))


def _swapped(char: str, previous: str) -> str:
    if not char.islower():
        return lower(char)
    return _title(char) if previous in SPACES else upper(char)


def initials(text: str) -> str:
    """The first byte of each word."""
    return "".join(word[0] for word in _bytes_as_text(text).split() if word)


def no_space(text: str) -> str:
    """Without white space."""
    return "".join(char for char in _bytes_as_text(text) if char not in SPACES) if _has_space(text) else text


def _has_space(text: str) -> bool:
    return any(char in SPACES for char in _bytes_as_text(text))


def _bytes_as_text(text: str) -> str:
    """Treat each byte as one character, as the Go library behind these functions does."""
    return text if text.isascii() else to_bytes(text).decode("latin-1")


# --- wrapping ----------------------------------------------------------------------------------------------


def wrap(text: str, width: int, line_end: str = "\n", *, cuts_words: bool = False) -> str:
    """Wrap at spaces to lines of a maximum length in bytes; `cuts_words` also splits longer words."""
    data, width, end = to_bytes(text), max(width, 1), to_bytes(line_end or "\n")
    check_size(len(data) + len(data) // width * len(end))
    if len(data) <= width:
        return text
    long_word = b"(.{%d})" % width if cuts_words else b"([^ ]++) "
    line = b"(?=.{%d})(?: |(.{1,%d}) |%s)|(?P<rest>.+)" % (width + 1, width, long_word)

    def ended(match: re.Match[bytes]) -> bytes:
        content = match[1] or match[2]
        return content + end if content else match["rest"] or b""

    return from_bytes(re.sub(line, ended, data, flags=re.DOTALL))


def abbreviate(text: str, offset: int, width: int) -> str:
    """A window of `width` bytes from about `offset`, with `...` for each omitted end. Empty if only dots would fit."""
    data = to_bytes(text)
    start = min(offset, len(data) - width + 3)
    prefix = b"..." if start > 4 and len(data) > width else b""
    if width < len(prefix) + 4:
        return ""
    window = prefix + data[start:] if prefix else data
    return from_bytes(window if len(window) <= width else window[: width - 3] + b"...")


# --- snake, kebab, camel -----------------------------------------------------------------------------------


_CONNECTORS: Final = f"-_{SPACES}"
_PIECE: Final = re.compile(
    r"(?P<connectors>[-_]+)|(?P<punctuation>\.[.-]*)"
    r"|0[0a]*|(?:A?a+|A+(?!a)|\?+)(?:0++(?!a))?"
)
"""A piece of a string of `_symbol`s. Digits belong to the word before them, unless lowercase letters follow."""
_CAMEL_WORD: Final = re.compile(f"[{_CONNECTORS}]?([^{_CONNECTORS}]+)")


def _symbol(char: str) -> str:
    """A character's class: `A`, `a`, `0`, `-` for `-` and `_`, `_` for a space, `.` for punctuation, or else `?`."""
    if char in _CONNECTORS:
        return "_" if char in SPACES else "-"
    if char.isupper():
        return "A"
    return {"L": "a", "M": "a", "N": "0", "P": "."}.get(unicodedata.category(char)[0], "?")


def separate(text: str, connector: str) -> str:
    """`snake_case` and similar styles: lowercase words joined by a connector."""
    parts = []
    word_end = -1
    for piece in _PIECE.finditer("".join(map(_symbol, text))):
        part = text[piece.start() : piece.end()]
        if piece["connectors"]:
            part = connector * len(part)
        elif not piece["punctuation"]:
            if piece.start() == word_end:
                parts.append(connector)
            word_end = piece.end()
        parts.append(lower(part) if part[:1].isupper() else part)
    return "".join(parts)


def camel_case(text: str) -> str:
    """`some_words` as `SomeWords`. Connectors at the ends, and all but one in a row, stay."""
    words = text.lstrip(_CONNECTORS)
    if not words:
        return text + text[-1:]  # as sprig does
    return text.removesuffix(words) + _CAMEL_WORD.sub(lambda match: _one_capital(match[1]), words)


def _one_capital(word: str) -> str:
    """`HTTPServer` as `Httpserver`, and `fooBar` as `FooBar`."""
    end = next((at for at, char in enumerate(word, 1) if not char.isupper()), len(word))
    return upper(word[0]) + lower(word[1:end]) + word[end:]
