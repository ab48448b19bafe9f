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
from typing import Final

from orch.drivers.container_api import PullProgress
from orch.model.errors import DriverError
from orch.runtime.supervisor.follow import connect_daemon

POLL_INTERVAL: Final = 0.2
"""Seconds between checks for cancellation."""
READ_SIZE: Final = 1 << 16


def download(
    address: str,
    repository: str,
    tag: str,
    header: str,
    *,
    seconds: float,
    cancellation: threading.Event,
    idle_seconds: float = 0,
    tls: Sequence[str] = (),
) -> Iterator[PullProgress]:
    """The daemon's progress messages during a pull; a message with `error` reports a failure.

    `idle_seconds` limits the time between two messages; 0: no limit.

    Raises: OSError if the daemon is unreachable or the pull times out; DriverError if the start is cancelled.
    """
    query = urllib.parse.urlencode({"fromImage": repository, "tag": tag})
    with connect_daemon(address, tls) as connection:
        request = f"POST /images/create?{query} HTTP/1.0\r\nHost: d\r\n{header}Content-Length: 0\r\n\r\n"
        connection.sendall(request.encode())
        lines = _lines(connection, seconds, idle_seconds, cancellation)
        status = next(lines, b"")
        if not status:
            raise ConnectionError("the daemon closed the connection")
        has_failed = int(status.split()[1]) >= 400
        while next(lines, b"").strip():
            continue  # skip the remaining headers
        for line in filter(bytes.strip, lines):
            message = json.loads(line)
            yield {"error": message.get("message", "")} if has_failed else message


def _lines(connection: socket.socket, seconds: float, idle: float, cancellation: threading.Event) -> Iterator[bytes]:
    connection.settimeout(POLL_INTERVAL)  # not `select`: a TLS connection can be readable without data
    begun = heard = time.monotonic()
    rest = b""
    while True:
        check(cancellation)
        if time.monotonic() > begun + seconds:
            raise TimeoutError(f"it took longer than {seconds:g} s")
        try:
            data = connection.recv(READ_SIZE)
        except TimeoutError:
            if idle and time.monotonic() > heard + idle:
                raise TimeoutError(f"it made no progress for {idle:g} s") from None
            continue
        if not data:
            break
        heard = time.monotonic()
        *whole, rest = (rest + data).split(b"\n")
        yield from whole
    if rest:
        yield rest


def check(cancellation: threading.Event) -> None:
    """Raise DriverError if the start is cancelled."""
    if cancellation.is_set():
        raise DriverError("the start of the task was cancelled", recoverable=True)
