"""Input, raw mode and size of the user's terminal."""

from __future__ import annotations

import errno
import os
import select
import signal
import sys
import termios
import threading
import time
import tty
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final, TextIO, final

from orch.task.pipes import read_widening

assert sys.platform != "win32"

POLL_SECONDS: Final = 0.2


def is_terminal(stream: TextIO) -> bool:
    """Whether the stream is a terminal."""
    return stream.isatty()


def enable_sequences() -> None:
    """Make the terminal interpret escape sequences, which a POSIX terminal always does."""


def read_input(size: int) -> bytes:
    """Up to `size` bytes of standard input; empty at its end."""
    return read_widening(sys.stdin.fileno(), size)


@contextmanager
def raw_mode() -> Iterator[None]:
    """Make the terminal on standard input deliver every key, including Ctrl-C."""
    descriptor = sys.stdin.fileno()
    before = termios.tcgetattr(descriptor)
    tty.setraw(descriptor, termios.TCSADRAIN)  # keeps type-ahead
    try:
        yield
    finally:
        termios.tcsetattr(descriptor, termios.TCSADRAIN, before)


def on_resize(callback: Callable[[], None]) -> None:
    """Call `callback` whenever the terminal's size changes. For the main thread."""
    signal.signal(signal.SIGWINCH, lambda *_: callback())


def is_foreground() -> bool:
    """Whether a read of the terminal on standard input would not stop this process, as it stops a background job."""
    try:
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError as error:
        return error.errno == errno.ENOTTY and os.isatty(0)  # not the controlling terminal, so without job control


@final
class Keyboard:
    """Reads single keys without echo, whenever this process is in the foreground. Output is processed as before.

    A context manager for the main thread. It restores the terminal at its end, at Ctrl-Z, and at a fatal signal.
    """

    def __init__(self, *, has_signals: bool, on_leave: Callable[[], None]) -> None:
        """`has_signals`: Ctrl-C and Ctrl-Z act on this process. `on_leave` runs before SIGHUP or SIGQUIT ends it."""
        self._has_signals = has_signals
        self._on_leave = on_leave
        self._lock = threading.RLock()
        self._saved: list[Any] | None = None
        self._is_closed = False
        self._is_leaving = False
        self._handlers: dict[int, Any] = {}

    def __enter__(self) -> Keyboard:
        for number in (signal.SIGHUP, signal.SIGQUIT, signal.SIGTSTP):
            if signal.getsignal(number) == signal.SIG_DFL:
                self._handlers[number] = signal.signal(number, self._yield_to)
        return self

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._is_closed = True
            self._restore()
        for number, handler in self._handlers.items():
            signal.signal(number, handler)

    def take(self) -> bool:
        """Switch the terminal's mode. False in the background."""
        with self._lock, suppress(termios.error):  # the terminal was closed
            if self._is_closed or not is_foreground():
                return False
            mode = termios.tcgetattr(0)
            if mode[tty.LFLAG] & termios.ICANON:  # or another process has switched the mode, and will restore it
                self._saved = termios.tcgetattr(0)
                mode[tty.IFLAG] &= ~(termios.ICRNL | termios.INLCR | termios.IGNCR | termios.IXON | termios.ISTRIP)
                mode[tty.LFLAG] &= ~(termios.ICANON | termios.ECHO | termios.IEXTEN)
                mode[tty.LFLAG] &= ~0 if self._has_signals else ~termios.ISIG
                mode[tty.CC][termios.VMIN], mode[tty.CC][termios.VTIME] = 1, 0
                termios.tcsetattr(0, termios.TCSANOW, mode)
            return True
        return False

    def read(self, size: int) -> bytes:
        """Up to `size` bytes, once a key is typed. Empty once the terminal or this object is closed."""
        while not self._is_closed and os.isatty(0):
            if not self.take():
                time.sleep(POLL_SECONDS)
            elif select.select([0], [], [], POLL_SECONDS)[0] and self.take():
                try:
                    return os.read(0, size)
                except OSError:  # a closed terminal raises EIO
                    break
        return b""

    def _restore(self) -> None:
        if self._saved is not None and is_foreground():
            with suppress(termios.error):
                termios.tcsetattr(0, termios.TCSANOW, self._saved)
        self._saved = None

    def _yield_to(self, number: int, _: object) -> None:
        """Let a signal have its default effect. After SIGTSTP, this returns when the process continues."""
        if self._is_leaving:  # a closed window sends SIGHUP twice, and `on_leave` may hold a lock
            return
        if number != signal.SIGTSTP:
            self._is_leaving = True
            try:
                self._on_leave()
            finally:
                self._is_leaving = False
        with self._lock:
            self._restore()
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)
            signal.signal(number, self._yield_to)


def interrupt_main_thread() -> None:
    """As Ctrl-C does, also in the middle of a blocking call."""
    signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)
