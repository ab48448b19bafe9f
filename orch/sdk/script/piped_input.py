"""Passes the standard input of `orch run` to the run. `task/processes/standard_input.py` is the other end.

Input that the program does not read stays where it is, because it may belong to the caller, as in
`while read x; do orch run ...; done`. So a file keeps its offset, and a pipe is first only peeked at.

The rest of such an input may be the rest of a script, with its tokens. Of a script, and of an inherited pipe, only one
byte leaves the machine before the program of an attached run reads; the task needs that byte to notice a read. If a
detached run cannot be given its input, the program's first read ends the run.
"""

from __future__ import annotations

import io
import itertools
import os
import select
import shutil
import socket
import stat
import sys
import tempfile
import time
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack, nullcontext, suppress
from functools import partial
from pathlib import Path
from threading import Event, Lock
from typing import IO, Final, final

from orch.model.errors import NotFound, SystemFailure
from orch.sdk.client import api
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch.retries import NO_DEADLINE, patiently
from orch.sdk.launch.uploads.upload import Files
from orch.sdk.script.input_origin import is_input_of_parent, is_script
from orch.task.pipes import WIDE_BYTES, read_widening
from orch.task.processes.standard_input import (
    DROPPED,
    FILE,
    RECEIPT,
    RECEIPT_EVERY,
    SEGMENT,
    STREAMED,
    poll_seconds,
    unread_bytes,
)
from orch.task.readiness import is_ready

SEGMENT_BYTES: Final = 8 << 20
"""One chunk of the store."""
SEGMENTS_IN_FLIGHT: Final = 3
GATHER_SECONDS: Final = 0.25
"""A segment collects what arrives in this time, since each segment is a write to the servers."""
BULK_PAUSE_SECONDS: Final = 0.01
"""A writer that is silent for longer is not waiting for this process."""
SEGMENTS_AHEAD: Final = 2 * RECEIPT_EVERY
FAILS_ON_READ: Final = (
    "Warning: the run does not get the standard input, and fails if its program reads any. Add -stdin to send the "
    "input, or </dev/null if the program needs none"
)
REST_SENT: Final = (
    "Sent the rest of the standard input, a partly read file, to the run: {0} bytes. If the input is not for the "
    "program, as in a loop, add </dev/null"
)
INHERITED: Final = (
    "The program gets the standard input that this command has inherited, which may be the rest of a loop's list or "
    "of a script. If the input is not for the program, add </dev/null"
)
AS_PIPE: Final = ". The input arrives through a pipe; -stdin gives the program a file"


class _RunOver(Exception):
    """Nobody needs more input."""


