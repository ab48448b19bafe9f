"""The process that makes calls, and the worker's control of it. The worker itself runs none of the user's code."""

from __future__ import annotations

import atexit
import contextlib
import gc
import importlib
import io
import os
import select
import signal
import socket
import struct
import sys
import time
from collections.abc import Callable, Sequence

from .. import exception_report
from ..environment import AUTO_SIGNAL, KILL_SIGNAL
from . import late_imports
from .outcomes import with_exception

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import NoReturn

    from ..processes.stopping import Stop
    from .program import Program

assert sys.platform != "win32"

HEADER = struct.Struct("<cQ")
"""The kind of a message, and its length. A request has the number of a call in place of the length."""
CALL, READY, UNUSABLE, RESULT, ERROR, IMPORTED = b"C", b"K", b"U", b"R", b"E", b"I"
STOPS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)
TICK_SECONDS = 0.25
COPIED_BYTES = 1 << 16
"""A longer message is not copied, because the task's memory may not hold another copy."""
PRELOADED = ("numpy", "scipy", "pandas", "sklearn", "torch")
"""Libraries that are slow to import, work after a fork, and have no random state but what `reseed` renews."""
GOLDEN_RATIO = 0x9E3779B97F4A7C15
"""An odd multiplier, which keeps the derived seeds of neighbouring seeds apart."""
DECORATOR = "orch.sdk.function.functions"
"""Preloaded too: a module with an `@orch.function` imports it, where orch is installed."""
LIBRARY_VARIABLES = ("KMP_", "TORCHINDUCTOR_")
"""Environment variables that these libraries set themselves."""


# --- in the call's process -------------------------------------------------------------------------------------------


def reseed() -> None:
    """A fork copies the state of random generators; only `random` renews its own."""
    if (numpy_random := sys.modules.get("numpy.random")) is not None:
        numpy_random.seed()
    if (torch := sys.modules.get("torch")) is not None:
        torch.manual_seed(int.from_bytes(os.urandom(8), "little"))


def diverge(number: int) -> None:
    """A seed that a module or the set-up has set would give each process the same numbers.

    So a process derives its state from that seed and its first call. Call 0 keeps the state, as it has that locally.
    """
    if not number:
        return
    if (random := sys.modules.get("random")) is not None and hasattr(random, "getrandbits"):
        random.seed(random.getrandbits(64) << 64 | number)
    if (numpy_random := sys.modules.get("numpy.random")) is not None:
        numpy_random.seed([*numpy_random.randint(1 << 31, size=4), number])
    if (torch := sys.modules.get("torch")) is not None:
        torch.manual_seed((torch.initial_seed() + number * GOLDEN_RATIO) % (1 << 64))


def pickled_exception(error: BaseException) -> bytes:
    """Empty if the exception cannot travel. The caller then has only the traceback."""
    try:
        with late_imports.importing():
            from .picklers import dumps_exception
        return dumps_exception(error)
    except Exception:  # any class may raise anything while it is pickled
        return b""


def describe(error: BaseException) -> bytes:
    """Print the traceback, from the first frame of the user's code. Returns that text with the exception."""
    frames = error.__traceback__
    while frames is not None and frames.tb_frame.f_globals.get("__package__") in (__package__, "asyncio"):
        frames = frames.tb_next
    try:
        with late_imports.importing():
            import traceback
    except Exception:  # the call may have left the process without memory
        text = f"{type(error).__name__}: {error}\n"
    else:
        text = "".join(traceback.format_exception(type(error), error, frames))
    with contextlib.suppress(OSError, ValueError):
        print(text, end="", file=sys.stderr)
    return with_exception(text, exception_report.summary(error), pickled_exception(error))


def attempt(program: Program, number: int) -> tuple[bytes, Sequence[bytes | memoryview]]:
    try:
        args, kwargs = program.arguments(number)
        value = program.awaited(program.function(*program.state, *args, **kwargs))
        try:
            data = program.pickled(value)
        except Exception as error:
            kind = type(error) if type(error).__name__ == "PicklingError" else TypeError
            raise kind(f"the return value cannot be pickled: {error}") from None
    except BaseException as error:
        return ERROR, [describe(error)]
    return RESULT, data


def environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith(LIBRARY_VARIABLES)}


def preloadable() -> bytes:
    """The public modules of `PRELOADED` that this process has imported."""
    names = [name.split(".") for name in tuple(sys.modules) if name.partition(".")[0] in PRELOADED]
    public = sorted(".".join(one) for one in names if len(one) <= 2 and one[-1][:1] != "_")
    return " ".join([*public, *sys.modules.keys() & {DECORATOR}]).encode()


