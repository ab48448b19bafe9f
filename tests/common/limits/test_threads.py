"""Overdue work and the shutdown of a shared thread pool."""

import threading

import pytest

from orch.common.limits.threads import SharedThreads
from orch.common.limits.turns import Turns
from tests.support.wait import wait_until


@pytest.mark.parametrize("how", [{}, {"cancel_futures": True}])
def test_a_shutdown_finishes_or_cancels_the_waiting_work(how):
    pool, released = SharedThreads(1, "test"), threading.Event()
    running, waiting = pool.submit(released.wait, 60), pool.submit(int)
    pool.shutdown(wait=False, **how)
    with pytest.raises(RuntimeError, match="after shutdown"):
        pool.submit(int)
    released.set()
    pool.shutdown()
    assert running.result(0) and waiting.done() and waiting.cancelled() == bool(how)


def test_overdue_work_gives_up_its_seat_each_time():
    with SharedThreads(1, "test", blocked=1) as pool:
        for _ in range(2):
            released = threading.Event()
            slow, waiting = pool.submit(released.wait, 60), pool.submit(int)
            wait_until(lambda waiting=waiting: pool.release_overdue(0) or waiting.done())
            assert not slow.done()
            released.set()


def test_a_namespace_within_its_share_runs_on_a_spare_thread():
    together = threading.Barrier(3, timeout=60)
    with SharedThreads(2, "test", spare=1) as pool:
        futures = [pool.of(namespace).submit(together.wait) for namespace in "aab"]
        assert {future.result() for future in futures} == {0, 1, 2}


async def test_the_count_of_a_namespace_includes_its_running_work():
    turns = Turns(1)
    async with turns.turn("a"):
        assert (turns.count("a"), turns.count("b")) == (1, 0)
    assert turns.count("a") == 0


def test_finished_work_is_never_overdue():
    with SharedThreads(1, "test", blocked=1) as pool:
        for _ in range(2):
            pool.submit(int).result(60)
        released = threading.Event()
        slow = pool.submit(released.wait, 20)
        wait_until(slow.running)
        pool.release_overdue(0)
        assert pool.submit(released.set).result(60) is None and slow.result()
    assert not pool._backlog.running and not pool._blocked
