"""Runs one attempt of an array's item as a process, and keeps the item's stdout and stderr.

The worker does for an item what a node does for a task. The worker passes signals on. At the timeout or at a
cancellation, the item gets the run's `kill_signal`, and is killed after `kill_timeout`. What is left of the item's
process group after the exit is killed.
"""

from __future__ import annotations

import os
import select
import signal
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO

from ..layout import OWN
from ..processes.standard_input import DROPPED, unread_bytes
from ..processes.stopping import Stop, kill_tree, stop_signals

assert sys.platform != "win32"

FORWARDED = (signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)
"""These signals are meant for the item's program, and do not stop the worker."""
IGNORED_BY_PYTHON = (signal.SIGPIPE, signal.SIGXFSZ)
"""A child inherits an ignored signal, and `yes | head` would then print an error. So the item gets the defaults."""
TICK_SECONDS = 0.25
"""The longest time between two ticks, a quarter of the time after which a report is due."""
DRAIN_SECONDS = 1.0
"""How long the processes that an item leaves behind, such as a `tee`, may still write to its logs."""
CHUNK_BYTES = 1 << 16
"""The capacity of a pipe on Linux."""


class CannotStart(Exception):
    """The system has refused to execute the program."""


class Log:
    """Keeps the stdout or the stderr of the present item in a file, for the item's outcome.

    The task's own log gets a copy at once, with the item's index before each line.
    """

    def __init__(self, path: Path, copy: IO[bytes]) -> None:
        self.path = str(path)
        self._file = path.open("a+b")
        self.size = self._file.tell()
        self._copy = copy
        self._prefix = b""
        self._is_line_open = False

    def begin(self, index: int, *, is_continued: bool) -> None:
        """Start an item's log. With `is_continued`, keep what the item has logged before the worker's restart."""
        self._prefix = b"[item %d] " % index
        if self.size and not is_continued:
            self._file.truncate(0)
            self.size = 0

    def write(self, data: bytes) -> None:
        """Add to the log and to the copy. `data` is not empty, and may end within a line."""
        self._file.write(data)
        self._file.flush()
        self.size += len(data)
        first_prefix = b"" if self._is_line_open else self._prefix
        # A final newline gets no prefix, because the next line may be that of another item.
        prefixed = data[:-1].replace(b"\n", b"\n" + self._prefix) + data[-1:]
        self._copy.write(first_prefix + prefixed)
        self._copy.flush()
        self._is_line_open = not data.endswith(b"\n")

    def end_line(self) -> None:
        """End an unfinished line of the copy, so that the next item starts its own line. The log stays as it is."""
        if self._is_line_open:
            self._copy.write(b"\n")
            self._copy.flush()
            self._is_line_open = False

    def tail(self, size: int, start: int) -> bytes:
        """The last `size` bytes of the log, or fewer, so that none is from before the offset `start`."""
        return os.pread(self._file.fileno(), size, max(self.size - size, start))


