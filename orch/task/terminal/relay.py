"""The parent of a run's launcher. It copies between the run's terminal, the task's logs and the attached client."""

from __future__ import annotations

import fcntl
import math
import os
import select
import signal
import socket
import struct
import sys
import termios
import time
from collections import deque
from contextlib import suppress
from typing import NamedTuple

from ..processes.stopping import stop_signals
from ..readiness import is_ready
from .client import READ_BYTES, Client  # type: ignore[attr-defined, unused-ignore]
from .frames import PAIR, Kind, frame
from .transcript import Transcript

assert sys.platform != "win32"

OFFSETS_FILE = "terminal.offsets"
"""In the secrets directory: the sizes of the two logs, which a further attempt in this allocation continues."""
QUEUE_BYTES = 1 << 20
"""A client that is further behind reads the older output from the logs."""
RECONNECT_SECONDS = 60.0
"""How long a read waits for a client whose connection has broken."""
FAREWELL_SECONDS = 2.0
POLL_SECONDS = 0.2
DRAIN_READS = 8
"""A process that the program has left behind may never stop writing."""
_NOT_FORWARDED = ("SIGKILL", "SIGSTOP", "SIGPIPE", "SIGXFSZ", "SIGSEGV", "SIGBUS", "SIGFPE", "SIGILL")
_CHARACTERS = 6


class Ends(NamedTuple):
    """The descriptors between the relay and the launcher. The relay reads the first of each pair."""

    master: int
    terminal: int
    error_master: int
    error_terminal: int
    setup_reader: int
    setup_writer: int
    """The launcher's stderr until the program starts."""
    ready_reader: int
    ready_writer: int
    """Gets one byte when the program starts."""


class _Output(NamedTuple):
    kind: Kind
    start: int
    end: int
    data: bytes


def set_size(ends: Ends, rows: int, columns: int) -> None:
    """The first terminal signals the program, which may then ask the second."""
    for master in (ends.error_master, ends.master):
        fcntl.ioctl(master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))


def _available(source: int) -> bytes:
    data = b""
    with suppress(OSError):  # nothing more to read
        while len(data) < READ_BYTES and (more := os.read(source, READ_BYTES)):
            data += more
    return data


class _Streams:
    """Writes the two logs, and keeps the newest output that no client has got."""

    def __init__(self) -> None:
        self.transcripts = {Kind.STDOUT: Transcript(), Kind.STDERR: Transcript()}
        self._file = os.open(f"{os.environ['NOMAD_SECRETS_DIR']}/{OFFSETS_FILE}", os.O_RDWR | os.O_CREAT, 0o600)
        stored = PAIR.unpack(os.read(self._file, PAIR.size).ljust(PAIR.size, b"\0"))
        self._sizes = dict(zip(self.transcripts, stored))
        self._queue: deque[_Output] = deque()
        self._queued_bytes = 0

    def write(self, kind: Kind, data: bytes) -> None:
        self._add(kind, data, self.transcripts[kind].feed(data))

    def close(self) -> None:
        for kind, transcript in self.transcripts.items():
            if rest := transcript.close():
                self._add(kind, b"", rest)

    def _add(self, kind: Kind, data: bytes, logged: bytes) -> None:
        start = self._sizes[kind]
        self._sizes[kind] += len(logged)
        with suppress(OSError):  # neither a full disk nor a lost log may end the program
            while logged:
                logged = logged[os.write(kind, logged) :]
            os.pwrite(self._file, PAIR.pack(*self._sizes.values()), 0)
        self._queue.append(_Output(kind, start, self._sizes[kind], data))
        self._queued_bytes += len(data)
        while self._queued_bytes > QUEUE_BYTES:
            self._queued_bytes -= len(self._queue.popleft().data)

    def offsets(self) -> bytes:
        """The frame that says where the queued output starts."""
        starts = {**self._sizes, **{output.kind: output.start for output in reversed(self._queue)}}
        return frame(Kind.OFFSETS, PAIR.pack(*starts.values()))

    def take(self) -> bytes:
        """The frames of all queued output."""
        frames = b"".join(frame(kind, PAIR.pack(start, end) + data) for kind, start, end, data in self._queue)
        self._queue.clear()
        self._queued_bytes = 0
        return frames


