"""Shows a waited call to a person: its job, and what the function prints, on stderr."""

from __future__ import annotations

import codecs
import sys
import threading
import time
from collections.abc import Iterator, MutableMapping
from contextlib import suppress
from itertools import islice, takewhile
from typing import Final, Protocol, Self, final

from orch.model.errors import NotFound, OrchError, SystemFailure
from orch.sdk.client.log_position import LogPosition
from orch.sdk.client.logs import follow_all, line_blocks, log_frames
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.job_text import command_for
from orch.sdk.jobs.logs import Source
from orch.sdk.launch.retries import NO_DEADLINE, PAUSE_SECONDS, patiently

MAX_JOBS: Final = 8
MAX_WORKERS: Final = 8
"""The limits on what is shown at once. Each log needs a thread and a connection, and nobody can read more."""
DISCOVERY_SECONDS: Final = 0.5
QUIET_SECONDS: Final = 1.0
DRAIN_SECONDS: Final = 5.0
"""After the wait, the logs are read until they end, stay quiet for `QUIET_SECONDS`, or this time has passed."""

Log = tuple[Source, str]
"""A task, and `stdout` or `stderr`."""
Positions = MutableMapping[Log, LogPosition]

_shown_jobs: Final = threading.BoundedSemaphore(MAX_JOBS)
_screen: Final = threading.Lock()


class Shown(Protocol):
    """What the output needs of a `JobHandle`."""

    client: Client
    id: str
    namespace: str

    def _sources(self, task: str) -> tuple[dict[Source, str], bool]: ...


def is_watched() -> bool:
    """Whether a person sees stderr: on a terminal or in a notebook."""
    with suppress(AttributeError, ValueError):  # stderr is absent, replaced or closed
        return "ipykernel" in sys.modules or sys.stderr.isatty()
    return False


@final
class CallOutput:
    """Copies a job's logs to stderr during a `with` block, and keeps a progress bar below them.

    `positions` outlast the block, so that another wait for the same job does not repeat the output.
    """

    def __init__(self, job: Shown, positions: Positions, *, is_on: bool) -> None:
        self._job = job
        self._positions = positions
        self.is_on = is_on
        self._over = threading.Event()
        self._is_closed = False
        self._copier: threading.Thread | None = None
        self._followed: dict[Source, None] = {}
        self._ended: set[Log] = set()
        self._has_left_out = False
        self._bar = ""
        self._is_mid_line = False
        self._last_output = 0.0

    def __enter__(self) -> Self:
        if not self.is_on:
            return self
        has_room = _shown_jobs.acquire(blocking=False)
        if not has_room:
            self._write(f"Waiting for job {self._job.id}; `{self._logs_command}` shows its output\n")
            return self
        if not self._positions:
            self._write(f"Waiting for job {self._job.id}\n")
        self._copier = threading.Thread(target=self._copy, name="orch-output", daemon=True)
        self._copier.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._over.set()
        try:
            if self._copier is not None and (kind is None or issubclass(kind, Exception)):
                self._drain(self._copier)
        finally:
            with _screen:
                self._is_closed = True
                if self._bar or self._is_mid_line:
                    _print("\n")
            if self._copier is not None:
                _shown_jobs.release()

    def show_bar(self, bar: str) -> None:
        """Draw or redraw the line below the output."""
        with _screen:
            self._bar = bar if self.is_on else ""
            if self._bar and not self._is_mid_line:
                _print(f"\r{bar}")

    @property
    def _logs_command(self) -> str:
        return command_for(self._job, "logs", "-f")

    def _drain(self, copier: threading.Thread) -> None:
        """A result can arrive before the last lines that its call has printed."""
        began = time.monotonic()
        while copier.is_alive():
            left = min(max(self._last_output, began) + QUIET_SECONDS, began + DRAIN_SECONDS) - time.monotonic()
            if left <= 0:
                break
            copier.join(left)
        if copier.is_alive() and time.monotonic() - began >= DRAIN_SECONDS:
            self._write(f"`{self._logs_command}` shows the rest of the output\n")

    def _write(self, text: str) -> None:
        with _screen:
            if self._is_closed or not text:
                return
            erased = f"\r{' ' * len(self._bar)}\r" if self._bar and not self._is_mid_line else ""
            self._is_mid_line = not text.endswith("\n")
            _print(erased + text + ("" if self._is_mid_line else self._bar))
            self._last_output = time.monotonic()

    def _copy(self) -> None:
        try:
            for text in follow_all(self._discover, self._read, DISCOVERY_SECONDS, ended=self._over):
                if self._is_closed:
                    return
                self._write(text)
        except OrchError as error:
            self._write(f"The output of job {self._job.id} is not shown: {error}\n")

    def _discover(self) -> tuple[list[Log], bool]:
        """The logs to follow, and whether more may come. A worker whose logs have ended makes room for another."""
        is_last = self._over.is_set()
        sources, may_grow = patiently(lambda: self._job._sources(""), NO_DEADLINE, over=self._over)
        room = MAX_WORKERS - sum((source, "stdout") not in self._ended for source in self._followed)
        self._followed |= dict.fromkeys(islice((one for one in sources if one not in self._followed), room))
        if len(self._followed) < len(sources) and not self._has_left_out:
            self._has_left_out = True
            self._write(f"Showing the output of {MAX_WORKERS} workers at a time; `{self._logs_command}` shows all\n")
        return [(source, kind) for source in self._followed for kind in ("stdout", "stderr")], may_grow and not is_last

    def _read(self, log: Log) -> Iterator[str]:
        """Continues after an outage, from where the log had stopped."""
        position = self._positions.setdefault(log, LogPosition())
        decoder = codecs.getincrementaldecoder("utf-8")("replace")
        while not self._is_closed:
            is_last_try = self._over.is_set()
            frames = log_frames(self._job.client, *log[0], log[1], follow=True)
            try:
                chunks = position.new_bytes(takewhile(lambda _: not self._is_closed, frames))
                yield from map(decoder.decode, line_blocks(chunks))
                break
            except SystemFailure, NotFound:  # a node whose agent is restarting is not found
                if is_last_try:
                    raise
                self._over.wait(PAUSE_SECONDS)
        self._ended.add(log)


def _print(text: str) -> None:
    """A stderr that cannot take the text must not fail the wait."""
    with suppress(OSError, ValueError):
        print(text, end="", file=sys.stderr, flush=True)
