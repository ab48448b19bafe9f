"""Carries many calls to one actor in few Ray calls, each of which costs far more CPU than a typical request.

The requests of one event loop turn leave in one Ray call, an *exchange*. An exchange returns as soon as any response is
ready, with all ready responses, whichever exchange brought their requests. So a long poll delays no other response, and
any number of long polls share one open exchange. While calls are open the caller keeps an exchange in flight, if
necessary an empty exchange.

Exchanges are numbered within a session and read in order, because Ray may reorder them. A request is delivered at most
once. When an exchange fails, the outcome of all open calls is unknown. Large messages travel in fragments, so that no
call needs Ray's object store, which other programs may have filled.

Messages leave in the order of their classes. A request whose caller has left is not sent, and a request that has waited
in Ray's queue past its deadline is not started.
"""

from __future__ import annotations

import asyncio
import math
import os
from collections import deque
from collections.abc import Awaitable, Callable, Container
from typing import Final, final

import msgspec
from msgspec.structs import replace

from orch.model.work import WorkClass

BATCH_BYTES: Final = 90_000
"""Ray sends up to 100 KiB inline, and more through its object store."""
FRAGMENT_OVERHEAD: Final = 30
BULK_BYTES: Final = 1 << 20
"""Messages above this size let later messages overtake them. All other messages of a class arrive in order."""
BURST: Final = 8
"""The most exchanges that one loop turn starts, and that fetch a large response together."""
SESSION_SECONDS: Final = 360.0
"""A session without an exchange for this long is dropped. No call's deadline is longer."""
CLOCK_DRIFT: Final = 0.001
"""The most by which the monotonic clocks of two hosts are taken to drift apart in a second."""

Handler = Callable[[str, bytes], Awaitable[bytes]]
Send = Callable[[bytes, Callable[[bytes | BaseException], None]], None]
"""Starts an exchange, and later passes its result or error to the callback, on the event loop."""


