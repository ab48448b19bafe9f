"""Connects the user's terminal to that of an attached run, through each of the run's attempts."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from pathlib import PurePath
from threading import Event, Lock, Thread
from typing import TYPE_CHECKING, Final, Literal, Protocol, final

from orch.cli.command import Call
from orch.cli.display.terminal import is_terminal
from orch.cli.failure import said
from orch.cli.runs.terminal_keys import Escape, Typist, window_size
from orch.cli.runs.terminal_screen import Screen
from orch.cli.runs.terminal_session import KEYS_PER_FRAME, TASK, TerminalSession
from orch.common.platform import terminal
from orch.model.errors import OrchError, SystemFailure
from orch.sdk.client.interruptible import join
from orch.sdk.client.logs import log_chunks
from orch.sdk.script.attached_output import AttachedOutput
from orch.task.processes.stopping import SHELLS
from orch.task.terminal.frames import PAIR, Kind, Terminal, bridge_command

if TYPE_CHECKING:
    from orch.model.responses import AllocationListStub

POLL_SECONDS: Final = 0.2
RETRY_SECONDS: Final = 1.0
REFUSED_SECONDS: Final = 5.0
"""A task that has just exited refuses a session too, until its node reports the exit."""
LOG_SECONDS: Final = 3.0
"""How long a log may be behind its task."""
LAST_FRAME_SECONDS: Final = 2.0
_STREAMS: Final[dict[int, str]] = {Kind.STDOUT: "stdout", Kind.STDERR: "stderr"}
_DENIALS: Final = ("Permission denied", "disable_remote_exec")


def wanted_terminal(call: Call, *, is_shell: bool) -> Terminal | None:
    """The terminal for a run that this command starts. With a redirected stream or in the background, there is none.

    A shell is of no use without input, so only its standard input counts.
    """
    shows_output = is_shell or (call.stdout.isatty() and call.stderr.isatty())
    if not (shows_output and sys.stdin and is_terminal(sys.stdin) and terminal.is_foreground()):
        return None
    return Terminal(*window_size(), is_shell, call.environment.get("TERM") or "xterm")


def is_interactive_shell(words: Sequence[str]) -> bool:
    """Whether the command is a shell that is given no script and no command."""
    return PurePath(words[0]).name in SHELLS and all(word.startswith("-") for word in words[1:])


class Left(Exception):
    """This command no longer follows its run, which continues."""

    def __init__(self, reason: Literal["escape", "busy"]) -> None:
        super().__init__(reason)
        self.reason = reason


class Display(Protocol):
    """Where a run's output goes."""

    output: AttachedOutput

    def show(self, kind: str, data: bytes) -> None:
        """Write to `stdout` or `stderr`. Raises: OSError."""

    def copy(self, kind: str, chunks: Callable[[AttachedOutput], Iterator[bytes]]) -> None:
        """Show a log, and report its gaps."""


@dataclass
class _Place:
    """How far this command has followed one allocation."""

    alloc_id: str
    shown: dict[str, int] = field(default_factory=lambda: dict.fromkeys(_STREAMS.values(), 0))
    """The offset in each log up to which the user has seen the output."""
    ended_attempt: int | None = None
    """The number of restarts before the last attempt that the user has seen to its end."""


