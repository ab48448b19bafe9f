"""Streams of bytes between a node and a server: logs, files, exec sessions, forwarded ports and tunnels to the API.

A message opens a stream in the `Streams` of its receiver. One of two carriers then moves the bytes:

- An encrypted TCP connection from the node to the server's chunk port (`stream_connection.py`, `stream_tickets.py`).
- Messages that read and write, if the node cannot reach that port, or if one of the two actors is of release 0.6.0.

With either carrier, a writer waits for a slow reader, so a stream takes little memory.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Protocol, final

from orch.common.limits.slots import Slots
from orch.common.platform.reset import reset
from orch.common.tasks import drop_tasks
from orch.model.errors import NotFound, OrchError, SystemFailure
from orch.model.record import Record
from orch.model.tenants.shares import OverShare, Owner, Pool

PART_BYTES: Final = 256 << 10
"""How much a stream reads at once, and how much may wait for a reader."""
WAIT_SECONDS: Final = 20.0
"""How long one message waits for a stream to read or write."""
CALL_SECONDS: Final = WAIT_SECONDS + 10
"""The timeout of such a message."""
IDLE_SECONDS: Final = 90.0
"""A stream that messages carry is closed after this time without a message, because its caller is gone."""


class Parts(Record):
    """The response to a message that reads: the data since the last call. `is_over`: the stream has finished."""

    parts: tuple[bytes, ...] = ()
    is_over: bool = False


class Stream(Protocol):
    """One end of a stream, on one event loop. One task may read while another writes. Methods raise OrchError.

    A part arrives whole, so it can be a message.
    """

    async def read(self) -> Sequence[bytes]:
        """The next parts, of which none is empty. No parts: the other end has finished writing."""

    async def write(self, parts: Sequence[bytes]) -> None:
        """Returns when the stream can take more."""

    async def write_eof(self) -> None:
        """Finish writing. The other direction stays open."""

    def close(self) -> None:
        """Free the stream at once. Idempotent."""


class Carrier(Stream, Protocol):
    """A stream to another actor. `close` without `finish` tells that actor that the stream broke."""

    async def watch(self) -> None:
        """Raise the error of a broken stream, also while nobody reads or writes. Never returns."""

    def finish(self, error: OrchError | None = None) -> None:
        """Close in order: the other end gets everything that was written, and then the error, if any."""


async def batches_of(stream: Stream) -> AsyncIterator[Sequence[bytes]]:
    """The parts of each read, until the stream finishes. Raises: the OrchError that stopped the stream."""
    while parts := await stream.read():
        yield parts


async def relay(local: Stream, carrier: Carrier, *, has_half_close: bool) -> None:
    """Copy both directions, until both have ended, or without `has_half_close` until one has. Raises: OrchError."""
    directions = {asyncio.create_task(_copy(local, carrier)), asyncio.create_task(_copy(carrier, local))}
    watching = asyncio.create_task(carrier.watch())
    try:
        running = directions
        while running:
            done, _ = await asyncio.wait({*running, watching}, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
            running = running - done if has_half_close else set()
    finally:
        drop_tasks([*directions, watching])


async def _copy(source: Stream, sink: Stream) -> None:
    while parts := await source.read():
        await sink.write(parts)
    await sink.write_eof()


class SocketStream:
    """A plain connection as a `Stream`. `peer` names its other end in errors."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, peer: str) -> None:
        self._reader = reader
        self._writer = writer
        self._peer = peer
        self._has_written_eof = False

    async def read(self) -> Sequence[bytes]:
        try:
            data = await self._reader.read(PART_BYTES)
        except OSError as error:
            raise self._failure(error) from error
        return (data,) if data else ()

    async def write(self, parts: Sequence[bytes]) -> None:
        try:
            for part in parts:
                self._writer.write(part)
                await self._writer.drain()
        except OSError as error:
            raise self._failure(error) from error

    async def write_eof(self) -> None:
        self._has_written_eof = True
        try:
            self._writer.write_eof()
        except OSError as error:
            raise self._failure(error) from error

    def close(self) -> None:
        if self._has_written_eof:
            self._writer.close()
        else:
            reset(self._writer)

    def _failure(self, error: OSError) -> SystemFailure:
        if isinstance(error, TimeoutError):
            return SystemFailure(f"the connection to {self._peer} timed out")
        return SystemFailure(f"{self._peer} has reset the connection")


@dataclass(slots=True)
class _Entry[S: Stream]:
    tell: Callable[[OverShare], None]
    stream: S | None = None
    eviction: OverShare | None = None
    carrier: Carrier | None = None
    idle_timer: asyncio.TimerHandle | None = None
    tasks: set[asyncio.Task[Any]] = field(default_factory=set)
    reading: asyncio.Task[Sequence[bytes]] | None = None
    """Outlasts a message that times out, since a cancellation could lose data."""
    write_order: asyncio.Lock = field(default_factory=asyncio.Lock)

    def start[T](self, work: Callable[[], Awaitable[T]]) -> asyncio.Task[T]:
        task = asyncio.ensure_future(work())
        self.tasks.add(task)
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[Any]) -> None:
        self.tasks.discard(task)
        if not task.cancelled() and not isinstance(task.exception(), OrchError):
            task.result()  # the event loop logs a bug

    def stop(self) -> None:
        for task in self.tasks:
            task.cancel()
        if self.stream is not None:
            self.stream.close()


