"""The end of a log or a file, as the flags -n and -c choose it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple

from orch.cli.command import Call

DEFAULT_LINES: Final = 10
LINE_BYTES: Final = 120
"""Estimated line length, which sets how far back the first read goes."""


class Tail(NamedTuple):
    """The last lines. `is_whole`: nothing comes before them."""

    text: bytes
    is_whole: bool


def lines_wanted(call: Call) -> int:
    """A negative -n is Nomad's way to say nothing."""
    return call.number("n") if call.has("n") and call.number("n") >= 0 else DEFAULT_LINES


def last_lines(read_end: Callable[[int], Iterable[bytes]], count: int) -> Tail:
    """`read_end` gives so many bytes from the end, or all. As for `tail`, only a newline ends a line."""
    window = (count + 1) * LINE_BYTES
    while True:
        text = b"".join(read_end(window))
        if not count:
            return Tail(b"", is_whole=not text)
        earlier, *lines = text.removesuffix(b"\n").rsplit(b"\n", count)
        if len(lines) == count:
            return Tail(text[len(earlier) + 1 :], is_whole=False)
        if len(text) < window:
            return Tail(text, is_whole=True)
        window *= 4


def after_first_line(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """All that follows the first newline."""
    for chunk in chunks:
        _, newline, rest = chunk.partition(b"\n")
        if rest:
            yield rest
        if newline:
            break
    yield from chunks
