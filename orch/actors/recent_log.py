"""The newest log lines of this process, for remote readers such as `orch monitor`.

Each line has a sequence number, and a reader requests the lines after the last number that it has seen. Nothing is
stored per reader, and a slow reader only misses lines.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections import deque
from functools import cache
from typing import Final, final

from orch.model.record import Record

KEPT: Final = 1000
LEVELS: Final = {
    "trace": logging.DEBUG,
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
}
LONGEST_WAIT: Final = 10.0
POLL_SECONDS: Final = 0.25


class ReadLog(Record):
    """A request for the lines after a number (0: all retained lines) at or above a level, with a timeout in seconds."""

    after: int = 0
    level: str = "info"
    wait: float = 0


class LogLine(Record):
    """One log line: its number, time in seconds, level, logger and message."""

    number: int
    when: float
    level: int
    source: str
    text: str


@final
class _Keeper(logging.Handler):
    def __init__(self) -> None:
        super().__init__()
        self.lines: deque[LogLine] = deque(maxlen=KEPT)
        self._numbers = itertools.count(1)

    def emit(self, record: logging.LogRecord) -> None:
        """Store a log line, with its traceback if there is one."""
        text = self.format(record)
        self.lines.append(LogLine(number=next(self._numbers), when=record.created, level=record.levelno,
                                  source=record.name, text=text))  # fmt: skip


@cache
def keep_log() -> _Keeper:
    """Start retaining log lines."""
    keeper = _Keeper()
    logging.getLogger().addHandler(keeper)
    return keeper


async def read_log(wanted: ReadLog) -> tuple[LogLine, ...]:
    """The requested lines; empty after the timeout."""
    lines, loop = keep_log().lines, asyncio.get_running_loop()
    deadline = loop.time() + min(wanted.wait, LONGEST_WAIT)
    while True:
        newest = lines[-1].number if lines else 0
        # the process has restarted since the reader's last request
        after = wanted.after if wanted.after <= newest else 0
        found = tuple(one for one in tuple(lines) if one.number > after and one.level >= LEVELS[wanted.level])
        if found or loop.time() >= deadline:
            return found
        await asyncio.sleep(POLL_SECONDS)
