"""The handle of one call of a function with `keep_warm`, which shares its job with other calls."""

from __future__ import annotations

import functools
import html
import math
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NoReturn, Self, final

from orch.model.errors import BadRequest, NotFound, OrchError
from orch.model.runs.calls import Outcome, OutcomePage, PrintedOutput
from orch.sdk.function import call_output
from orch.sdk.function.call_results import R
from orch.sdk.function.following import JobEnd, follow
from orch.sdk.function.results import OutcomeReader
from orch.sdk.function.sweeps import CallCounts, Sweep
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.interrupts import Interruptible
from orch.sdk.jobs.job_text import command_for
from orch.sdk.kept_worker.joint_reads import JointReads
from orch.sdk.launch.retries import RETRY_SECONDS
from orch.task.pasting import shell_command


@final
class OutputCursor:
    """Gives each byte of one stream of a call once, from reports that each have the stream's end so far."""

    def __init__(self, job: JobHandle, *, stderr: bool) -> None:
        self._job = job
        self._is_stderr = stderr
        self._size = 0

    def advance(self, output: PrintedOutput | None) -> bytes:
        """What is new in this report, after a note if a part is missing."""
        if output is None:
            return b""
        tail, size = (output.stderr, output.stderr_size) if self._is_stderr else (output.stdout, output.stdout_size)
        if size < self._size:  # another worker makes the call again
            self._size = 0
        new_bytes = size - self._size
        self._size = size
        if new_bytes <= len(tail):
            return tail[len(tail) - new_bytes :]
        command = command_for(self._job, "job", "logs", *(["-stderr"] if self._is_stderr else []))
        return f"[{new_bytes - len(tail)} bytes are only in `{command}`]\n".encode() + tail


@final
class CallSweep(Sweep):
    """One wait for a single call of a job. A call that finishes soon costs one request."""

    def __init__(self, handle: KeptCall, timeout: float | None, on_page: Callable[[OutcomePage], None]) -> None:
        self._handle = handle
        self._timeout = math.inf if timeout is None else timeout
        self._begun = time.monotonic()
        self._reader = OutcomeReader(handle.client, handle.namespace, handle.id, self._begun + self._timeout)
        self._seen = set()
        self._provisional = []
        self._first = handle.position
        self._reads = handle._reads
        self._on_page = on_page
        self.total = 1

    def page(self, seconds: float = 0) -> OutcomePage:
        """The call's state, once it has an outcome or the time has passed."""
        read = functools.partial(self._reader.read_call, self._first, seconds)
        if self._reads is not None:
            read = functools.partial(self._reads.page, self._first, seconds, functools.partial(read, later=True))
        return self._patiently(read)

    def _follow(self) -> Iterator[OutcomePage | JobEnd]:
        return follow(self._handle, self.page, self._timeout, self._begun, reads_first=True)

    def _new(self, page: OutcomePage) -> Iterator[Outcome]:
        self._on_page(page)
        return super()._new(page)

    def pages(self) -> Iterator[OutcomePage]:
        """Each state of the call, until the call has an outcome or the job has ended."""
        for news in self._follow():
            if isinstance(news, JobEnd):
                return
            yield news
            if news.outcomes:
                return

    def counts(self) -> CallCounts:
        """The counts of this one call."""
        page = self.page()
        failed = sum(outcome.is_error for outcome in page.outcomes)
        succeeded = len(page.outcomes) - failed
        return CallCounts(1, succeeded, failed, page.claimed, 1 - len(page.outcomes) - page.claimed)


@dataclass(repr=False)
class KeptCall(JobHandle[R]):
    """One call in the job of a kept worker.

    Results, `status`, `progress`, `wait("complete")`, `logs`, `output` and `stop` concern this call. The other methods
    concern the whole job.
    """

    position: int = field(default=0, kw_only=True)
    _reads: JointReads | None = field(default=None, init=False, compare=False)

    def __post_init__(self) -> None:
        super().__post_init__()
        self._is_shown = False
        self._is_announced = False
        self._cursors = [OutputCursor(self, stderr=False), OutputCursor(self, stderr=True)]

    def _sweep(self, timeout: float | None) -> CallSweep:
        return CallSweep(self, timeout, self._show)

    def _output(self, progress: bool | None) -> call_output.CallOutput:
        """The output comes with the call's state, so no log is followed."""
        self._is_shown = call_output.is_watched() if progress is None else progress
        return super()._output(progress=False)

    def _show(self, page: OutcomePage) -> None:
        if not self._is_shown:
            return
        text = ""
        if not (page.outcomes or self._is_announced):  # a loop of quick calls prints only what the calls print
            self._is_announced = True
            text = f"Waiting for call {self.position} of job {self.id}\n"
        text += b"".join(cursor.advance(page.output) for cursor in self._cursors).decode(errors="replace")
        if text:
            with suppress(OSError, ValueError):  # a stderr that cannot take the text must not fail the wait
                print(text, end="", file=sys.stderr, flush=True)

    def status(self) -> str:
        """The call's status: `pending`, `running` or `dead`."""
        counts = self.progress()
        if counts.succeeded or counts.failed or super().status() == "dead":
            return "dead"
        return "running" if counts.running else "pending"

    def progress(self) -> CallCounts:
        """The counts of this one call."""
        return self._sweep(RETRY_SECONDS).counts()

    def wait(self, until: str = "running", timeout: float = 300) -> Self:
        """As for a job. `complete` means that this call has succeeded. Raises: RemoteError if the call has failed."""
        if until != "complete":
            return super().wait(until, timeout)
        with Interruptible(self, "wait('complete')"):
            CallSweep(self, timeout, lambda _: None).values(return_errors=False)
        return self

    def stop(self, *, purge: bool = False) -> None:
        """Cancel this call. The worker stays for the other calls."""
        if purge:
            raise BadRequest(
                f"job {self.id!r} has the results of other calls too: "
                f"purge it with `{shell_command('orch job stop -purge', self.id)}`"
            )
        self.cancel_items(self.position)

    def retry_failed(self, timeout: float | None = None, *, memory: int | str | None = None) -> NoReturn:
        """Raises: BadRequest, because a retry would wait for the worker to leave, and repeat other calls too."""
        raise BadRequest(f"call {self.position} shares job {self.id!r} with other calls: submit the call again")

    def __repr__(self) -> str:
        try:
            status = self.status()
        except OrchError as error:
            status = str(error)
        return f"<call {self.position} of job {self.id}: {status}>"

    def _repr_html_(self) -> str:
        return html.escape(repr(self))

    def logs(self, task: str = "", *, follow: bool = False, stderr: bool = False) -> Iterator[str]:
        """The lines that this call has printed. `follow` continues until the call has ended."""
        unfinished = b""
        for chunk in self._chunks(task, follow=follow, stderr=stderr):
            *lines, unfinished = (unfinished + chunk).split(b"\n")
            yield from (line.decode(errors="replace") for line in lines)
        if unfinished:
            yield unfinished.decode(errors="replace")

    def output(self, task: str = "", *, stderr: bool = False) -> Iterator[bytes]:
        """As `logs(follow=True)`, but the raw bytes."""
        return self._chunks(task, follow=True, stderr=stderr)

    def _chunks(self, task: str, *, follow: bool, stderr: bool) -> Iterator[bytes]:
        if task not in ("", "main"):
            raise NotFound(f"job {self.id!r} has no task or group {task!r}; it has main")
        cursor = OutputCursor(self, stderr=stderr)
        pages = self._sweep(None).pages() if follow else [self._sweep(RETRY_SECONDS).page()]
        return filter(None, (cursor.advance(page.output) for page in pages))
