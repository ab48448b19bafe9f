"""The progress bar of transfers, maps and arrays.

tqdm formats the bar, and the callers draw it between a job's own output. An instance of tqdm would also leave a thread
and a lock of `multiprocessing` in the user's process.
"""

from __future__ import annotations

import os
import sys
import time
from typing import Final, final

BYTES: Final = "B"
DEFAULT_COLUMNS: Final = 80


@final
class ProgressBar:
    """The text of a bar. The rate and the remaining time count from the bar's creation."""

    def __init__(self, label: str, total: int, unit: str) -> None:
        self._label = label
        self._total = total
        self._unit = unit
        self._began = time.monotonic()

    def drawn(self, done: int, note: str = "") -> str:
        """A line that is one column narrower than the terminal, so that it covers the previous line and never wraps."""
        return self._format(done, _columns() - 1, note)

    def figures(self, done: int) -> str:
        """The figures without the bar, for a pipe or a log."""
        return self._format(done, 0, "")

    def _format(self, done: int, width: int, note: str) -> str:
        from tqdm import tqdm  # a slow import, which only a command that shows progress pays for

        return tqdm.format_meter(
            done,
            self._total,
            time.monotonic() - self._began,
            ncols=width,
            prefix=self._label,
            ascii=" #",
            unit=self._unit,
            unit_scale=self._unit == BYTES,
            unit_divisor=1024,
            postfix=note,
        )


def _columns() -> int:
    try:
        return os.get_terminal_size(sys.stderr.fileno()).columns or DEFAULT_COLUMNS
    except AttributeError, OSError, ValueError:  # a notebook, or stderr is absent or closed
        return DEFAULT_COLUMNS
