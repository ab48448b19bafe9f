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

FILE = "stdin"
"""Below `local`: the whole input."""
STREAMED = "stdin-streamed"
"""Below `local`: an empty file, if the input arrives in segments."""
SEGMENT = "private-stdin-"
"""With a number, the blob of a segment. An empty segment is the end of the input."""
RECEIPT = "stdin-read-"
"""With a number, the blob by which a task says that the program has reached that segment."""
RECEIPT_EVERY = 4
MIN_POLL_SECONDS = 0.02
MAX_POLL_SECONDS = 2.0


def pause(since: float) -> None:
    """Wait between two polls; longer, the longer nothing has happened."""
    time.sleep(min(max((time.monotonic() - since) / 10, MIN_POLL_SECONDS), MAX_POLL_SECONDS))


def unread_bytes(pipe: int) -> int:
    if sys.platform == "win32":
        raise NotImplementedError
    import fcntl
    import termios

    return int(struct.unpack("i", fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)))[0])


def open_input() -> int | None:
    """A new descriptor that reads the input from its start; None if the run has no input."""
    local = os.environ.get("NOMAD_TASK_DIR")
    if sys.platform == "win32" or not local:
        return None
    if os.path.isfile(f"{local}/{FILE}"):
        return os.open(f"{local}/{FILE}", os.O_RDONLY)
    if not os.path.exists(f"{local}/{STREAMED}"):
        return None
    reader, writer = os.pipe()
    parent = os.getpid()
    if os.fork():
        os.close(writer)
        return reader
    try:
        _feed(reader, writer)
    except BaseException as error:  # the pipe stays open, or the program would take a part for the whole input
        print(f"cannot read the run's standard input: {error}", file=sys.stderr, flush=True)
        os.kill(parent, signal.SIGTERM)
        while os.getppid() == parent:
            time.sleep(MAX_POLL_SECONDS)
    finally:
        os._exit(0)


def _feed(reader: int, writer: int) -> None:
    from . import node_api

    number = 0
    while True:
        since = time.monotonic()
        while (data := node_api.find(f"{SEGMENT}{number}")) is None:
            pause(since)
        if not data:
            return
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(writer, rest) :]
        since = time.monotonic()
        while number == 0 and unread_bytes(reader):
            pause(since)
        if number % RECEIPT_EVERY == 0:
            node_api.put(f"{RECEIPT}{number}", b"read")
        number += 1
