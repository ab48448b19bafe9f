"""A request's body on its way to a replica.

A caller's close arrives behind all the bytes that the caller has sent. So while no program takes the body, the ingress
reads ahead into memory. Otherwise an abandoned request would keep its seat, start a replica, and run there.

For example, a caller sends 300 kB to a sleeping endpoint, and gives up. The ingress has read all 300 kB, of which the
part beyond its buffer counts against `READ_AHEAD_BYTES`. So the ingress sees the close, and the request ends.
"""

from __future__ import annotations

import asyncio
from collections import deque
from contextlib import suppress
from typing import Final, final

from aiohttp import web

from orch.core.serving.seats import Seats
from orch.model.serving.routes import Route
from orch.server.serving.ingress.rejection import Rejection, too_large
from orch.server.serving.ingress.relays import BUFFER_BYTES

READ_AHEAD_BYTES: Final = 256 << 20
"""For all bodies of an ingress, and shared as the seats are."""
STALL_SECONDS = 1.0
"""After this time in which a program has taken no byte, the ingress reads ahead."""
BODY_SECONDS = 30.0
"""How long a caller may pause in the middle of a body."""


@final
class Upload:
    """The buffer of one request's body. `read` fills it from the start, and `write` empties it into a replica."""

    def __init__(self, request: web.BaseRequest, route: Route, memory: Seats) -> None:
        self.is_sent = False
        self._request, self._route, self._memory = request, route, memory
        self._parts: deque[bytes] = deque()
        self._size = 0
        self._borrowed = 0
        """The bytes that this body holds of `memory`."""
        self._is_stalled = True
        self._has_part, self._has_room = asyncio.Event(), asyncio.Event()

    async def read(self) -> None:
        """Take the body from the caller. Raises: Rejection."""
        total = 0
        try:
            while part := await self._request.content.readany():
                total += len(part)
                if total > self._route.max_request_bytes:
                    raise too_large(self._route.max_request_bytes)
                self._add(part)
                await self._wait_for_room()
        except web.RequestPayloadError:
            raise Rejection(400, "the request's body is not valid HTTP") from None
        self._add(b"")

    def _add(self, part: bytes) -> None:
        self._parts.append(part)
        self._size += len(part)
        self._has_part.set()

    async def _wait_for_room(self) -> None:
        """Hold the caller back while the program reads, and borrow memory only while nothing takes the body."""
        while (excess := self._size - BUFFER_BYTES - self._borrowed) > 0:
            if self._is_stalled and self._memory.take(self._route.path, excess):
                self._borrowed += excess
                return
            self._has_room.clear()
            self._is_stalled = not await _is_set_within(self._has_room, STALL_SECONDS)

    async def write(self, program: asyncio.Transport, is_writable: asyncio.Event) -> None:
        """Pass the body on to the program. Raises: Rejection."""
        is_chunked = self._request.content_length is None
        while not self.is_sent and not program.is_closing():
            if not self._parts:
                self._has_part.clear()
                if not await _is_set_within(self._has_part, BODY_SECONDS):
                    raise Rejection(408, f"the request's body has paused for {BODY_SECONDS:g} s")
                continue
            part = self._parts.popleft()
            program.write(b"%x\r\n%b\r\n" % (len(part), part) if is_chunked else part)
            self.is_sent = not part  # an empty part marks the end
            self._is_stalled = False
            self._size -= len(part)
            self._give_back(min(self._borrowed, len(part)))
            self._has_room.set()
            await self._wait_for_program(is_writable)

    async def _wait_for_program(self, is_writable: asyncio.Event) -> None:
        """Wait until the program reads on. A caller that the ingress cannot read may have left, so that has a limit."""
        seconds = self._route.wait_seconds
        while not is_writable.is_set() and not await _is_set_within(is_writable, seconds):
            if not self._request.content.is_eof():
                raise Rejection(504, f"the replica has left the request's body unread for {seconds:g} s")

    def _give_back(self, size: int) -> None:
        self._borrowed -= size
        self._memory.release(self._route.path, size)

    def close(self) -> None:
        self._parts.clear()
        self._give_back(self._borrowed)


async def _is_set_within(event: asyncio.Event, seconds: float) -> bool:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
    return event.is_set()
