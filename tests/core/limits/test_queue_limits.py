"""The exact limits of a server's queue of requests. A request's deadline is two seconds."""

import pytest

from orch.core.limits import seats
from orch.core.limits.seats import Seats, Ticket
from orch.model.tenants.shares import Owner
from orch.model.work import Limits


def pool_of(count=1, **limits):
    return Seats(Limits("requests", seats=count, deadline=2, spare=0, **limits))


def send(pool, callers, now=100, **fields):
    """The requests that have started or are queued."""
    tickets = [Ticket(Owner("team", name), **fields) for name in callers]
    return [ticket for ticket in tickets if pool.arrive(ticket, now=now)]


def test_the_spare_places_are_for_callers_with_nothing_waiting(monkeypatch):
    monkeypatch.setattr(seats, "MAX_WAITING", 3)
    monkeypatch.setattr(seats, "SPARE_WAITING", 2)
    assert "".join(ticket.owner.member for ticket in send(pool_of(), "aaaaabbcd")) == "aaaabc"


@pytest.mark.parametrize("more", [-1, 0, 1, 2])
def test_a_caller_with_very_many_waiting_requests_is_not_patient(more):
    pool = pool_of()
    _, *waiting = send(pool, "a" * (1 + seats.PATIENT_REQUESTS + more))
    assert [pool.tick(now=now)[1] for now in (101.75, 102)] == [[], waiting * (more > 0)]


@pytest.mark.parametrize(("before", "last"), [("a" * seats.PATIENT_REQUESTS, "a"), ("ab", "c")])
def test_a_caller_is_shed_for_a_while_behind_a_long_queue(before, last):
    pool, owner = pool_of(2), Owner("team", "a")
    send(pool, "xxa")
    assert pool.tick(now=102)[1] and not pool.sheds(owner, now=102)
    pool.tick(now=(now := 102 + seats.SHED_SECONDS))
    send(pool, before, now)
    assert not pool.sheds(owner, now=now)
    send(pool, last, now)
    assert [pool.sheds(owner, now=now + late) for late in (-1, 0, 1, 102)] == [True, True, False, False]


@pytest.mark.parametrize(("late", "first"), [(-1, "b"), (0, "b"), (1, "a"), (100, "a")])
def test_a_caller_that_has_missed_a_deadline_counts_as_new_only_later(late, first):
    pool, now = pool_of(), 102 + seats.SHED_SECONDS + late
    running, _ = send(pool, "xa")
    for moment in (102, now):
        pool.tick(now=moment)
    send(pool, "ab", now)
    assert pool.leave(running, now=now)[0].owner.member == first


def test_a_caller_with_a_backlog_is_not_new_when_its_running_request_ends():
    pool = pool_of(2, per_caller=1)
    running, _, _, _, new = send(pool, "axaab")
    assert pool.leave(running, now=100) == [new]


def test_an_idle_request_and_a_blocking_query_last_to_their_exact_times():
    pool = pool_of(idle=9)
    send(pool, "x")
    early, late = (send(pool, name, awaited_until=until) for name, until in (("a", 105), ("b", 999)))
    assert [pool.tick(now=now) for now in (104, 105, 109, 200)] == [([], []), ([], early), ([], []), (late, [])]


def test_the_seats_vary_between_a_half_and_eight_times_and_return_without_a_queue():
    pool = pool_of(3, target=1)
    for seconds, count, capacity in ((100, 1, 1.5), (0, 1, 3), (0, 40, 24)):
        for _ in range(5):
            for ticket in send(pool, "a" * count):
                pool.leave(ticket, now=100 + seconds)
        assert pool.capacity == capacity
