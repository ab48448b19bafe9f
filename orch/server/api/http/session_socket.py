"""The WebSocket of an exec session, and of any session that is forwarded to another region."""

from __future__ import annotations

import asyncio
import weakref
from contextlib import suppress
from typing import Any, Final, final

from aiohttp import WSMsgType, web

from orch.server.api.connections.connection_limits import open_websocket

MAX_MESSAGE: Final = 4 << 20
LAST_PING: Final = b"end"
TICK_SECONDS: Final = 5.0
PING_TICKS: Final = 6
"""A client gets a ping when the server has waited this long for a message."""
GIVE_UP_TICKS: Final = 9


@final
class SessionSocket(web.WebSocketResponse):
    """The WebSocket of an exec session, or of a session that is forwarded to another region.

    The client may pause its reading for as long as its messages or pongs arrive. While the command reads no input, the
    server receives nothing either, and aiohttp's heartbeat would end the session.
    """

    def __init__(self, request: web.Request) -> None:
        super().__init__(max_msg_size=MAX_MESSAGE, timeout=1.0, compress=False, autoping=False)
        self._request = request
        self._awaits_last_pong = False
        self._silent_ticks: int | None = None
        """None while nothing waits for a message."""
        self._probes: set[asyncio.Task[None]] = set()

    async def open(self) -> None:
        """Complete the handshake."""
        await open_websocket(self._request, self, may_pause=self._is_open)
        _tick_later(weakref.ref(self))

    def tick(self) -> bool:
        """Check that the client is still there. Returns whether the session continues."""
        if self._request.transport is None or not self._is_open():
            return False
        if self._silent_ticks is None:
            if not self._probes:  # a pong needs no response, but fails if the client has left
                self._probe(WSMsgType.PONG)
            return True
        self._silent_ticks += 1
        if self._silent_ticks == PING_TICKS:
            self._probe(WSMsgType.PING)
        elif self._silent_ticks >= GIVE_UP_TICKS:
            self._request.transport.abort()
        return True

    def _probe(self, kind: WSMsgType) -> None:
        async def send() -> None:
            with suppress(ConnectionError):
                await self.send_frame(b"", kind)

        task = asyncio.create_task(send())
        self._probes.add(task)
        task.add_done_callback(self._probes.discard)

    def _is_open(self) -> bool:
        transport = self._request.transport
        return not (self.closed or transport is None or transport.is_closing())

    async def receive(self, timeout: float | None = None) -> Any:
        """As with aiohttp's `autoping`, which would also hide the last pong."""
        while True:
            self._silent_ticks = 0
            try:
                message = await super().receive(timeout)
            finally:
                self._silent_ticks = None
            if message.type is WSMsgType.PING:
                await self.pong(message.data)
            elif message.type is not WSMsgType.PONG or (self._awaits_last_pong and message.data == LAST_PING):
                return message

    async def wait_until_read(self) -> None:
        """Discard input until the client has read everything, has left, or has missed the heartbeat.

        Input for a closed socket resets the connection, and the kernel then drops the unsent output.
        """
        self._awaits_last_pong = True
        with suppress(ConnectionError):
            await self.ping(LAST_PING)
            while (await self.receive()).type in (WSMsgType.TEXT, WSMsgType.BINARY):
                pass

    def disconnect(self) -> None:
        """End the connection without a close frame, as Nomad does after the exit message."""
        if self._request.transport is not None:
            self._request.transport.close()


def _tick_later(reference: weakref.ref[SessionSocket]) -> None:
    """The timer does not keep a finished session and its buffers in memory."""

    def tick() -> None:
        if (socket := reference()) is not None and socket.tick():
            _tick_later(reference)

    asyncio.get_running_loop().call_later(TICK_SECONDS, tick)
