"""What a supervisor writes into a task's run directory, and reports to its watchers."""

# Plain `os` calls on purpose: pathlib would cost memory in every supervisor.
# ruff: noqa: PTH105

from __future__ import annotations

import contextlib
import json
import os
import socket
from functools import cache
from typing import Final

from orch.platform import LINUX, disk, processes

from .wire import PROTOCOL, Message, send

REQUEST_TIMEOUT: Final = 2.0
RESERVED: Final = 512
"""Bytes reserved on disk for the exit record."""
IS_REUSED: Final = LINUX
"""Whether a supervisor takes another task. Only Linux still delivers a request that crosses a socket's shutdown."""


def own_marks() -> Message:
    """The fields of `state.json` by which an agent finds out whether this supervisor is alive."""
    return _marks_of(os.getpid())


@cache
def _marks_of(pid: int) -> Message:
    return {"supervisor": pid, "supervisor_start": processes.start_time(pid), "boot_id": processes.boot_id()}


def record(directory: str, name: str, value: Message) -> None:
    """Write a file of the run directory atomically."""
    _write_draft(directory, name, json.dumps(value).encode())
    os.replace(f"{directory}/{name}.new", f"{directory}/{name}")


def reserve(directory: str, name: str) -> None:
    """Reserve disk space for a file that is recorded later, when the disk may be full."""
    _write_draft(directory, name, b"")


def _write_draft(directory: str, name: str, data: bytes) -> None:
    """Overwrite the reserved space, padding the JSON with blanks."""
    handle = disk.open_file(f"{directory}/{name}.new", os.O_WRONLY | os.O_CREAT)
    try:
        os.write(handle, data.ljust(RESERVED))
    finally:
        os.close(handle)


def broadcast(connections: list[socket.socket], message: Message) -> None:
    """Send a message to every connected watcher."""
    for connection in connections:
        with contextlib.suppress(OSError):
            connection.settimeout(REQUEST_TIMEOUT)
            send(connection, message)


def broadcast_exit(connections: list[socket.socket], outcome: Message) -> None:
    """Report a task's exit. Naming the protocol offers this supervisor for the next task."""
    broadcast(connections, {"exited": outcome, "protocol": PROTOCOL} if IS_REUSED else {"exited": outcome})
