"""Sends the user's keys and the window's size to a run's terminal, also across a broken connection."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import suppress
from threading import RLock
from typing import Final, final

from orch.cli.runs.terminal_session import TerminalSession
from orch.task.terminal.frames import PAIR, Kind

_LEAVE: Final = re.compile(rb"[\r\n]~\.")


def window_size() -> tuple[int, int]:
    """Rows and columns; 0 if unknown."""
    for descriptor in (1, 2, 0):  # on Windows only an output has a size
        with suppress(OSError):
            columns, rows = os.get_terminal_size(descriptor)
            return rows, columns
    return 0, 0


@final
class Escape:
    """Finds `~.` at the start of a line. Such a tilde is held back until the next key."""

    def __init__(self, on_escape: Callable[[], None]) -> None:
        self._on_escape = on_escape
        self._last = b"\n"
        self._held = b""

    def passed(self, keys: bytes) -> bytes:
        """The keys to send."""
        typed = self._last + self._held + keys
        if found := _LEAVE.search(typed):
            self._on_escape()
            return typed[1 : found.start() + 1]
        self._held = b"~" if typed.endswith((b"\r~", b"\n~")) else b""
        typed = typed.removesuffix(self._held)
        self._last = typed[-1:]
        return typed[1:]


@final
class Typist:
    """Keeps what was typed for the present attempt, since only its relay knows how much of that has arrived."""

    def __init__(self) -> None:
        self._lock = RLock()
        self._session: TerminalSession | None = None
        self._relay_id = 0
        self._typed = bytearray()
        self._size: tuple[int, int] | None = None

    def connect(self, session: TerminalSession, relay_id: int, arrived: int) -> None:
        """Continue after the bytes that have `arrived`. Keys for an earlier attempt are not for this one."""
        with self._lock:
            if relay_id != self._relay_id:
                self._relay_id = relay_id
                self._typed.clear()
            self._session, self._size = session, None
            self.send_size()
            session.send_keys(bytes(self._typed[arrived:]))

    def disconnect(self) -> None:
        self._session = None

    def type(self, keys: bytes) -> None:
        with self._lock:
            self.send_size()
            self._typed += keys
            if session := self._session:
                session.send_keys(keys)

    def send_size(self) -> None:
        """If it has changed."""
        with self._lock:
            size, session = window_size(), self._session
            if session and size != self._size:
                self._size = size
                session.send(Kind.SIZE, PAIR.pack(*size))
