"""Free ports for servers that tests start."""

from __future__ import annotations

import os
import random
import socket
from itertools import cycle
from typing import Final

RANGE: Final = (61_000, 65_500)
"""Never assigned automatically: the kernel's ephemeral ports are lower, and Ray's worker ports start at 10,002."""
STEP: Final = 3
"""A group of three servers also uses the two ports after the port that it was given."""
_held: list[socket.socket] = []


def _own_ports() -> list[int]:
    """This pytest worker's share of the range, shuffled. A port may stay unbound for long after it was handed out."""
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    ports = range(*RANGE, STEP)[worker % workers :: workers]  # a worker that replaces a crashed one has a higher number
    return random.sample(ports, len(ports))


_candidates = cycle(_own_ports())


def refusing_address() -> str:
    """A loopback `host:port` that refuses connections. This process holds the port, so nothing can listen there."""
    _held.append(socket.socket())
    _held[-1].bind(("127.0.0.1", 0))
    return f"127.0.0.1:{_held[-1].getsockname()[1]}"


def free_port() -> int:
    """An unused port on the loopback address."""
    while True:
        port = next(_candidates)
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            return port
