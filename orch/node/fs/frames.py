"""Frames of the file streaming API.

Small pieces are batched, large pieces are split, and idle streams get heartbeats.
"""

from __future__ import annotations

from typing import Final, NamedTuple, final

import msgspec

from orch.model.values import MILLISECOND, SECOND

FRAME_SIZE: Final = 64 * 1024
BINARY_FRAME_SIZE: Final = 256 * 1024
"""`FRAME_SIZE` is Nomad's. Binary frames are larger, because each frame passes between several threads."""
BATCH_WINDOW: Final = 200 * MILLISECOND
HEARTBEAT: Final = SECOND


class Frame(NamedTuple):
    """A piece of a file, or an event on the file. An empty frame is a heartbeat."""

    offset: int = 0
    data: bytes = b""
    file: str = ""
    event: str = ""

    def encoded(self) -> bytes:
        """The frame's JSON, with the data in base64. Empty fields are left out."""
        fields = {"Offset": self.offset, "Data": self.data, "File": self.file, "FileEvent": self.event}
        return _json_of(fields)

    def binary(self) -> bytes:
        """The frame's JSON with the size of the data, and then the data itself (`sdk/client/log_frames.py`)."""
        fields = {"Size": len(self.data), "File": self.file, "FileEvent": self.event}
        return _json_of(fields) + self.data


def _json_of(fields: dict[str, object]) -> bytes:
    return msgspec.json.encode({name: value for name, value in fields.items() if value})


@final
class Framer:
    """Turns sends into frames.

    Call `tick` at `deadline`. As in Nomad, a started frame is repeated without data at the next flush, so that the
    reader learns the current offset.
    """

    def __init__(
        self, *, now: int, frame_size: int = FRAME_SIZE, window: int = BATCH_WINDOW, heartbeat: int = HEARTBEAT
    ) -> None:
        self._size = frame_size
        self._window = window
        self._heartbeat = heartbeat
        self._next_flush = now + window
        self._next_heartbeat = now + heartbeat
        self._open: Frame | None = None
        self._data = bytearray()

    @property
    def deadline(self) -> int:
        """When `tick` must be called next."""
        return min(self._next_flush, self._next_heartbeat)

    def send(self, file: str, offset: int, data: bytes = b"", event: str = "") -> list[Frame]:
        """Add file data or an event; returns the frames that are full or must be sent at once."""
        frames: list[Frame] = []
        if self._open is not None and (self._open.file, self._open.event) != (file, event):
            frames.append(self._cut())
            self._open = None
        if self._open is None:
            self._open = Frame(offset=offset, file=file, event=event)
        self._data += data
        if event and not self._data:
            frames.append(self._cut())
        while len(self._data) >= self._size:
            frames.append(self._cut())
        return frames

    def tick(self, now: int) -> list[Frame]:
        """Return the frames due at `now`: buffered data whose window has passed, and heartbeats."""
        frames: list[Frame] = []
        while self.deadline <= now:
            if self._next_flush <= self._next_heartbeat:
                self._next_flush += self._window
                if self._open is not None:
                    frames.append(self._cut())
                    self._open = None
            else:
                self._next_heartbeat += self._heartbeat
                frames.append(Frame())
        return frames

    def close(self) -> list[Frame]:
        """Flush the remaining data."""
        return [self._cut()] if self._data else []

    def _cut(self) -> Frame:
        assert self._open is not None
        data = bytes(self._data[: self._size])
        del self._data[: self._size]
        frame = self._open._replace(data=data)
        self._open = self._open._replace(offset=self._open.offset + len(data))
        return frame
