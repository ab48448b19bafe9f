"""Finds the end of an HTTP/1 request in a connection's bytes, and checks a chunked body. aiohttp judges the head.

aiohttp does not tell a body's reader that a chunk is invalid. So aiohttp gets only valid chunks, without extensions and
trailers, which the API does not use.
"""

from __future__ import annotations

import re
from enum import IntEnum, auto
from typing import Final, final

MAX_HEAD: Final = 64 << 10
"""For a whole head at an ingress. aiohttp limits only each line, and the number of lines."""
MAX_API_HEAD: Final = 128 << 10
"""Sixteen lines of the largest size. Behind a proxy that signs users in, a head has several tokens and cookies."""
MAX_LINE: Final = 64 << 10
"""For a chunk's size line, a trailer, and an unfinished line of the head, which is read again with each packet."""
MAX_TRAILERS: Final = 128
"""As aiohttp's limit for headers."""
STEPS: Final = 300
"""Bounds the work of one call. A chunk takes three steps."""
INVALID: Final = b"\0"
"""No head may contain this byte."""
LAST_CHUNK: Final = b"0\r\n\r\n"
HTTP2_BODY: Final = b"SM\r\n\r\n"
"""The preface of HTTP/2 looks like a head with this body. aiohttp rejects the preface only at its end."""


class Phase(IntEnum):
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
_TEXT: Final = rb"[^\0-\x08\n-\x1f\x7f]"
_SIZE: Final = rb"(?=[0-9A-Fa-f])(0*+[0-9A-Fa-f]{0,16}+)"
_EXTENSION: Final = rb';%b(?:=(?:%b|"(?:\\%b|(?!["\\])%b)*+"))?' % (_TOKEN, _TOKEN, _TEXT, _TEXT)
_LINES: Final = {
    Phase.CHUNK_SIZE: re.compile(rb"%b(?:%b)*+\r\n" % (_SIZE, _EXTENSION)),
    Phase.CHUNK_END: re.compile(rb"\r\n"),
    Phase.TRAILER: re.compile(rb"(%b:%b*+)?\r\n" % (_TOKEN, _TEXT)),
}
_LINE_STARTS: Final = {
    Phase.CHUNK_SIZE: re.compile(rb"%b(?:;%b*+)?\r?" % (_SIZE, _TEXT)),
    Phase.CHUNK_END: re.compile(rb"\r"),
    Phase.TRAILER: re.compile(rb"(?:%b(?::%b*+)?)?\r?" % (_TOKEN, _TEXT)),
}
"""A client that declares chunks and sends plain JSON may never end a line."""


@final
class Framing:
    """Follows one request (stateful)."""

    __slots__ = ("_after_head", "_left", "_line", "_max_head", "_trailers", "head_bytes", "phase")

    def __init__(self, max_head: int = MAX_API_HEAD) -> None:
        self._max_head = max_head
        self.phase = Phase.HEAD
        self.head_bytes = 0
        self._after_head = Phase.COMPLETE
        self._left = 0
        """The missing bytes of a plain body or of a chunk."""
        self._line = b""
        """The line that has not ended yet. In the head, that includes the line feed before the line."""
        self._trailers = 0

    def take(self, data: bytes) -> tuple[bytes, bytes]:
        """The bytes for aiohttp's parser, and the rest: chunks for a later call, or what follows the request."""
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
        room = self._max_head - self.head_bytes
        self.head_bytes += end - len(earlier)
        if self.head_bytes > self._max_head:
            return data[: max(room - 4, 0)] + INVALID, b""  # without any part of the blank line
        for match in _BODY_KIND.finditer(text, 0, end):  # an unfinished line is read again
            if match["chunked"]:  # aiohttp rejects a request whose last encoding is another
                self._after_head, self._left = Phase.CHUNK_SIZE, 0
            else:
                self._after_head, self._left = Phase.PLAIN_BODY, int(match["length"] or len(HTTP2_BODY))
        if blank_line:
            self.phase, self._line = self._after_head, b""
            return data[: end - len(earlier)], data[end - len(earlier) :]
        self._line = text[text.rfind(b"\n") :]
        if len(self._line) > MAX_LINE:  # aiohttp's limit for a line does not count the spaces before a value
            return data + INVALID, b""
        return data, b""

    def _chunks(self, data: bytes) -> tuple[bytes, bytes]:
        data, self._line = self._line + data, b""
        pieces: list[bytes] = []
        at = 0
        while at < len(data) and self.phase in _LINES and len(pieces) < STEPS:
            if self._left:
                pieces.append(piece := data[at : at + self._left])
                at += len(piece)
                self._left -= len(piece)
            elif end := data.find(b"\n", at, at + MAX_LINE) + 1:
                self.phase, piece = self._after_line(data[at:end])
                pieces.append(piece)
                at = end
            else:
                self._line, at = data[at:], len(data)
                if len(self._line) >= MAX_LINE or not _LINE_STARTS[self.phase].fullmatch(self._line):
                    self.phase = Phase.DAMAGED
        return b"".join(pieces), data[at:]

    def _after_line(self, line: bytes) -> tuple[Phase, bytes]:
        """The next phase, and what aiohttp gets in place of the line."""
        match = _LINES[self.phase].fullmatch(line)
        if match is None:
            return Phase.DAMAGED, b""
        if self.phase is Phase.CHUNK_END:
            return Phase.CHUNK_SIZE, line
        if self.phase is Phase.CHUNK_SIZE:
            self._left = int(match[1], 16)
            return (Phase.CHUNK_END, b"%x\r\n" % self._left) if self._left else (Phase.TRAILER, b"")
        if not match[1]:
            return Phase.COMPLETE, LAST_CHUNK
        self._trailers += 1
        return Phase.TRAILER if self._trailers <= MAX_TRAILERS else Phase.DAMAGED, b""
