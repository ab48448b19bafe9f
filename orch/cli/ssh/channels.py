"""SSH channels, each connected to a process in the task. A slow reader on either side slows the other side."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import aclosing, suppress
from typing import Any, Final, cast, final, override

import asyncssh

from orch.cli.exec_session import CHUNK
from orch.cli.ssh.openssh import OWN_FAILURE
from orch.cli.ssh.processes import Process, Task
from orch.model.errors import OrchError

SHELL: Final = (
    '[ -z "$1" ] || export TERM="$1"; shift; export SHELL="$(command -v bash || command -v sh)"; exec "$SHELL" "$@"'
)
"""Takes the terminal's type and the shell's arguments. It is no login shell: `/etc/profile` would replace the PATH."""

Spawn = Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]
"""Starts a task that lasts at most as long as the SSH connection."""


class _Channel:
    """The callbacks that all kinds of channel share."""

    _channel: asyncssh.SSHServerChannel[bytes]

    def __init__(self, spawn: Spawn) -> None:
        self._spawn = spawn
        self._input = asyncio.StreamReader()
        self._is_writable = asyncio.Event()
        self._is_writable.set()
        self._has_sent_eof = False
        self._serving: asyncio.Task[None] | None = None

    def connection_made(self, chan: Any) -> None:
        self._channel = chan
        self._input.set_transport(cast(asyncio.BaseTransport, chan))  # the reader pauses and resumes the channel

    def session_started(self) -> None:
        self._serving = self._spawn(self._serve())

    def data_received(self, data: bytes, datatype: int | None) -> None:
        self._input.feed_data(data)

    def eof_received(self) -> bool:
        self._input.feed_eof()
        return True  # the other direction stays open

    def pause_writing(self) -> None:
        self._is_writable.clear()

    def resume_writing(self) -> None:
        self._is_writable.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._input.feed_eof()
        if self._serving is not None and not self._has_sent_eof:  # or the client's last bytes are still on their way
            self._serving.cancel()

    async def _serve(self) -> None:
        raise NotImplementedError

    async def _forward_input(self, process: Process, *, has_terminal: bool = False) -> None:
        while data := await self._input.read(CHUNK):
            await process.write(data)
        if not has_terminal:  # as with sshd: a terminal would echo the end of input into the output
            await process.close_input()

    async def _write(self, data: bytes) -> None:
        self._channel.write(data)
        await self._is_writable.wait()


@final
class Session(_Channel, asyncssh.SSHServerSession[bytes]):
    """A shell, a command or SFTP."""

    def __init__(self, spawn: Spawn, task: Task) -> None:
        super().__init__(spawn)
        self._task = task
        self._is_resized = asyncio.Event()

    @override
    def shell_requested(self) -> bool:
        return True

    @override
    def exec_requested(self, command: str) -> bool:
        return True

    @override
    def subsystem_requested(self, subsystem: str) -> bool:
        return subsystem == "sftp"

    @override
    def terminal_size_changed(self, width: int, height: int, pixwidth: int, pixheight: int) -> None:
        self._is_resized.set()

    @override
    async def _serve(self) -> None:
        with suppress(BrokenPipeError):  # the client has closed the channel
            try:
                await self._run()
            except OrchError as error:
                self._channel.write_stderr(f"orch: cannot run the command in the task: {error}\r\n".encode())
                self._channel.exit(OWN_FAILURE)

    async def _start(self) -> Process:
        if self._channel.get_subsystem():
            return await self._task.start_program("sftp")
        terminal, command = self._channel.get_terminal_type(), self._channel.get_command()
        arguments = () if command is None else ("-c", command)
        words = ["sh", "-c", SHELL, "sh", terminal or "", *arguments]
        return await self._task.start(words, has_terminal=terminal is not None)

    async def _run(self) -> None:
        async with aclosing(await self._start()) as process:
            process.on_errors = self._channel.write_stderr
            typing = self._forward_input(process, has_terminal=self._channel.get_terminal_type() is not None)
            helpers = [self._spawn(self._forward_size(process)), self._spawn(typing)]
            try:
                while (data := await process.read()) is not None:
                    await self._write(data)
            finally:
                for helper in helpers:
                    helper.cancel()
            self._has_sent_eof = True
            self._channel.write_eof()
            self._channel.exit(process.exit_code or 0)

    async def _forward_size(self, process: Process) -> None:
        while self._channel.get_terminal_type() is not None:
            self._is_resized.clear()
            await process.resize(*self._channel.get_terminal_size()[:2])
            await self._is_resized.wait()


@final
class Connection(_Channel, asyncssh.SSHTCPSession[bytes], asyncssh.SSHUNIXSession[bytes]):
    """A forwarded connection, whose socket `in_run/relay.py` has opened."""

    def __init__(self, spawn: Spawn, relay: Process) -> None:
        super().__init__(spawn)
        self._relay = relay

    @override
    async def _serve(self) -> None:
        async with aclosing(self._relay) as relay:
            sending = self._spawn(self._forward_input(relay))
            try:
                with suppress(OrchError, BrokenPipeError):  # SSH has no way to say that a connection broke
                    while data := await relay.read_frame():
                        await self._write(data)
                    self._has_sent_eof = True
                    self._channel.write_eof()
                    while await relay.read() is not None:
                        pass
            finally:
                sending.cancel()
                self._channel.close()
