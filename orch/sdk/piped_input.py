"""Passes the standard input of `orch run` to the run. `task/standard_input.py` is the other end.

Input that the program does not read stays where it is, because it may belong to the caller, as in
`while read x; do orch run ...; done`. So a file keeps its offset, and a pipe is first only peeked at.

A CI runner, sshd or `subprocess` often leaves its child a pipe that never gets data and never ends. A program that
waits for such a pipe gets the end of its input, whereas a program behind a shell's `|` waits for the writer.
"""

from __future__ import annotations

import ctypes
import os
import select
import shutil
import socket
import stat
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from threading import Event
from typing import Final, TypeVar, final

from orch.client import api
from orch.model.errors import NotFound, OrchError, SystemFailure
from orch.runs.task.standard_input import FILE, RECEIPT, RECEIPT_EVERY, SEGMENT, STREAMED, WAITING, pause, unread_bytes
from orch.runs.upload import Files
from orch.sdk.handle import JobHandle
from orch.sdk.pipe_origin import is_from_launcher

T = TypeVar("T")

SEGMENT_BYTES: Final = 4 << 20
GATHER_SECONDS: Final = 0.25
"""A segment collects what arrives in this time, since each segment is a write to the servers."""
SEGMENTS_AHEAD: Final = 2 * RECEIPT_EVERY
NOT_PASSED: Final = "Warning: the run does not get the piped input. Add -stdin to send it, or </dev/null if it has none"
IDLE_SECONDS: Final = 10.0
"""How long a program waits for its first byte before `orch run` acts."""
POLL_SECONDS: Final = 2.0
ENDED: Final = (
    "Warning: the program reads its standard input, but the pipe that this command has inherited stays empty, so the "
    "program gets no input. Add -stdin to wait for input, or </dev/null if there is none"
)
WAITS: Final = "The program waits for its standard input, which has had no data so far. Without input, add </dev/null"


class _RunOver(Exception):
    """Nobody needs more input."""


