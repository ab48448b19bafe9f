"""The user's console, switched to the escape sequences and the UTF-8 of a POSIX terminal, whatever its code page."""

# ruff: noqa: E402

from __future__ import annotations

import _thread
import codecs
import ctypes
import msvcrt
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from ctypes import byref
from ctypes.wintypes import DWORD
from typing import Final, TextIO, final

assert sys.platform == "win32"

from orch.common.platform.windows import api

COOKED_INPUT: Final = 0x1 | 0x2 | 0x4
"""Ctrl-C as an event, line editing and echo."""
CTRL_C_EVENT: Final = 0x1
SEQUENCE_INPUT: Final = 0x200
SEQUENCE_OUTPUT: Final = 0x1 | 0x4
NO_AUTO_RETURN: Final = 0x8
RESIZE_POLL: Final = 0.2
END_OF_INPUT: Final = "\x1a"
_utf16: Final = codecs.getincrementaldecoder("utf-16-le")("replace")
"""A read may end between the two halves of a surrogate pair."""


def is_terminal(stream: TextIO) -> bool:
    """Whether the stream is a console. `isatty` is also true for NUL."""
    return stream.isatty() and _mode(stream.fileno()) is not None


def enable_sequences() -> None:
    """Make the console interpret the escape sequences on standard output and standard error."""
    for descriptor in (1, 2):
        if (mode := _mode(descriptor)) is not None:
            _set_mode(descriptor, mode | SEQUENCE_OUTPUT)


@contextmanager
def raw_mode() -> Iterator[None]:
    """Make the console on standard input deliver every key, including Ctrl-C, and arrow keys as sequences."""
    with ExitStack() as undo:
        for descriptor, clear, add in ((0, COOKED_INPUT, SEQUENCE_INPUT), (1, 0, SEQUENCE_OUTPUT | NO_AUTO_RETURN)):
            if (before := _mode(descriptor)) is not None:
                _set_mode(descriptor, before & ~clear | add)
                undo.callback(_set_mode, descriptor, before)
        yield


def read_input(size: int) -> bytes:
    """Up to `size` bytes of standard input; empty at its end. What is typed on a console is UTF-8."""
    mode = _mode(0)
    if mode is None:
        return os.read(0, size)
    buffer, count, text = ctypes.create_string_buffer(size), DWORD(), ""
    while not text:
        api.ReadConsole(msvcrt.get_osfhandle(0), buffer, size // 4, byref(count), None)
        if not count.value:
            return b""
        text = _utf16.decode(buffer.raw[: 2 * count.value])
    if mode & COOKED_INPUT:
        text = "" if text.startswith(END_OF_INPUT) else text.replace("\r\n", "\n")
    return text.encode()


def on_resize(callback: Callable[[], None]) -> None:
    """Call `callback`, in another thread, whenever the console's size changes. Windows has no signal for that."""

    def poll(last: os.terminal_size) -> None:
        with suppress(OSError):
            while True:
                time.sleep(RESIZE_POLL)
                if last != (last := os.get_terminal_size()):
                    callback()

    with suppress(OSError):  # not a console
        threading.Thread(target=poll, args=(os.get_terminal_size(),), name="console-size", daemon=True).start()


def is_foreground() -> bool:
    """A console has no background jobs."""
    return True


@final
class Keyboard:
    """Reads single keys without echo. A context manager, which restores the console at its end."""

    def __init__(self, *, has_signals: bool, on_leave: Callable[[], None]) -> None:
        """`has_signals`: Ctrl-C acts on this process. A closed console leaves no time to call `on_leave`."""
        self._cleared = COOKED_INPUT & ~CTRL_C_EVENT if has_signals else COOKED_INPUT
        self._saved = _mode(0)

    def __enter__(self) -> Keyboard:
        return self

    def __exit__(self, *_: object) -> None:
        saved, self._saved = self._saved, None
        if saved is not None:
            _set_mode(0, saved)

    def take(self) -> bool:
        """Switch the console's mode."""
        if self._saved is not None:
            _set_mode(0, self._saved & ~self._cleared | SEQUENCE_INPUT)
        return self._saved is not None

    def read(self, size: int) -> bytes:
        """Up to `size` bytes, once a key is typed. Empty once the console or this object is closed."""
        with suppress(OSError):
            return read_input(size) if self.take() else b""
        return b""


def interrupt_main_thread() -> None:
    """As Ctrl-C does."""
    _thread.interrupt_main()


def _mode(descriptor: int) -> int | None:
    mode = DWORD()
    try:
        api.GetConsoleMode(msvcrt.get_osfhandle(descriptor), byref(mode))
    except OSError:
        return None
    return mode.value


def _set_mode(descriptor: int, mode: int) -> None:
    with suppress(OSError):  # a legacy console knows no sequences
        api.SetConsoleMode(msvcrt.get_osfhandle(descriptor), mode)
