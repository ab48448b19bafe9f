"""Tables, times and sizes, in formats compatible with Nomad's."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterable, Sequence
from typing import Any, Final

from orch.cli.display.terminal import Output, escaped, one_line
from orch.model.lang.durations import format_duration

NONE: Final = "<none>"
SHORT: Final = 8
"""Length of a shortened ID."""
NARROWEST: Final = 20
"""A narrower terminal wraps the lines of a table itself."""
_UNITS: Final = ((60, "s"), (60, "m"), (24, "h"), (30, "d"), (12, "mo"), (1 << 62, "y"))
_SECOND: Final = 1_000_000_000


def table(rows: Iterable[Sequence[object]], *, indent: int = 0) -> str:
    """Rows in columns, with the first row as the heading. An empty cell shows `<none>`.

    On a terminal the table fits the width, less the caller's `indent`.
    """
    cells = [[one_line(_cell(one)) for one in row] for row in rows]
    if cells and Output(sys.stdout).isatty():
        import shutil

        from orch.cli.display.columns import fitted

        return "\n".join(fitted(cells, max(shutil.get_terminal_size().columns - indent, NARROWEST), empty=NONE))
    return _aligned(cells, "  ")


def wrapped(text: str, indent: str = "") -> str:
    """On a terminal, prose in lines that fit the width; `indent` precedes every line but the first."""
    if not Output(sys.stdout).isatty():
        return text
    import shutil
    import textwrap

    width = max(shutil.get_terminal_size().columns, NARROWEST)
    return textwrap.fill(text, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)


def pairs(rows: Iterable[tuple[str, object]]) -> str:
    """`Name  = value`, one per line. Further lines of a value are indented, so they cannot pass for other fields."""
    cells = [(one_line(key), escaped(_cell(value))) for key, value in rows]
    indent = "\n" + " " * (max((len(key) for key, _ in cells), default=0) + len(" = "))
    return _aligned([[key, value.replace("\n", indent)] for key, value in cells], " = ")


def _cell(value: object) -> str:
    text = str(value).lower() if isinstance(value, bool) else str(value).strip()
    return text or NONE


def _aligned(rows: list[list[str]], glue: str) -> str:
    widths = [max(len(row[at]) for row in rows if at < len(row)) for at in range(max(map(len, rows), default=0))]
    return "\n".join(
        glue.join(cell.ljust(widths[at]) if at < len(row) - 1 else cell for at, cell in enumerate(row)) for row in rows
    )


def short(id: str, verbose: bool = False) -> str:
    """The ID, shortened unless `verbose` is set."""
    return id if verbose else id[:SHORT]


def moment(nanoseconds: int | float | None) -> str:
    """Format a time in the local time zone; empty for the zero time."""
    if not nanoseconds or nanoseconds < _SECOND:
        return ""
    local = time.localtime(nanoseconds / _SECOND)
    zone = time.strftime("%z", local)
    return time.strftime("%Y-%m-%dT%H:%M:%S", local) + ("Z" if zone == "+0000" else f"{zone[:3]}:{zone[3:]}")


def nanoseconds(text: str | None) -> int:
    """Parse an API timestamp (`2026-01-02T03:04:05.6Z`) into ns since the epoch; 0 for the zero time."""
    if not text or text.startswith("0001-"):
        return 0
    from datetime import datetime

    head, _, tail = text.partition(".")
    digits = tail.rstrip("Z").split("+")[0].split("-")[0] if tail else ""
    zone = tail[len(digits) :] if tail else ""
    whole = datetime.fromisoformat((head + zone).replace("Z", "+00:00"))
    return int(whole.timestamp()) * _SECOND + int(digits.ljust(9, "0")[:9] or 0)


def age(then: int | None, now: int | None = None) -> str:
    """A time relative to now, in its two largest units; empty for the zero time."""
    if not then or then < 0:
        return ""
    seconds = round((time.time_ns() if now is None else now) / _SECOND) - round(then / _SECOND)
    return f"{duration(abs(seconds))} {'ago' if seconds >= 0 else 'from now'}"


def duration(seconds: int) -> str:
    """Format seconds like `2m3s`, in the two largest non-zero units."""
    parts: list[str] = []
    for size, unit in _UNITS:
        seconds, amount = divmod(seconds, size)
        if amount:
            parts.insert(0, f"{amount}{unit}")
    return "".join(parts[:2]) or "0s"


go_duration: Final = format_duration
"""Nanoseconds as Go writes a duration: `1h0m0s`, `1.5s`, `12.5ms`, `0s`."""


def size(amount: int | float) -> str:
    """Bytes as `16 MiB`."""
    if amount < 10:
        return f"{int(amount)} B"
    units = ("B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB")
    power = 0
    while power < len(units) - 1 and amount >= 1024 ** (power + 1):
        power += 1
    value = int(amount / 1024**power * 10 + 0.5) / 10
    return f"{value:.0f} {units[power]}" if value >= 10 else f"{value:.1f} {units[power]}"


def as_json(value: Any) -> str:
    """Indented JSON; pure ASCII unless standard output is UTF-8, so that the JSON is valid in any encoding."""
    return json.dumps(value, indent=4, ensure_ascii=(sys.stdout.encoding or "utf-8").lower() != "utf-8")


def from_now(due: int) -> str:
    """A future time, with the time remaining."""
    seconds = due // 10**9 - time.time_ns() // 10**9
    return f"{moment(due)} ({go_duration(seconds * 10**9)} from now)"
