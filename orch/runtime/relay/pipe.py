"""Copies bytes between two connections. A slow reader pauses the writer, so memory stays bounded."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import final


@final
class Pipe(asyncio.Protocol):
    """The protocol of one connection, whose bytes and whose end go to the `other` connection."""

    def __init__(self, other: asyncio.Transport, on_closed: Callable[[], object] = lambda: None) -> None:
        self._other = other
        self._on_closed = on_closed

    def data_received(self, data: bytes) -> None:
        if not self._other.is_closing():
            self._other.write(data)

    def pause_writing(self) -> None:
        if not self._other.is_closing():
            self._other.pause_reading()

    def resume_writing(self) -> None:
        if not self._other.is_closing():
            self._other.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        if not self._other.is_closing():
            self._other.close()
        self._on_closed()
