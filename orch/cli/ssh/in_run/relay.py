"""The run's end of a forwarded connection.

    connect HOST PORT   connect to a TCP address
    unix PATH           connect to a Unix socket
    listen PORT         listen on the loopback, and keep each connection until an `accept` takes it
    accept DIRECTORY    take a connection from the `listen` that has this directory

Standard input has the bytes for the connection. Standard output has frames, each after its length in four bytes, since
an exec session reports the end of its output only when the process exits. The first frame says that the socket is
ready. After that, a frame has bytes from the connection, and an empty frame is a half-close. For `listen`, each later
frame announces a connection.
"""

from __future__ import annotations

import os
import select
import socket
import sys
import threading
from collections import deque
from contextlib import suppress

assert sys.platform != "win32"

CHUNK = 64 << 10
CONNECT_SECONDS = 30
HANDOVER = "handover"


def send_frame(data: bytes) -> None:
    sys.stdout.buffer.write(len(data).to_bytes(4, "big") + data)
    sys.stdout.buffer.flush()


def relay(connection: socket.socket, greeting: str = "") -> None:
    """Copy both directions until both have ended."""
    connection.settimeout(None)
    if connection.family != socket.AF_UNIX:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    send_frame(greeting.encode())
    sender = threading.Thread(target=send_input, args=(connection,))
    sender.start()
    while data := connection.recv(CHUNK):
        send_frame(data)
    send_frame(b"")
    sender.join()


def send_input(connection: socket.socket) -> None:
    with suppress(OSError):  # the peer has closed, and its last response may still be unread
        while data := sys.stdin.buffer.read1(CHUNK):  # type: ignore[union-attr]
            connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)


def listen(port: int) -> None:
    """Runs until standard input ends. The first frame has the port and the directory for `accept`."""
    import tempfile

    waiting: deque[socket.socket] = deque()
    with socket.create_server(("127.0.0.1", port)) as listener, tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)  # the address of a Unix socket has at most 107 bytes
        handover = socket.socket(socket.AF_UNIX)
        handover.bind(HANDOVER)
        handover.listen()
        send_frame(f"{listener.getsockname()[1]} {directory}".encode())
        while True:
            ready, _, _ = select.select([sys.stdin, listener, handover], [], [])
            if sys.stdin in ready:
                return
            if listener in ready:
                waiting.append(listener.accept()[0])
                send_frame(b"")
            if handover in ready:
                with suppress(OSError), handover.accept()[0] as taker, waiting.popleft() as connection:
                    socket.send_fds(taker, [b"."], [connection.fileno()])


def connect_unix(path: str) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    connection.connect(path)
    return connection


def accept(directory: str) -> None:
    """The first frame has the peer's port."""
    os.chdir(directory)
    with connect_unix(HANDOVER) as handover:
        _, descriptors, _, _ = socket.recv_fds(handover, 1, 1)
    if not descriptors:
        raise ConnectionError("the listener has closed")
    connection = socket.socket(fileno=descriptors[0])
    relay(connection, str(connection.getpeername()[1]))


def main(mode: str, *arguments: str) -> None:
    if mode == "connect":
        relay(socket.create_connection((arguments[0], int(arguments[1])), CONNECT_SECONDS))
    elif mode == "unix":
        relay(connect_unix(arguments[0]))
    elif mode == "listen":
        listen(int(arguments[0]))
    else:
        accept(arguments[0])


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except (OSError, UnicodeError, OverflowError) as error:
        print(getattr(error, "strerror", None) or error, file=sys.stderr, flush=True)
        os._exit(1)  # a thread may still read standard input
