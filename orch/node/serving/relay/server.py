"""Serves the orders of `wire`."""

from __future__ import annotations

import asyncio
import hmac
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, cast, final

from orch.node.serving.relay.encryption import HANDSHAKE, RelaySide, context_for
from orch.node.serving.relay.pipe import Pipe, RequestPipe, ResponsePipe, has_hung_up, reset, reset_at_close
from orch.node.serving.relay.program import Program
from orch.node.serving.relay.wire import GREETING_BYTES, HALF, HEARTBEAT_SECONDS, Order, Settings, State, greeting

BACKLOG: Final = 4096
GREETING_SECONDS: Final = 10.0
MAX_UNVERIFIED: Final = 8192
"""Connections that have not sent the key yet. The oldest gives way."""


@final
class Relay:
    """One replica's relay. It is paused until the node agent opens it."""

    def __init__(self, settings: Settings) -> None:
        self.key = bytes.fromhex(settings["key"])
        self.tls = context_for(self.key, is_relay=True)
        self.unverified: dict[asyncio.Transport, None] = {}
        self._settings = settings
        self._program = Program(settings["addresses"], settings["port"], settings["check"], self._announce)
        self._watchers: set[asyncio.Transport] = set()
        self._connections: dict[asyncio.Transport, asyncio.Task[None]] = {}
        self._programs: dict[asyncio.Transport, asyncio.Transport] = {}
        """By caller: the connection to the program."""
        self._has_quit = asyncio.Event()

    async def run(self) -> None:
        """Serve until `QUIT`, or until the allocation's directory is gone."""
        listener = socket.socket(fileno=self._settings["listener"])
        server = await asyncio.get_running_loop().create_server(lambda: _Caller(self), sock=listener, backlog=BACKLOG)
        try:
            while not self._has_quit.is_set() and (self._program.is_ready or self._has_directory()):
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._has_quit.wait(), HEARTBEAT_SECONDS)
                self._program.refresh()
                self._announce()
                self._end_abandoned()
        finally:
            server.close()
            self._program.pause()
            for transport in (*self.unverified, *self._watchers, *self._connections):
                transport.close()

    def _end_abandoned(self) -> None:
        """A caller is not read while the program leaves its body unread."""
        for caller, program in tuple(self._programs.items()):
            if has_hung_up(caller, or_closed=False):
                reset(program)
                caller.abort()

    def _has_directory(self) -> bool:
        return Path(self._settings["directory"]).exists()

    def _state(self) -> State:
        if self._program.is_ready:
            return State.READY
        return State.BUSY if self._connections or self._program.may_be_busy else State.IDLE

    def _announce(self) -> None:
        for watcher in self._watchers:
            watcher.write(bytes([self._state()]))

    def _respond(self, caller: asyncio.Transport, state: State) -> None:
        caller.write(self.key[HALF:] + bytes([state]))

    def obey(self, caller: asyncio.Transport, order: int) -> None:
        """The caller has sent the key."""
        if order == Order.CONNECT:
            self._connections[caller] = asyncio.create_task(self._connect(caller))
            return
        actions: dict[int, Callable[[], None]] = {
            Order.WATCH: lambda: self._watchers.add(caller),
            Order.OPEN: self._program.open,
            Order.PAUSE: self._program.pause,
            Order.QUIT: self._has_quit.set,
        }
        if order in actions:
            actions[order]()
            self._respond(caller, self._state())
        if order != Order.WATCH:
            caller.close()

    async def _connect(self, caller: asyncio.Transport) -> None:
        connection = await self._program.connect()
        if connection is None:
            self._respond(caller, State.BUSY)
            caller.close()
            return
        pipe = ResponsePipe(caller, self._program.has_responded)
        program, _ = await asyncio.get_running_loop().create_connection(lambda: pipe, sock=connection)
        if caller.is_closing() or program.is_closing():
            program.close()
            return
        self._programs[caller] = program
        reset_at_close(caller)  # until the program has closed in order
        on_closed, release = partial(self.forget, caller), greeting(self.key, Order.RELEASE)
        if isinstance(caller, RelaySide):
            caller.set_protocol(RequestPipe(program, on_closed, release, partial(self._release, caller)))
        else:
            caller.set_protocol(Pipe(program, on_closed))
        self._respond(caller, State.READY)

    def _release(self, caller: asyncio.Transport) -> None:
        """End the caller's connection to the program, and keep its TLS session for another order."""
        program = self._programs[caller]
        if program.is_closing():  # its end is on the way to the caller, and must not reach a later request
            caller.abort()
            return
        program.set_protocol(asyncio.Protocol())
        program.close()
        self.forget(caller)
        reset_at_close(caller, False)
        caller.set_protocol(greeter := _Caller(self, is_encrypted=True))
        greeter.connection_made(caller)
        caller.resume_reading()
        self._respond(caller, self._state())

    def forget(self, caller: asyncio.Transport) -> None:
        """The caller's connection has closed."""
        self.unverified.pop(caller, None)
        self._watchers.discard(caller)
        self._programs.pop(caller, None)
        if connecting := self._connections.pop(caller, None):
            connecting.cancel()


@final
class _Caller(asyncio.Protocol):
    """Reads the greeting, or passes a connection that starts with TLS to a `_Caller` inside that TLS."""

    def __init__(self, relay: Relay, *, is_encrypted: bool = False) -> None:
        self._relay = relay
        self._is_encrypted = is_encrypted
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._deadline = asyncio.get_running_loop().call_later(GREETING_SECONDS, self._transport.abort)
        unverified = self._relay.unverified
        if len(unverified) >= MAX_UNVERIFIED:
            oldest = next(iter(unverified))
            del unverified[oldest]
            oldest.abort()
        unverified[self._transport] = None

    def data_received(self, data: bytes) -> None:
        self._received += data
        if len(self._received) < GREETING_BYTES:
            return
        self._deadline.cancel()
        self._relay.unverified.pop(self._transport, None)
        if len(self._received) == GREETING_BYTES and hmac.compare_digest(self._received[:HALF], self._relay.key[:HALF]):
            self._relay.obey(self._transport, self._received[HALF])
        elif self._received.startswith(HANDSHAKE) and not self._is_encrypted:
            layer = RelaySide(self._relay.tls, _Caller(self._relay, is_encrypted=True))
            self._transport.set_protocol(layer)
            layer.connection_made(self._transport)
            layer.data_received(self._received)
        else:
            self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._deadline.cancel()
        self._relay.forget(self._transport)
