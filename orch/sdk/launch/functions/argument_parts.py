"""Cuts the pickle of a large call into parts, so that calls hold the data that they share only once.

A pickler writes each large buffer separately. A part starts and ends with such a buffer, so an array gives the same
parts wherever it stands in a call. Other data gives the same parts if all that precedes it has the same length.
"""

from __future__ import annotations

import pickle
import threading
import weakref
from collections import OrderedDict
from dataclasses import dataclass
from typing import Final, final

from orch.core.run_data.chunks import digest_of
from orch.model.run_data.names import PART_BYTES

LARGE_BYTES: Final = 256 << 10
"""A smaller part is sent with each call."""
MAX_BUFFERS: Final = 64
"""Later buffers of a call get no parts of their own, because the names of all parts must fit into one request."""
REMEMBERED_PARTS: Final = 8192


@dataclass(eq=False)
class Part:
    """A `digest` is set once another call has had the same data."""

    data: bytes | memoryview
    digest: bytes = b""


@dataclass(frozen=True)
class LargeArguments:
    """The pickle of a call, whose length is that of all parts."""

    parts: tuple[Part, ...]

    def __len__(self) -> int:
        return sum(len(part.data) for part in self.parts)


def cut(data: bytes | memoryview) -> tuple[Part, ...]:
    """Parts that no other call shares. They are views, and not copies."""
    view = memoryview(data)
    return tuple(Part(view[start : start + PART_BYTES]) for start in range(0, len(view), PART_BYTES))


def with_prefix(prefix: bytes, data: bytes | memoryview) -> bytes | LargeArguments:
    """The concatenation, without a copy of large data."""
    return prefix + data if len(data) <= PART_BYTES else LargeArguments((*cut(prefix), *cut(data)))


@final
class KnownParts:
    """The parts that an executor's recent calls have had."""

    def __init__(self) -> None:
        self._held: weakref.WeakValueDictionary[bytes, Part] = weakref.WeakValueDictionary()
        self._seen: OrderedDict[bytes, None] = OrderedDict()
        self._lock = threading.Lock()

    def part_with(self, data: bytearray | memoryview) -> Part:
        """Compares the content, because the caller may change an object between two calls."""
        if len(data) < LARGE_BYTES:
            return Part(bytes(data))
        digest = digest_of(memoryview(data))
        with self._lock:
            part = self._held.get(digest) or Part(bytes(data))
            self._held[digest] = part
            if digest in self._seen:
                part.digest = digest
            self._seen[digest] = None
            self._seen.move_to_end(digest)
            if len(self._seen) > REMEMBERED_PARTS:
                self._seen.popitem(last=False)
        return part


@final
class PartWriter:
    """A pickler's file."""

    def __init__(self, known: KnownParts) -> None:
        self._known = known
        self._parts: list[Part] = []
        self._pending = bytearray()
        self._buffers = 0

    def write(self, data: bytes | bytearray | pickle.PickleBuffer) -> None:
        view = pickle.PickleBuffer(data).raw()
        if len(view) >= LARGE_BYTES and self._buffers < MAX_BUFFERS:
            self._buffers += 1
            self._end_part()
            starts = range(0, len(view), PART_BYTES)
            self._parts += [self._known.part_with(view[start : start + PART_BYTES]) for start in starts]
            return
        while len(view) >= (room := PART_BYTES - len(self._pending)):
            self._pending += view[:room]
            view = view[room:]
            self._end_part()
        self._pending += view

    def arguments(self, prefix: bytes) -> bytes | LargeArguments:
        """All that was written, after the prefix."""
        if not self._parts and len(self._pending) < LARGE_BYTES:
            return prefix + self._pending
        self._end_part()
        return LargeArguments((Part(prefix), *self._parts) if prefix else tuple(self._parts))

    def _end_part(self) -> None:
        if self._pending:
            self._parts.append(self._known.part_with(self._pending))
            self._pending = bytearray()
