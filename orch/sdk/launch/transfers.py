"""What uploads and downloads share: the connection to the store, the progress display, and file names in messages."""

from __future__ import annotations

import os
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final, Self, final

from orch.model.errors import Unavailable
from orch.model.run_data.stored import JobKey
from orch.sdk.client.sync_client import Client
from orch.sdk.launch import threads
from orch.sdk.launch.retries import patiently
from orch.sdk.progress_bar import BYTES, ProgressBar

if TYPE_CHECKING:
    from orch.common.run_data.remote import Remote, Retry

OUTAGE_SECONDS: Final = 120.0
QUIET_SECONDS = 2.0
"""A shorter transfer shows no progress."""
REDRAW_SECONDS: Final = 0.2
LINE_SECONDS: Final = 10.0
MAX_NAMED: Final = 8
BINARY: Final[int] = getattr(os, "O_BINARY", 0)
KEPT: Final = ".orch-kept"
"""The directory for the local files that downloads have replaced."""
PARTIAL: Final = ".orch-partial-"
"""Starts the name of the directory of an unfinished download."""


@contextmanager
def open_store(client: Client, job: JobKey, outage_seconds: float, *, space: str = "") -> Iterator[Remote]:
    """The store. Each step of a transfer is retried through an outage of at most this length."""
    from orch.sdk.client.run_data import open_remote  # slow, and `orch run -in` does without

    with (
        retrying(lambda: time.monotonic() + outage_seconds) as retry,
        open_remote(client, job, retry, space=space) as remote,
    ):
        yield remote


@contextmanager
def retrying[T](deadline: Callable[[], float | None]) -> Iterator[Retry]:
    """Repeats a step on any thread, until the `deadline` for that step or the end of the block. See `patiently`."""
    closed = threading.Event()
    check_cancelled = threads.checker()

    def retry(step: Callable[[], T]) -> T:
        def attempt() -> T:
            check_cancelled()  # of the thread that opened the store
            if closed.is_set():
                raise Unavailable("the transfer has ended")
            return step()

        return patiently(attempt, deadline(), over=closed)

    try:
        yield retry
    finally:
        closed.set()


@final
class Meter:
    """Progress on stderr: one line that is redrawn on a terminal or in a notebook, and otherwise occasional lines."""

    def __init__(self, action: str, total_bytes: int) -> None:
        self._bar = ProgressBar(action, total_bytes, BYTES)
        self._total = total_bytes
        self._done = 0
        self._shown: int | None = None
        self._due = time.monotonic() + QUIET_SECONDS
        self._redraws = "ipykernel" in sys.modules or (sys.stderr is not None and sys.stderr.isatty())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._shown is not None and (self._redraws or self._shown != self._done):
            self._show("\n")

    def advance(self, size: int) -> None:
        self._done = min(self._done + size, self._total)
        if self._total and time.monotonic() >= self._due:
            self._show("" if self._redraws else "\n")

    def _show(self, end: str) -> None:
        self._shown = self._done
        self._due = time.monotonic() + (REDRAW_SECONDS if self._redraws else LINE_SECONDS)
        line = f"\r{self._bar.drawn(self._done)}" if self._redraws else self._bar.figures(self._done)
        with suppress(OSError):
            print(line, end=end, file=sys.stderr, flush=True)


def shown(name: str) -> str:
    """A file name that cannot control a terminal or start a line."""
    return name if name.isprintable() else repr(name)


def listed(names: Sequence[str], count: int = 0) -> str:
    """The first names, and the number of the others. `count` is the total, if `names` are only a sample."""
    first = names[:MAX_NAMED]
    more = max(count, len(names)) - len(first)
    return ", ".join(map(shown, first)) + (f" and {more} more" if more else "")


def parents(name: str) -> Iterator[str]:
    """The directories above a relative path with `/`, innermost first."""
    while name := name.rpartition("/")[0]:
        yield name
