"""Pulls an image through a container daemon.

The daemon continues a pull while its client is connected, and sends nothing while the registry stalls. Each pull
therefore has its own plain HTTP connection, which is closed on timeout or cancellation.
"""

from __future__ import annotations

import json
import socket
import threading
import time
import urllib.parse
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final, final

from orch.drivers.containers.api import PullProgress
from orch.model.errors import DriverError
from orch.node.supervisor.follow import connect_daemon

POLL_INTERVAL: Final = 0.2
"""Seconds between checks for cancellation."""
READ_SIZE: Final = 1 << 16
IDLE_SECONDS: Final = 300.0
"""How long a pull that has no other limit may make no progress."""


def download(
    address: str,
    api_version: str,
    repository: str,
    tag: str,
    header: str,
    *,
    seconds: float,
    cancellation: threading.Event,
    idle_seconds: float = 0,
    tls: Sequence[str] = (),
) -> Iterator[PullProgress]:
    """The daemon's progress messages during a pull; `failure_in` finds a failure among them.

    `seconds` limits the whole pull, and `idle_seconds` the time without progress. 0 means that the limit is not set.

    Raises: OSError if the daemon is unreachable or the pull times out; DriverError if the start is cancelled.
    """
    query = urllib.parse.urlencode({"fromImage": repository, "tag": tag})
    with connect_daemon(address, tls) as connection:
        request = f"POST /v{api_version}/images/create?{query} HTTP/1.0\r\nHost: d\r\n{header}Content-Length: 0\r\n\r\n"
        connection.sendall(request.encode())
        limits = _Limits(seconds, idle_seconds)
        lines = _lines(connection, limits, cancellation)
        status = next(lines, b"")
        if not status:
            raise ConnectionError("the daemon closed the connection")
        while next(lines, b"").strip():
            continue  # skip the remaining headers
        if (code := int(status.split()[1])) >= 300:
            yield {"errorDetail": {"message": _reason(code, b"\n".join(lines))}}
            return
        for line in filter(bytes.strip, lines):
            message = json.loads(line)
            yield message
            limits.note(message)  # the caller may have taken long, to free disk space


def _reason(status: int, body: bytes) -> str:
    with suppress(ValueError, LookupError, TypeError):
        if message := json.loads(body)["message"]:
            return str(message)
    return f"the daemon responded with status {status} {body.decode(errors='replace')[:200]}".strip()


@final
class _Limits:
    def __init__(self, seconds: float, idle_seconds: float) -> None:
        self._seconds = seconds
        self._idle_seconds = idle_seconds if seconds or idle_seconds else IDLE_SECONDS
        self._begun = time.monotonic()
        self._advanced = self._begun
        self._layers: dict[object, PullProgress] = {}

    def note(self, message: PullProgress) -> None:
        """A daemon may repeat the state of a stalled layer, which is no progress."""
        if self._layers.get(message.get("id")) != message:
            self._layers[message.get("id")] = message
            self._advanced = time.monotonic()

    def check(self) -> None:
        """Raises: TimeoutError."""
        now = time.monotonic()
        if self._seconds and now > self._begun + self._seconds:
            raise TimeoutError(f"it took longer than {self._seconds:g} s")
        if self._idle_seconds and now > self._advanced + self._idle_seconds:
            raise TimeoutError(f"it made no progress for {self._idle_seconds:g} s")


def _lines(connection: socket.socket, limits: _Limits, cancellation: threading.Event) -> Iterator[bytes]:
    connection.settimeout(POLL_INTERVAL)  # not `select`: a TLS connection can be readable without data
    rest = b""
    while True:
        check(cancellation)
        try:
            data = connection.recv(READ_SIZE)
        except TimeoutError:
            limits.check()
            continue
        if not data:
            break
        *whole, rest = (rest + data).split(b"\n")
        yield from whole
        limits.check()
    if rest:
        yield rest


def check(cancellation: threading.Event) -> None:
    """Raise DriverError if the start is cancelled."""
    if cancellation.is_set():
        raise DriverError("the start of the task was cancelled", recoverable=True)
