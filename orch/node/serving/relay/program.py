"""The relay's view of the replica's program: whether the program is ready, and connections to its port."""

from __future__ import annotations

import asyncio
import re
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from typing import Final, final

from orch.core.serving.health import CHECK_INTERVAL, CHECK_TIMEOUT, Health, Probe

FASTEST_POLL: Final = 0.02
SLOWEST_POLL: Final = 0.25
CONNECT_RETRY: Final = 0.05
MAX_REDIRECTS: Final = 5
_REDIRECT: Final = re.compile(rb"(?is)HTTP/1\.\d 3\d\d.*?\r\nlocation: *(?:http://localhost)?(/(?!/)[!-~]*)")
_PASSING: Final = re.compile(rb"HTTP/1\.\d [23]\d\d")


@final
class Program:
    """`on_change` is called when `is_ready` has changed."""

    def __init__(self, addresses: Sequence[str], port: int, check: str, on_change: Callable[[], None]) -> None:
        self.is_ready = False
        self._addresses = list(addresses)
        self._port = port
        self._check = check
        self._health = Health(has_check=bool(check))
        self._on_change = on_change
        self._connecting = asyncio.Lock()
        self._checking: asyncio.Task[None] | None = None

    def open(self) -> None:
        """Check the program from now on."""
        self._checking = self._checking or asyncio.create_task(self._keep_checking())

    def pause(self) -> None:
        """The program is not ready until `open` and a passing check."""
        if self._checking is not None:
            self._checking.cancel()
        self._checking = None
        self._health.reset()
        self.refresh()

    def has_responded(self) -> None:
        """The program has sent bytes to a caller."""
        self._health.responded(time.monotonic())
        if not self.is_ready:
            self.refresh()

    def refresh(self) -> None:
        """Update `is_ready`, which also ends with time."""
        if (is_ready := self._health.is_ready(time.monotonic())) != self.is_ready:
            self.is_ready = is_ready
            self._on_change()

    async def connect(self) -> socket.socket | None:
        """None if the program is not ready. Connections open one by one, so that a full backlog resets none."""
        async with self._connecting:
            connection = await self._dial(lambda: self.is_ready) if self.is_ready else None
        if connection is None and self.is_ready:
            self.pause()
            self.open()
        return connection

    async def _dial(self, is_wanted: Callable[[], bool] = lambda: True) -> socket.socket | None:
        """None if nothing listens. At a full backlog, a new attempt comes sooner than the kernel's retransmission."""
        for address in self._addresses:
            with suppress(OSError):
                while (connection := await self._attempt(address)) is None:
                    if not is_wanted():
                        return None
                self._addresses = list(dict.fromkeys((address, *self._addresses)))
                return connection
        return None

    async def _attempt(self, address: str) -> socket.socket | None:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP) as connection, suppress(TimeoutError):
            connection.setblocking(False)
            async with asyncio.timeout(CONNECT_RETRY):
                await asyncio.get_running_loop().sock_connect(connection, (address, self._port))
            if connection.getsockname() != connection.getpeername():  # a socket can connect to itself on a free port
                return connection.dup()
        return None

    async def _keep_checking(self) -> None:
        began = time.monotonic()
        while True:
            has_passed = True
            if self._health.needs_check(time.monotonic()):
                probe = self._health.next_probe()
                has_passed = await self._passes(probe)
                self._health.checked(time.monotonic(), probe, has_passed=has_passed)
            self.refresh()
            poll = min(max((time.monotonic() - began) / 50, FASTEST_POLL), SLOWEST_POLL)
            await asyncio.sleep(CHECK_INTERVAL if has_passed else poll)

    async def _passes(self, probe: Probe) -> bool:
        """A redirect within the program is followed, since frameworks answer `/health` with one to `/health/`."""
        path = self._check.encode()
        with suppress(OSError, EOFError, asyncio.LimitOverrunError):
            async with asyncio.timeout(CHECK_TIMEOUT):
                for _ in range(MAX_REDIRECTS):
                    if (connection := await self._dial()) is None:
                        return False
                    if probe is Probe.EMPTY_CONNECTION:
                        await _wait_for_close(connection)
                        return True
                    if probe is Probe.OPTIONS:
                        return (await _response_head(connection, b"OPTIONS", b"/")).startswith(b"HTTP/")
                    head = await _response_head(connection, b"GET", path)
                    if not (redirect := _REDIRECT.match(head)):
                        return bool(_PASSING.match(head))
                    path = redirect[1]
        return False


async def _wait_for_close(connection: socket.socket) -> None:
    """End the connection without a byte, and wait for the program's reaction. A reset is a reaction too."""
    with connection, suppress(ConnectionError):
        connection.shutdown(socket.SHUT_WR)
        await asyncio.get_running_loop().sock_recv(connection, 1 << 16)


async def _response_head(connection: socket.socket, method: bytes, path: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(sock=connection)
    with closing(writer):
        writer.write(b"%b %b HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n" % (method, path))
        head = await reader.readuntil(b"\r\n\r\n")
        with suppress(OSError):
            async with asyncio.timeout(SLOWEST_POLL):  # or the program would log a broken pipe
                while await reader.read(1 << 16):
                    pass
        return head
