"""Restores that meet an upload or a stopped gang."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from orch.core.state.run_data import stored
from orch.model.allocs.alloc import COMPLETE, RUN, RUNNING, Allocation
from orch.model.command import AllocClientUpdate, ApplyPlanResults, StateRestore
from orch.model.errors import Conflict, Unavailable
from orch.model.run_data.stored import FINAL_NUMBER, Part
from tests.server.run_data.parts import parts_of
from tests.support.store_world import DAY, MIB, noise, saved, send
from tests.support.wait import wait_until


def propose(world, command):
    world.do(world.parts.server.replica.propose(command))


def place_gang(world):
    world.register()
    job = world.cluster.read(lambda state: state.job("default", "run"))
    fields = {"namespace": "default", "job_id": "run", "task_group": job.task_groups[0].name}
    allocs = tuple(Allocation(id=name, name=name, desired_status=RUN, client_status=RUNNING, **fields) for name in "01")
    propose(world, ApplyPlanResults(job=job, allocs_updated=allocs))


def stop_gang(world):
    propose(world, ApplyPlanResults(allocs_stopped=(Allocation(id="0"), Allocation(id="1"))))


def store_last_files(world, rank, content, **fields):
    with world.node() as remote:
        part = Part(attempt=1, number=FINAL_NUMBER, rank=rank, ranks=2, is_final=True, **fields)
        remote.commit(send(remote, {f"shard{rank}": content}, part)[0], alloc_id=str(rank))


@contextmanager
def slow_commit(world, monkeypatch, content, **fields):
    """Holds rank 0's last files in the leader's check of copies, until the block ends or sets the event.

    Yields the commit's future and that event.
    """
    durability = parts_of(world).durability
    checked = durability.checked
    is_held, may_continue = asyncio.Event(), asyncio.Event()

    async def check_slowly(check):
        result = await checked(check)
        if not is_held.is_set():
            is_held.set()
            await may_continue.wait()
        return result

    monkeypatch.setattr(durability, "checked", check_slowly)
    with ThreadPoolExecutor(1) as pool:
        commit = pool.submit(store_last_files, world, 0, content, **fields)
        try:
            wait_until(is_held.is_set)
            yield commit, may_continue
        finally:
            world.cluster.loop.call_soon_threadsafe(may_continue.set)


def exited_ranks(world):
    records = world.cluster.read(lambda state: list(stored.records(state).values()))
    return [record.part.rank for record in records if record.part and record.part.number == FINAL_NUMBER]


@pytest.mark.parametrize("is_complete", [True, False])
def test_a_gang_whose_stop_is_undone_keeps_its_generation_and_mixes_no_shards(single, is_complete):
    place_gang(single)
    restore = saved(single)
    stop_gang(single)
    for rank in (0, 1) if is_complete else (1,):
        store_last_files(single, rank, b"old")
    restore()
    with pytest.raises(Conflict, match="undone the stop"):
        store_last_files(single, 0, b"old", is_stopped=True)
    assert exited_ranks(single) == []
    store_last_files(single, 0, b"new")
    assert single.generations() == [{"shard0": b"old", "shard1": b"old"}] * is_complete
    store_last_files(single, 1, b"new")
    assert single.generations()[0] == {"shard0": b"new", "shard1": b"new"}


def test_a_commit_from_before_a_restore_does_not_replace_the_last_files_of_the_next_start(single, monkeypatch):
    place_gang(single)
    restore = saved(single)
    stop_gang(single)
    with slow_commit(single, monkeypatch, b"old", is_stopped=True):
        restore()
        stop_gang(single)
        for rank in (0, 1):
            store_last_files(single, rank, b"new", is_stopped=True)
    assert single.generations() == [{"shard0": b"new", "shard1": b"new"}]


def test_a_commit_from_before_the_stop_does_not_mark_a_restarted_rank_as_exited(single, monkeypatch):
    place_gang(single)
    restore = saved(single)
    with slow_commit(single, monkeypatch, b"old"):
        stop_gang(single)
        restore()
    assert exited_ranks(single) == []


def test_last_files_do_not_follow_a_restore_that_is_in_the_log_but_not_applied(single, monkeypatch):
    place_gang(single)
    restore = saved(single)
    replica = single.parts.server.replica
    offer = replica.offer
    with slow_commit(single, monkeypatch, b"old") as (_, may_continue):

        def offer_and_continue(command):
            if isinstance(command, StateRestore):
                may_continue.set()
            return offer(command)

        stop_gang(single)
        monkeypatch.setattr(replica, "offer", offer_and_continue)
        restore()
    assert exited_ranks(single) == []


def test_a_rank_that_a_restore_does_not_restart_can_repeat_its_commit(single, monkeypatch):
    place_gang(single)
    stop_gang(single)
    restore = saved(single)
    with slow_commit(single, monkeypatch, b"last", is_stopped=True) as (commit, _):
        restore()
    with pytest.raises(Unavailable, match="snapshot restore"):
        commit.result()
    store_last_files(single, 0, b"last", is_stopped=True)
    assert exited_ranks(single) == [0]


def test_a_rank_that_has_finished_by_itself_keeps_its_last_files(single):
    place_gang(single)
    restore = saved(single)
    store_last_files(single, 1, b"done")
    propose(single, AllocClientUpdate(alloc=(Allocation(id="1", node_id="0" * 36, client_status=COMPLETE),)))
    restore()
    assert exited_ranks(single) == [1]


def test_a_restore_keeps_the_new_upload_of_a_chunk_that_was_deleted(single):
    files = {"weights": noise(MIB)}
    single.register()
    single.store(files)
    restore = saved(single)
    single.purge()
    single.rounds(DAY)
    with single.node("other") as remote:
        assert send(remote, files)[1] == MIB
    restore()
    assert single.generations() == [files]
