"""Messages for JSON syntax errors: the line, the column, and what is wrong there."""

from __future__ import annotations

import json
import re
from typing import Final, NoReturn

from orch.model.lang.quoting import quoted

_PROBLEMS: Final = {
    "Expecting value": "expected a value, but found {}",
    "Expecting property name": "expected a key in double quotes, but found {}",
    "Expecting ':'": "expected a colon after the key, but found {}",
    "Expecting ','": "expected a comma or a closing bracket, but found {}",
    "Extra data": "expected nothing after the value, but found {}",
    "Unterminated string": "the string has no closing quote",
    "Invalid control character": "the control character {} must be escaped in a string",
    "Invalid \\escape": "unknown escape sequence; write \\\\ for a backslash",
    "Invalid \\u": "\\u must be followed by four hexadecimal digits",
    "Unexpected UTF-8 BOM": "remove the byte order mark",
}
"""By the start of the message of Python's decoder."""
_BEFORE_CONSTANT: Final = re.compile(r'(?>[^"NI]++|"(?>[^"\\]++|\\.)*+")*+')
"""In valid JSON, `N` and `I` occur only in strings."""


def reject_constant(word: str) -> NoReturn:
    """A decoder's `parse_constant`: Python accepts `NaN` and `Infinity`, but JSON does not."""
    raise ValueError(f"{word} is not a JSON value")


def position(text: str, offset: int) -> str:
    """`line 2, column 7`, both counted from 1."""
    line, column = text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset)
    return f"line {line}, column {column}"


def describe_error(text: str, error: ValueError) -> str:
    """The message for an error that Python's decoder or `reject_constant` raised for `text`."""
    if not isinstance(error, json.JSONDecodeError):
        before = _BEFORE_CONSTANT.match(text)
        return f"{position(text, len(before[0].removesuffix('-')) if before else 0)}: {error}"
    message, offset = error.msg, error.pos
    if message.startswith("Illegal trailing comma"):  # the decoder points at the comma, not at the bracket
        offset = len(text) - len(text[offset + 1 :].lstrip())
        message = "Expecting value" if text[offset] == "]" else "Expecting property name"
    problem = next((problem for start, problem in _PROBLEMS.items() if message.startswith(start)), message)
    found = quoted(text[offset]) if offset < len(text) else "the end of the input"
    return f"{position(text, offset)}: {problem.replace('{}', found)}"
