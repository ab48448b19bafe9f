"""Makes a server's requests and messages wait for a seat of their class, and remembers whose work was rejected.

`core/limits/seats.py` decides who starts and who is rejected. This module supplies the clock, and wakes the waiters.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Callable
from typing import Final, final

from orch.common.protocols.status import RejectedWork
from orch.common.telemetry import Telemetry
from orch.core.limits.seats import Seats, Ticket
from orch.model.errors import Overloaded
from orch.model.tenants.shares import Owner
from orch.model.work import LIMITS, WorkClass

REJECTED: Final = "nomad.orch.overload.rejected"
TICK_SECONDS: Final = 0.1
"""How often the deadlines of waiting requests are checked."""
SHED_PAUSE: Final = 0.25
"""Shed requests are rejected together at this period, which also slows a client that retries without a pause."""
PERIOD_SECONDS: Final = 10
PERIODS: Final = 6
"""Rejections are counted in periods, and so many periods are remembered, which makes a minute."""
MAX_REPORTED: Final = 5
"""How many pairs of a class and a namespace `orch status` names for one server."""
ELECTION_SECONDS: Final = 7.0
"""How long a request may wait if the leader was missing meanwhile: the seats are then taken without any overload."""


@final
class _Gate:
    """Lets the requests of one class wait on the event loop for the decisions of their `Seats`."""

    def __init__(self, work: WorkClass, lacks_leader: Callable[[], bool]) -> None:
        self.seats = Seats(LIMITS[work])
        self._lacks_leader = lacks_leader
        self._decisions: dict[Ticket, asyncio.Future[bool]] = {}
        self._timer: asyncio.TimerHandle | None = None

    async def enter(self, ticket: Ticket) -> bool:
        """Wait for the decision about a request. Returns whether the request has a seat."""
        loop = asyncio.get_running_loop()
        if not self.seats.arrive(ticket, now=loop.time()):
            return False
        if ticket.started is not None:
            return True
        decision: asyncio.Future[bool] = loop.create_future()
        self._decisions[ticket] = decision
        if self._timer is None:
            self._timer = loop.call_later(TICK_SECONDS, self._tick)
        try:
            return await decision
        except asyncio.CancelledError:
            # The client has left. Its ticket would otherwise get a seat that nobody frees, or already has that seat.
            self.leave(ticket, loop.time(), has_given_up=True)
            raise
        finally:
            del self._decisions[ticket]

    def leave(self, ticket: Ticket, now: float, *, has_given_up: bool = False) -> None:
        """Free the request's seat or its place in the queue, and wake the requests that start instead."""
        started = self.seats.leave(ticket, now=now, has_given_up=has_given_up)
        self._decide(started, has_seat=True)

    def _tick(self) -> None:
        loop = asyncio.get_running_loop()
        if self._lacks_leader():  # the running requests wait for the election, which is no overload
            for ticket in self._decisions:
                ticket.awaited_until = max(ticket.awaited_until, ticket.arrived + ELECTION_SECONDS)
        started, rejected = self.seats.tick(now=loop.time())
        self._decide(started, has_seat=True)
        self._decide(rejected, has_seat=False)
        self._timer = loop.call_later(TICK_SECONDS, self._tick) if self.seats.waiting else None

    def _decide(self, tickets: list[Ticket], *, has_seat: bool) -> None:
        for ticket in tickets:
            decision = self._decisions[ticket]
            if not decision.done():  # a cancelled waiter leaves when it next runs
                decision.set_result(has_seat)


@final
class Seat:
    """A request's permission to run."""

    __slots__ = ("_gate", "_loop", "_ticket", "work")

    def __init__(self, work: WorkClass, gate: _Gate, ticket: Ticket) -> None:
        self.work = work
        self._gate = gate
        self._ticket = ticket
        self._loop = asyncio.get_running_loop()

    def note_activity(self) -> None:
        """Record that the request has run, so that it does not lose its seat as idle."""
        self._ticket.active = self._loop.time()

    def leave(self) -> None:
        """Free the seat."""
        if self._loop.is_closed():  # the request's coroutine is being collected
            return
        if self.work in (WorkClass.READ, WorkClass.LIST):
            # A read may never yield. Freeing its seat in the loop's next turn bounds the length of a turn.
            self._loop.call_soon(self._gate.leave, self._ticket, self._loop.time())
        else:
            self._gate.leave(self._ticket, self._loop.time())


