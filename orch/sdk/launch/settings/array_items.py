"""The items of an array: a range as Slurm writes it, or the lines of a file."""

from __future__ import annotations

import codecs
import heapq
import io
import itertools
import re
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from orch.model.errors import BadRequest
from orch.model.runs.calls import MAX_ITEMS
from orch.task.user_text import NotText, decode_text

MAX_INDEX: Final = 10**18 - 1
MAX_LINE_BYTES: Final = (128 << 10) - len("ORCH_ARRAY_LINE=\0")
"""Linux allows no longer variable."""
MAX_LIST_BYTES: Final = 1 << 30
BLOCK_BYTES: Final = 1 << 20
_PART: Final = re.compile(r"([0-9]{1,18})(?:-([0-9]{1,18})(?::([0-9]{1,18}))?)?")
_FORMS: Final = "write indexes and ranges, as in 0-99, 1,3,10-20 or 0-99:10"


class Indexes(NamedTuple):
    ranges: list[range]
    max_parallel: int | None = None
    """The number after a `%`."""


def parse_range(text: str) -> Indexes:
    """Raises: BadRequest."""

    def invalid(reason: str) -> BadRequest:
        return BadRequest(f"invalid array {text!r:.80}: {reason}")

    listing, percent, limit = (word.strip() for word in text.partition("%"))
    if percent and not re.fullmatch(r"0*[1-9][0-9]{0,8}", limit):
        raise invalid("% is followed by the number of items that may run at once, as in 0-99%8")
    if listing.startswith("[") and listing.endswith("]"):
        listing = listing[1:-1]
    ranges = []
    for part in listing.split(","):
        if (match := _PART.fullmatch(part.strip())) is None:
            raise invalid(f"{part!r:.40} is neither an index nor a range; {_FORMS}")
        first = int(match[1])
        last = int(match[2] or first)
        step = int(match[3] or 1)
        if last < first:
            raise invalid(f"the range {match[0]} ends before its start")
        if not step:
            raise invalid(f"the step of {match[0]} is 0")
        ranges.append(range(first, last + 1, step))
    _check_count(sum(map(len, ranges)), f"the array {text!r:.80}")
    if (index := _repeated(ranges)) is not None:
        raise invalid(f"it has the index {index} twice")
    return Indexes(ranges, int(limit) if percent else None)


def _repeated(ranges: Sequence[range]) -> int | None:
    if all(earlier[-1] < later[0] for earlier, later in itertools.pairwise(ranges)):
        return None
    return next((index for index, following in itertools.pairwise(heapq.merge(*ranges)) if index == following), None)


def checked_range(indexes: range) -> Indexes:
    """Raises: BadRequest."""
    if indexes and not all(0 <= index <= MAX_INDEX for index in (indexes[0], indexes[-1])):
        raise BadRequest(f"invalid array {indexes!r}: an index is a number from 0 to {MAX_INDEX}")
    _check_count(len(indexes), f"the array {indexes!r}")
    return Indexes([indexes])


def parse_lines(data: bytes | io.BufferedIOBase, source: str) -> list[bytes]:
    """The lines that are not blank, in UTF-8 and without trailing spaces. Raises: BadRequest, OSError."""
    lines = read_text(io.BytesIO(data) if isinstance(data, bytes) else data, source).encode().splitlines()
    unmarked = (line.removeprefix(codecs.BOM_UTF8) for line in lines)  # `cat` keeps inner byte order marks
    numbered = ((number, line.rstrip(b" ")) for number, line in enumerate(unmarked, 1) if line.strip())
    return checked_lines(numbered, source)


def read_text(file: io.BufferedIOBase, source: str) -> str:
    """Raises: BadRequest, OSError."""
    try:
        return decode_text(_read_bounded(file, source), source)
    except NotText as error:
        raise BadRequest(str(error)) from None


def _read_bounded(file: io.BufferedIOBase, source: str) -> bytes:
    """The reading ends at the first limit, so the input may be endless."""
    content = io.BytesIO()
    line_ends = 0
    while block := file.read(BLOCK_BYTES):
        content.write(block)
        line_ends += max(block.count(b"\n"), block.count(b"\r"))
        if content.tell() > MAX_LIST_BYTES or line_ends > 4 * MAX_ITEMS:
            raise BadRequest(f"{source} is too long: split it, or let each item handle a batch")
        if len(block) < BLOCK_BYTES:  # a terminal would wait for a second end of input
            break
    return content.getvalue()


def checked_lines(numbered: Iterable[tuple[int, bytes]], source: str) -> list[bytes]:
    """Raises: BadRequest."""
    lines = []
    for number, line in itertools.islice(numbered, MAX_ITEMS + 1):
        if b"\0" in line:
            raise BadRequest(f"line {number} of {source} has a null byte, which no variable can hold: use UTF-8 text")
        if len(line) > MAX_LINE_BYTES:
            raise BadRequest(
                f"line {number} of {source} has {len(line)} bytes, and a variable holds at most {MAX_LINE_BYTES}: "
                "put the data into a file, and list the file's name"
            )
        lines.append(line)
    _check_count(len(lines), source)
    return lines


def _check_count(count: int, source: str) -> None:
    if not count:
        raise BadRequest(f"{source} has no items")
    if count > MAX_ITEMS:
        raise BadRequest(f"{source} has more than {MAX_ITEMS} items: split it, or let each item handle a batch")


def check_max_parallel(value: object) -> None:
    """Raises: BadRequest."""
    if not isinstance(value, int) or value < 1:
        raise BadRequest(f"max_parallel is a whole number from 1, not {value!r}")
