"""What one caller and one request may use of a server, and what a request gives back."""

import asyncio
import contextvars
from types import SimpleNamespace

import pytest
from cachetools import FIFOCache

from orch.common.rpc.admission import SHED_PAUSE, Admission
from orch.common.telemetry import Telemetry
from orch.model.errors import Overloaded
from orch.model.work import WorkClass
from orch.server.api.http import callers as module
from orch.server.api.http.callers import FREE_BYTES, LIST_SECONDS, TURN_SECONDS, Callers, TooManyRequests, Visit
from tests.support.cases import cases
from tests.support.stepped_clock import SteppedClock

MIB = 1 << 20
READ, LIST = WorkClass.READ, WorkClass.LIST


class Server:
    def __init__(self, monkeypatch):
        self.clock, self.cpu_seconds = SteppedClock(monkeypatch), 0.0
        clocks = SimpleNamespace(monotonic=self.clock.read, process_time=lambda: self.cpu_seconds)
        monkeypatch.setattr(module, "time", clocks)
        options = {"http_body_memory_mb": "64", "http_max_waiting_per_token": "2"}
        self.callers = Callers(options, Admission(Telemetry()))

    def visit(self, name="a", namespace="team", *, has_acl=True):
        """A name that starts with a digit is an address without a token."""
        return Visit(
            self.callers.named(name, is_anonymous=name[0].isdigit(), has_acl=has_acl), "GET", lambda: namespace
        )

    def running(self, work):
        return self.callers.admission.seats(work).running.total()

    async def start(self, coroutine):
        task = asyncio.create_task(coroutine)
        await self.clock.advance()
        return task


@pytest.fixture
async def server(monkeypatch):
    return Server(monkeypatch)


@cases(
    "earlier, last, extra_bytes, error",
    half_for_one_caller=([], ("a", "x", 32), 0, ""),
    more_than_half=([], ("a", "x", 32), 1, "of a would take more than 32 MiB"),
    two_bodies_of_one_caller=([("a", "x", 32)], ("a", "x", 0), 1, "of a would take"),
    small_body_at_the_limit=([("a", "x", 32), ("b", "x", 32)], ("a", "x", 0), 0, ""),
    sixteenth_without_a_token=([("1", "x", 2)], ("2", "x", 2), 0, ""),
    more_without_a_token=([("1", "x", 2)], ("2", "x", 2), 1, "without a valid token"),
    third_token_of_a_full_namespace=([("a", "x", 32), ("b", "x", 32)], ("c", "x", 0), 1, '"x"'),
    spare_quarter_for_another_namespace=([("a", "x", 32), ("b", "x", 32)], ("c", "y", 16), 0, ""),
    more_than_the_spare_quarter=([("a", "x", 32), ("b", "x", 32)], ("c", "y", 16), 1, "http_body_memory_mb"),
)
async def test_memory_for_bodies(server, earlier, last, extra_bytes, error):
    visits = [server.visit(name, namespace) for name, namespace, _ in (*earlier, last)]
    for visit, (*_, mebibytes) in zip(visits, earlier, strict=False):
        visit.hold(FREE_BYTES + 1)
        visit.hold(FREE_BYTES + mebibytes * MIB)
    size = FREE_BYTES + last[2] * MIB + extra_bytes
    if error:
        with pytest.raises(TooManyRequests, match=error):
            visits[-1].hold(size)
    else:
        visits[-1].hold(size)
    for visit in visits:
        visit.release()
    assert not server.callers.body_bytes and not any(visit.caller.memory.held for visit in visits)


@cases("has_acl, is_limited", with_acls=(True, True), without_acls=(False, False))
async def test_limit_of_streams(server, has_acl, is_limited):
    caller = server.visit(has_acl=has_acl).caller
    for _ in range(2):
        with caller.waiting(), caller.waiting():
            try:
                with caller.waiting():
                    assert not is_limited
            except TooManyRequests:
                assert is_limited


