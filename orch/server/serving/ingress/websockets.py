"""A WebSocket. After the handshake, bytes pass unparsed, so any extension and any size of message works."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final, cast, final

from aiohttp import web

from orch.node.serving.relay.pipe import Pipe
from orch.server.serving.ingress.connections import Connection
from orch.server.serving.ingress.endpoint import Call
from orch.server.serving.ingress.forwarding import Written
from orch.server.serving.ingress.headers import Passage
from orch.server.serving.ingress.rejection import no_response
from orch.server.serving.ingress.relays import MAX_HEADER_BYTES, Replica
from orch.server.serving.ingress.responses import bytes_of

REJECTED_SECONDS: Final = 10.0
"""How long a replica that has rejected the handshake may send the reason."""
_STATUS: Final = re.compile(rb"HTTP/1\.\d ([1-5]\d\d)")
_CONNECTION: Final = re.compile(rb"\r\nconnection:[^\r]*", re.IGNORECASE)


def is_websocket(request: web.BaseRequest) -> bool:
    return (
        request.headers.get("Upgrade", "").lower() == "websocket"
        and request.method == "GET"
        and not request.body_exists
    )


@final
class Tunnel:
    """Passes a WebSocket's handshake and bytes to a replica, with the interface of `forwarding.Exchange`."""

    def __init__(self, passage: Passage, call: Call) -> None:
        self._caller, self._call = cast(Connection, passage.request.protocol), call
        headers = passage.to_replica()
        headers.extend(Connection="Upgrade", Upgrade="websocket")
        self._handshake = bytes_of(f"GET {passage.path} HTTP/1.1", headers)
        self._has_head = asyncio.Event()
        self._is_closed = asyncio.Event()

    async def send(self, replica: Replica) -> web.StreamResponse:
        """Returns when either side has closed. Raises: NotSent, Rejection."""
        with closing((await replica.connect()).transport) as program:
            program.set_protocol(_Head(lambda received: self._join(program, received)))
            program.write(self._handshake)
            await self._has_head.wait()
            if not self._call.status:
                raise no_response()
            with suppress(TimeoutError):
                async with asyncio.timeout(None if self._call.status == 101 else REJECTED_SECONDS):
                    await self._is_closed.wait()
        self._caller.finish()
        return Written(keeps_connection=False)

    def _join(self, program: asyncio.Transport, received: bytes) -> None:
        """After a rejection, the caller's further bytes go nowhere: a next request would have its token."""
        self._has_head.set()
        head, gap, rest = received.partition(b"\r\n\r\n")
        if not (gap and (status := _STATUS.match(head))):
            return
        self._call.responds(int(status[1]))
        is_accepted = self._call.status == 101
        caller, upstream = self._caller, Pipe(program)
        program.set_protocol(Pipe(caller.wire, self._is_closed.set))
        caller.on_flow = lambda: upstream.pause_writing() if caller.writing_paused else upstream.resume_writing()
        caller.switch_protocol(upstream.data_received if is_accepted else lambda _: None)
        head = head if is_accepted else _CONNECTION.sub(b"", head) + b"\r\nConnection: close"
        caller.wire.write(head + gap + rest)


@final
class _Head(asyncio.Protocol):
    """Calls back with all that has arrived, once that includes the response's head, or never will."""

    def __init__(self, on_head: Callable[[bytes], None]) -> None:
        self._on_head = on_head
        self._received = b""

    def data_received(self, data: bytes) -> None:
        self._received += data
        if b"\r\n\r\n" in self._received or len(self._received) > MAX_HEADER_BYTES:
            self._on_head(self._received)

    def connection_lost(self, exc: Exception | None) -> None:
        self._on_head(b"")
