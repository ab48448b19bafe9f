"""The lines of a log, as a summary shows them."""

from __future__ import annotations

import re
from typing import Final

MAX_LINE_LENGTH: Final = 500
_ESCAPE: Final = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


def lines_of(data: bytes) -> list[str]:
    """The lines that are not blank, as a terminal leaves them: a progress bar counts only in its last state."""
    text = _ESCAPE.sub("", data.decode(errors="replace"))
    lines = (line.rstrip().rpartition("\r")[2] for line in text.split("\n"))
    return [_shortened(line) for line in lines if line]


def _shortened(line: str) -> str:
    return line if len(line) <= MAX_LINE_LENGTH else f"{line[: MAX_LINE_LENGTH - 3]}..."
