"""The relay's view of the replica's program: whether the program is ready, and connections to its port."""

from __future__ import annotations

import asyncio
import re
import socket
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from typing import Final, final

from orch.core.serving.health import CHECK_INTERVAL, CHECK_TIMEOUT, NOT_IMPLEMENTED, Health, Probe, is_server_error

FASTEST_POLL: Final = 0.02
SLOWEST_POLL: Final = 0.25
CONNECT_RETRY: Final = 0.05
GET_TIMEOUT: Final = 2.0
MAX_REDIRECTS: Final = 5
METHOD_NOT_ALLOWED: Final = 405
_ALLOWS_GET: Final = re.compile(rb"(?im)^allow:.*\bGET\b")
"""A framework such as Flask answers `OPTIONS` in this way, and does not call the program's handler."""
_STATUS: Final = re.compile(rb"HTTP/\S+ +(\d{3})")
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

    @property
    def may_be_busy(self) -> bool:
        return self._health.may_be_busy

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
        connection = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        is_open = False
        try:
            with suppress(TimeoutError):
                await _connect(connection, (address, self._port))
                is_open = connection.getsockname() != connection.getpeername()  # on a free port, it can reach itself
        finally:
            if not is_open:
                connection.close()
        return connection if is_open else None

    async def _keep_checking(self) -> None:
        began = time.monotonic()
        while True:
            has_passed = True
            if self._health.needs_check(time.monotonic()):
                probe = self._health.next_probe()
                has_passed, is_silent = await self._check_with(probe)
                self._health.checked(time.monotonic(), probe, has_passed=has_passed, is_silent=is_silent)
            self.refresh()
            poll = min(max((time.monotonic() - began) / 50, FASTEST_POLL), SLOWEST_POLL)
            await asyncio.sleep(CHECK_INTERVAL if has_passed else poll)

    async def _check_with(self, probe: Probe) -> tuple[bool, bool]:
        """Whether the probe passes, and whether its connection was accepted but got no reaction in time."""
        connection = None
        try:
            async with asyncio.timeout(CHECK_TIMEOUT):
                connection = await self._dial()
                return connection is not None and await self._passes(probe, connection), False
        except TimeoutError:
            return False, connection is not None
        except OSError, EOFError, asyncio.LimitOverrunError:
            return False, False

    async def _passes(self, probe: Probe, connection: socket.socket) -> bool:
        """A redirect within the program is followed, since frameworks answer `/health` with one to `/health/`."""
        if probe is Probe.EMPTY_CONNECTION:
            await _wait_for_close(connection)
            return True
        if probe is Probe.OPTIONS:
            head = await _response_head(connection, b"OPTIONS", b"/")
            status = _status_of(head)
            if not status or is_server_error(status):
                return False
            has_missed_handler = status in (METHOD_NOT_ALLOWED, NOT_IMPLEMENTED) or _ALLOWS_GET.search(head)
            return not (has_missed_handler and await self._fails_get())
        head = await _response_head(connection, b"GET", self._check.encode())
        for _ in range(MAX_REDIRECTS - 1):
            redirect = _REDIRECT.match(head)
            following = await self._dial() if redirect else None
            if redirect is None or following is None:
                break
            head = await _response_head(following, b"GET", redirect[1])
        return bool(_PASSING.match(head)) and not _REDIRECT.match(head)

    async def _fails_get(self) -> bool:
        """Whether `GET /` gives a server error. The path may be slow or mean nothing, so no response is no failure."""
        connection = await self._dial()
        if connection is None:
            return True
        with suppress(OSError, EOFError, asyncio.LimitOverrunError):
            async with asyncio.timeout(GET_TIMEOUT):
                return is_server_error(_status_of(await _response_head(connection, b"GET", b"/")))
        return False


def _status_of(head: bytes) -> int:
    """0 for a response that is not HTTP."""
    line = _STATUS.match(head)
    return int(line[1]) if line else 0


async def _connect(connection: socket.socket, address: tuple[str, int]) -> None:
    """Connect without blocking. Raises: OSError, which is TimeoutError at a full backlog."""
    connection.setblocking(False)
    if sys.platform == "linux" and _connects_at_once(connection, address):
        return
    async with asyncio.timeout(CONNECT_RETRY):
        await asyncio.get_running_loop().sock_connect(connection, address)


def _connects_at_once(connection: socket.socket, address: tuple[str, int]) -> bool:
    """Begin the handshake, and tell whether it is over, which saves a timer and two turns of the loop. Raises: OSError.

    Within one host, Linux usually finishes the handshake during `connect`. Otherwise a second `connect` follows it.
    """
    with suppress(BlockingIOError):
        connection.connect(address)
    try:
        connection.getpeername()
    except OSError:
        return False
    return True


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
