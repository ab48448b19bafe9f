"""The standard streams of an attached `orch run`."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from threading import Event, Lock, Thread
from typing import Final, final

from orch.cli.command import Call
from orch.cli.failure import Failure
from orch.cli.runs.run_hints import TAIL_BYTES
from orch.cli.runs.run_terminal import RunTerminal
from orch.model.errors import OrchError
from orch.model.jobs.state import State
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk.client.interruptible import join
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.script.attached_output import AttachedOutput
from orch.sdk.script.piped_input import PipedInput
from orch.task.processes.standard_input import FILE
from orch.task.terminal.frames import Terminal
from orch.task.terminal.transcript import SEQUENCE

SAME_OUTAGE_SECONDS: Final = 60.0
SILENT_SECONDS: Final = 10.0
MAY_WAIT: Final = (
    "The run is silent, and its standard input is an open pipe without new data. If the program waits for input that "
    "will not come, run it with </dev/null"
)
DEBUGGER_PROMPT: Final = b"(Pdb) "
DEBUGGER_ADVICE: Final = (
    "The program has reached a breakpoint, but this run has no terminal. Type the command on a terminal without a "
    "redirection, pipe the debugger's commands in, as in `printf 'p x\\nc\\n' | {0} run ...`, or skip breakpoints with "
    "`-env PYTHONBREAKPOINT=0`"
)


def start_with_streams(
    call: Call, start: Callable[..., JobHandle], settings: RunSettings, terminal: Terminal | None
) -> tuple[JobHandle, PipedInput]:
    """Start a run that gets this command's input, and whose node keeps the whole of a redirected output."""
    is_attached = not (call.on("detach") or call.has("cron"))
    is_redirected = is_attached and not call.stdout.isatty()
    with ExitStack() as stack:
        try:
            piped = PipedInput(reads_all=call.on("stdin"), is_attached=is_attached, into=stack)
        except OSError as error:
            raise Failure(f"Error: cannot read the standard input: {error}. Without input, add </dev/null") from None
        job = start(settings, piped.files, *call.args, whole_output=is_redirected, terminal=terminal)
    if piped.warning:
        call.warn(piped.warning)
    return job, piped


@final
class RunStreams:
    """Copies the streams until `over` is set and the output has ended. A run's `terminal` lasts until `into` closes."""

    def __init__(
        self,
        call: Call,
        job: JobHandle,
        piped: PipedInput,
        over: Event,
        terminal: Terminal | None,
        *,
        rejoins: bool,
        into: ExitStack,
    ) -> None:
        self._call = call
        self._job = job
        self._piped = piped
        self._over = over
        self._lock = Lock()
        self._last_seen: dict[str, float] = {}
        self._missing: list[str] = []
        self._stderr_tail = b""
        self._input_error = ""
        self._has_met_debugger = False
        self._last_output = time.monotonic()
        self.output = AttachedOutput(job, over, self._on_pause, lambda gap: self._on_gap("output", gap))
        self.terminal = None
        if terminal is not None:
            self.terminal = RunTerminal(call, self, is_shell=terminal.is_shell, rejoins=rejoins, into=into)
        self._copiers = [Thread(target=self._copy_logs, args=(kind,), daemon=True) for kind in ("stdout", "stderr")]
        for copier in self._copiers:
            copier.start()
        if piped.is_streamed:
            Thread(target=self._send_input, daemon=True).start()
            Thread(target=self._explain_silence, daemon=True).start()

    @property
    def stderr_tail(self) -> str:
        """The end of stderr, without a terminal's colors."""
        return SEQUENCE.sub(b"", self._stderr_tail).decode(errors="replace")

    def finish(self) -> str:
        """Wait for the end of the output. Returns an error if the input or a redirected stdout is incomplete."""
        if self.terminal is not None:
            self.terminal.finish()
        for copier in self._copiers:
            join(copier)
        has_input = self._piped.has_been_read() or FILE in self._piped.files or self.terminal is not None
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

    def _on_pause(self, error: OrchError) -> None:
        self._warn_once("Output paused, reconnecting", error)

    def _on_gap(self, kind: str, gap: str) -> None:
        if kind == "stdout":
            self._missing.append(gap)
        self._warn_once(f"Some of the run's {kind} is missing", gap)

    def _copy_logs(self, kind: str) -> None:
        self.copy(kind, lambda output: output.chunks(kind, skips_rank_0=self.terminal is not None))

    def copy(self, kind: str, chunks: Callable[[AttachedOutput], Iterator[bytes]]) -> None:
        """Show a log, and report its gaps."""
        try:
            for chunk in chunks(replace(self.output, on_gap=lambda gap: self._on_gap(kind, gap))):
                self.show(kind, chunk)
        except (OrchError, OSError) as error:
            if kind == "stdout" and not isinstance(error, BrokenPipeError):  # as with `| head`, which wants no more
                self._missing.append(f"its end is missing ({error})")
            self._warn_once("No more output", error)

    def show(self, kind: str, data: bytes) -> None:
        """Write to `stdout` or `stderr`. Raises: OSError."""
        (self._call.stdout if kind == "stdout" else self._call.stderr).write_raw(data)
        self._last_output = time.monotonic()
        if kind == "stderr":
            self._stderr_tail = (self._stderr_tail + data)[-TAIL_BYTES:]
        self._has_met_debugger |= DEBUGGER_PROMPT in data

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