@final
class Streams[S: Stream]:
    """The streams of one kind that an actor has opened for others, by ID. See `relay` for `has_half_close`."""

    def __init__(self, pool: Pool, capacity: int, *, has_half_close: bool = False) -> None:
        self._entries: dict[str, _Entry[S]] = {}
        self._slots: Slots[str] = Slots(pool, capacity, self._evict)
        self._has_half_close = has_half_close

    def __len__(self) -> int:
        return len(self._entries)

    async def open(
        self, make: Callable[[], Awaitable[S]], owner: Owner, tell: Callable[[OverShare], None] = lambda _: None
    ) -> str:
        """Open a stream and return its ID. `tell` learns of an eviction. Raises: the error of `make`, OverShare."""
        stream_id = secrets.token_hex(8)  # never that of an earlier process
        self._slots.take(stream_id, owner)
        entry = self._entries[stream_id] = _Entry(tell)
        try:
            entry.stream = await make()
            self.find(stream_id)  # the stream may have lost its slot meanwhile
        except BaseException:
            entry.stop()
            self.close(stream_id)
            raise
        return stream_id

    def find(self, stream_id: str) -> S:
        """The stream, which now counts as in use. Raises: NotFound if it is closed, OverShare if it gave way."""
        entry = self._entries.get(stream_id)
        if entry is None or entry.stream is None or entry.carrier is not None:  # a stream has only one carrier
            raise NotFound("the stream is closed")
        if entry.eviction is not None:
            raise entry.eviction
        if entry.idle_timer is not None:
            entry.idle_timer.cancel()
        entry.idle_timer = asyncio.get_running_loop().call_later(IDLE_SECONDS, self.close, stream_id)
        return entry.stream

    def close(self, stream_id: str) -> None:
        """Close a stream. Idempotent."""
        self._slots.release(stream_id)
        entry = self._entries.pop(stream_id, None)
        if entry is None:
            return
        entry.stop()
        if entry.idle_timer is not None:
            entry.idle_timer.cancel()
        if entry.carrier is not None:
            entry.carrier.close()

    def close_all(self) -> None:
        """Close all streams."""
        for stream_id in list(self._entries):
            self.close(stream_id)

    def _evict(self, stream_id: str, reason: OverShare) -> None:
        """Without a connection, the entry stays so that the caller's next message gets the reason."""
        entry = self._entries[stream_id]
        entry.eviction = reason
        if entry.carrier is None:
            entry.stop()
        else:
            entry.carrier.finish(reason)
            self.close(stream_id)
        entry.tell(reason)

    # --- a connection as the carrier ---------------------------------------------------------------------------------

    def attach(self, stream_id: str, carrier: Carrier) -> None:
        """Relay the stream over this carrier, and close both at the end."""
        try:
            stream = self.find(stream_id)
        except OrchError as error:
            carrier.finish(error)
            self.close(stream_id)
            return
        entry = self._entries[stream_id]
        entry.carrier = carrier
        if entry.idle_timer is not None:
            entry.idle_timer.cancel()

        async def carry() -> None:
            try:
                await relay(stream, carrier, has_half_close=self._has_half_close)
                carrier.finish()
            except OrchError as error:
                carrier.finish(error)
            finally:
                self.close(stream_id)

        entry.start(carry)

    # --- messages as the carrier: each raises as `find`, or the stream's error ---------------------------------------

    async def read(self, stream_id: str, seconds: float = WAIT_SECONDS) -> Parts:
        """The data that arrives within the timeout."""
        stream = self.find(stream_id)
        entry = self._entries[stream_id]
        reading = entry.reading = entry.reading or entry.start(stream.read)
        if not await self._is_done(stream_id, reading, min(seconds, WAIT_SECONDS)):
            return Parts()
        entry.reading = None
        parts = tuple(reading.result())
        return Parts(parts=parts, is_over=not parts)

    async def write(self, stream_id: str, data: bytes | None) -> bool:
        """Write the data, or for None the end. False: the stream is still busy, and a write of b"" waits for it."""
        stream = self.find(stream_id)
        entry = self._entries[stream_id]

        async def write_in_order() -> None:
            async with entry.write_order:
                if data is None:
                    await stream.write_eof()
                elif data:
                    await stream.write((data,))

        writing = entry.start(write_in_order)
        is_done = await self._is_done(stream_id, writing, WAIT_SECONDS)
        if is_done:
            writing.result()
        return is_done

    async def _is_done(self, stream_id: str, task: asyncio.Task[Any], seconds: float) -> bool:
        await asyncio.wait([task], timeout=seconds)
        self.find(stream_id)
        return task.done()