@final
class PipedInput:
    """Passes the caller's standard input to a run.

    `files` go into the upload. If `is_streamed`, `send` runs beside the job. `warning` is for the user.
    """

    def __init__(self, *, reads_all: bool, is_attached: bool, into: ExitStack) -> None:
        """`reads_all`: read the input to its end now. Raises: OSError."""
        self.files: Files = {}
        self.warning = ""
        self.is_wanted = False
        """Whether the program has begun to read a streamed input."""
        self.idle_since: float | None = None
        """Since when `send` has been waiting for data."""
        self._rest: IO[bytes] | None = None
        """A copy of a complete input, which is sent only if the program reads."""
        self._offering = Lock()
        """Held from the sending of the first byte until `send` knows whether the program reads."""
        try:
            self._descriptor = sys.stdin.fileno()
            self._mode = os.fstat(self._descriptor).st_mode
        except AttributeError, OSError, ValueError:  # closed
            return
        self._is_inherited = not reads_all and is_input_of_parent(self._descriptor)
        if stat.S_ISREG(self._mode):
            self._take_file(into, reads_all=reads_all, is_attached=is_attached)
        elif reads_all:
            self.files = {FILE: self._copy(into)}
        elif stat.S_ISFIFO(self._mode) or stat.S_ISSOCK(self._mode):
            self._take_pipe(is_attached=is_attached)

    @property
    def is_streamed(self) -> bool:
        return STREAMED in self.files

    @property
    def _can_peek(self) -> bool:
        return sys.platform == "linux" or stat.S_ISSOCK(self._mode)

    def _take_file(self, into: ExitStack, *, reads_all: bool, is_attached: bool) -> None:
        offset = os.lseek(self._descriptor, 0, os.SEEK_CUR)
        size = os.fstat(self._descriptor).st_size
        has_rest = 0 < offset < size and not reads_all
        if has_rest and is_script(self._descriptor):
            self._is_inherited = True
            if is_attached:
                self._hold_back(self._copy_rest())
            else:
                self._drop()
        elif has_rest:
            self.files = {FILE: self._copy(into)}
            self.warning = REST_SENT.format(size - offset)
        elif reads_all or not offset or offset > size:  # a file of /proc has content beyond its size
            path = Path(f"/proc/self/fd/{self._descriptor}")
            self.files = {FILE: path if size and not offset and os.access(path, os.R_OK) else self._copy(into)}
            self.warning = INHERITED if size and self._is_inherited else ""
        os.lseek(self._descriptor, offset, os.SEEK_SET)

    def _drop(self) -> None:
        self.files = {DROPPED: b""}
        self.warning = FAILS_ON_READ

    def _hold_back(self, rest: IO[bytes]) -> None:
        self._rest = rest
        self.files = {STREAMED: b""}

    def _copy_rest(self) -> IO[bytes]:
        copy = tempfile.TemporaryFile()  # noqa: SIM115 - `send` closes the file
        with open(self._descriptor, "rb", closefd=False) as source:
            shutil.copyfileobj(source, copy)
        copy.seek(0)
        return copy

    def _copy(self, into: ExitStack) -> Path:
        path = Path(into.enter_context(tempfile.TemporaryDirectory(prefix="orch-")), FILE)
        with open(self._descriptor, "rb", closefd=False) as source, path.open("wb") as target:
            shutil.copyfileobj(source, target)
        return path

    def _take_pipe(self, *, is_attached: bool) -> None:
        whole = self._ended_content()
        if whole and self._is_inherited and is_attached:
            self._hold_back(io.BytesIO(whole))
        elif whole is not None:
            self.files = {FILE: whole} if whole else {}
            self.warning = INHERITED if whole and self._is_inherited else ""
        elif is_attached and (self._can_peek or _is_typed_command()):
            self.files = {STREAMED: b""}
        else:
            self._drop()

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
        import ctypes  # slow, and most runs have no pipe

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
        with suppress(_RunOver), self._rest or nullcontext():
            data = self._first_byte()
            with self._offering:
                _put_first(job, data, over)
                if not data:
                    return
                _await_receipt(job, 0, over)
                self.is_wanted = True
                if self._is_inherited:
                    warn(INHERITED + AS_PIPE if stat.S_ISREG(self._mode) else INHERITED)
                if self._can_peek and not self._rest and self._is_readable(0):
                    os.read(self._descriptor, 1)
            self._send_rest(job, over)

    def _send_rest(self, job: JobHandle, over: Event) -> None:
        """Reads the next segment while earlier segments are stored."""
        from concurrent.futures import Future, ThreadPoolExecutor  # slow, and most runs read no input

        from orch.sdk.launch.blobs import BlobWriter

        storing: deque[Future[None]] = deque()
        retry = partial(_while_running, over=over)
        with BlobWriter(job.client, job.namespace, job.id, retry) as writer, ThreadPoolExecutor() as threads:
            for number in itertools.count(1):
                if number > SEGMENTS_AHEAD and number % RECEIPT_EVERY == 0:
                    _await_receipt(job, number - SEGMENTS_AHEAD, over)
                if over.is_set():
                    return
                data = self._next_segment()
                storing.append(threads.submit(writer.write, {f"{SEGMENT}{number}": data}))
                while storing and (len(storing) >= SEGMENTS_IN_FLIGHT or not (data and self._has_more())):
                    storing.popleft().result()  # an error must not wait for further input
                if not data:
                    return

    def _has_more(self) -> bool:
        return bool(self._rest) or self._is_readable(BULK_PAUSE_SECONDS)

    def has_been_read(self) -> bool:
        """The final value of `is_wanted`, after the notice of `send`. Call when the run is over."""
        with self._offering:
            return self.is_wanted

    def _first_byte(self) -> bytes:
        if self._rest:
            return self._rest.read(1)
        self._await_data()
        return self._peek(1) if self._can_peek else os.read(self._descriptor, 1)

    def _await_data(self) -> None:
        self.idle_since = time.monotonic()
        self._is_readable(None)
        self.idle_since = None

    def _is_readable(self, timeout: float | None) -> bool:
        return is_ready(self._descriptor, timeout)

    def _next_segment(self) -> bytes:
        """Empty at the end of the input."""
        if self._rest:
            return self._rest.read(SEGMENT_BYTES)
        self._await_data()
        deadline = time.monotonic() + GATHER_SECONDS
        parts, room = [], SEGMENT_BYTES
        while part := read_widening(self._descriptor, min(room, WIDE_BYTES)):
            parts.append(part)
            room -= len(part)
            left = deadline - time.monotonic()
            if not room or left <= 0 or not self._is_readable(left):
                break
        return b"".join(parts)


def dropped_input() -> Files:
    """For an array, whose items cannot share one input: the file that makes a read fail, if there may be input."""
    with suppress(AttributeError, OSError, ValueError):  # closed
        descriptor = sys.stdin.fileno()
        status = os.fstat(descriptor)
        if stat.S_ISFIFO(status.st_mode) or stat.S_ISSOCK(status.st_mode):
            is_empty = sys.platform != "win32" and is_ready(descriptor, 0) and not unread_bytes(descriptor)
            return {} if is_empty else {DROPPED: b""}
        if stat.S_ISREG(status.st_mode) and os.lseek(descriptor, 0, os.SEEK_CUR) < status.st_size:
            return {DROPPED: b""}
    return {}


def _is_typed_command() -> bool:
    """Whether an interactive shell started this process, so that no script or loop shares its input."""
    return sys.platform != "win32" and os.isatty(2) and os.getpgid(os.getppid()) != os.getpgrp()


def _put_first(job: JobHandle, data: bytes, over: Event) -> None:
    if over.is_set():
        raise _RunOver
    request = api.put_blob(f"{SEGMENT}0", data, job=job.id, namespace=job.namespace)
    _while_running(lambda: request.send(job.client), over)


def _await_receipt(job: JobHandle, number: int, over: Event) -> None:
    """Looks once more when the run is over."""
    from orch.sdk.client.run_data import blob_content

    key = job.namespace, job.id
    since = time.monotonic()
    while True:
        is_last = over.is_set()
        with suppress(NotFound):
            _while_running(lambda: blob_content(job.client, key, f"{RECEIPT}{number}"), over)
            return
        if is_last:
            raise _RunOver
        over.wait(poll_seconds(since))


def _while_running[T](request: Callable[[], T], over: Event) -> T:
    try:
        return patiently(request, NO_DEADLINE, over=over)
    except SystemFailure:
        raise _RunOver from None
