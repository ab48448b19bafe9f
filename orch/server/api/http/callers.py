"""Shares a server among its callers: the event loop, threads, memory for bodies, and requests that wait.

A caller is an ACL token or a workload identity, or else a client address. The callers of one namespace share that
namespace's part of a pool, so more tokens or tasks give a team no more. `Callers` has the pools of one server, `Caller`
has what one caller uses, and `Visit` has what one request uses. Large jobs are decoded, validated and encoded on the
threads, so that they do not hold the loop.

Example: a script lists 10,000 jobs in a loop. Each time its requests have used 10 ms of the event loop, they wait for
the caller's next *turn*. While the script is alone, that turn begins at once. Once a second caller is active, the
script pauses for as long as it has run, and so gets at most half of the loop. The first list also turns out to be
long, so each repetition waits for a seat for lists before it costs anything.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter, deque
from collections.abc import Callable, Coroutine, Hashable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cached_property, partial
from typing import Any, Final, final
from weakref import WeakValueDictionary

from cachetools import FIFOCache

from orch.common.limits.turns import Turns
from orch.common.rpc.admission import Admission, Seat
from orch.common.stalls import metered, note_stall
from orch.core.limits import seats
from orch.model.errors import UserError
from orch.model.options.server import BODY_MEMORY_MB, MAX_WAITING
from orch.model.tenants.shares import (
    NO_NAMESPACE,
    Owner,
    Pool,
    admits,
    why,
)
from orch.model.work import LIMITS, WorkClass

TURN_SECONDS: Final = 0.01
"""CPU time after which a caller's requests let the loop serve other callers."""
MAX_PAUSE: Final = 0.25
"""The longest pause between two turns of a caller, however long its last turn was."""
ACTIVE_SECONDS: Final = 10.0
"""How long after its last request a caller counts as competing for the loop."""
WAKE_AT_ONCE: Final = 64
"""How many of a caller's waiting requests one turn wakes."""
THREADS: Final = 2
"""Expensive requests of one caller that run at once."""
ALL_THREADS: Final = 4
"""The same for all callers. Namespaces within their shares may run `SPARE_THREADS` more."""
SPARE_THREADS: Final = 12
LIST_SECONDS: Final = 0.003
"""CPU time from which a read counts as a long list."""
LIST_GAP: Final = 0.001
"""Seconds between two slices of lists while callers compete. A loop that never sleeps keeps the interpreter lock from
Ray's threads, and so delays every message."""
LONGEST_LIST_GAP: Final = 0.004
"""A gap grows to this length while other work fills the gap: lists come last, but never starve."""
KNOWN_LISTS: Final = 1024
"""How many reads are remembered as long lists."""
FREE_BYTES: Final = 16 << 10
"""Bytes of each body that are not counted, so that small requests work while large bodies have used up the memory."""
CALLER_SHARE, ANONYMOUS_SHARE = 2, 16
"""One caller may hold a half of the memory for bodies, and all callers without a valid token a sixteenth."""


class TooManyRequests(UserError):
    """The caller or the server is at a limit. Nothing was executed, and a later retry may succeed."""

    status = 429


@final
class Memory:
    """Counts the bytes of request bodies that are held under one limit. `whose` names the holders in an error."""

    def __init__(self, limit: int, whose: str) -> None:
        self.limit = limit
        self.whose = whose
        self.held = 0


