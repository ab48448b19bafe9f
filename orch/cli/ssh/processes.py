"""Processes in a task, each over an exec session's WebSocket, for asyncio."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from typing import Final, Literal, final

import aiohttp

from orch.cli.exec_messages import KEEPALIVE_SECONDS, input_message, output_in
from orch.cli.exec_session import CHUNK
from orch.model.errors import OrchError, SystemFailure
from orch.sdk.client.request import at
from orch.sdk.client.sync_client import Client

PYTHON: Final = 'for name in python3 python; do command -v $name >/dev/null && exec $name "$@"; done; '
NO_PYTHON: Final = "echo 'SFTP and forwarded ports need python3 in the task' >&2; exit 127"

Program = Literal["sftp", "relay"]


@final
class Process:
    """One exec session. Closing it kills the process."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self.errors: Final = bytearray()
        """The standard error that `read` has received, unless `on_errors` was replaced."""
        self.on_errors: Callable[[bytes], object] = self.errors.extend
        self.exit_code: int | None = None
        self._socket = socket
        self._unread = bytearray()
        self._keeper = asyncio.create_task(self._keep_alive())

    async def write(self, data: bytes) -> None:
        for start in range(0, len(data), CHUNK):
            await self._send_text(input_message(data[start : start + CHUNK]))

    async def close_input(self) -> None:
        await self._send({"stdin": {"close": True}})

    async def resize(self, columns: int, rows: int) -> None:
        await self._send({"tty_size": {"height": rows, "width": columns}})

    async def read(self) -> bytes | None:
        """The standard output in the next message, which may be empty; None after the exit. Raises: OrchError."""
        if self.exit_code is not None:
            return None
        received = await self._socket.receive()
        if received.type is aiohttp.WSMsgType.CLOSE and received.extra:
            raise OrchError(received.extra)
        if received.type is not aiohttp.WSMsgType.TEXT:
            raise SystemFailure("the connection to the server was lost, which ends the command")
        message = output_in(received.data)
        if message.stderr:
            self.on_errors(message.stderr)
        self.exit_code = message.exit_code
        return message.stdout

    async def read_frame(self) -> bytes:
        """The next frame of `in_run/relay.py`. Raises: OrchError, with the program's message if it has exited."""
        return await self._read_exactly(int.from_bytes(await self._read_exactly(4)))

    async def aclose(self) -> None:
        self._keeper.cancel()
        await self._socket.close()

    async def _read_exactly(self, count: int) -> bytes:
        while len(self._unread) < count:
            data = await self.read()
            if data is None:
                raise OrchError(self.errors.decode(errors="replace").strip() or f"exit code {self.exit_code}")
            self._unread += data
        wanted = bytes(self._unread[:count])
        del self._unread[:count]
        return wanted

    async def _send(self, message: Mapping[str, object]) -> None:
        await self._send_text(json.dumps(message).encode())

    async def _send_text(self, text: bytes) -> None:
        with suppress(ConnectionError):  # `read` reports why
            await self._socket.send_frame(text, aiohttp.WSMsgType.TEXT)

    async def _keep_alive(self) -> None:
        while True:
            await asyncio.sleep(KEEPALIVE_SECONDS)
            await self._send({})


@dataclass(frozen=True, slots=True)
class Task:
    """A running task, in which processes can be started."""

    client: Client
    session: aiohttp.ClientSession
    alloc_id: str
    name: str

    async def start(self, command: Sequence[str], *, has_terminal: bool = False) -> Process:
        """Raises: OrchError."""
        client = self.client
        params = {"task": self.name, "command": json.dumps(command), "tty": has_terminal}
        path = client.target(at("client", "allocation", self.alloc_id, "exec"), params)
        name = client.tls.server_name if client.url.scheme == "https" else None
        try:
            return Process(await self.session.ws_connect(path, headers=client.headers(), server_hostname=name or None))
        except aiohttp.ClientError as error:
            raise SystemFailure(f"the connection to the server failed: {error}") from error

    async def start_program(self, program: Program, *arguments: str) -> Process:
        """Start a program of `in_run/`. Its source precedes its input, since it is too long for a URL."""
        source = _source_of(program)
        loader = f"import sys; exec(sys.stdin.buffer.read({len(source)}))"
        process = await self.start(["sh", "-c", PYTHON + NO_PYTHON, "sh", "-I", "-S", "-c", loader, *arguments])
        await process.write(source)
        return process


@cache
def _source_of(program: Program) -> bytes:
    return files("orch.cli.ssh.in_run").joinpath(f"{program}.py").read_bytes()
