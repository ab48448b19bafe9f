"""What the submitter of an array and its workers agree on."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from pathlib import Path
from typing import TypedDict

LINES = "lib/orch_items/lines"
OFFSETS = "lib/orch_items/offsets"
"""Where each line starts in `LINES`, and where the last line ends."""
OFFSET = struct.Struct("<Q")

SOME_FAILED = 1
CANNOT_START = 126
FINAL_WORKER_CODES = (SOME_FAILED, CANNOT_START, 127)
"""A worker that exits with such a code is neither restarted nor replaced, because it would end in the same way."""
WORKER_FAULT = 75
"""`EX_TEMPFAIL`: the worker cannot go on, as on a full disk, but another worker may."""


class Columns(TypedDict):
    """The variable of each column, and what separates the cells in an item's line."""

    variables: list[str]
    delimiter: str


class _TablePlan(TypedDict, total=False):
    columns: Columns


class ArrayPlan(_TablePlan):
    ranges: list[tuple[int, int, int]]
    """The indexes, as the arguments of `range`. An item's position in the call log counts through all ranges."""
    has_lines: bool
    timeout: float | None
    outputs: list[str]
    checkpoint: str
    """Empty for a directory outside the working directory."""
    final_exit_codes: list[int]
    """An item that exits with such a code is not retried."""


def line_at(local: Path, position: int) -> bytes:
    with (local / OFFSETS).open("rb", buffering=0) as offsets, (local / LINES).open("rb") as lines:
        offsets.seek(position * OFFSET.size)
        (start,), (end,) = OFFSET.iter_unpack(offsets.read(2 * OFFSET.size))
        lines.seek(start)
        return lines.read(end - start)


def field_variables(columns: Columns, line: bytes) -> dict[bytes, bytes]:
    import csv
    import io

    cells = next(csv.reader(io.StringIO(line.decode(), newline=""), delimiter=columns["delimiter"]))
    return {name.encode(): cells[position].encode() for position, name in enumerate(columns["variables"])}


def slurm_variables(ranges: Sequence[range]) -> dict[bytes, bytes]:
    """Every array has these, since any module of a program that comes from Slurm may take its seed from them."""
    values = {
        b"COUNT": sum(map(len, ranges)),
        b"MIN": min(min(indexes[0], indexes[-1]) for indexes in ranges),
        b"MAX": max(max(indexes[0], indexes[-1]) for indexes in ranges),
        b"STEP": abs(ranges[0].step) if len(ranges) == 1 else 1,
    }
    return {b"SLURM_ARRAY_TASK_" + name: b"%d" % value for name, value in values.items()}
