"""The part of HTTP/2 that hollow raylets need to respond to the GCS's unary calls.

The GCS calls every raylet each second. gRPC's Python server spends more on such a call than the GCS does, and would
bound the run. This server relies on what gRPC's C++ client does: a request's path is plain text once header tables are
turned off, and the client's flow-control windows are larger than any response here.
"""

from __future__ import annotations

import asyncio
import re
import struct
from collections.abc import Callable
from typing import Final, final

PREFACE_BYTES: Final = 24
HEADER: Final = struct.Struct(">IBI")
"""A frame's length and type in one word, its flags, and its stream."""
DATA, HEADERS, RESET, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
END_STREAM = ACK = 1
END_HEADERS: Final = 4
LARGEST_FRAME: Final = 16_384
WINDOW: Final = 1 << 30
TABLE_SIZE, INITIAL_WINDOW = 1, 4
MESSAGE: Final = struct.Struct(">xI")
PATH: Final = re.compile(rb":path(.)/", re.DOTALL)

Respond = Callable[[str, str, bytes], bytes]
"""Takes the called IP address, the method and the request."""


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    """One frame."""
    return HEADER.pack(len(payload) << 8 | kind, flags, stream) + payload


def _literal(name: bytes, value: bytes) -> bytes:
    return b"\0%c%b%c%b" % (len(name), name, len(value), value)


OK: Final = _literal(b":status", b"200") + _literal(b"content-type", b"application/grpc")
TRAILERS: Final = _literal(b"grpc-status", b"0")


@final
class Responder(asyncio.Protocol):
    """One connection from the GCS."""

    def __init__(self, respond: Respond) -> None:
        self._respond = respond
        self._unread = b""
        self._position = PREFACE_BYTES
        self._calls: dict[int, tuple[str, bytearray]] = {}
        self._window = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """The client sends no call before it has these settings."""
        assert isinstance(transport, asyncio.Transport)
        self._send = transport.write
        self._ip: str = transport.get_extra_info("sockname")[0]
        self._send(frame(SETTINGS, 0, 0, struct.pack(">HIHI", TABLE_SIZE, 0, INITIAL_WINDOW, WINDOW)))

    def data_received(self, data: bytes) -> None:
        """Handle the complete frames, and send all responses in one write."""
        data, position, output = self._unread + data, self._position, []
        while position + HEADER.size <= len(data):
            word, flags, stream = HEADER.unpack_from(data, position)
            end = position + HEADER.size + (word >> 8)
            if end > len(data):
                break
            output.append(self._handle(word & 0xFF, flags, stream, data[position + HEADER.size : end]))
            position = end
        self._unread, self._position = data[position:], max(position - len(data), 0)
        self._send(b"".join(output))

    def _handle(self, kind: int, flags: int, stream: int, payload: bytes) -> bytes:
        if kind == HEADERS:
            found = PATH.search(payload)
            assert found, f"no plain path in {payload!r}"
            path = payload[found.end(1) : found.end(1) + ord(found[1])]
            self._calls[stream] = path.rpartition(b"/")[2].decode(), bytearray()
        elif kind == DATA:
            return self._take(stream, payload, is_last=bool(flags & END_STREAM))
        elif kind == RESET:
            self._calls.pop(stream, None)
        elif kind in (SETTINGS, PING) and not flags & ACK:
            return frame(kind, ACK, 0, payload if kind == PING else b"")
        return b""

    def _take(self, stream: int, payload: bytes, *, is_last: bool) -> bytes:
        frames = []
        self._window -= len(payload)
        if self._window < 0:
            self._window += WINDOW
            frames.append(frame(WINDOW_UPDATE, 0, 0, WINDOW.to_bytes(4)))
        method, request = self._calls[stream]
        request += payload
        if is_last:
            del self._calls[stream]
            response = self._respond(self._ip, method, bytes(request[MESSAGE.size :]))
            body = MESSAGE.pack(len(response)) + response
            frames.append(frame(HEADERS, END_HEADERS, stream, OK))
            frames += [
                frame(DATA, 0, stream, body[at : at + LARGEST_FRAME]) for at in range(0, len(body), LARGEST_FRAME)
            ]
            frames.append(frame(HEADERS, END_HEADERS | END_STREAM, stream, TRAILERS))
        return b"".join(frames)
