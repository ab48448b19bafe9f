"""Decides which requests a server starts, and which it rejects, so that an overloaded server keeps its throughput.

Each *class* of work, such as reads or writes, has its own `Seats` and `Limits` (`model/work.py`). A *seat* is the
permission to run. A *caller* is one *client* (`Owner.member`), such as a token or an address, in one namespace.

Namespaces share the seats by the rule of `model/tenants/shares.py`, and the callers of a namespace take turns. A
request is rejected when it has waited for the class's deadline, or at once if the queue is full. Three rules
refine that:

- A *patient* client waits for each of its responses, and so only slows itself down. The time for which it waits behind
  its own requests does not count towards the deadline.
- A caller whose request has lately missed the deadline is *shed*: its requests do not join a long queue, since
  routing and queueing cost CPU time too.
- The number of seats follows the time that requests take, in the classes whose `Limits` say so.

Example: a class has 4 seats and a deadline of 2 s. Caller A holds three seats, caller B holds one, and each has another
request waiting. A quarter of A's wait is due to B, so A's request is rejected after 8 s. Three quarters of B's wait are
due to A, so B's request is rejected after 2.7 s. A request of a caller without a seat is rejected after 2 s.
"""

from __future__ import annotations

import math
from collections import Counter, OrderedDict
from dataclasses import dataclass, field
from functools import partial
from itertools import takewhile
from typing import Final, final

from orch.model.tenants.shares import Owner, admits
from orch.model.work import Limits

PATIENT_REQUESTS: Final = 64
"""A client counts as patient with up to so many waiting requests, unless the client has abandoned a request.

docs/reference/limits.md promises this number of connections to a client that waits for its responses.
"""
MAX_WAITING: Final = 4096
"""The length of a class's queue."""
SPARE_WAITING: Final = 1024
"""Further places, for callers that have nothing waiting, and for namespaces within their shares."""
SHED_SECONDS: Final = 10.0
"""For how long after a missed deadline a caller can be shed."""
SEATS_STEP: Final = 0.5
"""The change of the seats for each request that was quicker, or slower, than the class's target."""
LONE_FACTOR: Final = 2.5
"""The target is this much longer for a patient caller without competitors, whose writes then share larger batches."""
_FEWEST_SEATS: Final = 0.5
_MOST_SEATS: Final = 8
"""A class with a target has between `_FEWEST_SEATS` and `_MOST_SEATS` times its usual seats."""
_CROWD_PER_SEAT: Final = 2
"""More callers than this for each usual seat are a *crowd*."""


@dataclass(slots=True, eq=False)
class Ticket:
    """One request, from its arrival until it ends. `Seats` fills in the times."""

    owner: Owner
    awaited_until: float = 0.0
    """The class's deadline rejects the request no sooner, as for a blocking query, or during an election."""
    arrived: float = 0.0
    delay_before: float = 0.0
    """The caller's `delay` at the request's arrival."""
    started: float | None = None
    """When the request got its seat; None while it waits."""
    active: float = 0.0
    """When the request last ran. The server updates this time, and `tick` takes the seat of an idle request."""

    def note_queued(self, now: float, caller_delay: float) -> None:
        self.arrived = now
        self.delay_before = caller_delay

    def note_started(self, now: float) -> None:
        self.started = now
        self.active = now


@dataclass(slots=True)
class _Caller:
    """The requests of one `Owner`. The record is dropped when none runs or waits."""

    waiting: OrderedDict[Ticket, None] = field(default_factory=OrderedDict)
    """Oldest first."""
    running: int = 0
    delay: float = 0.0
    """A clock that runs while the caller's waiting counts towards the deadline."""
    has_given_up: bool = False
    """Whether the caller has abandoned a waiting request, and so does not wait for its responses."""


