"""The rule and its adapters."""

import asyncio
import threading
from collections import Counter
from contextlib import suppress
from itertools import permutations
from pathlib import Path
from random import Random

import pytest

from orch.common.limits.slots import Slots
from orch.common.limits.threads import SharedThreads, release_seat
from orch.common.limits.turns import Turns
from orch.model.tenants.shares import (
    OverShare,
    Owner,
    Pool,
    admits,
    eviction_order,
    furthest_over,
    honoured,
    overdrawn,
    service_order,
)


def test_the_manual_lists_every_pool():
    manual = (Path(__file__).parents[3] / "docs/reference/limits.md").read_text()
    assert [pool for pool in Pool if f"\n| {pool} |" not in manual] == []


def test_the_rule():
    assert furthest_over({"a": 50, "b": 90}, {"a": 10, "b": 80}) == "a"
    assert admits({"a": 9}, "a", 1, 10, spare=5) and not admits({"a": 10}, "a", 1, 10, spare=5)
    assert admits({"a": 10}, "b", 5, 10, spare=9) and not admits({"a": 10}, "b", 6, 10, spare=9)
    assert list(eviction_order(["b3", "a2", "a4"], lambda item: item[0], lambda item: int(item[1]))) == [
        "a2",
        "a4",
        "b3",
    ]
    assert service_order(["a1", "a2", "a3", "b1"], lambda item: item[0]) == ["a1", "b1", "a2", "a3"]


@pytest.mark.parametrize("items", list(permutations(["b2", "a8", "a2"])))
def test_an_item_in_use_stays_and_counts_for_its_namespace(items):
    order = eviction_order(items, lambda item: item[0], lambda item: int(item[1]), lambda item: item == "a8")
    assert list(order) == ["a2", "b2"]


def test_a_shortfall_comes_off_the_largest_requests_first():
    requests = {"a": 60, "b": 3, "c": 20}
    assert honoured(requests, 100) == requests
    assert honoured(requests, 53) == {"a": 30, "b": 3, "c": 20}
    assert honoured(requests, 23) == {"a": 10, "b": 3, "c": 10}
    assert honoured(requests, -1) == {"a": 0, "b": 0, "c": 0}


@pytest.mark.parametrize(
    ("use", "requests", "shares"),
    [
        pytest.param((4000, 600), (6000, 300), {0: 3550}, id="a modest overrun beside a request that is too large"),
        pytest.param((2500, 1300, 0), (3000, 300, 6000), {1: 300}, id="an unused request cuts no other"),
        pytest.param((3000, 600, 600), (3000, 300, 300), {}, id="requests that fit"),
        pytest.param((600,), (1000,), {}, id="less than the margin"),
    ],
)
def test_who_may_have_to_give_way(use, requests, shares):
    assert overdrawn(dict(enumerate(use)), dict(enumerate(requests)), lacking=450, margin=800) == shares


@pytest.mark.parametrize("seed", range(5))
def test_greedy_namespaces_end_with_equal_slots_however_many_members_they_have(seed):
    random = Random(seed)
    held = {}
    slots = Slots(Pool.STREAMS, 30, lambda key, _: held.pop(key))
    owners = [Owner("b"), Owner("c"), *(Owner("a", str(number)) for number in range(10))]
    for key in range(1000):
        with suppress(OverShare):
            slots.take(key, owner := random.choice(owners))
            held[key] = owner
        assert len(slots) == len(held) == min(key + 1, 30)
    assert Counter(held.values()) == {owner: 1 if owner.member else 10 for owner in owners}


async def test_a_cancelled_waiter_keeps_no_turn():
    turns = Turns(1)

    async def work():
        async with turns.turn("b"):
            return "done"

    async with turns.turn("a"):
        waiting, just_started, last = (asyncio.create_task(work()) for _ in range(3))
        await asyncio.sleep(0)
        waiting.cancel()
        await asyncio.wait([waiting])
    just_started.cancel()
    assert await last == "done" and not turns.count("b")


def test_namespaces_take_turns_on_a_thread():
    threads = SharedThreads(1, "test")
    released = threading.Event()
    order = []
    threads.of("a").submit(released.wait)
    for namespace in "aaabb":
        threads.of(namespace).submit(order.append, namespace)
    released.set()
    threads.shutdown()
    assert "".join(order) == "babaa"


def test_the_larger_owner_loses_its_newest_slot():
    evicted = []
    slots = Slots(Pool.STREAMS, 4, lambda key, _: evicted.append(key))
    for key in ("a1", "a2", "a3", "a4", "b1", "b2"):
        slots.take(key, Owner(key[0]))
    assert evicted == ["a4", "a3"]


def test_a_holder_that_takes_its_slot_again_has_one_slot_under_its_new_owner():
    evicted = []
    slots = Slots(Pool.STREAMS, 2, lambda key, _: evicted.append(key))
    for key, namespace in ("1a", "2a", "2a", "2b"):
        slots.take(key, Owner(namespace))
    assert (len(slots), evicted) == (2, [])
    with pytest.raises(OverShare):
        slots.take("3", Owner("b"))


def test_only_so_many_blocked_threads_give_up_their_seats():
    threads = SharedThreads(1, "test", blocked=1)
    all_wait, released = threading.Barrier(3, timeout=30), threading.Event()

    def block():
        release_seat()
        all_wait.wait()
        return released.wait(30)

    first, second, third = threads.submit(block), threads.submit(block), threads.submit(int)
    all_wait.wait()
    threads.shutdown(wait=False, cancel_futures=True)
    released.set()
    assert first.result() and second.result() and third.cancelled()
    with pytest.raises(RuntimeError, match="after shutdown"):
        threads.submit(int)


def test_work_that_raises_frees_its_thread():
    with SharedThreads(1, "test") as threads:
        assert isinstance(threads.submit(int, "x").exception(30), ValueError)
        assert threads.submit(int, "1").result(30) == 1