@final
class PipedInput:
    """`files` go into the upload. If `is_streamed`, `send` runs beside the job. `warning` is for the user."""

    def __init__(self, *, reads_all: bool, is_attached: bool, into: ExitStack) -> None:
        """`reads_all`: read the input to its end now. Raises: OSError."""
        self.files: Files = {}
        self.warning = ""
        self.is_wanted = False
        """Whether the program has begun to read a streamed input."""
        self.idle_since: float | None = None
        """Since when `send` has been waiting for data, unless the user knows of that wait."""
        self._is_given_up = False
        try:
            self._descriptor = sys.stdin.fileno()
            self._mode = os.fstat(self._descriptor).st_mode
        except (AttributeError, OSError, ValueError):  # closed
            return
        if stat.S_ISREG(self._mode):
            self._take_file(into)
        elif reads_all:
            self.files = {FILE: self._copy(into)}
        elif stat.S_ISFIFO(self._mode) or stat.S_ISSOCK(self._mode):
            self._take_pipe(is_attached=is_attached)

    @property
    def is_streamed(self) -> bool:
        return STREAMED in self.files

    @property
    def came_too_late(self) -> bool:
        """Whether data has arrived after the program was told that there is none."""
        return self._is_given_up and unread_bytes(self._descriptor) > 0

    @property
    def _can_peek(self) -> bool:
        return sys.platform == "linux" or stat.S_ISSOCK(self._mode)

    def _take_file(self, into: ExitStack) -> None:
        offset = os.lseek(self._descriptor, 0, os.SEEK_CUR)
        size = os.fstat(self._descriptor).st_size
        path = Path(f"/proc/self/fd/{self._descriptor}")
        if size and not offset and os.access(path, os.R_OK):
            self.files = {FILE: path}
            return
        self.files = {FILE: self._copy(into)}
        os.lseek(self._descriptor, offset, os.SEEK_SET)

    def _copy(self, into: ExitStack) -> Path:
        path = Path(into.enter_context(tempfile.TemporaryDirectory(prefix="orch-")), FILE)
        with open(self._descriptor, "rb", closefd=False) as source, path.open("wb") as target:
            shutil.copyfileobj(source, target)
        return path

    def _take_pipe(self, *, is_attached: bool) -> None:
        if (whole := self._ended_content()) is not None:
            self.files = {FILE: whole} if whole else {}
        elif is_attached and (self._can_peek or _is_typed_command()):
            self.files = {STREAMED: b""}
        else:
            self.warning = NOT_PASSED

    def _ended_content(self) -> bytes | None:
        """All of an input whose writers have finished; None if more may come, or if that is unknown."""
        if sys.platform == "win32" or not self._is_readable(0):
            return None
        poller = select.poll()
        poller.register(self._descriptor, select.POLLIN)
        has_ended = any(events & select.POLLHUP for _, events in poller.poll(0))
        if not (size := unread_bytes(self._descriptor)):
            return b""
        if has_ended and self._can_peek and len(content := self._peek(size)) == size:
            return content
        return None

    def _peek(self, size: int) -> bytes:
        """The next bytes of a readable input, which stay in the input."""
        if stat.S_ISSOCK(self._mode):
            with socket.socket(fileno=os.dup(self._descriptor)) as connection:
                return connection.recv(size, socket.MSG_PEEK)
        reader, writer = os.pipe()
        try:
            count = ctypes.CDLL(None, use_errno=True).tee(self._descriptor, writer, ctypes.c_size_t(size), 0)
            if count < 0:
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
            return os.read(reader, count) if count else b""
        finally:
            os.close(reader)
            os.close(writer)

    def send(self, job: JobHandle, over: Event, warn: Callable[[str], None]) -> None:
        """Send the input as the program reads it, until its end or until `over` is set. Raises: OrchError, OSError."""
        with suppress(_RunOver):
            if not self._await_first_byte(job, over, warn):
                self._is_given_up = True
                warn(ENDED)
                _put(job, 0, b"", over)
                return
            data = self._peek(1) if self._can_peek else os.read(self._descriptor, 1)
            _put(job, 0, data, over)
            if not data:
                return
            _await_receipt(job, 0, over)
            self.is_wanted = True
            if self._can_peek:
                os.read(self._descriptor, 1)
            number = 0
            while data:
                number += 1
                if number > SEGMENTS_AHEAD and number % RECEIPT_EVERY == 0:
                    _await_receipt(job, number - SEGMENTS_AHEAD, over)
                data = self._next_segment()
                _put(job, number, data, over)

    def _await_first_byte(self, job: JobHandle, over: Event, warn: Callable[[str], None]) -> bool:
        """Wait until the input is readable. False if the program needs an input that nobody seems to write."""
        self.idle_since = time.monotonic()
        while not self._is_readable(POLL_SECONDS) and not _is_waiting(job):
            if over.is_set():
                raise _RunOver
        self.idle_since = None
        if self._is_readable(IDLE_SECONDS):
            return True
        if over.is_set():
            raise _RunOver
        if is_from_launcher(self._descriptor):
            return False
        warn(WAITS)
        return self._is_readable(None)

    def _is_readable(self, timeout: float | None) -> bool:
        return bool(select.select([self._descriptor], [], [], timeout)[0])

    def _next_segment(self) -> bytes:
        """Empty at the end of the input."""
        self.idle_since = time.monotonic()
        self._is_readable(None)
        self.idle_since = None
        deadline = time.monotonic() + GATHER_SECONDS
        data = bytearray()
        while part := os.read(self._descriptor, min(SEGMENT_BYTES - len(data), 1 << 16)):
            data += part
            left = deadline - time.monotonic()
            if len(data) == SEGMENT_BYTES or left <= 0 or not self._is_readable(left):
                break
        return bytes(data)


def _is_typed_command() -> bool:
    """Whether an interactive shell started this process, so that no script or loop shares its input."""
    return sys.platform != "win32" and os.isatty(2) and os.getpgid(os.getppid()) != os.getpgrp()


def _put(job: JobHandle, number: int, data: bytes, over: Event) -> None:
    request = api.put_blob(f"{SEGMENT}{number}", data, job=job.id, namespace=job.namespace)
    _retry(lambda: request.send(job.client), (SystemFailure,), over)


def _is_waiting(job: JobHandle) -> bool:
    from orch.client.run_data import blob_content

    with suppress(OrchError):  # the wait for the job reports errors
        return bool(blob_content(job.client, (job.namespace, job.id), WAITING))
    return False


def _await_receipt(job: JobHandle, number: int, over: Event) -> None:
    from orch.client.run_data import blob_content

    key = job.namespace, job.id
    _retry(lambda: blob_content(job.client, key, f"{RECEIPT}{number}"), (SystemFailure, NotFound), over)


def _retry(request: Callable[[], T], passing: tuple[type[Exception], ...], over: Event) -> T:
    since = time.monotonic()
    while not over.is_set():
        with suppress(*passing):
            return request()
        pause(since)
    raise _RunOver
