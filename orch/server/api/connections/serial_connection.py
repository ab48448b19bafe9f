"""The guard of every HTTP connection, for the API and the ingress: gives aiohttp one request at a time.

The guard limits a head's size as its bytes arrive, reports an invalid chunk at once, and passes tiny chunks on within
the budget of each turn.

aiohttp queues a parse error behind the running request, and offers no view of that queue. Each queued error keeps the
client's bytes in a reference cycle, and a server rarely collects those. With one request at a time, every error
reaches `handle_error` at once. aiohttp's public interface tells neither where a request ends nor when its parser has
judged a head, so the guard needs `Framing` and `VERDICT_TURNS`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

from aiohttp import StreamReader, web
from aiohttp.http import HttpProcessingError
from aiohttp.http_exceptions import LineTooLong

from orch.server.api.connections.framing import MAX_API_HEAD, Framing, Phase
from orch.server.api.connections.turn_budget import turn_budget

MAX_HELD: Final = 64 << 10
"""Reading pauses at this size. Only a connection that is read notices that its client has left."""
VERDICT_TURNS: Final = 3
"""Turns of the loop within which aiohttp passes an invalid head to `handle_error`."""


class SerialConnection(web.RequestHandler):
    """A handler calls `watch_body` before it reads a body, and `switch_protocol` after it has accepted an upgrade."""

    __slots__ = ("_body", "_framing", "_has_paused", "_held", "_is_answered", "_receive", "_turns", "is_refused")
    MAX_HEAD_BYTES = MAX_API_HEAD
    LARGE_HEAD_STATUS = 400

    def __init__(self, server: web.Server, **options: Any) -> None:
        super().__init__(server, **options)
        self.is_refused = False
        self._framing = Framing(self.MAX_HEAD_BYTES)
        self._body: StreamReader | None = None
        self._is_answered = False
        self._receive: Callable[[bytes], None] | None = None
        """Takes all bytes after an upgrade."""
        self._held = b""
        """Received, and not yet given to aiohttp."""
        self._has_paused = False
        self._turns = 0
        """Turns of the loop until aiohttp gets more data."""

    @property
    def is_in_head(self) -> bool:
        """Whether a part of a head has arrived."""
        return self._framing.phase is Phase.HEAD and self._framing.head_bytes > 0

    @property
    def is_switched(self) -> bool:
        return self._receive is not None

    def data_received(self, data: bytes) -> None:
        """aiohttp passes b"" to resume its parser."""
        if not data:
            super().data_received(data)
        elif self._receive is not None:
            self._receive(data)
        elif not self.is_refused:
            self._held += data
            self._feed()

    def _feed(self) -> None:
        self._resume()  # first, so that aiohttp's own pause holds
        if self._held and not self._turns:
            self._feed_request()
        self._pause_if_full()

    def resume_reading(self, *args: Any, **options: Any) -> None:
        """aiohttp calls this method as a handler reads its body."""
        super().resume_reading(*args, **options)
        self._pause_if_full()

    def _pause_if_full(self) -> None:
        if len(self._held) >= MAX_HELD and self.transport is not None and self.transport.is_reading():
            self.transport.pause_reading()
            self._has_paused = True

    def _resume(self) -> None:
        if self._has_paused and self.transport is not None:
            self.transport.resume_reading()
        self._has_paused = False

    def _feed_request(self) -> None:
        if self._framing.phase is Phase.COMPLETE:
            if not self._is_answered:
                return
            self._framing, self._body, self._is_answered = Framing(self.MAX_HEAD_BYTES), None, False
        has_head = self._framing.phase is Phase.HEAD
        part, self._held = self._framing.take(self._held)
        if part:
            super().data_received(part)
        phase = self._framing.phase
        if phase is Phase.DAMAGED:
            self.refuse_rest()
            self._fail_body()
        elif self._held and not has_head and phase is not Phase.COMPLETE:  # more chunks than one step may take
            self._turns = 1
            turn_budget().later("chunks of requests", self._count_turn)
        elif self._held or (has_head and phase is not Phase.COMPLETE):  # a complete request waits for its response
            self._feed_later()

    def _feed_later(self) -> None:
        if not self._turns:
            asyncio.get_running_loop().call_soon(self._count_turn)
        self._turns = VERDICT_TURNS

    def _count_turn(self) -> None:
        self._turns -= 1
        if self._turns:
            asyncio.get_running_loop().call_soon(self._count_turn)
        else:
            self._feed()

    def watch_body(self, request: web.BaseRequest) -> None:
        """Reading the body raises `RequestPayloadError` once a chunk is invalid."""
        self._body = request.content
        if self._framing.phase is Phase.DAMAGED:
            self._fail_body()

    def _fail_body(self) -> None:
        body, self._body = self._body, None
        if body is not None:
            error: Any = web.RequestPayloadError  # an instance's traceback would form a cycle with the body
            body.set_exception(error)
            # A reader that earlier chunks have already woken waits again without checking for an error.
            asyncio.get_running_loop().call_soon(body.set_exception, error)

    def switch_protocol(self, receive: Callable[[bytes], None] | None = None) -> None:
        """All further bytes belong to a WebSocket. They go to `receive`, or else to aiohttp."""
        held, self._held, self._receive = self._held, b"", receive or super().data_received
        self._resume()
        if held:
            self._receive(held)

    def refuse_rest(self) -> None:
        """Discard further data. It must still be read, or many clients would never receive the error."""
        self.is_refused, self._held = True, b""
        self._resume()

    async def finish_response(self, request: web.BaseRequest, resp: web.StreamResponse, start_time: Any) -> Any:
        """Send the response, and admit the next request."""
        result = await super().finish_response(request, resp, start_time)
        if not request.content.is_eof():
            self.watch_body(request)  # aiohttp now reads the rest
        self._is_answered = bool(resp.keep_alive)
        if self._held:
            self._feed_later()
        return result

    def handle_error(
        self, request: web.BaseRequest, status: int = 500, exc: BaseException | None = None, message: str | None = None
    ) -> web.StreamResponse:
        """Data that follows invalid HTTP is discarded."""
        if isinstance(exc, HttpProcessingError):
            self.refuse_rest()
            exc.__traceback__ = exc.__context__ = exc.__cause__ = None  # ends the reference cycles
            if self._framing.head_bytes > self.MAX_HEAD_BYTES and not isinstance(exc, LineTooLong):
                status = self.LARGE_HEAD_STATUS
                message = f"the request's headers have more than {self.MAX_HEAD_BYTES} bytes"
        return super().handle_error(request, status, exc, message)

    def connection_lost(self, exc: BaseException | None) -> None:
        """aiohttp hears of the loss a turn later, so that an error in the last data still reaches `handle_error`."""
        self.transport, self.is_refused, self._held, self._body = None, True, b"", None
        self._receive = None
        asyncio.get_running_loop().call_soon(super().connection_lost, exc)