@cases(
    "names, idle_seconds, steps, pause",
    lone_caller=("aa", 0, [0.125], 0),
    short_turn_beside_a_competitor=("ba", 0, [TURN_SECONDS / 4], 0),
    whole_turn_beside_a_competitor=("ba", 0, [TURN_SECONDS], TURN_SECONDS),
    steps_add_up=("ba", 0, [0.0625, 0.0625], 0.125),
    very_long_turn=("ba", 0, [9], module.MAX_PAUSE),
    recent_competitor=("ba", module.ACTIVE_SECONDS - 1, [0.125], 0.125),
    competitor_that_has_gone=("ba", module.ACTIVE_SECONDS, [0.125], 0),
)
async def test_pause_of_a_caller(server, names, idle_seconds, steps, pause):
    *_, visit = map(server.visit, names)
    await server.clock.advance(idle_seconds)
    for _ in range(2):
        for seconds in steps:
            visit.on_step(seconds)
        turn = await server.start(visit.caller.turn())
        await server.clock.advance(0.75 * pause)
        assert turn.done() == (not pause)
        await server.clock.advance(0.25 * pause + 1e-6)
        assert turn.done()


async def test_turn_wakes_urgent_requests_first_and_then_all_others(server, monkeypatch):
    monkeypatch.setattr(module, "WAKE_AT_ONCE", 2)
    *_, visit = map(server.visit, "ba")
    visit.caller.charge(0.125)
    order = []

    async def request(work):
        await visit.first_turn(work)
        order.append(work)

    classes = [LIST, WorkClass.WRITE, WorkClass.CLUSTER, READ, WorkClass.OPERATOR, WorkClass.LIVENESS]
    cancelled, *_ = [await server.start(request(work)) for work in classes]
    cancelled.cancel()
    await server.clock.advance(0.125)
    assert order == [*classes[4:], *classes[1:4]] and not any(visit.caller.arrivals.values())


@cases(
    "work, rejected_as",
    write=(WorkClass.WRITE, "write"),
    stream=(WorkClass.WAITING, "read"),
    health_check=(WorkClass.LIVENESS, ""),
)
async def test_full_queue_for_a_turn_rejects_a(server, monkeypatch, work, rejected_as):
    monkeypatch.setattr(module.seats, "MAX_WAITING", 1)
    *_, visit = map(server.visit, "ba")
    visit.caller.charge(0.125)
    first, second = [await server.start(visit.first_turn(work)) for _ in range(2)]
    await server.clock.advance(SHED_PAUSE)
    assert first.exception() is None and getattr(second.exception(), "work", "") == rejected_as


async def test_request_has_one_seat_at_a_time_until_its_release(server):
    visit = server.visit()
    for work in (READ, READ, LIST):
        await visit.enter(work)
        assert server.running(work) == 1
    await server.clock.advance()
    assert (visit.work, server.running(READ)) == (LIST, 0)
    visit.release()
    await server.clock.advance()
    assert (visit.work, server.running(LIST)) == (None, 0)


@cases("wait, is_listed", plain_request=(0, True), blocking_query=(1, False))
async def test_repetition_can_be_shed_while_the_url_waits_as_a(server, wait, is_listed):
    running = [server.visit(name) for name in "bcd"]
    visits = [server.visit(), server.visit()]
    for visit in running:
        await visit.enter(LIST)
    for visit in visits:
        visit.awaited_until = wait and server.clock.now + wait
    requests = [await server.start(visit.arrive(LIST, "/v1/jobs")) for visit in visits]
    assert list(visits[0].caller.queued) == [("GET", "/v1/jobs")] * is_listed
    for _ in range(8):
        for visit in running:
            visit.on_step(0.0)  # keeps its seat
        await server.clock.advance(0.375)
    assert [type(request.exception()) for request in requests] == [Overloaded] * 2 and not visits[0].caller.queued


@cases(
    "reads, lists",
    quick_read=([("jobs", LIST_SECONDS / 2)], []),
    long_read=([("jobs", LIST_SECONDS)], ["jobs"]),
    read_in_several_slices=([("jobs", None)], ["jobs"]),
    list_that_has_become_short=([("jobs", 1), ("jobs", 0)], []),
    least_recent_list=([("jobs", 1), ("nodes", 1), ("jobs", 1), ("evals", 1)], ["jobs", "evals"]),
)
async def test_memory_of_long_lists_after_a(server, monkeypatch, reads, lists):
    monkeypatch.setattr(server.callers, "lists", FIFOCache(2))
    for key, seconds in reads:
        visit = server.visit()
        visit.on_step(LIST_SECONDS)  # before the read, as for its authorization
        was_list = visit.was_list(key)
        await visit.begin_read(key)
        assert (visit.work is LIST) == was_list
        if seconds is None:
            await visit.become_list()
            assert visit.work is LIST and visit.was_list(key)
        else:
            visit.on_step(seconds)
        visit.release()
        await server.clock.advance()
    assert [key for key in ("jobs", "nodes", "evals") if server.visit().was_list(key)] == lists
    assert not server.visit(namespace="other").was_list("jobs")