@final
class Admission:
    """Admits all work of one server, with separate seats for each class (stateful)."""

    def __init__(self, telemetry: Telemetry, lacks_leader: Callable[[], bool] = lambda: False) -> None:
        self._telemetry = telemetry
        self._gates = {work: _Gate(work, lacks_leader) for work in LIMITS}
        self._rejected: deque[tuple[int, Counter[tuple[WorkClass, Owner]]]] = deque(maxlen=PERIODS)
        """For each recent period that had rejections: its number, and the counts by class and caller."""
        self._end_of_pause: asyncio.Event | None = None
        for work in LIMITS:  # the metric exists before the first rejection
            telemetry.count(REJECTED, 0, (("class", work.label), ("namespace", "")))

    def seats(self, work: WorkClass) -> Seats:
        """What runs and waits in a class."""
        return self._gates[work].seats

    async def enter(self, work: WorkClass, owner: Owner, *, awaited_until: float = 0.0) -> Seat | None:
        """Wait for a seat; None if the class needs none. A caller that is cancelled gets none.

        `awaited_until` is that of `Ticket`, in event loop time. Raises: Overloaded.
        """
        gate = self._gates.get(work)
        if gate is None:
            return None
        is_blocking_query = bool(awaited_until)  # which is not rejected before its wait is over
        if not is_blocking_query and self.sheds(work, owner):
            raise await self.shed(work, owner)
        ticket = Ticket(owner, awaited_until)
        if await gate.enter(ticket):
            return Seat(work, gate, ticket)
        raise self._rejection(work, owner)

    def sheds(self, work: WorkClass, owner: Owner) -> bool:
        """Whether the caller's next request of this class gets no place in the queue."""
        return self._gates[work].seats.sheds(owner, now=asyncio.get_running_loop().time())

    async def shed(self, work: WorkClass, owner: Owner) -> Overloaded:
        """Wait for the end of the present `SHED_PAUSE`, and return the error for a request that is shed."""
        if self._end_of_pause is None or self._end_of_pause.is_set():
            self._end_of_pause = asyncio.Event()
            asyncio.get_running_loop().call_later(SHED_PAUSE, self._end_of_pause.set)
        await self._end_of_pause.wait()
        return self._rejection(work, owner)

    def _rejection(self, work: WorkClass, owner: Owner) -> Overloaded:
        """Count a rejection, and return its error."""
        self._note_rejection(work, owner)
        error = Overloaded(
            f"this server has more {LIMITS[work].plural} than it can serve in time, and did not start the request: "
            "retry in a few seconds"
        )
        error.work = work.label
        return error

    def _note_rejection(self, work: WorkClass, owner: Owner) -> None:
        self._telemetry.count(REJECTED, 1, (("class", work.label), ("namespace", owner.namespace)))
        period = _period()
        if not self._rejected or self._rejected[-1][0] != period:
            self._rejected.append((period, Counter()))
        _, counts = self._rejected[-1]
        counts[work, owner] += 1

    def rejected(self) -> tuple[RejectedWork, ...]:
        """The rejections of the last minute, for the classes and namespaces that had the most."""
        by_caller: Counter[tuple[WorkClass, Owner]] = Counter()
        for period, counts in self._rejected:
            if period > _period() - PERIODS:
                by_caller.update(counts)

        by_namespace: Counter[tuple[WorkClass, str]] = Counter()
        largest_callers: dict[tuple[WorkClass, str], str] = {}
        for (work, owner), count in by_caller.most_common():
            by_namespace[work, owner.namespace] += count
            largest_callers.setdefault((work, owner.namespace), owner.member)

        report = []
        for (work, namespace), count in by_namespace.most_common(MAX_REPORTED):
            caller = largest_callers[work, namespace]
            report.append(RejectedWork(what=LIMITS[work].plural, namespace=namespace, count=count, caller=caller))
        return tuple(report)


def _period() -> int:
    """The number of the present period."""
    return int(asyncio.get_running_loop().time() // PERIOD_SECONDS)
