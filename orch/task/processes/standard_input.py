"""The standard input of a run's program: a file of the upload, or segments that an attached `orch run` sends.

Segment 0 has one byte. `orch run` takes nothing from its own input until the program has read that byte, and afterwards
stays a few segments ahead. Segments are blobs of the job, so a retry and each process of a gang read them all again.
"""

from __future__ import annotations

import os
import signal
import struct
import sys
import time
from contextlib import suppress

from ..environment import TERMINAL
from ..layout import OWN
from ..pipes import write_all

TYPE_CHECKING = False
if TYPE_CHECKING:
    from socket import socket

FILE = "stdin"
"""Below `local`: the whole input."""
STREAMED = "stdin-streamed"
"""Below `local`: an empty file, if the input arrives in segments."""
DROPPED = "stdin-dropped"
"""Below `local`: an empty file, if there is input that the run was not sent. A read then ends the program."""
RETRY_OF = "ORCH_RETRY_OF"
"""The variable with the run that this run repeats. Nobody sends such a run the segments again."""
FAILED = f"{OWN}-stdin-failed"
"""Below `local`: an empty file, once the program has read input that it cannot get."""
SEGMENT = "private-stdin-"
"""With a number, the blob of a segment. An empty segment is the end of the input."""
RECEIPT = "stdin-read-"
"""With a number, the blob by which a task says that the program has reached that segment."""
CANNOT_READ = "cannot read the run's standard input: "
NOT_SENT = "the input was not sent to the run; submit the run with -stdin, or with </dev/null"
RECEIPT_EVERY = 4
MIN_POLL_SECONDS = 0.02
MAX_POLL_SECONDS = 2.0
LAST_RECEIPT_SECONDS = 10.0

_feeders: list[socket] = []
"""A connection to each process that feeds a pipe. That process closes its end once it owes no first receipt."""


def poll_seconds(since: float) -> float:
    """The time between two polls; longer, the longer nothing has happened."""
    return min(max((time.monotonic() - since) / 10, MIN_POLL_SECONDS), MAX_POLL_SECONDS)


def unread_bytes(pipe: int) -> int:
    if sys.platform == "win32":
        raise NotImplementedError
    import fcntl
    import termios

    return int(struct.unpack("i", fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)))[0])


def open_input(*, is_first: bool = True) -> int | None:
    """A new descriptor that reads the input from its start; None if the process keeps the launcher's input.

    `is_first`: the process is the first of its node. Only that process can get the run's terminal.
    """
    local = os.environ.get("NOMAD_TASK_DIR")
    if sys.platform == "win32" or not local:
        return None
    if os.path.isfile(f"{local}/{FILE}"):
        return os.open(f"{local}/{FILE}", os.O_RDONLY)
    is_streamed = os.path.exists(f"{local}/{STREAMED}")
    is_dropped = os.path.exists(f"{local}/{DROPPED}") or (is_streamed and RETRY_OF in os.environ)
    if not is_dropped and not is_streamed:
        return os.open(os.devnull, os.O_RDONLY) if TERMINAL in os.environ and not is_first else None
    from socket import socketpair

    with suppress(FileNotFoundError):  # of an earlier attempt
        os.unlink(f"{local}/{FAILED}")
    reader, writer = os.pipe()
    to_feeder, to_parent = socketpair()
    parent = os.getpid()
    if os.fork():
        os.close(writer)
        to_parent.close()
        _feeders.append(to_feeder)
        return reader
    try:
        with to_parent:  # `to_feeder` stays open here, so an exec of the parent does not look like an exit
            is_wanted = (_offer_placeholder if is_dropped else _offer_first_byte)(reader, writer, to_parent)
            if is_wanted and is_dropped:
                _fail(local, NOT_SENT)
        if is_wanted and is_dropped:
            _end(parent)
        elif is_wanted:
            _feed(writer)
    except BaseException as error:
        _fail(local, error)
        _end(parent)
    finally:
        os._exit(0)


def _fail(local: str, reason: object) -> None:
    print(f"{CANNOT_READ}{reason}", file=sys.stderr, flush=True)
    with suppress(OSError):
        os.close(os.open(f"{local}/{FAILED}", os.O_WRONLY | os.O_CREAT, 0o600))


def _end(parent: int) -> None:
    """The pipe stays open meanwhile, or the program would take a part for the whole input."""
    os.kill(parent, signal.SIGTERM)
    while os.getppid() == parent:
        time.sleep(MAX_POLL_SECONDS)


def finish_input(code: int) -> int:
    """Call after the program's exit. Returns its exit code, but no success if it has read input that it could not get.

    A program may read the first byte and exit between two polls of its feeder, or take the stop for a normal end.
    """
    has_feeders = bool(_feeders)
    while _feeders:
        with _feeders.pop() as feeder, suppress(OSError):
            feeder.settimeout(LAST_RECEIPT_SECONDS)
            feeder.send(b".")
            feeder.recv(1)
    return code or int(has_feeders and os.path.exists(f"{os.environ['NOMAD_TASK_DIR']}/{FAILED}"))


def _offer_first_byte(reader: int, writer: int, parent: socket) -> bool:
    """Whether the program has read the byte."""
    from .. import node_api

    since = time.monotonic()
    while (data := node_api.find(f"{SEGMENT}0")) is None:
        if _has_exited(parent, since):
            return False
    if not data or not _is_read(data, reader, writer, parent):
        return False
    node_api.put(f"{RECEIPT}0", b"read")
    return True


def _offer_placeholder(reader: int, writer: int, parent: socket) -> bool:
    """Whether the program reads. The byte ends no line and no input, so the program then waits for more."""
    return _is_read(b" ", reader, writer, parent)


def _is_read(data: bytes, reader: int, writer: int, parent: socket) -> bool:
    """Offer the data, and wait until the program has read the data or has exited."""
    os.write(writer, data)
    since = time.monotonic()
    while unread_bytes(reader):
        if _has_exited(parent, since) and unread_bytes(reader):
            return False
    return True


def _has_exited(parent: socket, since: float) -> bool:
    import select

    return bool(select.select([parent], [], [], poll_seconds(since))[0])


def _feed(writer: int) -> None:
    from .. import node_api

    number = 1
    while True:
        since = time.monotonic()
        while (data := next(node_api.find_large([f"{SEGMENT}{number}"]))) is None:
            time.sleep(poll_seconds(since))
        if not data:
            return
        write_all(writer, data)
        if number % RECEIPT_EVERY == 0:
            node_api.put(f"{RECEIPT}{number}", b"read")
        number += 1