def serve(connection: socket.socket, reports_imports: bool) -> None:
    """Make the calls that the worker asks for, until it closes the connection."""
    pid, before = os.getpid(), environment() if reports_imports else None

    def send(kind: bytes, pieces: Sequence[bytes | memoryview] = ()) -> None:
        if os.getpid() != pid:  # a process that the call forked, and let return
            return
        size = sum(map(len, pieces))
        message = [HEADER.pack(kind, size), *pieces]
        for piece in message if size > COPIED_BYTES else [b"".join(message)]:
            connection.sendall(piece)

    from .program import Program

    if not connection.recv(1, socket.MSG_PEEK):  # none of the user's code runs without a call
        return
    reseed()
    try:
        program = Program()
    except BaseException as error:
        return send(UNUSABLE, [describe(error)])
    send(READY)
    is_first = True
    while os.getpid() == pid and (request := connection.recv(HEADER.size, socket.MSG_WAITALL)):
        number = HEADER.unpack(request)[1]
        diverge(number if is_first else 0)
        is_first = False
        outcome = attempt(program, number)
        if before is not None and environment() == before:  # else the call may configure a library before its import
            send(IMPORTED, [preloadable()])
        before = None
        flush()
        send(*outcome)
        del outcome


def flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(Exception):
            stream.flush()


def flush_files() -> None:
    """`os._exit` would drop what calls have written to files that are still open."""
    for found in gc.get_objects():
        if type(found) in (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom):
            with contextlib.suppress(OSError, ValueError):
                found.flush()


def run_child(connection: socket.socket, reports_imports: bool, flushes_files: bool) -> NoReturn:
    """Serve, and exit as an interpreter does, but without returning into the worker's code."""
    try:
        signal.set_wakeup_fd(-1)
        for number in (*STOPS, signal.SIGCHLD):
            signal.signal(number, signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL)
        with contextlib.suppress(KeyboardInterrupt, OSError):
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOPS)
            serve(connection, reports_imports)
        if (threading := sys.modules.get("threading")) is not None:
            threading._shutdown()
        atexit._run_exitfuncs()
        flush()
        if flushes_files:
            flush_files()
    finally:
        os._exit(0)


# --- in the worker ---------------------------------------------------------------------------------------------------


def exit_reason(status: int) -> str:
    if status != -signal.SIGKILL:
        name = f" ({signal.strsignal(-status)})" if status < 0 else ""
        return f"the process of the call exited with status {status}{name}\n"
    limit = max(int(os.environ.get(name) or 0) for name in ("NOMAD_MEMORY_LIMIT", "NOMAD_MEMORY_MAX_LIMIT"))
    return (
        f"the process of the call exited with status {status} (SIGKILL); it may have exceeded the task's memory "
        f'limit of {limit} MiB. Raise the limit, as in memory="{2 * limit}MiB"\n'
    )


def descendants(pid: int) -> list[int]:
    """Empty on a system without `/proc`."""
    found = []
    with contextlib.suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with contextlib.suppress(OSError), open(f"/proc/{pid}/task/{thread}/children") as file:
                found += [int(child) for child in file.read().split()]
    return found + [one for child in found for one in descendants(child)]