class Fragment(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A request or response, or a part of it. `call` numbers the calls of a link."""

    call: int
    data: memoryview
    is_last: bool
    work: int = WorkClass.CLUSTER
    deadline: float = math.inf
    """Of a request, on the caller's clock. In a response, any finite value says that the request was dropped."""


class Batch(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The argument of an exchange. A link starts a new `session` whenever it was idle, so the callee may restart."""

    link: bytes
    session: int
    sequence: int
    fragments: list[Fragment]
    sent: float = 0.0
    """On the caller's clock."""


class Reply(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The result of an exchange."""

    origin: bytes
    """Changes when the callee has lost the session, and with it the open calls."""
    sequence: int
    fragments: list[Fragment]
    backlog: int
    """The bytes that wait for further exchanges."""


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_batch: Final = msgspec.msgpack.Decoder(Batch).decode
_decode_reply: Final = msgspec.msgpack.Decoder(Reply).decode


@final
class _OncePerIteration:
    """Runs a method in the next turn of the event loop, however often it was asked for."""

    def __init__(self) -> None:
        self._is_due = False

    def soon(self, method: Callable[[], None]) -> None:
        if not self._is_due:
            self._is_due = True
            asyncio.get_running_loop().call_soon(self._run, method)

    def _run(self, method: Callable[[], None]) -> None:
        self._is_due = False
        method()


@final
class _Outbox:
    """Messages that wait for an exchange."""

    def __init__(self) -> None:
        self._queues: list[deque[Fragment]] = [deque() for _ in range(len(WorkClass) + 1)]
        """One for each class, and the last for all large messages."""
        self._begun: set[int] = set()
        self.size = 0

    def put(self, call: int, message: bytes, work: int, deadline: float = math.inf) -> None:
        queue = self._queues[-1 if len(message) > BULK_BYTES else min(work, len(WorkClass) - 1)]
        queue.append(Fragment(call, memoryview(message), True, work, deadline))
        self.size += len(message) + FRAGMENT_OVERHEAD

    def take(self, wanted: Container[int] | None = None) -> list[Fragment]:
        """The fragments of the next exchange. A message that is not `wanted` is dropped, unless a part has left."""
        fragments, free = [], BATCH_BYTES
        for queue in self._queues:
            while queue and free > FRAGMENT_OVERHEAD:
                fragment = queue.popleft()
                call, data = fragment.call, fragment.data
                if wanted is not None and call not in wanted and call not in self._begun:
                    self.size -= len(data) + FRAGMENT_OVERHEAD
                    continue
                free -= FRAGMENT_OVERHEAD
                if len(data) <= free:
                    self.size -= FRAGMENT_OVERHEAD
                    self._begun.discard(call)
                else:
                    queue.appendleft(replace(fragment, data=data[free:]))
                    fragment = replace(fragment, data=data[:free], is_last=False)
                    self._begun.add(call)
                fragments.append(fragment)
                free -= len(fragment.data)
                self.size -= len(fragment.data)
        return fragments


@final
class _Inbox:
    """Restores the order of exchanges, and joins their fragments."""

    def __init__(self) -> None:
        self._next = 0
        self._early: dict[int, list[Fragment]] = {}
        self._partial: dict[int, list[memoryview]] = {}

    def add(self, sequence: int, fragments: list[Fragment]) -> list[tuple[Fragment, bytes]]:
        """The messages that these fragments complete, each with its last fragment."""
        self._early[sequence] = fragments
        messages = []
        while self._next in self._early:
            for fragment in self._early.pop(self._next):
                if fragment.is_last:
                    messages.append((fragment, b"".join((*self._partial.pop(fragment.call, ()), fragment.data))))
                else:
                    self._partial.setdefault(fragment.call, []).append(fragment.data)
            self._next += 1
        return messages


@final
class Link:
    """The calls of one process to one actor."""

    def __init__(self, send: Send) -> None:
        self._send = send
        self._loop = asyncio.get_running_loop()
        self._id = os.urandom(12)
        self._calls: dict[int, asyncio.Future[bytes]] = {}
        self._outbox, self._inbox = _Outbox(), _Inbox()
        self._last_call = self._session = self._sequence = self._backlog = self._responses = 0
        self._origin = b""
        self._once = _OncePerIteration()
        self.in_flight = 0
        self.has_connected = False
        self.on_reply: Callable[[], None] = lambda: None
        """Is told of every reply, even if its calls have timed out."""
        self.is_usable = True
        """False once an exchange has failed or is overdue: further calls need a new link."""

    @property
    def is_waiting(self) -> bool:
        """Whether calls are open."""
        return bool(self._calls)

    async def call(self, method: str, payload: bytes, *, deadline: float, work: WorkClass = WorkClass.CLUSTER) -> bytes:
        """The actor's response. `deadline` is in event loop time.

        Raises: TimeoutError, or the error of a failed exchange. In both cases the request may have been delivered.
        """
        if not (self.in_flight or self._calls or self._outbox.size):
            self._session += 1
            self._sequence = self._backlog = 0
            self._inbox, self._origin = _Inbox(), b""
        self._last_call = number = self._last_call + 1
        response: asyncio.Future[bytes] = self._loop.create_future()
        self._calls[number] = response
        useful_until = math.inf if work is WorkClass.LIVENESS else deadline
        self._outbox.put(number, b"".join((method.encode(), b"\0", payload)), work, useful_until)
        self._once.soon(self._flush)
        timer = self._loop.call_at(deadline, self._expire, response, self._responses)
        try:
            return await response
        finally:
            timer.cancel()
            del self._calls[number]

    def fail(self, error: BaseException) -> None:
        """Fail all open calls."""
        self.is_usable = False
        self._outbox = _Outbox()
        for response in self._calls.values():
            if not response.done():
                response.set_exception(error)
                response.exception()  # marks the exception as retrieved: the caller may be cancelled first

    def _expire(self, response: asyncio.Future[bytes], responses_before: int) -> None:
        if not response.done():
            response.set_exception(TimeoutError())
            response.exception()
            if self._responses == responses_before:  # an exchange may be stuck, and would block all later exchanges
                self.is_usable = False

    def _flush(self) -> None:
        for _ in range(BURST):
            if not self._outbox.size and self.in_flight >= self._exchanges_needed():
                return
            fragments = self._outbox.take(self._calls)
            batch = _encode(Batch(self._id, self._session, self._sequence, fragments, self._loop.time()))
            self._sequence += 1
            self.in_flight += 1
            try:
                self._send(batch, self._receive)
            except Exception as error:  # the callers receive it
                self._receive(error)
        self._once.soon(self._flush)

    def _exchanges_needed(self) -> int:
        if all(response.done() for response in self._calls.values()):
            return 0
        return min(BURST, 1 + self._backlog // BATCH_BYTES)

    def _receive(self, result: bytes | BaseException) -> None:
        self.in_flight -= 1
        if isinstance(result, BaseException):
            self.fail(result)
            return
        reply = _decode_reply(result)
        self.has_connected = True
        self.on_reply()
        self._origin = self._origin or reply.origin
        if reply.origin != self._origin:
            self.fail(ConnectionResetError("the actor has restarted"))
            return
        self._backlog = reply.backlog
        for last, message in self._inbox.add(reply.sequence, reply.fragments):
            self._responses += 1
            response = self._calls.get(last.call)
            if response is None or response.done():
                continue
            if last.deadline == math.inf:
                response.set_result(message)
            else:  # the callee misjudges this host's clock, as after a suspension, so the link must be replaced
                self.is_usable = False
                self._expire(response, self._responses)
        if self.in_flight < self._exchanges_needed():
            self._once.soon(
                self._flush
            )  # after the callers that were just woken, so that their next requests are included


@final
class _CallerClock:
    """A caller's time as its callee knows it, from the exchange that took the shortest time to arrive."""

    def __init__(self) -> None:
        self._offset = math.inf
        self._updated = 0.0

    def at_arrival(self, sent: float, now: float) -> float:
        """A lower bound of the caller's time at the arrival of an exchange."""
        self._offset = min(self._offset + (now - self._updated) * CLOCK_DRIFT, now - sent)
        self._updated = now
        return now - self._offset


@final
class _Session:
    """The callee's side of a link's current session."""

    def __init__(self, number: int, handle: Handler, tasks: set[asyncio.Task[None]], clock: _CallerClock) -> None:
        self.number = number
        self.clock = clock
        self._origin = os.urandom(8)
        self._handle = handle
        self._tasks = tasks
        self._loop = asyncio.get_running_loop()
        self._outbox, self._inbox = _Outbox(), _Inbox()
        self._exchanges: deque[asyncio.Future[bytes]] = deque()
        self._running = self._sequence = 0
        self._once = _OncePerIteration()
        self.last_used = 0.0

    def exchange(self, batch: Batch) -> asyncio.Future[bytes]:
        self.last_used = self._loop.time()
        callers_time = self.clock.at_arrival(batch.sent, self.last_used)
        for last, request in self._inbox.add(batch.sequence, batch.fragments):
            if callers_time > last.deadline:
                self._outbox.put(last.call, b"", last.work, last.deadline)
                continue
            self._running += 1
            task = self._loop.create_task(self._serve(last, request))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        reply = self._loop.create_future()
        self._exchanges.append(reply)
        self._once.soon(self._flush)
        return reply

    def close(self) -> None:
        while self._exchanges:
            self._return_exchange()

    async def _serve(self, last: Fragment, request: bytes) -> None:
        method, _, payload = request.partition(b"\0")
        try:
            self._outbox.put(last.call, await self._handle(method.decode(), payload), last.work)
        finally:
            self._running -= 1
            self._once.soon(self._flush)

    def _flush(self) -> None:
        """Return the ready responses, and the exchanges that no running request will need."""
        while self._exchanges and (self._outbox.size or len(self._exchanges) > self._running):
            self._return_exchange()

    def _return_exchange(self) -> None:
        reply = self._exchanges.popleft()
        if not reply.cancelled():
            reply.set_result(_encode(Reply(self._origin, self._sequence, self._outbox.take(), self._outbox.size)))
            self._sequence += 1


@final
class Sessions:
    """Serves the exchanges of all callers of an actor. `handle` serves one request and never raises."""

    def __init__(self, handle: Handler) -> None:
        self._handle = handle
        self._sessions: dict[bytes, _Session] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._sweep: asyncio.TimerHandle | None = None

    def __len__(self) -> int:
        return len(self._sessions)

    def exchange(self, data: bytes) -> asyncio.Future[bytes]:
        """Start the requests of a batch. The result carries the caller's next responses."""
        batch = _decode_batch(data)
        session = self._sessions.get(batch.link)
        if session is None or session.number != batch.session:
            clock = session.clock if session else _CallerClock()
            session = self._sessions[batch.link] = _Session(batch.session, self._handle, self._tasks, clock)
        if self._sweep is None:
            self._sweep = asyncio.get_running_loop().call_later(SESSION_SECONDS, self._drop_unused)
        return session.exchange(batch)

    def _drop_unused(self) -> None:
        loop = asyncio.get_running_loop()
        for link, session in list(self._sessions.items()):
            if loop.time() - session.last_used >= SESSION_SECONDS:
                self._sessions.pop(link).close()
        self._sweep = loop.call_later(SESSION_SECONDS / 10, self._drop_unused) if self._sessions else None
