"""`orch run` of an array: prints each item's log when the item has finished, and then the failures."""

from __future__ import annotations

import math
import os
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, cast, final

from orch.cli.command import Call
from orch.cli.commands.job import outputs
from orch.cli.commands.job.items import reason_of
from orch.cli.commands.named_data import name_published
from orch.cli.failure import Failure
from orch.cli.runs.run_hints import hint_for
from orch.model.errors import OrchError
from orch.model.jobs.state import OWN_FAILURE, State
from orch.model.spec.python.run_settings import ProgramSettings
from orch.sdk.array.item_results import Item
from orch.sdk.function.results import RemoteError
from orch.sdk.jobs import job_text
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.stored_files import files_note
from orch.sdk.progress_bar import ProgressBar
from orch.sdk.script.piped_input import dropped_input

MAX_NAMED: Final = 10
REDRAW_SECONDS: Final = 0.2
LINE_SECONDS: Final = 30.0
"""The time between two lines of progress where stderr is no terminal."""
EXIT_SECONDS: Final = 10.0
"""How long the command waits for the workers after the last item, to learn of files that they leave behind."""


def start_array(call: Call, start: Callable[..., JobHandle], settings: ProgramSettings) -> JobHandle:
    """Raises: Failure, TypeError."""
    if call.on("stdin"):
        raise Failure("Error: the items of an array have no standard input; `-each -` makes an item of each line")
    if settings.get("each") == "-":
        return start({**settings, "each": cast(Any, sys.stdin.buffer) if sys.stdin else b""}, {}, *call.args)
    return start(settings, {} if settings.get("each") == "/dev/stdin" else dropped_input(), *call.args)


def follow_array(call: Call, job: JobHandle, settings: ProgramSettings) -> int:
    """Returns the highest exit code of the items."""
    sweep = job._sweep(None)
    display = _Display(call, sweep.total)
    unfinished = ""
    try:
        for item in sweep.items():
            if isinstance(item, RemoteError):
                unfinished = str(item).partition(" did not finish: ")[2]
                break
            display.show(item)
    finally:
        display.clear()
    top = outputs.local_top(call, job.id)
    if call.texts("output"):
        with call.trying(f"Error: cannot download the outputs; try `{call.command_for('job outputs', job.id)}`"):
            outputs.download(call, job.id, top)
    published = [text.partition(":")[2] for text in call.texts("publish")]
    if note := _left_note(job, top, [*call.texts("output"), *published, *filter(None, [call.text("checkpoint")])]):
        call.warn(note)
    call.warn(display.counts)
    if hint := hint_for(display.last_error, settings, Path.cwd()):
        call.warn(hint)
    if display.failed:
        call.warn(f"`{call.command_for('job logs -item INDEX', job.id)}` prints the log of an item")
    if unfinished:
        call.warn(f"{sweep.total - display.done} items did not finish: {unfinished}")
    if display.failed or unfinished:
        call.warn(f"`{call.command_for('job retry', job.id)}` runs the items without success again")
    elif (call.texts("output") or published) and (code := _await_outcome(call, job)):
        return code
    else:
        name_published(call, job)
    return (job.state()["ExitCode"] or OWN_FAILURE) if unfinished else display.exit_code


def _await_outcome(call: Call, job: JobHandle) -> int:
    """All items have succeeded, but the servers fail an array that lacks an output. Returns the exit code."""
    state = next(state for state in job._watch("complete", math.inf, time.monotonic()) if state["ExitCode"] is not None)
    if state["State"] != State.FAILED:
        return 0
    call.warn(f"Error: {state['Cause']}{job_text.evidence(job.client, state, state['Cause'])}")
    return state["ExitCode"] or OWN_FAILURE


def _left_note(job: JobHandle, top: Path, declared: Sequence[str]) -> str:
    """An interrupted item leaves its `declared` paths in the worker's directory, but those are stored."""
    besides = [Path(os.path.relpath(path, top)).as_posix() for path in declared]
    with suppress(OrchError):  # only a hint depends on the responses
        for state in job._watch("complete", EXIT_SECONDS, time.monotonic()):
            if state["IsFinished"]:
                break
        return files_note(job.client, (job.namespace, job.id), besides)
    return ""


@final
class _Display:
    """Copies the logs of finished items, and keeps a line of progress below them."""

    def __init__(self, call: Call, total: int) -> None:
        self.done = 0
        self.failed = 0
        self.exit_code = 0
        self.last_error = ""
        self._call = call
        self._total = total
        self._bar = ProgressBar("Items", total, "item")
        self._redraws = call.stderr.isatty()
        self._due = time.monotonic() + (0 if self._redraws else LINE_SECONDS)
        self._is_drawn = False
        self._is_line_open = False
        self._is_read = True

    @property
    def counts(self) -> str:
        return f"{self.done - self.failed} of {self._total} items done, {self.failed} failed"

    def show(self, item: Item) -> None:
        for part in item.output() if self._is_read else ():
            try:
                self._write(self._call.stdout.write_raw, part)
            except BrokenPipeError:  # as with `| head`, the reader wants no more
                self._is_read = False
                break
        for part in item.output(stderr=True):
            self._write(self._call.stderr.write_raw, part)
        self.done += 1
        if item.error:
            self._count_failure(item)
        if time.monotonic() >= self._due:
            self._draw()

    def _write(self, write: Callable[[bytes], object], part: bytes) -> None:
        self.clear()
        write(part)
        self._is_line_open = not part.endswith(b"\n")

    def _count_failure(self, item: Item) -> None:
        self.failed += 1
        self.last_error = item.error or ""
        self.exit_code = max(self.exit_code, item.exit_code or 1)
        if self.failed <= MAX_NAMED:
            self.clear()
            self._call.warn(f"Item {item.index} failed: {reason_of(item)}")

    def _draw(self) -> None:
        self._due = time.monotonic() + (REDRAW_SECONDS if self._redraws else LINE_SECONDS)
        if not self._redraws:
            self._call.warn(self.counts)
        elif not self._is_line_open:  # the next redraw would erase the item's line
            line = self._bar.drawn(self.done, f"{self.failed} failed")
            self._call.stderr.write_raw(f"\r{line}".encode())
            self._is_drawn = True

    def clear(self) -> None:
        if self._is_drawn:
            self._call.stderr.write_raw(b"\r\x1b[K")
            self._is_drawn = False
