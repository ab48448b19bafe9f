"""A node agent frees removed allocations without waiting for Python's garbage collector."""

import asyncio
import gc
import weakref
from random import Random

import pytest

from orch.common.platform.memory_tuning import (
    LARGE_BUFFER,
    LARGEST_KEPT,
    MIN_REMOVED,
    TRANSFER_FAULTS,
    TRIM_GROWTH,
    keep_buffers,
    reclaim,
    release_large_buffers,
    shrink_server,
    unkept_buffers,
)
from orch.sim.cluster.world import close_tasks
from orch.sim.loop import VirtualLoop
from tests.support.cluster import until


class Runner:
    def __init__(self) -> None:
        self.cycle = self


async def test_removed_runners_are_freed() -> None:
    runners = {str(number): Runner() for number in range(MIN_REMOVED + 1)}
    first = weakref.ref(runners["0"])
    gc.disable()
    task = asyncio.create_task(reclaim(lambda: set(runners), period=0.01))
    try:
        await asyncio.sleep(0)
        for number in range(MIN_REMOVED):
            del runners[str(number)]
        await until(lambda: first() is None)
    finally:
        task.cancel()
        gc.enable()


async def test_a_server_compacts_its_log_once_after_a_large_collection():
    counts, compacted_at = [0, 90_000, 80_000, 80_000, 30_000, 100, 100, 0, 0], []

    async def compact():
        compacted_at.append(list(counts))

    with pytest.raises(IndexError):
        await shrink_server(lambda: counts.pop(0), compact, period=0)
    assert compacted_at == [[0, 0]]


async def test_a_server_frees_pages_only_after_it_has_grown(monkeypatch):
    sizes, now, trimmed_at = [5, 5.5, 6, 6, 6.5, 8, 2, 2.5, 3], [], []

    def count():
        now[:] = [sizes.pop(0)]
        return 0

    monkeypatch.setattr("orch.common.platform.memory_tuning._resident", lambda: now[0] * TRIM_GROWTH)
    monkeypatch.setattr("orch.common.platform.memory_tuning._trim_heap", lambda: trimmed_at.extend(now))
    with pytest.raises(IndexError):
        await shrink_server(count, pytest.fail, period=0)
    assert trimmed_at == [6, 8, 3]


def test_a_server_keeps_large_buffers_only_around_a_transfer(monkeypatch):
    loop, changes = VirtualLoop(Random(1)), []
    monkeypatch.setattr("orch.common.platform.memory_tuning.LINUX", True)
    monkeypatch.setattr(
        "orch.common.platform.memory_tuning._page_faults",
        lambda: 1000 * loop.time() + TRANSFER_FAULTS * (loop.time() > 99.5),
    )
    monkeypatch.setattr(
        "orch.common.platform.memory_tuning.keep_buffers", lambda size: changes.append((round(loop.time()), size))
    )
    loop.create_task(release_large_buffers())
    loop.run_until(300.0)
    close_tasks(loop)
    assert changes == [(0, LARGE_BUFFER), (100, LARGEST_KEPT), (130, LARGE_BUFFER)]


async def test_garbage_that_outlived_a_collection_is_freed_before_the_node_fills_up_again(monkeypatch):
    counts, seen, collected_at = [2000, *range(0, 1000, 50)], [], []

    def alloc_ids():
        seen.append(counts.pop(0))
        return set(range(seen[-1]))

    monkeypatch.setattr("orch.common.platform.memory_tuning._trim_heap", lambda: collected_at.append(seen[-1]))
    with pytest.raises(IndexError):
        await reclaim(alloc_ids, period=0)
    assert collected_at == [0, 200, 400, 800]


def test_unkept_buffers_suspend_the_threshold_of_a_transfer_only_for_their_block(monkeypatch):
    sizes = []
    monkeypatch.setattr("orch.common.platform.memory_tuning._kept_size", [])
    monkeypatch.setattr("orch.common.platform.memory_tuning._call_glibc", lambda _, __, size: sizes.append(size))
    with unkept_buffers():
        assert sizes == [], "a process that has set no threshold keeps glibc's own"
    keep_buffers(LARGEST_KEPT)
    with unkept_buffers():
        assert sizes[-1] == LARGE_BUFFER
    assert sizes[-1] == LARGEST_KEPT
    with pytest.raises(ValueError, match="literal"), unkept_buffers():
        int("no number")
    assert sizes[-1] == LARGEST_KEPT