@pytest.mark.parametrize("step", [module.rest, lambda: module.on_thread(int)], ids=["rest", "thread"])
async def test_running_request_waits_for_its_callers_turn(server, monkeypatch, step):
    monkeypatch.setattr(asyncio, "to_thread", lambda work: asyncio.sleep(0, work()))
    *_, visit = map(server.visit, "ba")
    visit.caller.charge(0.125)
    context = contextvars.copy_context()
    context.run(module.current.set, visit)
    request = asyncio.create_task(step(), context=context)
    await server.clock.advance(0.0625)
    assert not request.done()
    await server.clock.advance(0.125, steps=2)
    assert request.exception() is None


async def test_write_never_becomes_a_list(server):
    visit = server.visit()
    await visit.become_list()
    visit.on_step(LIST_SECONDS)
    assert visit.work is None
    visit.release()
    assert not server.callers.lists


@cases(
    "names, work, is_busy, gaps",
    lone_list=("a", LIST, True, 0),
    read_beside_a_competitor=("ba", READ, True, 0),
    list_in_an_idle_process=("ba", LIST, False, 1),
    list_in_a_busy_process=("ba", LIST, True, 4),
)
async def test_rest_of_a(server, names, work, is_busy, gaps):
    *_, visit = map(server.visit, names)
    await visit.enter(work)
    context = contextvars.copy_context()
    context.run(module.current.set, visit)
    rest = asyncio.create_task(module.rest(), context=context)
    server.cpu_seconds = 5.0  # used before the rest
    await server.clock.advance()
    for _ in range(gaps):
        assert not rest.done()
        server.cpu_seconds += module.LIST_GAP * is_busy
        await server.clock.advance(1.01 * module.LIST_GAP)
    assert rest.done() and context.run(module.namespace) == "team"


@cases("names, running", one_caller=("aaa", module.THREADS), one_namespace=("abcde", module.ALL_THREADS))
async def test_limit_of_threads_for(server, names, running):
    started, may_end = [], asyncio.Event()

    async def work():
        started.append(True)
        return await may_end.wait()

    requests = [await server.start(server.visit(name).expensive(work)) for name in names]
    assert len(started) == running
    requests.append(await server.start(server.visit("z", "other").expensive(work)))
    assert len(started) == running + 1
    may_end.set()
    await server.clock.advance(1, steps=4)
    assert all(request.result() for request in requests) and not module._running


async def test_urgent_requests_beyond_one_turn_get_further_turns(server, monkeypatch):
    monkeypatch.setattr(module, "WAKE_AT_ONCE", 1)
    *_, visit = map(server.visit, "ba")
    visit.caller.charge(0.125)
    turns = [await server.start(visit.caller.turn(is_urgent=True)) for _ in range(2)]
    await server.clock.advance(0.125)
    assert all(turn.done() for turn in turns)


async def test_request_waits_again_if_an_earlier_request_uses_up_their_turn(server):
    *_, visit = map(server.visit, "ba")
    visit.caller.charge(0.125)

    async def request():
        await visit.caller.turn()
        visit.caller.charge(0.125)

    requests = [await server.start(request()) for _ in range(2)]
    for expected in ([True, False], [True, True]):
        await server.clock.advance(0.125)
        assert [one.done() for one in requests] == expected


async def test_seat_counts_for_the_namespace_of_its_request(server):
    await server.visit("a", "team").enter(READ)
    assert server.callers.admission.seats(READ).running == {"team": 1}


async def test_failed_work_on_a_thread_frees_the_callers_thread(server):
    async def work():
        raise ValueError

    visit = server.visit()
    for _ in range(module.THREADS + 1):
        request = await server.start(visit.expensive(work))
        await server.clock.advance()
        assert isinstance(request.exception(), ValueError)


async def test_a_body_is_freed_while_its_namespace_is_over_its_share(server):
    visits = [server.visit(*names) for names in (("a", "x"), ("b", "x"), ("c", "y"))]
    for visit, size in zip(visits, (16 * MIB, MIB, 16 * MIB), strict=True):
        visit.hold(FREE_BYTES + size)
    server.callers.body_limit = MIB
    visits[1].release()
    assert visits[1].caller.memory.held == 0
