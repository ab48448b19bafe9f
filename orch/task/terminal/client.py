"""The relay's connection to one client: the two pipes of an exec session, which never block the relay."""

from __future__ import annotations

import os
import socket
import sys

from .frames import FrameReader

assert sys.platform != "win32"

GREETING_SECONDS = 1.0
READ_BYTES = 1 << 16


class Client:
    """Raises: OSError, or ValueError if the peer is no bridge."""

    def __init__(self, listener: socket.socket) -> None:
        self.bridge = listener.accept()[0]
        """Readable once the exec session has ended."""
        try:
            self.bridge.settimeout(GREETING_SECONDS)
            self.id, (self.source, self.target), _, _ = socket.recv_fds(self.bridge, 256, 2)
        except (OSError, ValueError):
            self.bridge.close()
            raise
        os.set_blocking(self.target, False)
        self.unsent = bytearray()
        self._reader = FrameReader()

    def receive(self) -> list[tuple[int, bytes]]:
        """Call when `source` is readable. Raises: OSError once the client has left."""
        data = os.read(self.source, READ_BYTES)
        if not data:
            raise ConnectionError
        return self._reader.feed(data)

    def send(self) -> None:
        """Call when `target` is writable. Raises: OSError once the client has left."""
        del self.unsent[: os.write(self.target, self.unsent)]

    def close(self) -> None:
        os.close(self.source)
        os.close(self.target)
        self.bridge.close()
