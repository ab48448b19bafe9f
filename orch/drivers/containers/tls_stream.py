"""A TLS connection that one thread reads while another thread writes."""

from __future__ import annotations

import socket
import ssl
import threading
from collections.abc import Callable
from functools import partial
from typing import Final, final

from orch.task.readiness import is_ready

POLL_INTERVAL: Final = 0.2
"""Seconds after which a blocked call tries again: the other thread may have consumed what it waits for."""


@final
class TlsStream:
    """The socket methods that an exec session uses. OpenSSL allows one call on a connection at a time."""

    def __init__(self, connection: ssl.SSLSocket) -> None:
        self._connection = connection
        self._lock = threading.Lock()
        connection.setblocking(False)

    def recv(self, size: int) -> bytes:
        return self._call(partial(self._connection.recv, size))

    def sendall(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[self._call(partial(self._connection.send, rest)) :]

    def shutdown(self, how: int) -> None:
        """Shut down the TCP connection only. `SSLSocket.shutdown` also ends the decryption of what still arrives."""
        socket.socket.shutdown(self._connection, how)

    def close(self) -> None:
        with self._lock:
            self._connection.close()

    def _call[T](self, operation: Callable[[], T]) -> T:
        """Raises: ConnectionError once the connection is broken or closed."""
        while True:
            try:
                try:
                    with self._lock:
                        return operation()
                except ssl.SSLWantReadError:
                    is_ready(self._connection.fileno(), POLL_INTERVAL)
                except ssl.SSLWantWriteError:
                    is_ready(self._connection.fileno(), POLL_INTERVAL, to_write=True)
            except (OSError, ValueError) as error:
                raise ConnectionError(str(error)) from error
