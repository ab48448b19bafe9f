"""Reads a program's response from its bytes: the head, the body without its chunks, and the trailers.

aiohttp's client would drop header bytes that are not UTF-8, and parse any number of chunks in one turn. The reader is
as lenient as common clients. The ingress frames the body again, so no leniency reaches a caller's connection.
"""

from __future__ import annotations

import re
from enum import IntEnum, auto
from typing import Final, final

from multidict import CIMultiDict

MAX_HEAD_BYTES: Final = 1 << 18
"""Also the limit for the trailers, and for a chunk's size line."""
STEPS: Final = 300
"""Bounds the work of one call. A chunk takes three steps."""
_HEAD_END: Final = re.compile(rb"\n\r?\n")
_STATUS: Final = re.compile(r"HTTP/1\.(\d) +([1-9]\d\d)(?: ([^\0\r]*))?", re.ASCII)
_FIELD: Final = re.compile(r"([\w!#$%&'*+.^`|~-]+)[ \t]*:([^\0\r]*)", re.ASCII)
_FOLD: Final = re.compile(r"\r?\n[ \t]+")
_LENGTH: Final = re.compile(r"[0-9]{1,19}")
_SIZE: Final = re.compile(rb"([0-9A-Fa-f]{1,32})[ \t]*(?:;.*)?", re.DOTALL)


class InvalidResponse(Exception):
    """The program has not sent HTTP."""


class Part(IntEnum):
    """What the next bytes are."""

    HEAD = auto()
    COUNTED_BODY = auto()
    BODY_UNTIL_CLOSE = auto()
    CHUNK_SIZE = auto()
    CHUNK_END = auto()
    TRAILERS = auto()
    COMPLETE = auto()


def text_of(data: bytes) -> str:
    """`bytes_of` restores every byte."""
    return data.decode(errors="surrogateescape")


def bytes_of(first_line: str, headers: CIMultiDict[str]) -> bytes:
    """A head, or the last chunk with its trailers."""
    lines = [first_line, *(f"{name}: {value}" for name, value in headers.items()), "", ""]
    return "\r\n".join(lines).encode(errors="surrogateescape")


def _only_chunk(data: bytes) -> bytes:
    """The content, if the data is exactly one chunk in the usual form, as most reads of a model's stream are."""
    size, _, rest = data.partition(b"\r\n")
    return rest[:-2] if size == b"%x" % (len(rest) - 2) and rest.endswith(b"\r\n") else b""


@final
class ResponseReader:
    """Follows one response (stateful). `status` is 0 until the final head has arrived."""

    def __init__(self, method: str) -> None:
        self.part = Part.HEAD
        self.status, self.reason = 0, ""
        self.headers: CIMultiDict[str] = CIMultiDict()
        self.trailers: CIMultiDict[str] = CIMultiDict()
        self.has_length = True
        """Whether the head tells where the body ends."""
        self.keeps_connection = False
        self.has_more = False
        """Whether `take` has left bytes for its next call."""
        self._method = method
        self._data = b""
        self._at = self._left = 0

    def take(self, data: bytes) -> bytes:
        """The next bytes of the body. Raises: InvalidResponse."""
        if self.part is Part.CHUNK_SIZE and not self._data and (chunk := _only_chunk(data)):
            return chunk
        if data:
            self._data, self._at = self._data[self._at :] + data, 0
        body: list[bytes] = []
        self.has_more = False
        for _ in range(STEPS):
            if self._at == len(self._data) or self.part is Part.COMPLETE or not self._step(into=body):
                break
        else:
            self.has_more = True
        if self._at == len(self._data):
            self._data, self._at = b"", 0
        elif self.part is Part.COMPLETE:
            self.keeps_connection = False  # the surplus bytes would pass for the next response
        return b"".join(body)

    def _step(self, *, into: list[bytes]) -> bool:
        """False if more bytes are needed."""
        if self._left or self.part is Part.BODY_UNTIL_CLOSE:
            into.append(piece := self._data[self._at : self._at + self._left if self._left else None])
            self._at += len(piece)
            self._left = max(self._left - len(piece), 0)
            if self.part is Part.COUNTED_BODY and not self._left:
                self.part = Part.COMPLETE
            return True
        if self.part in (Part.HEAD, Part.TRAILERS):
            return self._read_block()
        end = self._data.find(b"\n", self._at)
        if end < 0:
            return self._wait()
        line = self._data[self._at : end].removesuffix(b"\r")
        self._at = end + 1
        if self.part is Part.CHUNK_END and not line:
            self.part = Part.CHUNK_SIZE
        elif self.part is Part.CHUNK_SIZE and (size := _SIZE.fullmatch(line)):
            self._left = int(size[1], 16)
            self.part = Part.CHUNK_END if self._left else Part.TRAILERS
            self._at -= not self._left  # the line feed begins the blank line, if there are no trailers
        else:
            raise InvalidResponse
        return True

    def _wait(self) -> bool:
        if len(self._data) - self._at > MAX_HEAD_BYTES:
            raise InvalidResponse
        return False

    def _read_block(self) -> bool:
        end = _HEAD_END.search(self._data, self._at, self._at + MAX_HEAD_BYTES)
        if end is None:
            return self._wait()
        text = _FOLD.sub(" ", text_of(self._data[self._at : end.start()]).strip("\r\n"))
        lines = [line.removesuffix("\r") for line in text.split("\n") if line]
        self._at = end.end()
        if self.part is Part.TRAILERS:
            self.trailers, self.part = _fields(lines), Part.COMPLETE
        elif not lines or not (first := _STATUS.fullmatch(lines[0])) or first[2] == "101":
            raise InvalidResponse
        elif first[2] >= "200":  # an interim response is dropped, since some clients take it for the final response
            self.headers = _fields(lines[1:])
            self._begin_body(int(first[2]), is_old=first[1] == "0")
            self.status, self.reason = int(first[2]), first[3] or ""
        return True

    def _begin_body(self, status: int, *, is_old: bool) -> None:
        options = listed(self.headers, "Connection")
        self.keeps_connection = "keep-alive" in options if is_old else "close" not in options
        encodings, lengths = listed(self.headers, "Transfer-Encoding"), set(listed(self.headers, "Content-Length"))
        if self._method == "HEAD" or status in (204, 304):
            self.part = Part.COMPLETE
        elif encodings or "Content-Length" not in self.headers:
            self.headers.popall("Content-Length", None)
            self.has_length = False
            self.part = Part.CHUNK_SIZE if encodings[-1:] == ["chunked"] else Part.BODY_UNTIL_CLOSE
        elif len(lengths) == 1 and _LENGTH.fullmatch(length := lengths.pop()):
            self.headers["Content-Length"], self._left = length, int(length)
            self.part = Part.COUNTED_BODY if self._left else Part.COMPLETE
        else:
            raise InvalidResponse


def listed(headers: CIMultiDict[str], name: str) -> list[str]:
    """The items of a header that is a list, from all of its lines, in lower case."""
    return [item for value in headers.getall(name, ()) for item in value.lower().replace(",", " ").split()]


def _fields(lines: list[str]) -> CIMultiDict[str]:
    fields: CIMultiDict[str] = CIMultiDict()
    for line in lines:
        if (field := _FIELD.fullmatch(line)) is None:
            raise InvalidResponse
        fields.add(field[1], field[2].strip(" \t"))
    return fields
