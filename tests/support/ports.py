"""Free ports for servers that tests start."""

from __future__ import annotations

import random
import socket
from typing import Final

RANGE: Final = (61_000, 65_500)
"""Never assigned automatically: the kernel's ephemeral ports are lower, and Ray's worker ports start at 10,002."""
_held: list[socket.socket] = []


def refusing_address() -> str:
    """A loopback `host:port` that refuses connections. This process holds the port, so nothing can listen there."""
    _held.append(socket.socket())
    _held[-1].bind(("127.0.0.1", 0))
    return f"127.0.0.1:{_held[-1].getsockname()[1]}"


def free_port() -> int:
    """An unused port on the loopback address."""
    while True:
        port = random.randint(*RANGE)
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            return port
