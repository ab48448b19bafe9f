"""The SSH server for one connection, on this process's standard input and output."""

from __future__ import annotations

import asyncio
import os
import socket
import threading
from collections.abc import Callable, Coroutine
from contextlib import aclosing, suppress
from typing import Any, Final, final, override

import aiohttp
import asyncssh

from orch.cli.ssh.channels import Connection, Session
from orch.cli.ssh.processes import Process, Task
from orch.model.errors import OrchError
from orch.sdk.client.async_client import connector_of
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.forwarding import only_upgrade

PIPE_CHUNK: Final = 256 << 10
LAST_OUTPUT_SECONDS: Final = 5.0
"""How long the channels may take to pass on their last output after the allocation's end."""

Report = Callable[[str], None]


@final
class _Server(asyncssh.SSHServer):
    """Admits the client without authentication: it is this process's parent, and the API checks the token."""

    _connection: asyncssh.SSHServerConnection

    def __init__(self, task: Task, report: Report) -> None:
        self._task, self._report = task, report
        self.running: Final[set[asyncio.Task[None]]] = set()

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        started = asyncio.create_task(work)
        self.running.add(started)
        started.add_done_callback(self.running.discard)
        return started

    @override
    def connection_made(self, conn: asyncssh.SSHServerConnection) -> None:
        self._connection = conn

    @override
    def begin_auth(self, username: str) -> bool:
        return False

    @override
    def session_requested(self) -> Session:
        return Session(self.spawn, self._task)

    @override
    def connection_requested(self, dest_host: str, dest_port: int, orig_host: str, orig_port: int) -> Any:
        return self._connect("connect", dest_host, str(dest_port))

    @override
    def unix_connection_requested(self, dest_path: str) -> Any:
        return self._connect("unix", dest_path)

    @override
    async def server_requested(self, listen_host: str, listen_port: int) -> asyncssh.SSHListener | bool:
        """The listener is on the run's loopback, whatever address the client names, as with OpenSSH's default."""
        try:
            relay, greeting = await self._start_relay("listen", str(listen_port))
        except OrchError as error:
            self._report(f"cannot listen on port {listen_port} in the run: {error}")  # the protocol has no reason
            return False
        port, _, directory = greeting.partition(" ")
        return _Listener(relay, int(port), self.spawn(self._listen(relay, listen_host, int(port), directory)))

    async def _start_relay(self, *arguments: str) -> tuple[Process, str]:
        """The process, once its socket is ready, and its first frame. Raises: OrchError."""
        relay = await self._task.start_program("relay", *arguments)
        try:
            return relay, (await relay.read_frame()).decode()
        except BaseException:
            await relay.aclose()
            raise

    async def _connect(self, *arguments: str) -> Connection:
        try:
            relay, _ = await self._start_relay(*arguments)
        except OrchError as error:
            raise asyncssh.ChannelOpenError(asyncssh.OPEN_CONNECT_FAILED, str(error)) from error
        return Connection(self.spawn, relay)

    async def _listen(self, listener: Process, host: str, port: int, directory: str) -> None:
        with suppress(OrchError):  # the listener was closed, or its task has ended
            async with aclosing(listener):
                while True:
                    await listener.read_frame()
                    self.spawn(self._accept(host, port, directory))

    async def _accept(self, host: str, port: int, directory: str) -> None:
        try:
            relay, peer_port = await self._start_relay("accept", directory)
        except OrchError as error:
            self._report(f"cannot forward a connection to port {port} of the run: {error}")
            return
        try:
            await self._connection.create_connection(
                lambda: Connection(self.spawn, relay), host, port, "127.0.0.1", int(peer_port)
            )
        except asyncssh.Error:  # the client could not connect, and has said so
            await relay.aclose()


@final
class _Listener(asyncssh.SSHListener):
    """A port in the run, for `ssh -R`."""

    def __init__(self, relay: Process, port: int, listening: asyncio.Task[None]) -> None:
        super().__init__()
        self._relay, self._port, self._listening = relay, port, listening
        self._closing: asyncio.Task[None] | None = None

    @override
    def get_port(self) -> int:
        return self._port

    @override
    def close(self) -> None:
        self._closing = asyncio.create_task(self._relay.close_input())

    @override
    async def wait_closed(self) -> None:
        await self._listening


async def serve(
    client: Client,
    alloc_id: str,
    task_name: str,
    host_key: asyncssh.SSHKey,
    greeting: bytes,
    wait_for_end: Callable[[], str],
    report: Report,
) -> None:
    """Serve the client that has sent `greeting`, until it disconnects or `wait_for_end` returns the reason to end."""
    session = aiohttp.ClientSession(client.origin, connector=connector_of(client), middlewares=(only_upgrade,))
    async with session:
        server = _Server(Task(client, session, alloc_id, task_name), report)
        connection = await asyncssh.run_server(
            _standard_streams(greeting),
            server_factory=lambda: server,
            server_host_keys=[host_key],
            encoding=None,
            line_editor=False,
            agent_forwarding=False,
            gss_host=None,
            login_timeout=0,  # an editor may ask its user about the host key
        )
        loop = asyncio.get_running_loop()

        async def end(reason: str) -> None:
            if server.running:
                await asyncio.wait(server.running, timeout=LAST_OUTPUT_SECONDS)
            connection.disconnect(asyncssh.DISC_BY_APPLICATION, reason)
            report(reason)

        def watch() -> None:
            reason = wait_for_end()
            if not loop.is_closed():
                asyncio.run_coroutine_threadsafe(end(reason), loop)

        threading.Thread(target=watch, daemon=True).start()
        await connection.wait_closed()


def _standard_streams(greeting: bytes) -> socket.socket:
    """A socket for asyncssh. Threads copy the bytes, because Windows cannot wait for a pipe in an event loop."""
    ours, theirs = socket.socketpair()

    def copy_input() -> None:
        with suppress(OSError):
            data = greeting
            while data:
                ours.sendall(data)
                data = os.read(0, PIPE_CHUNK)
        with suppress(OSError):
            ours.shutdown(socket.SHUT_WR)

    def copy_output() -> None:
        with suppress(OSError), open(1, "wb", closefd=False) as output:
            while data := ours.recv(PIPE_CHUNK):
                output.write(data)
                output.flush()
        with suppress(OSError):
            ours.shutdown(socket.SHUT_RDWR)

    for copy in (copy_input, copy_output):
        threading.Thread(target=copy, daemon=True).start()
    return theirs
