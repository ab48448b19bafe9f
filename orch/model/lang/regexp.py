"""Regular expressions that users write, in Go's syntax, run by RE2.

Python's `re` backtracks, so a pattern such as `(a+)+$` in a job file could hang a scheduler. RE2 takes linear time.
It is imported on first use, to keep the CLI's start fast.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from typing import Any, Final, final

from orch.model.lang.text_cache import cache_short

MAX_LENGTH: Final = 10_000
MAX_WORK: Final = 2_000_000_000
"""Limit on program size times text length, which bounds the worst case of one search."""
MAX_SECONDS: Final = 2.0
"""CPU time for finding all matches. Each search is linear, but a pattern can make every search read to the end."""

_PROBLEMS: Final = {
    "missing )": "the pattern `{}` has a ( without a ); write \\( to match a parenthesis",
    "unexpected )": "the pattern `{}` has a ) without a (; write \\) to match a parenthesis",
    "missing ]": "the character class `{}` has no ]; write \\[ to match a bracket",
    "no argument for repetition operator": "`{}` in the pattern has nothing to repeat; write .* to match any text",
    "bad repetition operator": "`{}` in the pattern repeats a repetition; put the first repetition in parentheses",
    "invalid repetition size": "the counts in `{}` must be in ascending order and allow at most 1000 repetitions",
    "invalid character class range": "`{}` in the pattern is neither an ascending range nor a known character class",
    "invalid escape sequence": "the escape sequence `{}` is not supported in a pattern",
    "trailing \\": "the pattern ends with a backslash; write \\\\ to match a backslash",
    "invalid perl operator": "`{}` in the pattern is not supported; RE2 has no lookahead or lookbehind",
    "invalid named capture group": "`{}` in the pattern does not start a named group such as (?P<name>...)",
    "pattern too large - compile failed": "the pattern is too large; use fewer or smaller repetitions",
}
"""By RE2's reason. `{}` is the part of the pattern that RE2 names."""
_ESCAPE: Final = re.compile(r"\\Q.*?(?:\\E|\Z)|\\.", re.DOTALL)
_REFERENCE: Final = re.compile(r"\$(?:(\$)|\{(\w+)\}|(\w+))", re.ASCII)


class BadPattern(ValueError):
    """A pattern is invalid, or too expensive for a text. The message says which."""


class TooExpensive(BadPattern):
    """A valid pattern would take too long on this text."""

    def __init__(self) -> None:
        super().__init__("the regular expression takes too long on a string of this length")


@final
class Pattern:
    """A compiled pattern. Every method raises BadPattern."""

    def __init__(self, pattern: str) -> None:
        import re2

        if len(pattern) > MAX_LENGTH:
            raise BadPattern(f"the pattern is longer than {MAX_LENGTH} characters")
        if "\\C" in _ESCAPE.findall(pattern):  # RE2 would match half of a character
            raise BadPattern(_PROBLEMS["invalid escape sequence"].format("\\C"))
        options = re2.Options()
        options.log_errors = False
        try:
            self._compiled = re2.compile(_encode(pattern), options)
        except re2.error as error:
            reason, _, part = error.args[0].decode(errors="replace").partition(": ")
            problem = _PROBLEMS.get(reason, f"RE2 rejects the pattern: {reason}")
            raise BadPattern(problem.replace("{}", part)) from None

    def search(self, text: str) -> bool:
        """Whether the pattern matches anywhere in the text."""
        data = _encode(text)
        self._check_work(data)
        return self._compiled.search(data) is not None

    def spans(self, text: str) -> Iterator[tuple[int, int]]:
        """The start and end of each match, in characters."""
        data, offset, end = _encode(text), 0, 0
        for match in self._matches(data):
            start = end + len(_decode(data[offset : match.start()]))
            offset, end = match.end(), start + len(_decode(match[0]))
            yield start, end

    def find_all(self, text: str) -> Iterator[str]:
        """The text of each match."""
        return (_decode(match[0]) for match in self._matches(_encode(text)))

    def replace_all(self, text: str, replacement: str) -> str:
        """Replace each match. In the replacement `$1` and `${name}` are groups, and `$$` is a dollar sign."""
        data, copied, parts = _encode(text), 0, list[str]()
        for match in self._matches(data):
            parts += (_decode(data[copied : match.start()]), self._expand(replacement, match))
            copied = match.end()
        return "".join(parts) + _decode(data[copied:])

    def _check_work(self, data: bytes) -> None:
        if self._compiled.programsize * len(data) > MAX_WORK:
            raise TooExpensive

    def _matches(self, data: bytes) -> Iterator[Any]:
        """As in Go, an empty match directly after another match is skipped."""
        self._check_work(data)
        at, last_end, deadline = 0, -1, time.thread_time() + MAX_SECONDS
        while at <= len(data) and (match := self._compiled.search(data, at)) is not None:
            start, at = match.span()
            if not start == at == last_end:
                yield match
            last_end = at
            if start == at:
                at += 1
                while at < len(data) and data[at] & 0xC0 == 0x80:  # to the next UTF-8 character
                    at += 1
            if time.thread_time() > deadline:
                raise TooExpensive

    def _expand(self, replacement: str, match: Any) -> str:
        def group(reference: re.Match[str]) -> str:
            if reference[1]:
                return "$"
            name = reference[2] or reference[3]
            number = int(name[:9]) if name.isdigit() else self._compiled.groupindex.get(name.encode(), -1)
            return _decode(match[number] or b"") if 0 <= number <= self._compiled.groups else ""

        return _REFERENCE.sub(group, replacement)


@cache_short(128, max_length=64 << 10)
def compile_pattern(text: str) -> Pattern:
    """A cached `Pattern`. Raises: BadPattern."""
    return Pattern(text)


def _encode(text: str) -> bytes:
    return text.encode(errors="surrogatepass")


def _decode(data: bytes) -> str:
    return data.decode(errors="surrogatepass")