@final
class _Line:
    """The order in which the waiting callers of one namespace get their next seat.

    The `new` callers have just arrived with a single request. The `old` callers have a backlog, or have waited before.
    The two kinds alternate, so neither kind starves the other.
    """

    def __init__(self) -> None:
        self.new: OrderedDict[Owner, None] = OrderedDict()
        self.old: OrderedDict[Owner, None] = OrderedDict()
        self._is_turn_of_new = True

    def __bool__(self) -> bool:
        return bool(self.new or self.old)

    def __contains__(self, owner: Owner) -> bool:
        return owner in self.new or owner in self.old

    def count_others(self, owner: Owner) -> int:
        count = len(self.new) + len(self.old)
        return count - 1 if owner in self else count

    def pop(self) -> Owner:
        """Remove and return the caller whose turn it is."""
        takes_new = bool(self.new) and (self._is_turn_of_new or not self.old)
        self._is_turn_of_new = not takes_new
        callers = self.new if takes_new else self.old
        owner, _ = callers.popitem(last=False)
        return owner


@final
class Seats:
    """Keeps the running and the waiting requests of one class on one server (stateful). Times are in seconds."""

    def __init__(self, limits: Limits) -> None:
        self.limits = limits
        self.capacity = float(limits.seats)
        """The present number of seats. It changes in steps of less than a seat, and only whole seats count."""
        self.running: Counter[str] = Counter()
        """The number of running requests of each namespace."""
        self.waiting: Counter[str] = Counter()
        """The number of waiting requests of each namespace."""
        self._seated: dict[Ticket, None] = {}
        self._callers: dict[Owner, _Caller] = {}
        self._lines: dict[str, _Line] = {}
        """By namespace, the callers that could start a request. The namespace that was served last comes last."""
        self._missed: OrderedDict[Owner, float] = OrderedDict()
        """When each caller's request last missed the deadline, oldest first."""
        self._ticked = 0.0

    def arrive(self, ticket: Ticket, *, now: float) -> bool:
        """Start or queue a request. Returns False if the queue has no room."""
        owner = ticket.owner
        caller = self._callers.get(owner) or _Caller()
        may_start = not caller.waiting and caller.running < self.limits.per_caller
        if may_start and self._has_seat(owner.namespace):
            self._callers[owner] = caller
            self._seat(ticket, now)
            return True
        if not self._has_room(owner.namespace, caller):
            return False
        if not self.waiting:
            self._ticked = now  # nobody ticks while the queue is empty, and that time is no waiting
        self._callers[owner] = caller
        ticket.note_queued(now, caller.delay)
        caller.waiting[ticket] = None
        self.waiting[owner.namespace] += 1
        if len(caller.waiting) == 1:
            self._line_up(owner, caller)
        return True

    def sheds(self, owner: Owner, *, now: float) -> bool:
        """Whether to reject the caller's next request at once, because it would probably miss the deadline too."""
        caller = self._callers.get(owner)
        # Each caller keeps one place in the queue, and a first burst gets the whole deadline.
        if caller is None or not caller.waiting or not self._has_missed_lately(owner, now):
            return False
        own_backlog = len(caller.waiting)
        colleagues_backlog = self.waiting[owner.namespace] - own_backlog
        # A backlog is no flood while a patient client could have sent it, or while the seats could take it all at once.
        longest_harmless_backlog = max(PATIENT_REQUESTS, self.capacity)
        if max(own_backlog, colleagues_backlog) > longest_harmless_backlog:
            return True
        # Callers take turns, so even a short backlog waits long once the other callers can fill all seats.
        line = self._lines.get(owner.namespace)
        return line is not None and line.count_others(owner) >= int(self.capacity)

    def _has_missed_lately(self, owner: Owner, now: float) -> bool:
        return now - self._missed.get(owner, -math.inf) <= SHED_SECONDS

    def leave(self, ticket: Ticket, *, now: float, has_given_up: bool = False) -> list[Ticket]:
        """Remove a request that has ended or was abandoned. Idempotent. Returns the requests that start now."""
        caller = self._callers.get(ticket.owner)
        if caller is None:
            return []
        caller.has_given_up |= has_given_up
        if ticket in caller.waiting:
            self._unqueue(ticket)
        elif ticket in self._seated:
            self._unseat(ticket, now)
        return self._start(now) if self._lines else []

    def tick(self, *, now: float) -> tuple[list[Ticket], list[Ticket]]:
        """Let time pass. Call often while requests wait. Returns the requests that start, and the rejected requests."""
        elapsed = now - self._ticked
        self._ticked = now
        rejected = self._reject_overdue(elapsed, now)
        # A request that has not run for a while waits for another party, such as a slow client, and costs nothing.
        idle = [ticket for ticket in self._seated if now - ticket.active > self.limits.idle]
        for ticket in idle:
            self._unseat(ticket, now)
        self._note_missed(rejected, now)
        return self._start(now), rejected

    def _reject_overdue(self, elapsed: float, now: float) -> list[Ticket]:
        """Advance each waiting caller's clock, and remove the requests that have missed the deadline."""
        rejected = []
        seats_by_client = self._seats_of_patient_clients()
        waiting_callers = [(owner, caller) for owner, caller in self._callers.items() if caller.waiting]
        for owner, caller in waiting_callers:
            # A patient client's seats in all namespaces are its own load. For other clients, only this caller's count.
            own_seats = seats_by_client.get(owner.member, caller.running)
            caller.delay += elapsed * self._counted_part(caller, own_seats)
            overdue = list(takewhile(partial(self._is_overdue, caller=caller), caller.waiting))
            for ticket in overdue:
                is_still_awaited = now < ticket.awaited_until and not caller.has_given_up
                if not is_still_awaited:
                    self._unqueue(ticket)
                    rejected.append(ticket)
        return rejected

    def _note_missed(self, rejected: list[Ticket], now: float) -> None:
        """Remember whose requests have missed the deadline, and forget the callers that can no longer be shed."""
        for ticket in rejected:
            self._missed[ticket.owner] = now
            self._missed.move_to_end(ticket.owner)
        while self._missed:
            oldest = next(iter(self._missed))
            if self._has_missed_lately(oldest, now):
                break
            del self._missed[oldest]

    def _is_overdue(self, ticket: Ticket, caller: _Caller) -> bool:
        return caller.delay - ticket.delay_before >= self.limits.deadline

    def _seats_of_patient_clients(self) -> dict[str, int]:
        """The seats of each patient client, by `Owner.member`: one client can be a caller in several namespaces."""
        waiting: Counter[str] = Counter()
        for owner, caller in self._callers.items():
            waiting[owner.member] += len(caller.waiting)
        seated = Counter(ticket.owner.member for ticket in self._seated)
        return {member: seats for member, seats in seated.items() if waiting[member] <= PATIENT_REQUESTS}

    def _counted_part(self, caller: _Caller, own_seats: int) -> float:
        """The part of the caller's waiting, from 0 to 1, that counts towards the deadline."""
        is_patient = not caller.has_given_up and len(caller.waiting) <= PATIENT_REQUESTS
        if not is_patient:
            return 1.0
        waits_for_itself = caller.running >= self.limits.per_caller
        if waits_for_itself or not self._seated:
            return 0.0
        own_share = own_seats / len(self._seated)
        return 1.0 - own_share

    def _has_seat(self, namespace: str) -> bool:
        """Whether a seat is free for the namespace: a regular seat, or a spare seat within the namespace's share."""
        # `_start` hands out each freed seat at once, so a new request takes no seat that a waiting request could use.
        capacity = int(self.capacity)
        if len(self._seated) < capacity:
            return True
        return admits(self.running, namespace, amount=1, capacity=capacity, spare=self.limits.spare)

    def _has_room(self, namespace: str, caller: _Caller) -> bool:
        """Whether the queue has a place for another request of this caller."""
        if not caller.waiting and self.waiting.total() < MAX_WAITING + SPARE_WAITING:
            return True
        return admits(self.waiting, namespace, amount=1, capacity=MAX_WAITING, spare=SPARE_WAITING)

    def _start(self, now: float) -> list[Ticket]:
        """Give the free seats to waiting requests, and return those requests."""
        started = []
        while self._lines:
            # The namespace with the least running work goes first. If even that namespace is beyond its share of the
            # spare seats, all others are too.
            namespace = min(self._lines, key=self.running.__getitem__)
            if not self._has_seat(namespace):
                break
            line = self._lines.pop(namespace)
            self._lines[namespace] = line  # now the last among equals
            owner = line.pop()
            caller = self._callers[owner]
            ticket = next(iter(caller.waiting))
            self._seat(ticket, now)
            self._unqueue(ticket)
            self._line_up(owner, caller)
            if not line:
                self._lines.pop(namespace, None)
            started.append(ticket)
        return started

    def _line_up(self, owner: Owner, caller: _Caller) -> None:
        """Put the caller into its namespace's line, if the caller has a request that could start."""
        if not caller.waiting or caller.running >= self.limits.per_caller:
            return
        line = self._lines.get(owner.namespace)
        if line is None:
            line = self._lines[owner.namespace] = _Line()
        if owner in line:
            return
        has_backlog = len(caller.waiting) > 1 or caller.running > 0
        has_waited_before = caller.delay > 0 or owner in self._missed
        if has_backlog or has_waited_before:
            line.old[owner] = None
        else:
            line.new[owner] = None

    def _seat(self, ticket: Ticket, now: float) -> None:
        ticket.note_started(now)
        self._seated[ticket] = None
        self._callers[ticket.owner].running += 1
        self.running[ticket.owner.namespace] += 1

    def _unseat(self, ticket: Ticket, now: float) -> None:
        caller = self._callers[ticket.owner]
        del self._seated[ticket]
        caller.running -= 1
        _decrease(ticket.owner.namespace, into=self.running)
        assert ticket.started is not None
        seconds = now - ticket.started
        if self.limits.target:
            leniency = LONE_FACTOR if self._is_alone(ticket.owner, now) else 1
            self._adapt_to_target(seconds / leniency)
        if self.limits.shares_loop:
            self._adapt_to_crowd(seconds)
        self._line_up(ticket.owner, caller)
        self._forget_if_idle(ticket.owner, caller)

    def _is_alone(self, owner: Owner, now: float) -> bool:
        """Whether the caller is patient, and has the class to itself. Fewer seats would then help nobody."""
        caller = self._callers[owner]
        open_requests = caller.running + len(caller.waiting) + 1  # with the request that has just ended
        is_patient = open_requests <= PATIENT_REQUESTS and not caller.has_given_up
        return len(self._callers) == 1 and is_patient and not self._has_missed_lately(owner, now)

    def _adapt_to_target(self, seconds: float) -> None:
        """Adjust the seats so that requests take about `Limits.target`, after a request that took this long."""
        usual = self.limits.seats
        if seconds > self.limits.target:
            # More requests in progress than the servers can finish only delay the other classes.
            self.capacity = max(self.capacity - SEATS_STEP, usual * _FEWEST_SEATS)
        elif self.waiting or self.capacity < usual:
            # Without a queue, a quick request does not show that the servers could take more than the usual seats.
            self.capacity = min(self.capacity + SEATS_STEP, usual * _MOST_SEATS)

    def _adapt_to_crowd(self, seconds: float) -> None:
        """Adjust the seats of a class whose requests slow each other down, after a request that took this long."""
        usual = self.limits.seats
        is_crowd = len(self._callers) > _CROWD_PER_SEAT * usual
        if not is_crowd:
            self.capacity = usual
        elif seconds > self.limits.deadline:
            # Most of a crowd is rejected anyway, and the admitted requests should end before their clients leave.
            self.capacity = max(self.capacity - 1, 1)
        else:
            self.capacity = min(self.capacity + SEATS_STEP, usual)

    def _unqueue(self, ticket: Ticket) -> None:
        owner = ticket.owner
        caller = self._callers[owner]
        del caller.waiting[ticket]
        _decrease(owner.namespace, into=self.waiting)
        line = self._lines.get(owner.namespace)
        if not caller.waiting and line is not None:
            line.new.pop(owner, None)
            line.old.pop(owner, None)
            if not line:
                del self._lines[owner.namespace]
        self._forget_if_idle(owner, caller)

    def _forget_if_idle(self, owner: Owner, caller: _Caller) -> None:
        if not caller.waiting and not caller.running:
            del self._callers[owner]


def _decrease(namespace: str, *, into: Counter[str]) -> None:
    into[namespace] -= 1
    if not into[namespace]:
        del into[namespace]
