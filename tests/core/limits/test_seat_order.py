"""The order in which the callers of one namespace get a seat, and the exact times of a deadline."""

import pytest

from orch.core.limits.seats import SEATS_STEP, Seats, Ticket
from orch.model.tenants.shares import Owner
from orch.model.work import Limits


def arrived(callers, seats=1, spare=0, **limits):
    pool = Seats(Limits("requests", seats=seats, deadline=2, spare=spare, **limits))
    tickets = [Ticket(Owner("team", name)) for name in callers]
    assert all(pool.arrive(ticket, now=100) for ticket in tickets)
    return pool, tickets


def test_new_callers_alternate_with_callers_that_have_a_backlog():
    pool, (running, *waiting) = arrived("aaaabbcd")
    order = ""
    for _ in waiting:
        (running,) = pool.leave(running, now=100)
        order += running.owner.member
    assert order == "bacbdaa"


def test_a_caller_at_its_own_limit_leaves_a_free_seat_and_misses_no_deadline():
    pool, (first, second, other) = arrived("aab", seats=3, per_caller=1)
    assert pool.tick(now=200) == ([], []) and pool.leave(other, now=200) == []
    assert pool.leave(first, now=200) == [second]


@pytest.mark.parametrize(("callers", "seconds"), [("bbbba", 2), ("aabba", 4), ("aaaba", 8)])
def test_only_the_wait_behind_other_callers_counts(callers, seconds):
    pool, tickets = arrived(callers, seats=4)
    assert pool.tick(now=100 + seconds - 0.25) == ([], [])
    later = Ticket(tickets[-1].owner)
    pool.arrive(later, now=100 + seconds - 0.25)
    assert [pool.tick(now=100 + rounds * seconds)[1] for rounds in (1, 2)] == [tickets[-1:], [later]]


@pytest.mark.parametrize(
    ("callers", "seconds", "steps"),
    [("ab" * 5, 1, 1), ("ab" * 5, 1.5, -1), ("a", 1, 0), ("a" * 9, 2.5, 1), ("a" * 9, 3, -1), ("a" * 65, 1.5, -1)],
)
def test_the_seats_grow_only_if_quick_requests_wait(callers, seconds, steps):
    pool, tickets = arrived(callers, seats=4, target=1)
    pool.leave(tickets[0], now=100 + seconds)
    assert pool.capacity == 4 + steps * SEATS_STEP


def test_only_a_namespace_within_its_share_gets_a_spare_seat():
    pool, _ = arrived("abc", seats=2, spare=2)
    for namespace in ("second", "second", "third", "fourth"):
        pool.arrive(Ticket(Owner(namespace)), now=100)
    assert pool.running == {"team": 2, "second": 1, "third": 1}


def test_a_crowd_loses_a_seat_for_each_slow_request_and_regains_seats_up_to_the_usual_number():
    pool, tickets = arrived("abcdefghijkl", seats=2, shares_loop=True)
    capacities = []
    for ticket, now in zip(tickets, (103, 103, 105, 105, 105), strict=False):
        pool.leave(ticket, now=now)
        capacities.append(pool.capacity)
    assert capacities == [1, 1, 1 + SEATS_STEP, 2, 2]


@pytest.mark.parametrize(("callers", "capacity"), [("abcd", 2), ("abcde", 1)])
def test_a_crowd_has_more_than_two_callers_for_each_seat(callers, capacity):
    pool, tickets = arrived(callers, seats=2, shares_loop=True)
    pool.leave(tickets[0], now=103)
    assert pool.capacity == capacity


@pytest.mark.parametrize(("has_given_up", "change"), [(False, 0), (True, -SEATS_STEP)])
def test_a_lone_caller_gets_the_longer_target_only_while_it_is_patient(has_given_up, change):
    pool, tickets = arrived("aaa", seats=2, target=1)
    pool.leave(tickets[2], now=100, has_given_up=has_given_up)
    pool.leave(tickets[0], now=102)
    assert pool.capacity == 2 + change


def test_a_later_arrival_does_not_restart_the_wait_of_the_queue():
    pool, (_, waiting) = arrived("ab")
    pool.arrive(Ticket(Owner("team", "c")), now=101.5)
    assert waiting in pool.tick(now=102)[1]