@final
class RunTerminal:
    """Shows rank 0, and sends it the keys. For the main thread; the user's terminal is restored when `into` closes.

    `rejoins`: the run has started earlier, and what an earlier client has shown is not repeated.
    """

    def __init__(self, call: Call, display: Display, *, is_shell: bool, rejoins: bool, into: ExitStack) -> None:
        self._call = call
        self._display = display
        self._job = display.output.job
        self._over = display.output.over
        self._is_shell = is_shell
        self._rejoins = rejoins
        self._id = os.urandom(8).hex()
        self._screen = Screen()
        self._typist = Typist()
        self._session: TerminalSession | None = None
        self._has_no_session = Event()
        self._has_connected = False
        self._is_gone = False
        self._is_stopping = False
        self._keys_started = Lock()
        self._left: Left | None = None
        """Why the main thread was interrupted, if not to stop the run."""
        self._keyboard = into.enter_context(terminal.Keyboard(has_signals=not is_shell, on_leave=self._hang_up))
        into.push(self._close)
        self._follower = Thread(target=self._follow, daemon=True)
        self._follower.start()

    def handle_interrupt(self) -> None:
        """Call before an interrupt stops the run. Raises: Left if the run is to continue."""
        if self._left is not None:
            raise self._left
        self._is_stopping = True
        if session := self._session:
            session.send(Kind.STOPPING)

    def finish(self) -> None:
        """Wait for the end of the output, once the run is over. The logs have what a stalled session has not."""
        self._follower.join(LAST_FRAME_SECONDS)
        if session := self._session:
            session.hang_up()
        join(self._follower)

    def _close(self, _: object, error: BaseException | None, __: object) -> None:
        """Raises: Left, in place of the interrupt that was meant for that."""
        self._is_gone = True
        if session := self._session:
            session.hang_up()
        self._reset_screen()
        if self._left is not None and isinstance(error, KeyboardInterrupt):
            raise self._left from None

    def _hang_up(self) -> None:
        """The user's terminal is gone. The relay closes the session once it knows that."""
        self._is_gone = True
        if session := self._session:
            session.send(Kind.HANG_UP)
            self._has_no_session.wait(LAST_FRAME_SECONDS)
        self._reset_screen()

    def _reset_screen(self) -> None:
        with suppress(OSError):
            self._call.stdout.write_raw(self._screen.reset())

    def _leave(self, reason: Literal["escape", "busy"]) -> None:
        self._left = Left(reason)
        self._is_gone = True
        terminal.interrupt_main_thread()

    # --- output ------------------------------------------------------------------------------------------------------

    def _follow(self) -> None:
        output = self._display.output
        seen: set[str] = set()
        copiers: list[Thread] = []
        try:
            output.await_start()
            while not self._is_gone:
                is_last = self._over.is_set()
                started = [alloc for alloc in output.of_rank_0() if _attempt_of(alloc) is not None]
                for alloc in started[-1:] if self._rejoins else started:
                    if alloc["ID"] not in seen:
                        seen.add(alloc["ID"])
                        copiers += self._follow_allocation(alloc)
                if is_last:
                    break
                self._over.wait(POLL_SECONDS)
        except OrchError as error:
            output.on_gap(f"its end is missing ({error})")
        for copier in copiers:
            copier.join()

    def _follow_allocation(self, alloc: AllocationListStub) -> list[Thread]:
        """Returns the threads that show the rest of its logs."""
        place = _Place(alloc["ID"])
        refused_since = None
        is_last = self._over.is_set()
        while not (is_last or self._is_gone):
            attempt, pause = _attempt_of(alloc), POLL_SECONDS
            if _is_running(alloc) and attempt != place.ended_attempt:
                try:
                    if self._connect(place):
                        place.ended_attempt = attempt
                except SystemFailure as error:
                    self._display.output.on_pause(error)
                    pause = RETRY_SECONDS
                except OrchError as error:
                    refused_since = refused_since or time.monotonic()
                    if self._is_refusal(error, refused_since):
                        break
            is_last = self._over.wait(pause)
            allocs = self._display.output.of_rank_0()
            alloc = next((found for found in allocs if found["ID"] == place.alloc_id), alloc)
            is_last |= alloc not in allocs[-1:] or alloc["ClientStatus"] in ("complete", "failed", "lost")
        if self._is_gone or place.ended_attempt == _attempt_of(alloc):
            return []
        return self._show_rest(place)

    def _is_refusal(self, error: OrchError, since: float) -> bool:
        """Whether the run's terminal will stay out of reach. If so, this tells the user."""
        is_denied = any(denial in str(error) for denial in _DENIALS)
        if not is_denied and (self._has_connected or time.monotonic() - since < REFUSED_SECONDS):
            return False
        if not self._is_shell:
            self._call.warn(f"Warning: the run cannot read this terminal, so it gets no input: {said(error)}")
            return True
        self._call.warn(f"Error: cannot connect to the shell: {said(error)}")
        if self._rejoins:
            self._leave("busy")
        else:
            terminal.interrupt_main_thread()
        return True

    def _show_rest(self, place: _Place) -> list[Thread]:
        def copy(kind: str) -> None:
            source = place.alloc_id, TASK
            self._display.copy(kind, lambda output: _after(place.shown[kind], output.read(source, kind)))

        copiers = [Thread(target=copy, args=(kind,), daemon=True) for kind in place.shown]
        for copier in copiers:
            copier.start()
        for copier in copiers:
            copier.join(LOG_SECONDS)  # before the output of a replacement, unless the node is away
        return copiers

    def _connect(self, place: _Place) -> bool:
        """Follow one session. Returns whether the attempt's output has ended. Raises: OrchError."""
        has_image = self._job._get()["TaskGroups"][0]["Tasks"][0]["Driver"] != "python"
        command = bridge_command(self._id, has_image=has_image)
        with closing(TerminalSession(self._job.client, place.alloc_id, command)) as session:
            self._has_no_session.clear()
            self._session = session
            try:
                return any(self._take(session, place, kind, body) for kind, body in session.frames())
            except OSError:  # the user's terminal was closed
                self._is_gone = True
                session.send(Kind.HANG_UP)
                return any(kind == Kind.END for kind, _ in session.frames())
            finally:
                self._session = None
                self._typist.disconnect()
                self._has_no_session.set()

    def _take(self, session: TerminalSession, place: _Place, kind: int, body: bytes) -> bool:
        """Act on one frame. Returns whether that was the last."""
        if kind in _STREAMS:
            start, end = PAIR.unpack_from(body)
            self._catch_up(place, _STREAMS[kind], start)
            self._display.show(_STREAMS[kind], self._screen.translate(body[PAIR.size :]))
            place.shown[_STREAMS[kind]] = end
        elif kind == Kind.OFFSETS:
            offsets = dict(zip(place.shown, PAIR.unpack(body), strict=True))
            if self._rejoins and not self._has_connected:
                self._call.warn("Back in the shell. Press Enter for its prompt")
                place.shown = offsets
            self._has_connected = True
            for name, offset in offsets.items():
                self._catch_up(place, name, offset)
        elif kind == Kind.READY:
            self._typist.connect(session, *PAIR.unpack(body))
            self._start_keys()
            if self._is_stopping:
                session.send(Kind.STOPPING)
        elif kind == Kind.BUSY and self._is_shell:
            self._leave("busy")
        elif kind == Kind.END:
            self._reset_screen()
        return kind == Kind.END

    def _catch_up(self, place: _Place, kind: str, offset: int) -> None:
        """Show the part of a log that no frame has brought. Raises: OrchError."""
        deadline = time.monotonic() + LOG_SECONDS
        while place.shown[kind] < offset:
            for chunk in log_chunks(self._job.client, place.alloc_id, TASK, kind, offset=place.shown[kind]):
                part = chunk[: offset - place.shown[kind]]
                self._display.show(kind, part)
                place.shown[kind] += len(part)
                if place.shown[kind] == offset:
                    return
            if time.monotonic() > deadline:
                self._call.warn(
                    f"Some of the run's {kind} is missing: its log has lost {offset - place.shown[kind]} bytes"
                )
                place.shown[kind] = offset
            time.sleep(POLL_SECONDS)

    # --- input -------------------------------------------------------------------------------------------------------

    def _start_keys(self) -> None:
        """Until the program runs, Ctrl-C stops even a shell, and what is typed stays in the user's terminal."""
        if self._keys_started.acquire(blocking=False):
            self._keyboard.take()  # before the first prompt appears
            Thread(target=self._send_keys, daemon=True).start()
            Thread(target=self._send_sizes, daemon=True).start()

    def _send_keys(self) -> None:
        escape = Escape(lambda: self._leave("escape"))
        while keys := self._keyboard.read(KEYS_PER_FRAME):
            self._typist.type(escape.passed(keys) if self._is_shell else keys)
        if not self._is_gone:
            self._hang_up()

    def _send_sizes(self) -> None:
        while not self._over.wait(POLL_SECONDS):
            self._typist.send_size()


def _attempt_of(alloc: AllocationListStub) -> int | None:
    """How often the task has restarted; None until its first start."""
    state = (alloc["TaskStates"] or {}).get(TASK)
    return state["Restarts"] if state and state["StartedAt"] else None


def _is_running(alloc: AllocationListStub) -> bool:
    return (alloc["TaskStates"] or {})[TASK]["State"] == "running"


def _after(offset: int, chunks: Iterator[bytes]) -> Iterator[bytes]:
    for chunk in chunks:
        if len(chunk) > offset:
            yield chunk[offset:]
        offset = max(offset - len(chunk), 0)