@final
class Callers:
    """Knows the callers of one server, and has the pools that they share.

    A caller is forgotten when it has no request in progress.
    """

    def __init__(self, settings: Mapping[str, object], admission: Admission) -> None:
        self.admission = admission
        self.lists: FIFOCache[Hashable, None] = FIFOCache(KNOWN_LISTS)
        """The reads that were long lists when they were last served."""
        self.list_turn = asyncio.Lock()
        self.body_limit = BODY_MEMORY_MB.of(settings) << 20
        self.body_bytes: Counter[str] = Counter()
        self.anonymous_memory = Memory(self.body_limit // ANONYMOUS_SHARE, "clients without a valid token")
        self.threads = Turns(ALL_THREADS, spare=SPARE_THREADS)
        self.max_waiting = MAX_WAITING.of(settings)
        self._known: WeakValueDictionary[str, Caller] = WeakValueDictionary()
        self._latest = ""
        """The name of the caller of the last request."""
        self._changed_at = -ACTIVE_SECONDS
        """When a request last came from another caller than the request before."""

    def named(self, name: str, *, is_anonymous: bool, has_acl: bool) -> Caller:
        """The caller of a request that has just arrived."""
        if self._latest and name != self._latest:
            self._changed_at = time.monotonic()
        self._latest = name
        caller = self._known.get(name)
        if caller is None:
            # Callers without a token share one limit, so that more addresses give them no more memory.
            memory = self.anonymous_memory if is_anonymous else Memory(self.body_limit // CALLER_SHARE, name)
            max_waiting = self.max_waiting if has_acl else None
            caller = Caller(self, name, memory, max_waiting)
            self._known[name] = caller
        return caller

    @property
    def are_competing(self) -> bool:
        """Whether more than one caller was active recently."""
        return time.monotonic() - self._changed_at < ACTIVE_SECONDS


@final
class Caller:
    """Limits what one caller uses: its turns on the event loop, its threads, its memory, and its open streams."""

    def __init__(self, callers: Callers, name: str, memory: Memory, limit: int | None) -> None:
        self.name = name
        self.is_anonymous = memory is callers.anonymous_memory
        self.memory = memory
        self.threads = asyncio.Semaphore(THREADS)
        self.callers = callers
        self.queued: dict[tuple[str, str], tuple[WorkClass, Owner]] = {}
        """The class and owner of the requests that wait for a seat, by method and URL."""
        self.arrivals: dict[WorkClass, int] = {}
        """The number of new requests that wait for the caller's turn."""
        self._max_waiting = limit
        self._waiting = 0
        self._spent = 0.0
        """The caller's time on the loop in the present turn."""
        self._queue: deque[asyncio.Future[None]] = deque()
        self._urgent: deque[asyncio.Future[None]] = deque()
        self._next_turn: asyncio.TimerHandle | None = None

    def charge(self, seconds: float) -> None:
        """Count time on the loop. While others compete, a long turn is followed by a pause of the same length."""
        self._spent += seconds
        if self.is_paused:
            pause = min(self._spent, MAX_PAUSE) if self.callers.are_competing else 0.0
            self._plan_turn(pause)

    @property
    def is_paused(self) -> bool:
        """Whether the caller has used up its turn."""
        return self._spent >= TURN_SECONDS

    async def turn(self, *, is_urgent: bool = False) -> None:
        """Wait until the caller may use the loop. An urgent request goes before the caller's other requests."""
        queue = self._urgent if is_urgent else self._queue
        while self.is_paused:  # an earlier request may use up the turn that has woken this request
            woken = asyncio.get_running_loop().create_future()
            queue.append(woken)
            await woken

    def _plan_turn(self, pause: float) -> None:
        """Begin the next turn after this pause, unless a turn is already planned for about that time or later."""
        loop = asyncio.get_running_loop()
        due = loop.time() + pause
        if self._next_turn is not None:
            if due <= self._next_turn.when() + TURN_SECONDS / 2:
                return
            self._next_turn.cancel()
        self._next_turn = loop.call_at(due, self._begin_turn)

    def _begin_turn(self) -> None:
        self._spent = 0.0
        self._next_turn = None
        waiting = len(self._urgent) + len(self._queue)
        for _ in range(min(waiting, WAKE_AT_ONCE)):
            queue = self._urgent or self._queue
            woken = queue.popleft()
            if not woken.done():  # its request may have been cancelled
                woken.set_result(None)
        if self._urgent or self._queue:
            self._plan_turn(0.0)

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Count a stream or a blocking query for the length of the block. Raises: TooManyRequests."""
        if self._max_waiting is not None and self._waiting >= self._max_waiting:
            raise TooManyRequests(
                f"{self.name} has {self._max_waiting} streams and blocking queries open on this server, which is the "
                "limit: close some, or raise the server option http_max_waiting_per_token"
            )
        self._waiting += 1
        try:
            yield
        finally:
            self._waiting -= 1


@final
class Visit:
    """Holds what one request uses, until `release`: a seat, and memory for its body.

    `route` names the request in the log, since a path may contain a secret.
    """

    def __init__(self, caller: Caller, method: str, find_namespace: Callable[[], str] = lambda: NO_NAMESPACE) -> None:
        self._find_namespace = find_namespace
        self.caller = caller
        self.route = "(no route)"
        self.awaited_until = 0.0
        """The end of a blocking query's wait, in event loop time."""
        self._method = method
        self._counted = 0
        """The bytes of the body that count against the limits."""
        self._seat: Seat | None = None
        self._read: Hashable | None = None
        """Identifies the read among `Callers.lists`; None for any other request."""
        self._seconds = 0.0
        """The request's CPU time on the loop, since the read began."""

    @cached_property
    def namespace(self) -> str:
        """Whose share the request uses."""
        return self._find_namespace()

    def on_step(self, seconds: float) -> None:
        """Account for CPU time on the loop."""
        self.caller.charge(seconds)
        self._seconds += seconds
        if self._seat is not None:
            self._seat.note_activity()
        note_stall(lambda: f"{self._method} {self.route} of {self.caller.name}", seconds)

    @property
    def work(self) -> WorkClass | None:
        """The class of the request's seat."""
        return self._seat and self._seat.work

    async def first_turn(self, work: WorkClass) -> None:
        """Wait for the caller's turn, in a queue as long as the queue for seats. Raises: Overloaded."""
        caller = self.caller
        waiting = caller.arrivals.get(work, 0)
        if waiting >= seats.MAX_WAITING and work is not WorkClass.LIVENESS:
            # A rejection names a class with seats.
            counted_as = work if work in LIMITS else WorkClass.READ
            raise await caller.callers.admission.shed(counted_as, Owner(self.namespace, caller.name))
        caller.arrivals[work] = waiting + 1
        try:
            # A health check or a lock's renewal must not wait behind the backlog of its own token.
            await caller.turn(is_urgent=work <= WorkClass.OPERATOR)
        finally:
            caller.arrivals[work] -= 1

    async def enter(self, work: WorkClass) -> None:
        """Wait for a seat of this class, in place of the present seat. Raises: Overloaded."""
        if self.work is not work:
            self.leave()
            owner = Owner(self.namespace, self.caller.name)
            self._seat = await self.caller.callers.admission.enter(work, owner, awaited_until=self.awaited_until)

    async def arrive(self, work: WorkClass, url: str) -> None:
        """Wait for a new request's first seat. Meanwhile, its repetitions can be shed without being routed."""
        queued = self.caller.queued
        key = self._method, url
        is_blocking_query = bool(self.awaited_until)  # which is never shed
        if key in queued or is_blocking_query:
            return await self.enter(work)
        queued[key] = work, Owner(self.namespace, self.caller.name)
        try:
            await self.enter(work)
        finally:
            del queued[key]

    def leave(self) -> None:
        """Give up the seat, if the request has one."""
        if self._seat is not None:
            self._seat.leave()
            self._seat = None

    def was_list(self, key: Hashable) -> bool:
        """Whether this read was a long list when it was last served."""
        return hash((self.namespace, key)) in self.caller.callers.lists

    async def begin_read(self, key: Hashable) -> None:
        """Start to measure a read. A known long list first waits for a seat for lists. Raises: Overloaded."""
        if self.was_list(key):
            await self.enter(WorkClass.LIST)
        self._read = hash((self.namespace, key))
        self._seconds = 0.0

    async def become_list(self) -> None:
        """Move a read that needs more than one time slice to a seat for lists.

        Call before the response begins, because this raises Overloaded.
        """
        if self._read is not None and self.work is not WorkClass.LIST:
            self._note_read(is_list=True)
            self._seconds = max(self._seconds, LIST_SECONDS)
            await self.enter(WorkClass.LIST)

    def _note_read(self, *, is_list: bool) -> None:
        """Remember whether this read is a long list. The least recently served list is forgotten first."""
        lists = self.caller.callers.lists
        lists.pop(self._read, None)
        if is_list:
            lists[self._read] = None

    def hold(self, size: int) -> None:
        """Count the body's bytes so far, until `release`. Raises: TooManyRequests."""
        counted = max(size - FREE_BYTES, 0)
        more = counted - self._counted
        if not more:
            return
        if more > 0:
            reason = self._lack_of_memory(more)
            if reason:
                raise TooManyRequests(f"{reason}: retry later, or raise the server option http_body_memory_mb")
        self._counted = counted
        self.caller.memory.held += more
        self.caller.callers.body_bytes += Counter({self.namespace: more})  # `+=` drops a namespace without bytes

    def _lack_of_memory(self, more: int) -> str:
        """Why the body may not grow by so many bytes; empty if it may."""
        memory = self.caller.memory
        callers = self.caller.callers
        if memory.held + more > memory.limit:
            return (
                f"the request bodies of {memory.whose} would take more than {memory.limit >> 20} MiB on this "
                "server, which is the limit"
            )
        if not admits(callers.body_bytes, self.namespace, more, callers.body_limit, spare=callers.body_limit // 4):
            return why(Pool.BODY_MEMORY, self.namespace)
        return ""

    def release(self) -> None:
        """Free the seat and the memory of a request that has ended, and remember whether its read was long."""
        self.leave()
        if self._read is not None:
            self._note_read(is_list=self._seconds >= LIST_SECONDS)
        if self._counted:
            self.hold(0)

    async def expensive[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Run work that uses a thread. A thread cannot be cancelled, so the work counts until it has ended."""

        async def run() -> T:
            async with self.caller.callers.threads.turn(self.namespace):
                await self.caller.turn()
                return await metered(work(), self.on_step)

        def ended(task: asyncio.Task[T]) -> None:
            self.caller.threads.release()
            _running.discard(task)
            if not task.cancelled():
                task.exception()  # nobody reads it if the client has left

        await self.caller.threads.acquire()
        task = asyncio.create_task(run())
        _running.add(task)
        task.add_done_callback(ended)
        try:
            return await asyncio.shield(task)
        finally:
            del task  # with its error's traceback, the task would form a cycle that keeps the body in memory


_running: Final[set[asyncio.Task[Any]]] = set()
"""Keeps expensive work alive after its request has been cancelled. The event loop holds tasks only weakly."""
current: Final[ContextVar[Visit]] = ContextVar("visit")
"""The request that is being served."""


def namespace() -> str:
    """Whose share the current request uses."""
    visit = current.get(None)
    return NO_NAMESPACE if visit is None else visit.namespace


async def on_thread[T](work: Callable[[], T]) -> T:
    """Run pure work of the current request on a thread, within its caller's limit."""
    return await current.get().expensive(partial(asyncio.to_thread, work))


async def become_list() -> None:
    """`Visit.become_list` for the current request, if there is one."""
    visit = current.get(None)
    if visit is not None:
        await visit.become_list()


async def rest() -> None:
    """Let other tasks run, and wait for the next turn of the current request's caller."""
    await asyncio.sleep(0)
    visit = current.get(None)
    if visit is None:
        return
    await visit.caller.turn()
    if visit.work is WorkClass.LIST and visit.caller.callers.are_competing:
        async with visit.caller.callers.list_turn:
            await _give_way()


async def _give_way() -> None:
    """Pause a list until the process is idle, but at most for `LONGEST_LIST_GAP`."""
    clock = asyncio.get_running_loop().time
    until = clock() + LONGEST_LIST_GAP
    while clock() < until:
        before = time.process_time()  # with Ray's threads
        await asyncio.sleep(LIST_GAP)
        busy_seconds = time.process_time() - before
        if busy_seconds < LIST_GAP / 2:
            return
