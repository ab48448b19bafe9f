"""The standard input of a run's program: a file of the upload, or segments that an attached `orch run` sends.

Segment 0 has one byte. `orch run` takes nothing from its own input until the program has read that byte, and afterwards
stays a few segments ahead. Segments are blobs of the job, so a retry and each process of a gang read them all again.
"""

from __future__ import annotations

import os
import signal
import stat
import struct
import sys
import time
from contextlib import suppress

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pathlib import Path

FILE = "stdin"
"""Below `local`: the whole input."""
STREAMED = "stdin-streamed"
"""Below `local`: an empty file, if the input arrives in segments."""
SEGMENT = "private-stdin-"
"""With a number, the blob of a segment. An empty segment is the end of the input."""
RECEIPT = "stdin-read-"
"""With a number, the blob by which a task says that the program has reached that segment."""
WAITING = "stdin-waiting"
"""The blob by which a task says that the program waits for segment 0."""
RECEIPT_EVERY = 4
MIN_POLL_SECONDS = 0.02
MAX_POLL_SECONDS = 2.0
PIPE_WAITS = ("pipe_read", "pipe_wait", "pipe_wait_readable")
"""How the names end of the kernel functions in which the reader of an empty pipe sleeps, in various releases."""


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


def is_awaited(pipe: int) -> bool:
    """Whether a process that has the pipe as its standard input is blocked in a read of it. False without /proc."""
    from pathlib import Path

    name = f"pipe:[{os.fstat(pipe).st_ino}]"
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # the process has ended, or is another user's
            is_input = str((process / "fd/0").readlink()) == name
            if is_input and any(_is_reading(thread, name) for thread in (process / "task").iterdir()):
                return True
    return False


def _is_reading(thread: Path, name: str) -> bool:
    """Raises: OSError."""
    if not (thread / "wchan").read_text().endswith(PIPE_WAITS):
        return False
    try:
        arguments = (thread / "syscall").read_text().split()[1:]
    except PermissionError:  # Yama shows a system call only to ancestors
        readable = {str(path.readlink()) for path in (thread / "fd").iterdir() if path.lstat().st_mode & stat.S_IRUSR}
        return {other for other in readable if other.startswith("pipe:")} == {name}
    return bool(arguments) and str((thread / "fd" / str(int(arguments[0], 16))).readlink()) == name


def _feed(reader: int, writer: int) -> None:
    from . import node_api

    is_waiting = False
    number = 0
    while True:
        since = time.monotonic()
        while (data := node_api.find(f"{SEGMENT}{number}")) is None:
            if number == 0 and not is_waiting and is_awaited(reader):
                node_api.put(WAITING, b"waiting")
                is_waiting = True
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
