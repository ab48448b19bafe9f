"""Which requests start, and which are rejected, under any load."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest

from orch.core.limits import seats as module
from orch.core.limits.seats import Seats, Ticket
from orch.model.tenants.shares import Owner
from orch.model.work import LIMITS, Limits, WorkClass

STEP = 0.01


class Server:
    """Serves `rate` requests a second, which its seats share like a processor."""

    def __init__(self, limits, rate):
        self.seats, self.rate, self.now = Seats(limits), rate, 0.0
        self.left, self.arrived = {}, {}
        self.unqueued = 0
        self.served, self.rejected, self.latencies = Counter(), Counter(), {}

    def send(self, owner):
        ticket = Ticket(owner)
        if self.seats.sheds(owner, now=self.now) or not self.seats.arrive(ticket, now=self.now):
            self.rejected[owner] += 1
            self.unqueued += 1
            return
        self.arrived[ticket] = self.now
        if ticket.started is not None:
            self.left[ticket] = 1.0

    def open(self, owner):
        return sum(ticket.owner == owner for ticket in self.arrived)

    def give_up(self, ticket):
        del self.arrived[ticket]
        self.left.pop(ticket, None)
        self.left |= dict.fromkeys(self.seats.leave(ticket, now=self.now, has_given_up=True), 1.0)

    def step(self):
        self.now += STEP
        share = self.rate * STEP / max(len(self.left), 1)
        for ticket in list(self.left):
            ticket.active = self.now
            self.left[ticket] -= share
            if self.left[ticket] <= 1e-9:
                del self.left[ticket]
                self.served[ticket.owner] += 1
                self.latencies.setdefault(ticket.owner, []).append(self.now - self.arrived.pop(ticket))
                self.left |= dict.fromkeys(self.seats.leave(ticket, now=self.now), 1.0)
        started, rejected = self.seats.tick(now=self.now)
        self.left |= dict.fromkeys(started, 1.0)
        for ticket in rejected:
            del self.arrived[ticket]
            self.rejected[ticket.owner] += 1


@pytest.mark.parametrize("work", [WorkClass.WRITE, WorkClass.LIST])
@pytest.mark.parametrize("callers", [1, 5, 200])
def test_a_flood_keeps_the_goodput_and_spares_other_teams_and_callers(work, callers):
    server = Server(LIMITS[work], 10)
    other, colleague = Owner("other", "a"), Owner("team", "colleague")
    for step in range(2000):
        server.send(Owner("team", str(step % callers)))
        if step % 200 == 100:
            server.send(other)
            server.send(colleague)
        server.step()
    assert server.served.total() > 170 and server.rejected.total() > 1400
    assert not server.rejected[other] and max(server.latencies[other][2:]) < 1.5
    assert callers > 5 or not server.rejected[colleague]
    assert server.seats.waiting.total() <= 100 * LIMITS[work].deadline + module.PATIENT_REQUESTS


@pytest.mark.parametrize("work", LIMITS)
def test_a_client_that_waits_for_its_responses_is_not_rejected_for_its_own_load(work):
    server, client, other = Server(LIMITS[work], 4), Owner("team", "client"), Owner("team", "colleague")
    for step in range(4000):
        for _ in range(64 - server.open(client)):
            server.send(client)
        if step % 1000 == 999:
            server.send(other)
        server.step()
    assert server.served[client] >= 120 and not server.rejected[client]


def test_a_client_that_gives_up_loses_that_patience():
    """Its 60 open requests look like 60 connections, but each would start just before its client leaves."""
    server, client = Server(LIMITS[WorkClass.LIST], 2), Owner("team", "client")
    for step in range(6000):
        if step % 17 == 0:
            server.send(client)
        for ticket in [ticket for ticket, arrived in server.arrived.items() if server.now - arrived > 10]:
            server.give_up(ticket)
        server.step()
    assert server.served[client] > 100 and server.rejected[client] > 150


def test_many_light_callers_do_not_starve_a_caller_with_a_backlog():
    server, heavy = Server(LIMITS[WorkClass.LIST], 20), Owner("team", "heavy")
    for step in range(1000):
        for _ in range(10 - server.open(heavy)):
            server.send(heavy)
        server.send(Owner("team", f"new-{step}"))
        server.step()
    assert server.served[heavy] > 60 and server.served.total() - server.served[heavy] > 60


def test_the_seats_for_writes_follow_the_latency():
    limits = LIMITS[WorkClass.WRITE]
    server = Server(limits, 20)
    for rate, capacity in ((5, limits.seats / 2), (1000, limits.seats * 8)):
        server.rate = rate
        for _ in range(1000):
            for _ in range(100 - len(server.arrived)):
                server.send(Owner("team", "client"))
            server.step()
        assert server.seats.capacity == capacity


def test_a_request_that_waits_for_another_party_gives_up_its_seat():
    seats = Seats(Limits("reads", seats=1, deadline=5.0, spare=0, idle=0.5))
    first, second = Ticket(Owner("a", "1")), Ticket(Owner("a", "2"))
    assert seats.arrive(first, now=0.0) and seats.arrive(second, now=0.0)
    first.active = 0.4
    assert seats.tick(now=0.8) == ([], [])
    assert seats.tick(now=1.0) == ([second], [])
    assert seats.leave(first, now=1.1) == [] and seats.running.total() == 1


def test_a_full_queue_rejects_at_once_but_has_room_for_others(monkeypatch):
    monkeypatch.setattr(module, "MAX_WAITING", 100)
    monkeypatch.setattr(module, "SPARE_WAITING", 10)
    seats = Seats(Limits("reads", seats=1, deadline=5.0, spare=0))
    assert sum(seats.arrive(Ticket(Owner("a", "flood")), now=0.0) for _ in range(500)) == 101
    assert seats.arrive(Ticket(Owner("a", "colleague")), now=0.0)
    assert sum(seats.arrive(Ticket(Owner("b", "other")), now=0.0) for _ in range(500)) == 9
    assert not seats.arrive(Ticket(Owner("c", "late")), now=0.0)


@pytest.mark.parametrize("seed", range(20))
def test_every_request_is_decided_once_and_nothing_is_left(seed):
    rng = Random(seed)
    limits = Limits("x", rng.choice((4, 8)), 1.0, rng.choice((0, 2)), rng.choice((0.5, 99)), rng.choice((2, 99)))
    seats, now = Seats(limits), 0.0
    waiting, running = {}, {}

    def decide(started, rejected=()):
        for ticket in (*started, *rejected):
            del waiting[ticket]
        running.update(dict.fromkeys(started))

    for step in range(1500):
        now += rng.random() * 0.05
        action = rng.random()
        if action < 0.5 and step < 1000:
            ticket = Ticket(Owner(rng.choice("abc"), rng.choice("123")))
            assert seats.arrive(ticket, now=now)
            (waiting if ticket.started is None else running)[ticket] = None
        elif action < 0.9 and (group := waiting if action < 0.55 else running):
            ticket = rng.choice(list(group))
            del group[ticket]
            decide(seats.leave(ticket, now=now, has_given_up=group is waiting))
        else:
            decide(*seats.tick(now=now))
        assert seats.running.total() <= limits.seats + limits.spare and seats.waiting.total() == len(waiting)
        if seats.running.total() < limits.seats:
            assert all(sum(one.owner == held.owner for one in running) >= limits.per_caller for held in waiting)
    assert not (waiting or running or seats.running or seats._callers or seats._lines)


@pytest.mark.parametrize("has_given_up", [False, True])
def test_a_blocking_query_waits_to_its_own_end_and_shields_no_other_request(has_given_up):
    seats, owner = Seats(Limits("lists", seats=1, deadline=1.0, spare=0)), Owner("a", "watcher")
    watch, plain, left = Ticket(owner, awaited_until=10.0), Ticket(owner), Ticket(owner)
    for ticket in (Ticket(Owner("a", "other")), watch, plain, left):
        seats.arrive(ticket, now=0.0)
    seats.leave(left, now=0.0, has_given_up=has_given_up)
    rejected = [seats.tick(now=now)[1] for now in (5.0, 10.0)]
    assert rejected == ([[watch, plain], []] if has_given_up else [[plain], [watch]])


@pytest.mark.parametrize("callers", [1, 5, 50])
def test_most_of_a_lasting_flood_is_rejected_without_queueing(callers):
    server = Server(LIMITS[WorkClass.WRITE], 10)
    for number in range(4000):
        server.send(Owner("team", str(number % callers)))
        if number % 2:
            server.step()
    assert server.served.total() > 170
    assert server.unqueued > server.rejected.total() * 0.6


def test_a_caller_is_shed_only_after_a_missed_deadline_and_only_behind_others_of_its_namespace():
    seats, client = Seats(Limits("writes", seats=1, deadline=1.0, spare=0)), Owner("a", "client")
    colleague = Ticket(Owner("a", "colleague"), awaited_until=99.0)
    for ticket in (Ticket(Owner("a", "running")), colleague, Ticket(Owner("b", "other"), 99.0), Ticket(client)):
        seats.arrive(ticket, now=0.0)
    assert not seats.sheds(client, now=0.5), "a burst gets the whole deadline"
    assert [ticket.owner for ticket in seats.tick(now=1.0)[1]] == [client]
    assert not seats.sheds(client, now=1.0), "each caller keeps a place in the queue"
    for _ in range(module.PATIENT_REQUESTS):
        seats.arrive(Ticket(client), now=1.0)
    assert seats.sheds(client, now=1.0)
    assert not seats.sheds(client, now=1.1 + module.SHED_SECONDS)
    seats.leave(colleague, now=1.0)
    assert not seats.sheds(client, now=1.0), "the rest of the namespace's queue is the client's own load"


@pytest.mark.parametrize("work", [WorkClass.WRITE, WorkClass.LIST])
@pytest.mark.parametrize(("namespaces", "connections"), [(2, 64), (16, 64), (16, 128)])
def test_a_clients_requests_in_other_namespaces_are_its_own_load(work, namespaces, connections):
    server = Server(LIMITS[work], 8)
    owners = [Owner(str(number), "client") for number in range(namespaces)]
    for step in range(1000):
        for owner in owners if step % 20 == 0 else ():
            for _ in range(connections // namespaces - server.open(owner)):
                server.send(owner)
        server.step()
    assert server.served.total() > 60
    assert bool(server.rejected.total()) == (connections > 64)


@pytest.mark.parametrize(("work", "rate"), [(WorkClass.WRITE, 13), (WorkClass.LIST, 5)])
def test_the_backlog_of_one_colleague_sheds_no_client_that_waits_for_its_responses(work, rate):
    server, clients = Server(LIMITS[work], rate), (Owner("team", "a"), Owner("team", "b"))
    for step in range(1500):
        for client in clients if step % 25 == 0 else ():
            for _ in range(32 - server.open(client)):
                server.send(client)
        server.step()
    assert 0 < server.rejected.total() < server.served.total() and not server.unqueued


def test_a_flood_of_slow_lists_runs_one_at_a_time_so_that_each_ends_sooner():
    limits, other = LIMITS[WorkClass.LIST], Owner("other", "a")
    server = Server(limits, 0.33)
    for step in range(6000):
        if step % 10 == 0:
            server.send(Owner("team", str(step // 10 % 50)))
        if step == 3000:
            server.latencies.clear()
        server.step()
    latencies = [seconds for own in server.latencies.values() for seconds in own]
    assert len(latencies) >= 9 and max(latencies) < limits.deadline + 3.1
    server.send(other)
    assert server.seats.running == {"team": 1, "other": 1}
    while server.arrived:
        server.step()
    for _ in range(3000):
        for owner in (Owner("team", name) for name in "abc"):
            if not server.open(owner):
                server.send(owner)
        assert not server.seats.waiting, "a few slow lists run together"
        server.step()


@pytest.mark.parametrize(("clients", "is_throttled"), [(1, False), (4, True)])
def test_only_competition_throttles_writes_that_take_under_a_second(clients, is_throttled):
    server = Server(LIMITS[WorkClass.WRITE], 25)
    owners = [Owner("team", str(number)) for number in range(clients)]
    for _ in range(1000):
        server.step()
        for owner in owners:
            for _ in range(20 // clients - server.open(owner)):
                server.send(owner)
    assert bool(server.seats.waiting) == is_throttled and not server.rejected
