"""Finds the end of an HTTP/1 request in a connection's bytes, and decodes a chunked body. aiohttp judges the head.

aiohttp does not tell a body's reader that a chunk is invalid. So aiohttp gets only chunks that this module has written,
without extensions and trailers, which the API does not use.
"""

from __future__ import annotations

import re
from enum import Enum, auto
from typing import Final, final

MAX_LINE: Final = 128 << 10
"""Above aiohttp's limits for a line of the head. Those limits do not count the spaces before a value."""
MAX_CHUNK: Final = (1 << 64) - 1
INVALID: Final = b"\0"
"""No head may contain this byte."""
LAST_CHUNK: Final = b"0\r\n\r\n"
HTTP2_BODY: Final = b"SM\r\n\r\n"
"""The preface of HTTP/2 looks like a head with this body. aiohttp rejects the preface only at its end."""


class Phase(Enum):
    """What the next bytes are."""

    HEAD = auto()
    PLAIN_BODY = auto()
    CHUNK_SIZE = auto()
    CHUNK_END = auto()
    TRAILER = auto()
    COMPLETE = auto()
    DAMAGED = auto()


_HEAD_END: Final = re.compile(rb"\n\r?\n")
_BODY_KIND: Final = re.compile(
    rb"\n(?:content-length:[ \t]*0*(?P<length>\d{1,20})|(?P<chunked>transfer-encoding:[ \t]*+\S)|PRI )", re.IGNORECASE
)
_TOKEN: Final = rb"[\w!#$%&'*+.^`|~-]++"
_QUOTED: Final = rb'"(?:[^"\\\0-\x08\n-\x1f\x7f]|\\[^\0-\x08\n-\x1f\x7f])*+"'
_LINES: Final = {
    Phase.CHUNK_SIZE: re.compile(rb"([0-9A-Fa-f]++)(?:;%b(?:=(?:%b|%b))?)*+\r\n" % (_TOKEN, _TOKEN, _QUOTED)),
    Phase.CHUNK_END: re.compile(rb"\r\n"),
    Phase.TRAILER: re.compile(rb"(%b:[^\0-\x08\n-\x1f\x7f]*+)?\r\n" % _TOKEN),
}
_LINE_STARTS: Final = {
    Phase.CHUNK_SIZE: re.compile(rb"[0-9A-Fa-f]++(?:;|\r?\Z)"),
    Phase.CHUNK_END: re.compile(rb"\r\Z"),
    Phase.TRAILER: re.compile(rb""),
}
"""A client that declares chunks and sends plain JSON may never end a line."""


@final
class Framing:
    """Follows one request (stateful)."""

    __slots__ = ("_after_head", "_left", "_line", "phase")

    def __init__(self) -> None:
        self.phase = Phase.HEAD
        self._after_head = Phase.COMPLETE
        self._left = 0
        """The missing bytes of a plain body or of a chunk."""
        self._line = b""
        """The line that has not ended yet. In the head, that includes the line feed before the line."""

    def take(self, data: bytes) -> tuple[bytes, bytes]:
        """The bytes for aiohttp's parser, and the bytes that follow the request."""
        head = body = b""
        if self.phase is Phase.HEAD:
            head, data = self._head(data)
        if self.phase is Phase.PLAIN_BODY:
            body, data = data[: self._left], data[self._left :]
            self._left -= len(body)
            if not self._left:
                self.phase = Phase.COMPLETE
        elif self.phase in _LINES:
            body, data = self._chunks(data)
        return head + body, data

    def _head(self, data: bytes) -> tuple[bytes, bytes]:
        if not self._line and not (data := data.lstrip(b"\r\n")):  # empty lines may precede a request
            return b"", b""
        earlier = self._line or b"\n"
        text = earlier + data
        blank_line = _HEAD_END.search(text)
        end = blank_line.end() if blank_line else len(text)
        for match in _BODY_KIND.finditer(text, 0, end):  # an unfinished line is read again
            if match["chunked"]:  # aiohttp rejects a request whose last encoding is another
                self._after_head, self._left = Phase.CHUNK_SIZE, 0
            else:
                self._after_head, self._left = Phase.PLAIN_BODY, int(match["length"] or len(HTTP2_BODY))
        if blank_line:
            self.phase, self._line = self._after_head, b""
            return data[: end - len(earlier)], data[end - len(earlier) :]
        self._line = text[text.rfind(b"\n") :]
        return data if len(self._line) <= MAX_LINE else data + INVALID, b""

    def _chunks(self, data: bytes) -> tuple[bytes, bytes]:
        data, self._line = self._line + data, b""
        content, at = bytearray(), 0
        while at < len(data) and self.phase in _LINES:
            if self._left:
                piece = memoryview(data)[at : at + self._left]
                content += piece
                at += len(piece)
                self._left -= len(piece)
            elif end := data.find(b"\n", at, at + MAX_LINE) + 1:
                self.phase, at = self._after_line(data[at:end]), end
            else:
                self._line, at = data[at:], len(data)
                if len(self._line) >= MAX_LINE or not _LINE_STARTS[self.phase].match(self._line):
                    self.phase = Phase.DAMAGED
        chunk = b"".join((b"%x\r\n" % len(content), content, b"\r\n")) if content else b""
        return (chunk + LAST_CHUNK, data[at:]) if self.phase is Phase.COMPLETE else (chunk, b"")

    def _after_line(self, line: bytes) -> Phase:
        match = _LINES[self.phase].fullmatch(line)
        if match is None:
            return Phase.DAMAGED
        if self.phase is Phase.CHUNK_END:
            return Phase.CHUNK_SIZE
        if self.phase is Phase.TRAILER:
            return Phase.TRAILER if match[1] else Phase.COMPLETE
        self._left = int(match[1], 16)
        if self._left > MAX_CHUNK:
            return Phase.DAMAGED
        return Phase.CHUNK_END if self._left else Phase.TRAILER
