"""The messages between a run's relay and its client, and the command that connects the two."""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import NamedTuple

from ..layout import ATTACH_TERMINAL

SOCKET = "terminal.sock"
"""In the task's secrets directory: where the relay listens."""
PYTHON = "terminal.python"
"""In the same directory: a link to the relay's interpreter."""
_HEAD = struct.Struct("!BI")
PAIR = struct.Struct("!QQ")
"""Two numbers at the start of a frame's body."""

_BRIDGE = f"""
import os, socket, sys, time
os.chdir(os.environ["NOMAD_SECRETS_DIR"])
for _ in range(1000):
    relay = socket.socket(socket.AF_UNIX)
    if not relay.connect_ex({SOCKET!r}):
        socket.send_fds(relay, [sys.argv[1].encode()], [0, 1])
        relay.recv(1)
        sys.exit()
    relay.close()
    time.sleep(0.01)
sys.exit("the task has no terminal")
"""
"""Lends its standard input and output to the relay, until the relay closes the connection."""
_WITH_PYTHON = (
    f'python=$NOMAD_SECRETS_DIR/{PYTHON}; n=0; until [ -e "$python" ] || [ $((n += 1)) -gt 500 ]; do sleep 0.02; done; '
    'exec "$python" "$@"'
)


class Terminal(NamedTuple):
    """The terminal that a run asks for, in the variable `environment.TERMINAL`."""

    rows: int
    columns: int
    is_shell: bool
    """An interactive shell gets Ctrl-C, and waits for its user to come back."""
    name: str
    """The value of `TERM`."""

    def text(self) -> str:
        return f"{self.rows} {self.columns} {'shell' if self.is_shell else 'program'} {self.name}"

    @classmethod
    def parse(cls, text: str) -> Terminal:
        rows, columns, use, name = text.split(" ", 3)
        return cls(int(rows), int(columns), use == "shell", name)


class Kind(IntEnum):
    """What a frame says. The relay sends the kinds up to `BUSY`, and the client sends the others."""

    STDOUT = 1
    """The `PAIR` of offsets between which the log has this output, and then the output."""
    STDERR = 2
    OFFSETS = 3
    """The `PAIR` of offsets in the two logs at which further frames continue."""
    READY = 4
    """The program has the terminal. The `PAIR` is the relay's ID, and how many bytes this client has typed."""
    END = 5
    """The program has exited, and all its output is sent. The client then disconnects."""
    BUSY = 6
    """Another client is attached."""
    KEYS = 7
    SIZE = 8
    """The `PAIR` of rows and columns."""
    STOPPING = 9
    """The user is stopping the run, so a program that waits for input gets the input's end."""
    HANG_UP = 10
    """The user's terminal was closed."""


def bridge_command(client_id: str, *, has_image: bool) -> list[str]:
    """What a client runs in the task. An image may have no shell, and a node's Python is not on the task's `PATH`."""
    python = ["python3"] if has_image else ["sh", "-c", _WITH_PYTHON, "sh"]
    return [*python, "-I", "-S", "-c", _BRIDGE, client_id, ATTACH_TERMINAL]


def frame(kind: Kind, body: bytes = b"") -> bytes:
    return _HEAD.pack(kind, len(body)) + body


class FrameReader:
    """Finds the frames in a stream that arrives in arbitrary pieces."""

    def __init__(self) -> None:
        self._rest = bytearray()

    def feed(self, data: bytes) -> list[tuple[int, bytes]]:
        """The kind and the body of each frame that is now complete."""
        self._rest += data
        frames = []
        while len(self._rest) >= _HEAD.size:
            kind, length = _HEAD.unpack_from(self._rest)
            end = _HEAD.size + length
            if len(self._rest) < end:
                break
            frames.append((kind, bytes(self._rest[_HEAD.size : end])))
            del self._rest[:end]
        return frames
