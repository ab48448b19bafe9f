"""The standard streams of an attached `orch run`."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from threading import Event, Lock, Thread
from typing import Final, final

from orch.cli.command import Call
from orch.cli.failure import Failure
from orch.cli.runs.run_hints import TAIL_BYTES
from orch.model.errors import OrchError
from orch.model.jobs.state import State
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk.client.interruptible import join
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.script.attached_output import AttachedOutput
from orch.sdk.script.piped_input import PipedInput
from orch.task.processes.standard_input import FILE

SAME_OUTAGE_SECONDS: Final = 60.0
SILENT_SECONDS: Final = 10.0
MAY_WAIT: Final = (
    "The run is silent, and its standard input is an open pipe without new data. If the program waits for input that "
    "will not come, run it with </dev/null"
)
DEBUGGER_PROMPT: Final = b"(Pdb) "
DEBUGGER_ADVICE: Final = (
    "The program has reached a breakpoint, but a run has no terminal. Pipe the debugger's commands in, as in "
    "`printf 'p x\\nc\\n' | {0} run ...`, skip breakpoints with `-env PYTHONBREAKPOINT=0`, or debug in `{0} shell`"
)


def start_with_streams(
    call: Call, start: Callable[..., JobHandle], settings: RunSettings
) -> tuple[JobHandle, PipedInput]:
    """Start a run that gets this command's input, and whose node keeps the whole of a redirected output."""
    is_attached = not (call.on("detach") or call.has("cron"))
    is_redirected = is_attached and not call.stdout.isatty()
    with ExitStack() as stack:
        try:
            piped = PipedInput(reads_all=call.on("stdin"), is_attached=is_attached, into=stack)
        except OSError as error:
            raise Failure(f"Error: cannot read the standard input: {error}. Without input, add </dev/null") from None
        job = start(settings, piped.files, *call.args, whole_output=is_redirected)
    if piped.warning:
        call.warn(piped.warning)
    return job, piped


@final
class RunStreams:
    """Copies the streams until `over` is set and the output has ended."""

    def __init__(self, call: Call, job: JobHandle, piped: PipedInput, over: Event) -> None:
        self._call = call
        self._job = job
        self._piped = piped
        self._over = over
        self._lock = Lock()
        self._last_seen: dict[str, float] = {}
        self._missing: list[str] = []
        self.stderr_tail = b""
        self._input_error = ""
        self._has_met_debugger = False
        self._last_output = time.monotonic()
        self._copiers = [Thread(target=self._copy, args=(kind,), daemon=True) for kind in ("stdout", "stderr")]
        for copier in self._copiers:
            copier.start()
        if piped.is_streamed:
            Thread(target=self._send_input, daemon=True).start()
            Thread(target=self._explain_silence, daemon=True).start()

    def finish(self) -> str:
        """Wait for the end of the output. Returns an error if the input or a redirected stdout is incomplete."""
        for copier in self._copiers:
            join(copier)
        has_input = self._piped.has_been_read() or FILE in self._piped.files
        if self._has_met_debugger and not has_input:
            self._call.warn(DEBUGGER_ADVICE.format(self._call.program))
        if self._input_error:
            return self._input_error
        if self._missing and not self._call.stdout.isatty():
            return f"Error: the run's stdout is incomplete: {'; '.join(dict.fromkeys(self._missing))}"
        return ""

    def _warn_once(self, what: str, reason: object) -> None:
        """Both streams, and all of their retries, meet the same outage."""
        with self._lock:
            if time.monotonic() - self._last_seen.get(what, -math.inf) > SAME_OUTAGE_SECONDS:
                self._call.warn(f"{what}: {reason}")
            self._last_seen[what] = time.monotonic()

    def _copy(self, kind: str) -> None:
        target = self._call.stdout if kind == "stdout" else self._call.stderr
        missing = self._missing if kind == "stdout" else []

        def on_gap(gap: str) -> None:
            missing.append(gap)
            self._warn_once(f"Some of the run's {kind} is missing", gap)

        def on_pause(error: OrchError) -> None:
            self._warn_once("Output paused, reconnecting", error)

        try:
            for chunk in AttachedOutput(self._job, self._over, on_pause, on_gap).chunks(kind):
                target.write_raw(chunk)
                self._last_output = time.monotonic()
                if kind == "stderr":
                    self.stderr_tail = (self.stderr_tail + chunk)[-TAIL_BYTES:]
                self._has_met_debugger |= DEBUGGER_PROMPT in chunk
        except (OrchError, OSError) as error:
            if not isinstance(error, BrokenPipeError):  # as with `| head`, the reader wants no more
                missing.append(f"its end is missing ({error})")
            self._warn_once("No more output", error)

    def _explain_silence(self) -> None:
        """A task cannot tell whether its program waits for input, and a slow writer looks like an absent writer."""
        was_running = False
        while not self._over.wait(SILENT_SECONDS):
            idle_since = self._piped.idle_since
            if idle_since is None:
                continue
            if was_running and time.monotonic() - max(idle_since, self._last_output) > SILENT_SECONDS:
                self._call.warn(MAY_WAIT)
                return
            with suppress(OrchError):  # the wait for the job reports errors
                was_running = self._job._state()[0]["State"] == State.RUNNING

    def _send_input(self) -> None:
        try:
            self._piped.send(self._job, self._over, self._call.warn)
        except (OrchError, OSError) as error:
            if not self._piped.is_wanted:
                self._call.warn(f"Warning: cannot send the standard input, so the run waits if it reads any: {error}")
                return
            self._input_error = f"Error: cannot send the rest of the standard input, so the run was stopped: {error}"
            with suppress(OrchError):
                self._job.stop()