class Relay:
    """Passes all signals to its child. Call with all signals blocked."""

    def __init__(self, child: int, ends: Ends, listener: socket.socket, *, is_shell: bool) -> None:
        self._child = child
        self._ends = ends
        self._listener = listener
        self._is_shell = is_shell
        self._id = int.from_bytes(os.urandom(8), "big")
        self._streams = _Streams()
        self._sources = (ends.master, ends.error_master, ends.setup_reader)
        self._signals, self._signal_writer = os.pipe()
        self._code: int | None = None
        self._client: Client | None = None
        self._typed: dict[bytes, int] = {}
        """How many bytes each client has typed."""
        self._keys = bytearray()
        """What the terminal has yet to take."""
        self._is_ready = False
        self._abandoned_at = time.monotonic() + RECONNECT_SECONDS
        self._has_ended_input = False
        self._has_stop_signal = False
        self._ends_input_at_stop = is_shell  # no signal ends an interactive shell
        self._last_poll = 0.0

    def run(self) -> int:
        """The child's exit code, or minus its signal."""
        for descriptor in (*self._sources, self._signal_writer):
            os.set_blocking(descriptor, False)
        self._streams.transcripts[Kind.STDOUT].columns = os.get_terminal_size(self._ends.master).columns or 80
        signal.set_wakeup_fd(self._signal_writer)
        for number in signal.valid_signals() - {getattr(signal, name) for name in _NOT_FORWARDED}:
            signal.signal(number, lambda *_: None)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        while self._code is None:
            self._step()
            if time.monotonic() - self._last_poll >= POLL_SECONDS:
                self._last_poll = time.monotonic()
                self._watch_input()
        for _ in range(DRAIN_READS):
            if not self._copy_output():
                break
        self._streams.close()
        self._say_farewell()
        return self._code

    def _step(self) -> None:
        client = self._client
        readers = [*self._sources, self._signals, self._ends.ready_reader, self._listener.fileno()]
        writers = [self._ends.master] if self._keys else []
        if client is not None:
            readers += [client.source, client.bridge.fileno()]
            client.unsent += b"" if client.unsent else self._streams.take()
            writers += [client.target] if client.unsent else []
        readable, writable, _ = select.select(readers, writers, [], POLL_SECONDS)
        self._copy_output()
        if self._ends.ready_reader in readable:
            self._is_ready = bool(os.read(self._ends.ready_reader, 1))
            self._announce_ready()
        if self._ends.master in writable:
            with suppress(BlockingIOError):
                del self._keys[: os.write(self._ends.master, self._keys)]
        if client is not None:
            self._serve(client, readable, writable)
        if self._listener.fileno() in readable:
            self._accept()
        if self._signals in readable:
            self._handle_signals()

    def _copy_output(self) -> bool:
        """Whether there was any. Stderr is read first, so that a prompt or a traceback never overtakes stdout."""
        errors, output, setup = map(_available, (self._ends.error_master, self._ends.master, self._ends.setup_reader))
        for kind, data in ((Kind.STDERR, setup.replace(b"\n", b"\r\n")), (Kind.STDOUT, output), (Kind.STDERR, errors)):
            if data:
                self._streams.write(kind, data)
        return bool(errors or output or setup)

    def _handle_signals(self) -> None:
        for number in os.read(self._signals, READ_BYTES):
            if number == signal.SIGCHLD:
                self._reap()
            elif self._code is None:
                self._has_stop_signal |= number in stop_signals()
                os.kill(self._child, number)

    def _reap(self) -> None:
        with suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if ended[0] == self._child:
                    self._code = os.waitstatus_to_exitcode(ended[1])

    # --- the client --------------------------------------------------------------------------------------------------

    def _accept(self) -> None:
        """A client replaces its own earlier connection, whose loss the node may not have noticed."""
        try:
            client = Client(self._listener)
        except (OSError, ValueError):
            return
        if self._client is not None and self._client.id != client.id:
            with suppress(OSError):
                os.write(client.target, frame(Kind.BUSY))
            client.close()
            return
        self._drop_client(RECONNECT_SECONDS)
        if self._has_ended_input:
            self._keys.clear()
            termios.tcflush(self._ends.terminal, termios.TCIFLUSH)
            self._has_ended_input = False
        self._client = client
        self._abandoned_at = math.inf
        client.unsent += self._streams.offsets()
        self._announce_ready()

    def _announce_ready(self) -> None:
        if self._client is not None and self._is_ready:
            self._client.unsent += frame(Kind.READY, PAIR.pack(self._id, self._typed.get(self._client.id, 0)))

    def _drop_client(self, patience: float) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None
            self._abandoned_at = time.monotonic() + patience

    def _serve(self, client: Client, readable: list[int], writable: list[int]) -> None:
        try:
            if client.source in readable:
                for kind, body in client.receive():
                    self._obey(client, kind, body)
            elif client.bridge.fileno() in readable:
                self._drop_client(RECONNECT_SECONDS)
            if client is self._client and client.target in writable:
                client.send()
        except OSError:
            self._drop_client(RECONNECT_SECONDS)

    def _obey(self, client: Client, kind: int, body: bytes) -> None:
        if kind == Kind.KEYS:
            self._typed[client.id] = self._typed.get(client.id, 0) + len(body)
            self._streams.transcripts[Kind.STDOUT].expect_echo(body)
            self._keys += body
        elif kind == Kind.SIZE:
            rows, columns = PAIR.unpack(body)
            if (columns, rows) != os.get_terminal_size(self._ends.master):
                set_size(self._ends, rows, columns)
                self._streams.transcripts[Kind.STDOUT].resize(columns)
        elif kind == Kind.STOPPING:
            self._ends_input_at_stop = True
        elif kind == Kind.HANG_UP:
            self._drop_client(0)

    def _say_farewell(self) -> None:
        """The task's end kills the exec session, so wait until the client has the last output."""
        deadline = time.monotonic() + FAREWELL_SECONDS
        if self._client is not None:
            self._client.unsent += self._streams.take() + frame(Kind.END)
        while (client := self._client) is not None and (seconds := deadline - time.monotonic()) > 0:
            writers = [client.target] if client.unsent else []
            readable, writable, _ = select.select([client.source, client.bridge.fileno()], writers, [], seconds)
            self._serve(client, readable, writable)

    # --- input that nobody will type ---------------------------------------------------------------------------------

    def _watch_input(self) -> None:
        """Keep one end of input in the terminal, so that each read returns as from /dev/null.

        A read must not fail the run: programs such as ffmpeg and mpirun read the terminal although they need no input.
        """
        is_abandoned = time.monotonic() >= self._abandoned_at and not self._is_shell
        if not (is_abandoned or (self._has_stop_signal and self._ends_input_at_stop)):
            return
        if self._keys or is_ready(self._ends.terminal, 0):
            return
        characters = termios.tcgetattr(self._ends.terminal)[_CHARACTERS]
        if not self._has_ended_input:
            self._keys += characters[termios.VKILL]  # the end of input would submit a half-typed line
        self._keys += characters[termios.VEOF]
        self._has_ended_input = True
