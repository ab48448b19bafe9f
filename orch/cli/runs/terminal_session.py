"""One connection to the terminal of a run, over an exec session. `orch/task/terminal/` is the other end."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Final, final

from orch.model.errors import OrchError
from orch.sdk.client.request import at
from orch.sdk.client.sync_client import Client
from orch.task.terminal.frames import FrameReader, Kind, frame

TASK: Final = "main"
KEYS_PER_FRAME: Final = 16 << 10


@final
class TerminalSession:
    """Any thread may send; one thread reads `frames`."""

    def __init__(self, client: Client, alloc_id: str, command: list[str]) -> None:
        """Raises: OrchError."""
        from orch.cli.websocket import WebSocket  # slow, and only a run on a terminal needs it

        where = at("client", "allocation", alloc_id, "exec")
        self._socket = WebSocket(client, where, task=TASK, command=json.dumps(command))

    def send(self, kind: Kind, body: bytes = b"") -> None:
        self._socket.send_input(frame(kind, body))

    def send_keys(self, keys: bytes) -> None:
        for start in range(0, len(keys), KEYS_PER_FRAME):
            self.send(Kind.KEYS, keys[start : start + KEYS_PER_FRAME])

    def frames(self) -> Iterator[tuple[int, bytes]]:
        """Until either side ends the session. Raises: OrchError, also if the command finds no terminal."""
        reader = FrameReader()
        errors = b""
        for message in self._socket.messages():
            yield from reader.feed(message.stdout)
            errors += message.stderr
            if code := message.exit_code:
                raise OrchError(errors.decode(errors="replace").strip() or f"the session has ended with code {code}")

    def hang_up(self) -> None:
        """Make `frames` return, from any thread."""
        self._socket.hang_up()

    def close(self) -> None:
        self._socket.close()
