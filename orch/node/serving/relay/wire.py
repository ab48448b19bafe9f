"""A caller sends the first half of the key and an order. The relay responds with the second half and its state.

The second half tells the caller that no other program has taken over the port. A caller on another host first
starts TLS (`encryption.py`).
"""

from __future__ import annotations

import hmac
import socket
from enum import IntEnum
from typing import Final, TypedDict

HALF: Final = 16
GREETING_BYTES: Final = HALF + 1
HEARTBEAT_SECONDS: Final = 2.0


class Order(IntEnum):
    """What a connection is for."""

    CONNECT = 1
    """After the state `READY`, the connection leads to the program. After any other state, nothing was delivered."""
    WATCH = 2
    """The relay repeats its state as one byte at each change and each heartbeat."""
    OPEN = 3
    PAUSE = 4
    """Take no new connection until the next `OPEN`, and a check after that."""
    QUIT = 5
    RELEASE = 6
    """Within TLS, after `CONNECT`: close the connection to the program, respond, and await the next order."""


class State(IntEnum):
    """`BUSY` and `IDLE` are not ready. A `BUSY` program has open connections, or may be at work without any."""

    READY = 1
    BUSY = 2
    IDLE = 3


class Settings(TypedDict):
    """`listener` is an inherited descriptor, and `key` is hexadecimal. The relay exits once `directory` is gone."""

    listener: int
    key: str
    addresses: list[str]
    port: int
    check: str
    directory: str


def greeting(key: bytes, order: Order) -> bytes:
    return key[:HALF] + bytes([order])


def state_in(response: bytes, key: bytes) -> State:
    """Raises: ConnectionError unless the relay with this key has responded."""
    if len(response) != GREETING_BYTES or not hmac.compare_digest(response[:HALF], key[HALF:]):
        raise ConnectionError("the port does not belong to the replica")
    return State(response[HALF])


def ask(address: tuple[str, int], key: bytes, order: Order, timeout: float) -> State:
    """Send an order, and block until the relay responds. Raises: OSError."""
    with socket.create_connection(address, timeout) as connection, connection.makefile("rb") as incoming:
        connection.sendall(greeting(key, order))
        return state_in(incoming.read(GREETING_BYTES), key)


def probe_when_quiet(connection: socket.socket) -> None:
    """Have the kernel close the connection half a minute after the peer's host has gone. A slow peer is not cut."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (("TCP_KEEPIDLE", 10), ("TCP_KEEPALIVE", 10), ("TCP_KEEPINTVL", 5), ("TCP_KEEPCNT", 4)):
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