class ItemProcess:
    """Starts, watches and stops the process of one item at a time, and reaps the item's orphans.

    `tick` is called regularly while an item runs, and returns whether the item is cancelled. `stop` is `Plan.stop`.
    The constructor installs the worker's signal handlers.
    """

    def __init__(self, command: Sequence[str], local: Path, tick: Callable[[], bool], stop: tuple[str, float]) -> None:
        signal_name, self._grace_seconds = stop
        self._stop_signal = getattr(signal, signal_name, signal.SIGTERM)
        self.stops: list[int] = []
        """The signals that have asked the task to stop."""
        self.stdout = Log(local / OWN / "item-stdout", sys.stdout.buffer)
        self.stderr = Log(local / OWN / "item-stderr", sys.stderr.buffer)
        self._command = [os.fsencode(word) for word in command]
        self._tick = tick
        self._pid = 0
        """Of the item's first process; 0 once that process has exited."""
        self._exit_code = 0
        self._stop: Stop | None = None
        """The task's stop signal on its way through the item's processes."""
        self._is_input_dropped = (local / DROPPED).exists()
        self._input, self._input_end = os.pipe() if self._is_input_dropped else (os.open(os.devnull, os.O_RDONLY), -1)
        """For dropped input, a pipe with one byte, whose absence shows that the item has read."""
        # Each handled signal writes to this pipe, so one `select` waits for output and for the item's exit.
        self._wakeup, waker = os.pipe()
        os.set_blocking(waker, False)
        signal.set_wakeup_fd(waker, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        for number in FORWARDED:
            signal.signal(number, self._forward)
        for stop_signal in stop_signals() - {signal.SIGKILL, signal.SIGSTOP}:
            signal.signal(stop_signal, self._pass_on_stop)

    @property
    def was_killed(self) -> bool:
        """Whether SIGKILL has ended the last item, or the program that its shell ran."""
        return self._exit_code in (-signal.SIGKILL, 128 + signal.SIGKILL)

    @property
    def has_read_dropped_input(self) -> bool:
        """Whether the last item has read its standard input, although the submitter's was not sent."""
        return self._is_input_dropped and not unread_bytes(self._input)

    def _pass_on_stop(self, number: int, _: object) -> None:
        self.stops.append(number)
        if self._pid or self._stop is not None:
            roots = [self._pid] if self._pid else []
            self._stop = Stop(number, roots, earlier=self._stop)

    def _forward(self, number: int, _: object) -> None:
        if self._pid:
            with suppress(OSError):
                os.kill(self._pid, number)

    def run(self, variables: Mapping[bytes, bytes], timeout: float | None) -> int | None:
        """Run the program once, and wait for its end. Raises: CannotStart.

        Returns the exit code, or minus the signal that has ended the program; None after the timeout or a cancellation.
        """
        stdout, stdout_end = os.pipe()
        stderr, stderr_end = os.pipe()
        if self.has_read_dropped_input:
            os.write(self._input_end, b" ")
        self._pid = self._spawn(variables, (self._input, stdout_end, stderr_end))
        process_group = self._pid
        pipes = {stdout: self.stdout, stderr: self.stderr}
        is_in_time = self._wait(pipes, timeout)
        os.close(stdout_end)  # only now, or the end of each pipe would wake the worker just before the exit does
        os.close(stderr_end)
        deadline = time.monotonic() + DRAIN_SECONDS
        while pipes and time.monotonic() < deadline:
            self._poll(pipes, TICK_SECONDS)
        with suppress(OSError):
            os.killpg(process_group, signal.SIGKILL)
        os.close(stdout)
        os.close(stderr)
        self.stdout.end_line()
        self.stderr.end_line()
        return self._exit_code if is_in_time else None

    def _spawn(self, variables: Mapping[bytes, bytes], streams: Sequence[int]) -> int:
        """Start the program in a new process group, with these standard streams. Returns the process's ID."""
        command = self._command
        actions = [(os.POSIX_SPAWN_DUP2, source, target) for target, source in enumerate(streams)]
        try:
            return os.posix_spawn(
                command[0], command, variables, file_actions=actions, setpgroup=0, setsigdef=IGNORED_BY_PYTHON
            )
        except OSError as error:
            raise CannotStart(error.strerror) from None

    def _wait(self, pipes: dict[int, Log], timeout: float | None) -> bool:
        """Wait for the exit, and after a stop signal for all processes that got the signal.

        Returns False if the item had to be interrupted, at its timeout or because it was cancelled.
        """
        deadline = time.monotonic() + (timeout or float("inf"))
        if self.stops and self._stop is None:  # the signal came just before the start
            self._stop = Stop(self.stops[0], [self._pid])
        while self._advance_stop() or self._pid:
            if self._pid and time.monotonic() >= deadline:
                self._interrupt(pipes)
                return False
            seconds_left = deadline - time.monotonic() if self._pid else TICK_SECONDS
            self._poll(pipes, max(min(seconds_left, TICK_SECONDS), 0))
            is_cancelled = bool(self._pid) and self._tick()
            if is_cancelled or self.has_read_dropped_input:
                deadline = 0
            if time.monotonic() >= deadline:  # a tick may wait for the servers while the item exits in time
                self._reap()
        return True

    def _advance_stop(self) -> bool:
        """Take the task's stop signal further, if there is one. Returns whether a process is still stopping."""
        return self._stop is not None and self._stop.advance()

    def _interrupt(self, pipes: dict[int, Log]) -> None:
        """Stop the item as a node stops a run."""
        stop = self._stop or Stop(self._stop_signal, [self._pid])
        deadline = time.monotonic() + self._grace_seconds
        while stop.advance() or self._pid:
            seconds_left = deadline - time.monotonic()
            if seconds_left <= 0:
                break
            self._poll(pipes, min(seconds_left, TICK_SECONDS))
        if self._pid:
            kill_tree(self._pid)
        while self._pid:
            self._poll(pipes, TICK_SECONDS)

    def _poll(self, pipes: dict[int, Log], seconds: float) -> None:
        """Wait for output or a signal, and copy the output to the logs. A pipe that has ended leaves `pipes`."""
        readable, _, _ = select.select([self._wakeup, *pipes], [], [], seconds)
        for source in readable:
            data = os.read(source, CHUNK_BYTES)
            if source == self._wakeup:
                self._reap()
            elif data:
                pipes[source].write(data)
            else:
                del pipes[source]

    def _reap(self) -> None:
        """Collect every child that has exited: the item's first process, and the worker's adopted orphans."""
        with suppress(ChildProcessError):
            while True:
                pid, status = os.waitpid(-1, os.WNOHANG)
                if not pid:
                    return
                if pid == self._pid:
                    self._pid = 0
                    self._exit_code = os.waitstatus_to_exitcode(status)
