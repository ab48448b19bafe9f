"""Calls share Ray calls, keep their order and deadlines, and never wait for each other's responses."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from functools import partial

import pytest

from orch.common.rpc import batching
from orch.common.rpc.batching import BULK_BYTES, Link, Sessions
from orch.model.work import WorkClass
from tests.support.cluster import until
from tests.support.stepped_clock import SteppedClock

RAY_INLINE_BYTES = 100 * 1024


class Wire:
    """A link to an actor that echoes. The method `poll` waits for `release`. `delay` schedules each transfer."""

    def __init__(self, delay: Callable[[Callable[[], None]], object] | None = None) -> None:
        self.delay = delay or asyncio.get_running_loop().call_soon
        self.release = asyncio.Event()
        self.served: list[bytes] = []
        self.sizes: list[int] = []
        self.exchanges = 0
        self.sessions = Sessions(self.serve)
        self.link = Link(self.send)

    async def serve(self, method: str, payload: bytes) -> bytes:
        self.served.append(payload)
        if method == "poll":
            await self.release.wait()
        return payload

    def send(self, batch: bytes, receive: Callable[[bytes | BaseException], None]) -> None:
        self.exchanges += 1
        self.sizes.append(len(batch))

        def reply(done: asyncio.Future[bytes]) -> None:
            self.sizes.append(len(done.result()))
            self.delay(partial(receive, done.result()))

        self.delay(lambda: self.sessions.exchange(batch).add_done_callback(reply))

    def call(self, method: str, payload: bytes = b"", timeout: float = 60.0) -> asyncio.Task[bytes]:
        deadline = asyncio.get_running_loop().time() + timeout
        return asyncio.create_task(self.link.call(method, payload, deadline=deadline))


async def turns(number: int = 50) -> None:
    for _ in range(number):
        await asyncio.sleep(0)


async def test_the_calls_of_one_event_loop_iteration_share_one_exchange() -> None:
    wire, payloads = Wire(), [b"%d\0" % number for number in range(200)]
    assert await asyncio.gather(*(wire.call("echo", payload) for payload in payloads)) == payloads
    await turns()
    assert (wire.exchanges, wire.link.in_flight) == (1, 0)


async def test_long_polls_hold_back_no_response_and_share_one_exchange() -> None:
    wire = Wire()
    polls = [wire.call("poll", b"late") for _ in range(10)]
    assert await wire.call("echo", b"early") == b"early"
    await turns()
    assert (wire.exchanges, wire.link.in_flight) == (2, 1)
    for _ in range(5):
        await wire.call("echo")
    assert wire.exchanges == 7, "a call beside a long poll costs one exchange"
    wire.release.set()
    assert await asyncio.gather(*polls) == [b"late"] * 10
    await turns()
    assert wire.link.in_flight == 0


@pytest.mark.parametrize("seed", range(10))
async def test_reordered_exchanges_deliver_each_request_once_and_in_order(seed: int) -> None:
    rng, moving = random.Random(seed), list[Callable[[], None]]()
    wire, calls, payloads = Wire(moving.append), list[asyncio.Task[bytes]](), list[bytes]()
    while len(calls) < 60 or wire.link.in_flight or not all(call.done() for call in calls):
        if len(calls) < 60 and rng.random() < 0.3:
            payloads.append(rng.randbytes(rng.choice((0, 9, 9, 9, 89_975, 200_000))))
            calls.append(wire.call(rng.choice(("echo", "echo", "poll")), payloads[-1]))
        if moving and rng.random() < 0.7:
            moving.pop(rng.randrange(len(moving)))()
        (wire.release.set if rng.random() < 0.05 else wire.release.clear)()
        await asyncio.sleep(0)
    assert [call.result() for call in calls] == payloads == wire.served
    assert max(wire.sizes) < RAY_INLINE_BYTES


async def test_a_small_call_overtakes_a_bulk_transfer() -> None:
    wire, bulk = Wire(), random.Random(1).randbytes(3 * BULK_BYTES)
    large = wire.call("echo", bulk)
    assert await wire.call("echo", b"small") == b"small"
    assert not large.done()
    assert await large == bulk
    assert max(wire.sizes) < RAY_INLINE_BYTES


async def test_a_deadline_fails_only_its_own_call() -> None:
    wire = Wire()
    patient = wire.call("poll", b"patient")
    with pytest.raises(TimeoutError):
        await wire.call("poll", timeout=0.001)
    assert not wire.link.is_usable, "nothing arrived meanwhile, so further calls do not rely on this link"
    wire.release.set()
    assert await patient == b"patient"


async def test_the_response_to_a_cancelled_call_reaches_no_other_call() -> None:
    wire = Wire()
    cancelled = wire.call("poll", b"first")
    await until(lambda: wire.served)
    cancelled.cancel()
    second = wire.call("poll", b"second")
    wire.release.set()
    assert await second == b"second"


async def test_a_failed_exchange_fails_all_open_calls_and_repeats_none() -> None:
    receivers: list[Callable[[bytes | BaseException], None]] = []
    wire = Wire()
    wire.link = Link(lambda batch, receive: receivers.append(receive))
    calls = []
    for _ in range(3):
        calls.append(wire.call("echo"))
        await turns(3)
    receivers[1](OSError("lost"))
    assert [str(error) for error in await asyncio.gather(*calls, return_exceptions=True)] == ["lost"] * 3
    await turns()
    assert len(receivers) == 3 and not wire.link.is_usable


async def test_an_idle_link_survives_a_restart_of_the_actor() -> None:
    wire = Wire()
    await wire.call("echo")
    wire.sessions = Sessions(wire.serve)
    assert await wire.call("echo", b"again") == b"again"


async def test_a_restart_between_two_exchanges_fails_the_open_calls() -> None:
    wire = Wire()
    poll = wire.call("poll")
    await wire.call("echo")  # its response used up the only exchange, and the next exchange has not arrived yet
    wire.sessions = Sessions(wire.serve)
    with pytest.raises(ConnectionResetError):
        await poll
    wire.release.set()


async def test_the_session_of_a_vanished_caller_is_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(batching, "SESSION_SECONDS", 0.01)
    wire = Wire()
    poll = wire.call("poll")
    await turns(3)
    poll.cancel()
    await until(lambda: wire.served and not wire.link.in_flight and not len(wire.sessions))
    wire.release.set()


async def test_messages_leave_in_the_order_of_their_classes() -> None:
    wire, deadline = Wire(), asyncio.get_running_loop().time() + 60
    calls = [wire.link.call("echo", work.label.encode(), deadline=deadline, work=work) for work in reversed(WorkClass)]
    await asyncio.gather(*calls)
    assert wire.served == [work.label.encode() for work in WorkClass]


async def test_a_request_whose_caller_has_left_is_not_sent() -> None:
    wire = Wire()
    large, left = wire.call("echo", bytes(3 * BULK_BYTES)), wire.call("echo", bytes(2 * BULK_BYTES))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    left.cancel()
    await large
    await until(lambda: not wire.link.in_flight)
    assert list(map(len, wire.served)) == [3 * BULK_BYTES]


@pytest.mark.parametrize(("work", "is_served"), [(WorkClass.CLUSTER, False), (WorkClass.LIVENESS, True)])
async def test_a_request_that_was_queued_past_its_deadline_is_not_started(work, is_served) -> None:
    wire, loop, queued = Wire(), asyncio.get_running_loop(), []
    await wire.call("echo", b"first")
    wire.delay = queued.append
    with pytest.raises(TimeoutError):
        await wire.link.call("echo", b"late", deadline=loop.time() + 0.01, work=work)
    expired = loop.time()
    await until(lambda: loop.time() > expired + 0.5)
    wire.delay = loop.call_soon
    queued.pop()()
    await until(lambda: not wire.link.in_flight)
    assert (b"late" in wire.served) == is_served


async def test_a_callee_that_misjudges_the_callers_clock_fails_the_call_and_the_link() -> None:
    wire = Wire()
    await wire.call("echo")
    [session] = wire.sessions._sessions.values()
    session.clock._offset -= 1000  # as if the caller's clock had stood still
    with pytest.raises(TimeoutError):
        await wire.call("echo", b"dropped")
    assert not wire.link.is_usable and b"dropped" not in wire.served


async def test_a_request_of_which_a_part_has_left_is_completed() -> None:
    """The callee would otherwise keep the first parts for as long as the session lasts."""
    queued = []
    wire = Wire(queued.append)
    size = 2 * batching.BURST * batching.BATCH_BYTES
    left = wire.call("echo", bytes(size))
    while not queued:
        await asyncio.sleep(0)
    left.cancel()
    await turns()
    wire.delay = asyncio.get_running_loop().call_soon
    for transfer in queued:
        transfer()
    await until(lambda: wire.served)
    assert list(map(len, wire.served)) == [size]


async def test_responses_leave_in_the_order_of_their_classes() -> None:
    wire, deadline, order = Wire(), asyncio.get_running_loop().time() + 60, []

    async def call(work):
        await wire.link.call("poll", b"", deadline=deadline, work=work)
        order.append(work)

    calls = []
    for work in reversed(WorkClass):
        calls.append(asyncio.create_task(call(work)))
        await turns()
    wire.release.set()
    await asyncio.gather(*calls)
    assert order == list(WorkClass)


async def test_a_class_of_a_later_release_is_served_last() -> None:
    wire, deadline = Wire(), asyncio.get_running_loop().time() + 60
    assert await wire.link.call("echo", b"new", deadline=deadline, work=len(WorkClass) + 5) == b"new"


async def test_a_caller_whose_clock_runs_slightly_slower_keeps_its_requests(monkeypatch) -> None:
    wire, clock = Wire(), SteppedClock(monkeypatch)
    await wire.call("echo")
    [session] = wire.sessions._sessions.values()
    await clock.advance(300)
    session.clock._offset -= 300 * batching.CLOCK_DRIFT / 2  # as if the caller's clock had fallen behind meanwhile
    assert await wire.call("echo", b"served", timeout=0.01) == b"served"


async def test_the_overhead_of_many_small_messages_fits_into_a_ray_call() -> None:
    wire = Wire()
    await asyncio.gather(*(wire.call("echo") for _ in range(6000)))
    assert max(wire.sizes) < RAY_INLINE_BYTES


async def test_even_the_last_class_overtakes_a_bulk_transfer() -> None:
    wire, deadline = Wire(), asyncio.get_running_loop().time() + 60
    large = wire.call("echo", bytes(3 * BULK_BYTES))
    await asyncio.sleep(0)
    await wire.link.call("echo", b"small", deadline=deadline, work=max(WorkClass))
    await large
    assert wire.served[0] == b"small"