class CallProcess:
    """Starts a process when a call needs one.

    `tick` is called regularly while the worker waits for that process, and returns whether the call is cancelled.
    Without `stop`, which the plan describes, a call that must end is killed at once.
    """

    def __init__(self, tick: Callable[[], bool], preloads: bool, stop: tuple[str, float] | None = None) -> None:
        self._stop = stop
        self._stopping: Stop | None = None
        """The signal on its way through the call's processes."""
        self._is_cancelled = False
        self.stops: list[int] = []
        """The signals that have asked the task to stop."""
        self.flushes_files = False
        """Whether calls may leave files open for later calls. The search for those delays the process's exit."""
        self._tick, self._preloads, self._imported = tick, preloads, b""
        self._pid, self._status, self._is_ready = 0, 0, False
        self._connection: socket.socket | None = None
        self._buffer = bytearray()
        self._wakeup, self._waker = socket.socketpair()
        self._waker.setblocking(False)
        signal.set_wakeup_fd(self._waker.fileno(), warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        for number in STOPS:
            signal.signal(number, self._forward)

    def _forward(self, number: int, _: object) -> None:
        self.stops.append(number)
        if self._pid:
            self._signal(number)

    def _signal(self, number: int) -> None:
        if number == signal.SIGINT and os.environ.get(KILL_SIGNAL) == AUTO_SIGNAL:
            from ..processes.stopping import Stop  # most workers are never stopped

            self._stopping = Stop(number, [self._pid], self._stopping)
            return
        with contextlib.suppress(ProcessLookupError):
            os.kill(self._pid, number)

    def start(self) -> socket.socket:
        """The connection to the process, which is started if there is none."""
        if self._connection is None:
            self._connection = self._fork()
        return self._connection

    def _fork(self) -> socket.socket:
        for name in self._imported.decode().split():
            with contextlib.suppress(Exception):
                importlib.import_module(name)
        gc.freeze()  # a forked process need not scan, and so copy, the imported modules
        ours, theirs = socket.socketpair()
        signal.pthread_sigmask(signal.SIG_BLOCK, STOPS)
        if not (pid := os.fork()):
            for unused in (ours, self._wakeup, self._waker):
                unused.close()
            self._enter_child()
            run_child(theirs, self._preloads, self.flushes_files)
        self._pid, self._is_ready, self._preloads, self._imported = pid, False, False, b""
        for number in self.stops[:1]:
            os.kill(pid, number)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOPS)
        theirs.close()
        self._buffer.clear()
        return ours

    def _enter_child(self) -> None:
        """Runs in a new process, before any of the user's code."""

    def _select(self, sources: list[socket.socket], seconds: float) -> list[socket.socket]:
        """The sources that are readable within the time."""
        return select.select(sources, [], [], seconds)[0]

    def call(self, number: int, timeout: float | None) -> tuple[bytes, bytes | bytearray]:
        """`RESULT` and the pickled value, or `ERROR` or `UNUSABLE` and the reason. The set-up is not timed."""
        connection = self.start()
        self._is_cancelled = False
        with contextlib.suppress(OSError):  # the process has exited, which the wait finds
            connection.sendall(HEADER.pack(CALL, number))
        deadline = time.monotonic() + timeout if timeout and self._is_ready else None
        while (message := self._receive(connection, deadline)) is not None:
            if message[0] == READY:
                self._is_ready, deadline = True, time.monotonic() + timeout if timeout else None
            elif message[0] == IMPORTED:
                self._imported = bytes(message[1])
            else:
                return message
        if not self._pid:
            reason = exit_reason(self._status)
        elif self._is_cancelled:
            reason = "the call was cancelled\n"
        else:
            reason = f"the call exceeded its timeout of {timeout:g} s\n"
        self._interrupt()
        print(reason, end="", file=sys.stderr)
        return ERROR if self._is_ready else UNUSABLE, reason.encode()

    def _interrupt(self) -> None:
        if not self._pid or self._stop is None:
            self.close(0)
            return
        from ..processes.kernel import adopt_orphans  # slow, and most workers with `reuse` do without

        adopt_orphans()
        self._signal(getattr(signal, self._stop[0], signal.SIGTERM))
        self.close(self._stop[1])
        self._stopping = None
        for pid in descendants(os.getpid()):
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)

    def _receive(self, connection: socket.socket, deadline: float | None) -> tuple[bytes, bytearray] | None:
        """None when the process has exited, or at the deadline. Its children may keep the connection open."""
        sources = [connection, self._wakeup]
        while True:
            if len(self._buffer) >= HEADER.size:
                kind, size = HEADER.unpack_from(self._buffer)
                if len(self._buffer) >= (end := HEADER.size + size):
                    data = self._buffer
                    self._buffer = data[end:]
                    del data[end:], data[: HEADER.size]
                    return kind, data
            if connection in self._wait(sources, deadline):
                received = b""
                with contextlib.suppress(ConnectionError):
                    received = connection.recv(1 << 18 if self._buffer else 1 << 16)
                self._buffer += received
                sources = sources if received else [self._wakeup]
                continue
            is_over = not self._pid or self._is_cancelled or (deadline is not None and time.monotonic() >= deadline)
            if is_over and connection not in select.select(sources, [], [], 0)[0]:
                return None

    def _wait(self, sources: list[socket.socket], deadline: float | None) -> list[socket.socket]:
        left = TICK_SECONDS if deadline is None else min(max(deadline - time.monotonic(), 0), TICK_SECONDS)
        readable = self._select(sources, left if self._pid else 0)
        if self._wakeup in readable:
            self._wakeup.recv(4096)
        if self._stopping is not None:
            self._stopping.advance()
        if self._pid and (not readable or self._wakeup in readable):
            pid, status = os.waitpid(-1, os.WNOHANG)
            while pid not in (0, self._pid):  # an orphan
                pid, status = os.waitpid(-1, os.WNOHANG)
            if pid:
                self._pid, self._status = 0, os.waitstatus_to_exitcode(status)
            else:
                self._is_cancelled = self._tick()
        return readable

    @property
    def pid(self) -> int:
        """0 without a process."""
        return self._pid

    @property
    def was_killed(self) -> bool:
        """Whether SIGKILL has ended the last process."""
        return self._status == -signal.SIGKILL

    def close(self, timeout: float | None) -> None:
        """Let the process exit; after the timeout, kill it with its descendants."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None
        deadline = None if timeout is None else time.monotonic() + timeout
        while self._pid and (deadline is None or time.monotonic() < deadline):
            self._wait([self._wakeup], deadline)
        if self._pid:
            for pid in (self._pid, *descendants(self._pid)):
                with contextlib.suppress(OSError):
                    os.kill(pid, signal.SIGKILL)
            _, status = os.waitpid(self._pid, 0)
            self._status = os.waitstatus_to_exitcode(status)
            self._pid = 0
