"""Reads the frames of a log from a response's body.

A frame is a flat JSON object. Its bytes are in `Data`, in base64, or else follow the object, which then has their
`Size`. A request with `binary=true` can get both forms: history and release 0.6.0 send only the first.
"""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Iterable, Iterator
from typing import Any, Final, TypedDict, final

from orch.model.errors import SystemFailure

MAX_FRAME_BYTES: Final = 1 << 20
"""The limit of an object, and of the bytes that follow an object."""
MALFORMED: Final = "the server has sent a malformed frame of a log"


class LogFrame(TypedDict):
    """Bytes of one of a log's files, or an event. All fields of a heartbeat are empty."""

    File: str
    FileEvent: str
    Data: bytes


def frames_in(parts: Iterable[bytes]) -> Iterator[LogFrame]:
    """The frames of a body, wherever its parts end. Raises: SystemFailure."""
    body = _Body(iter(parts))
    while (fields := body.take_object()) is not None:
        file, event, size = fields.get("File", ""), fields.get("FileEvent", ""), fields.get("Size", 0)
        is_size = isinstance(size, int) and 0 <= size <= MAX_FRAME_BYTES
        if not (is_size and isinstance(file, str) and isinstance(event, str)):
            raise SystemFailure(MALFORMED)
        data = body.take_bytes(size) if size else _decoded(fields.get("Data") or "")
        yield LogFrame(File=file, FileEvent=event, Data=data)


def _decoded(text: Any) -> bytes:
    try:
        return b64decode(text)
    except TypeError, ValueError:
        raise SystemFailure(MALFORMED) from None


@final
class _Body:
    """The unread rest of a body. Methods wait for the parts that they need, and raise SystemFailure."""

    def __init__(self, parts: Iterator[bytes]) -> None:
        self._parts = parts
        self._unread = b""

    def take_object(self) -> dict[str, Any] | None:
        """None at the end of the body."""
        searched = 0
        while True:
            if end := self._unread.find(b"}", searched) + 1:
                try:
                    fields: dict[str, Any] = json.loads(self._unread[:end].decode(errors="replace"))
                except ValueError, RecursionError:  # the brace is inside a string
                    searched = end
                    continue
                self._unread = self._unread[end:]
                return fields
            if len(self._unread) > MAX_FRAME_BYTES:
                raise SystemFailure(MALFORMED)
            if not self._unread.strip():
                if (first := next(self._parts, None)) is None:
                    return None
                self._unread = first
            else:
                searched = len(self._unread)
                self._unread += self._next_part()

    def take_bytes(self, size: int) -> bytes:
        """Exactly that many bytes."""
        taken = []
        while size > len(self._unread):
            taken.append(self._unread)
            size -= len(self._unread)
            self._unread = self._next_part()
        taken.append(self._unread[:size])
        self._unread = self._unread[size:]
        return b"".join(taken)

    def _next_part(self) -> bytes:
        if (part := next(self._parts, None)) is None:
            raise SystemFailure("the log's stream has ended inside a frame")
        return part
