"""One HTTP exchange with a replica. Both bodies stream, and the replica may take any time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final, cast, final

from aiohttp import HttpVersion11, web
from multidict import CIMultiDict

from orch.core.serving.http_rules import framing_for
from orch.node.serving.relay.pipe import reset
from orch.server.api.connections.turn_budget import turn_budget
from orch.server.serving.ingress.connections import Connection
from orch.server.serving.ingress.endpoint import Call
from orch.server.serving.ingress.headers import Passage
from orch.server.serving.ingress.rejection import Rejection, no_response
from orch.server.serving.ingress.relays import Replica
from orch.server.serving.ingress.responses import InvalidResponse, Part, ResponseReader, bytes_of
from orch.server.serving.ingress.uploads import Upload

CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"


@final
class Written(web.StreamResponse):
    """Stands for a response that is already on the wire, because aiohttp needs a response from each handler."""

    def __init__(self, *, keeps_connection: bool) -> None:
        super().__init__()
        self._keeps_connection = keeps_connection

    @property
    def keep_alive(self) -> bool:
        return self._keeps_connection

    def force_close(self) -> None:
        self._keeps_connection = False

    async def prepare(self, request: web.BaseRequest) -> Any:
        return None

    async def write_eof(self, data: bytes = b"") -> None:
        return None


@final
class Exchange(asyncio.Protocol):
    """Sends one request to a replica, and passes the response on, as the protocol of the replica's connection.

    `is_last` tells whether the caller's connection is to close after the response.
    """

    def __init__(self, passage: Passage, call: Call, body: Upload | bytes, is_last: Callable[[], bool]) -> None:
        self._passage, self._call, self._body, self._is_last = passage, call, body, is_last
        self._request = passage.request
        self._caller = cast(Connection, self._request.protocol)
        self._response = ResponseReader(self._request.method)
        self._over: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._is_writable = asyncio.Event()
        self._is_chunked = self._keeps_caller = self._is_lost = self._was_reset = self._is_paused = False

    async def send(self, replica: Replica) -> web.StreamResponse:
        """Run the exchange to its end. Raises: NotSent, Rejection."""
        link = self._caller.links.take(replica) or await replica.connect()
        self._program = link.transport
        self._program.set_protocol(self)
        self._caller.on_flow = self._pace_reading
        self._pace_reading()
        self._is_writable.set()
        self._program.write(self._start())
        writing = asyncio.create_task(self._upload(self._body)) if isinstance(self._body, Upload) else None
        try:
            await self._over
        finally:
            self._caller.on_flow = None
            if writing is not None:
                writing.cancel()
            if not self._is_reusable:
                reset(self._program)  # a relay that does not read would miss an orderly close
            elif self._keeps_caller:
                self._caller.links.keep(replica, link)
            else:
                replica.release(link)
        return Written(keeps_connection=self._keeps_caller)

    def _start(self) -> bytes:
        """The request's head, with the body if that has arrived whole."""
        request, headers, body = self._request, self._passage.to_replica(), b""
        if isinstance(self._body, Upload):
            if request.content_length is None:
                headers["Transfer-Encoding"] = "chunked"
        elif self._body or request.method in ("POST", "PUT", "PATCH"):  # some servers demand a length, even of 0
            body = self._body
            headers["Content-Length"] = str(len(body))
        return bytes_of(f"{request.method} {self._passage.path} HTTP/1.1", headers) + body

    async def _upload(self, upload: Upload) -> None:
        if self._request.headers.get("Expect", "").lower() == "100-continue" and not self._call.status:
            self._caller.wire.write(CONTINUE)
        try:
            await upload.write(self._program, self._is_writable)
        except Rejection as rejection:
            self._fail(rejection)

    @property
    def _is_reusable(self) -> bool:
        """Whether the exchange is whole, and the program will keep its connection open."""
        response = self._response
        is_sent = not isinstance(self._body, Upload) or (self._body.is_sent and self._is_writable.is_set())
        is_whole = is_sent and response.part is Part.COMPLETE and not self._is_lost
        may_close_silently = response.status >= 500  # as uvicorn does after an unhandled exception
        return is_whole and response.keeps_connection and not may_close_silently

    # --- the connection to the replica -------------------------------------------------------------------------------

    def pause_writing(self) -> None:
        self._is_writable.clear()

    def resume_writing(self) -> None:
        self._is_writable.set()

    def data_received(self, data: bytes) -> None:
        if self._over.done() or self._caller.wire.is_closing():
            return
        response = self._response
        try:
            body = response.take(data)
        except InvalidResponse:
            self._fail(no_response())
            return
        self._pass_on(body)
        if response.part is Part.COMPLETE:
            self._over.set_result(None)
        elif response.has_more:
            turn_budget().later(f"chunks of {self._passage.route.path}", lambda: self.data_received(b""))
        elif self._is_lost:
            self._end_at_close()
        if self._is_paused or response.has_more:  # the caller's own pace arrives through `on_flow`
            self._pace_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost, self._was_reset = True, exc is not None
        if not self._over.done() and not self._response.has_more:
            self._end_at_close()

    def _end_at_close(self) -> None:
        """Only a response without a length may end with its connection, and only in an orderly close."""
        if self._response.part is Part.BODY_UNTIL_CLOSE and not self._was_reset:
            self._response.part = Part.COMPLETE
            self._pass_on(b"")
            self._over.set_result(None)
        else:
            self._fail(no_response())

    def _pace_reading(self) -> None:
        """Read from the replica only as fast as the caller reads, so that memory stays bounded."""
        if self._program.is_closing():
            return
        self._is_paused = not self._over.done() and (self._response.has_more or self._caller.writing_paused)
        if self._is_paused:
            self._program.pause_reading()
        else:
            self._program.resume_reading()

    # --- the connection to the caller --------------------------------------------------------------------------------

    def _pass_on(self, body: bytes) -> None:
        response = self._response
        data = self._head() if response.status and not self._call.status else b""
        if body:
            data += b"%x\r\n%b\r\n" % (len(body), body) if self._is_chunked else body
        if self._is_chunked and response.part is Part.COMPLETE:
            data += bytes_of("0", response.trailers)
        if data and not self._caller.wire.is_closing():
            self._caller.wire.write(data)

    def _head(self) -> bytes:
        request, response = self._request, self._response
        self._call.responds(response.status)
        headers: CIMultiDict[str] = self._passage.to_caller(response.headers)
        is_http_10 = request.version < HttpVersion11
        may_keep = request.keep_alive and not self._is_last()
        framing = framing_for(is_http_10=is_http_10, has_length=response.has_length, may_keep=may_keep)
        self._is_chunked, self._keeps_caller = framing.is_chunked, framing.keeps_connection
        if framing.is_chunked:
            headers["Transfer-Encoding"] = "chunked"
        if framing.connection:
            headers["Connection"] = framing.connection
        version = "1.0" if is_http_10 else "1.1"
        return bytes_of(f"HTTP/{version} {response.status} {response.reason}", headers)

    def _fail(self, rejection: Rejection) -> None:
        """End the exchange with an error. Once the response has begun, only a cut can tell the caller."""
        if self._over.done():
            return
        if not self._call.status:
            self._over.set_exception(rejection)
            return
        self._call.has_broken_off, self._keeps_caller = True, False
        if self._is_chunked or self._response.has_length:
            self._caller.finish()  # the framing shows the cut, and the bytes before the cut still arrive
        else:
            self._caller.cut()
        self._over.set_result(None)
