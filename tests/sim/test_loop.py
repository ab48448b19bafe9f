"""A simulation sees what went wrong in the virtual loop's callbacks."""

import asyncio
import sys
from contextlib import closing
from random import Random

import pytest

from orch.sim.loop import Endless, VirtualLoop


@pytest.fixture
def loop():
    with closing(VirtualLoop(Random(1))) as loop:
        yield loop


def test_a_callbacks_error_reaches_the_caller_and_the_loop_can_go_on(loop):
    seen = []
    loop.call_later(1, int, "x")
    loop.call_later(2, lambda: seen.append((asyncio.get_running_loop(), loop.time())))
    with pytest.raises(ValueError, match="'x'"):
        loop.run_until(5)
    loop.run_until(5)
    assert seen == [(loop, 2)] and loop.time() == 5


def test_callbacks_that_never_let_time_pass_are_reported(loop):
    def again():
        loop.call_soon(again)

    again()
    loop.call_later(1, int)
    with pytest.raises(Endless):
        loop.run_until(5, limit=100)


def test_the_garbage_collector_cannot_schedule_the_end_of_a_generator(loop):
    hooks = []
    loop.call_soon(lambda: hooks.extend(sys.get_asyncgen_hooks()))
    loop.run_until(0)
    assert hooks == [None, None]


def test_a_wait_with_a_timeout_wakes_in_the_same_order_on_every_python(loop):
    event, woken = asyncio.Event(), []

    async def wait_with_timeout():
        await asyncio.wait_for(event.wait(), 5)
        woken.append("with a timeout")

    async def wait():
        await event.wait()
        woken.append("without")

    tasks = [loop.create_task(work()) for work in (wait_with_timeout, wait)]
    loop.call_later(1, event.set)
    loop.run_until(2)
    assert all(task.done() for task in tasks) and woken == ["with a timeout", "without"]


@pytest.mark.parametrize(
    ("timeout", "outcome"), [(-1, (0, "late")), (0, (0, "late")), (1, (1, "late")), (None, (2, "done"))]
)
def test_a_wait_ends_at_its_timeout(loop, timeout, outcome):
    async def wait():
        try:
            result = await asyncio.wait_for(asyncio.sleep(2, "done"), timeout)
        except TimeoutError:
            result = "late"
        return loop.time(), result

    task = loop.create_task(wait())
    loop.run_until(3)
    assert task.result() == outcome
