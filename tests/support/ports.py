"""Free ports for servers that tests start."""

from __future__ import annotations

import errno
import os
import random
import socket
import sys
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


def _is_free(port: int) -> bool:
    """A port can be unbound and still forwarded, by the NAT rule of a container whose test run was killed."""
    with socket.socket() as listener, socket.socket() as client:
        try:
            listener.bind(("127.0.0.1", port))
        except OSError:
            return False
        client.settimeout(1)
        return sys.platform != "linux" or client.connect_ex(("127.0.0.1", port)) == errno.ECONNREFUSED


def free_port() -> int:
    """An unused port on the loopback address."""
    return next(filter(_is_free, _candidates))
