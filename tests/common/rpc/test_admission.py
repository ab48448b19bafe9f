"""What happens to a request that waits for a seat, and what the server reports about rejections."""

import asyncio

import pytest

from orch.common.rpc import admission as module
from orch.common.rpc.admission import ELECTION_SECONDS, MAX_REPORTED, SHED_PAUSE, Admission
from orch.common.telemetry import Telemetry
from orch.model.errors import Overloaded
from orch.model.tenants.shares import Owner
from orch.model.work import LIMITS, Limits, WorkClass
from tests.support.cases import cases
from tests.support.stepped_clock import SteppedClock

WRITE, CLIENT = WorkClass.WRITE, Owner("team", "client")


class Server:
    """Each class has one seat, and a deadline of 2 s."""

    def __init__(self, monkeypatch):
        limits = {work: Limits(usual.plural, 1, 2.0, 0, idle=60.0) for work, usual in LIMITS.items()}
        monkeypatch.setattr(module, "LIMITS", limits)
        self.clock, self.telemetry, self.lacks_leader = SteppedClock(monkeypatch), Telemetry(), False
        self.admission = Admission(self.telemetry, lambda: self.lacks_leader)
        self.seats = self.admission.seats(WRITE)
        self.requests = []

    async def send(self, owner=CLIENT, work=WRITE, **options):
        self.requests.append(asyncio.create_task(self.admission.enter(work, owner, **options)))
        await self.clock.advance()
        return self.requests[-1]

    async def occupy(self, work=WRITE):
        return (await self.send(Owner("team", "other"), work)).result()

    async def shed(self, *owners, work=WRITE):
        errors = asyncio.gather(*(self.admission.shed(work, owner) for owner in owners))
        await self.clock.advance(SHED_PAUSE)
        assert errors.done()

    def report(self):
        return [(row.what, row.namespace, row.count, row.caller) for row in self.admission.rejected()]


@pytest.fixture
async def server(monkeypatch):
    server = Server(monkeypatch)
    yield server
    for request in server.requests:
        request.cancel()
    await asyncio.gather(*server.requests, return_exceptions=True)


@pytest.mark.parametrize("work", [WorkClass.LIVENESS, WorkClass.WAITING])
async def test_class_without_seats_never_waits(server, work):
    assert (await server.send(work=work)).result() is None


@cases("work, is_free_at_once", write=(WRITE, True), read=(WorkClass.READ, False), list=(WorkClass.LIST, False))
async def test_seat_passes_to_the_next_request_after_a(server, work, is_free_at_once):
    seat, waiting = await server.occupy(work), await server.send(work=work)
    assert not waiting.done()
    seat.leave()
    assert bool(server.admission.seats(work).waiting) != is_free_at_once
    await server.clock.advance()
    assert waiting.result().work is work


@pytest.mark.parametrize("order", ["cancel settle leave", "cancel leave", "leave cancel"])
async def test_caller_that_leaves_the_queue_keeps_no_ticket(server, order):
    seat, leaving, patient = await server.occupy(), await server.send(), await server.send(Owner("team", "patient"))
    for step in order.split():
        if step == "settle":
            await server.clock.advance()
            assert server.seats.waiting.total() == 1
        else:
            {"cancel": leaving.cancel, "leave": seat.leave}[step]()
    await server.clock.advance()
    assert leaving.cancelled()
    patient.result().leave()
    assert not (server.seats.running or server.seats.waiting or server.admission._gates[WRITE]._decisions)


async def test_caller_that_has_left_the_queue_is_no_longer_patient(server):
    await server.send()
    leaving, waiting = await server.send(), await server.send()
    await server.clock.advance(10)
    assert not waiting.done()
    leaving.cancel()
    await server.clock.advance(2)
    assert isinstance(waiting.exception(), Overloaded)


@cases(
    "lacks_leader, wait, seconds",
    plain_request=(False, 0, 2),
    blocking_query=(False, 5, 5),
    request_during_an_election=(True, 0, ELECTION_SECONDS),
    long_blocking_query_during_an_election=(True, 9, 9),
)
async def test_deadline_of_a(server, lacks_leader, wait, seconds):
    await server.occupy()
    server.lacks_leader = lacks_leader
    for _ in range(2):  # the ticks start again after an empty queue
        request = await server.send(awaited_until=wait and server.clock.now + wait)
        await server.clock.advance(seconds - 0.25, steps=2)
        assert not request.done()
        await server.clock.advance(0.25)
        assert request.exception().work == "write" and "did not start the request" in str(request.exception())
    assert server.report() == [("writes", "team", 2, "client")]


@cases("has_run, keeps_seat", idle_request=(False, False), active_request=(True, True))
async def test_seat_of_an(server, has_run, keeps_seat):
    seat = await server.occupy()
    await server.clock.advance(60)
    if has_run:
        seat.note_activity()
    waiting = await server.send()
    await server.clock.advance(1)
    assert waiting.done() != keeps_seat


async def test_full_queue_rejects_at_once(server, monkeypatch):
    for name in ("MAX_WAITING", "SPARE_WAITING"):
        monkeypatch.setattr(f"orch.core.limits.seats.{name}", 0)
    await server.occupy()
    assert isinstance((await server.send()).exception(), Overloaded)


async def test_shed_requests_are_rejected_together_and_a_blocking_query_is_not_shed(server):
    await server.occupy()
    await server.send()
    await server.clock.advance(2)
    await server.send(Owner("team", "colleague"))
    await server.send()
    for _ in range(2):
        first = await server.send()
        await server.clock.advance(SHED_PAUSE / 2)
        second, query = await server.send(), await server.send(awaited_until=server.clock.now + 9)
        assert not first.done()
        await server.clock.advance(SHED_PAUSE / 2)
        assert (type(first.exception()), type(second.exception()), query.done()) == (Overloaded, Overloaded, False)


async def test_report_names_the_largest_namespaces_and_callers_for_a_minute(server):
    await server.shed(Owner("b", "x"), Owner("a", "small"), Owner("a", "large"))
    await server.clock.advance(10)
    await server.shed(Owner("a", "large"))
    await server.clock.advance(49)
    assert server.report() == [("writes", "a", 3, "large"), ("writes", "b", 1, "x")]
    await server.clock.advance(1)
    assert server.report() == [("writes", "a", 1, "large")]
    await server.shed(*(Owner(str(number)) for number in range(2 * MAX_REPORTED)), work=WorkClass.READ)
    assert len(server.report()) == MAX_REPORTED


async def test_metric_exists_for_each_class_and_counts_by_namespace(server):
    await server.shed(CLIENT)
    labels = [dict(measure.labels) for measure in server.telemetry.measures(server.clock.now)]
    assert {"class": "write", "namespace": "team"} in labels and len(labels) == len(LIMITS) + 1
