"""What a server does when its state is stale, or changes between a decision and its effect."""

import asyncio

import pytest
from msgspec.structs import replace

from orch.core.raft.messages import ConfState
from orch.core.run_data import protocol, rules
from orch.core.state.run_data import stored
from orch.model.errors import DataLost, NoLeader, NotFound
from orch.model.run_data.generations import id_of
from orch.model.run_data.stored import GARBAGE, Part
from orch.server.run_data.inputs import find_inputs
from orch.server.run_data.scrubs import Scrubs
from orch.server.run_data.sweeps import Sweeps
from orch.server.run_data.tours import all_on_disks
from tests.server.run_data.parts import SIZED, bucket_world, found, parts_of, raising, reserved, segments_of
from tests.server.run_data.segments import store
from tests.support.many_chunks import shards
from tests.support.store_world import DAY, files_of, world_of


def test_a_server_without_a_quorum_deletes_reports_and_claims_nothing(tmp_path, monkeypatch):
    with world_of(tmp_path / "cluster", options={"run_data.url": str(tmp_path / "shared")}) as world:
        run_data, parts, job = world.parts.server.run_data, parts_of(world), ("default", "run")
        scrubs, name = Scrubs(parts.host, parts.workers, parts.copies, parts.repair, {}), f"1-a/00/{'0' * 64}-i"
        parts.copies.disk.put(name, b"just reserved")
        parts.copies.suspects.add(name)
        monkeypatch.setattr(parts.host, "read_barrier", raising(NoLeader()))
        with pytest.raises(NoLeader):
            world.do(run_data.ownership.confirm(will_write=True))
        assert not (tmp_path / "shared").exists()
        world.do(run_data.ownership.take_over())
        for work in (
            scrubs.delete_files,
            scrubs.reread_suspects,
            parts.listings.count_orphans,
            lambda: parts.copies.get(("1-a", bytes(32))),
            lambda: find_inputs(parts.host, protocol.FindInputs(job=job, sources=())),
            lambda: run_data.ask(protocol.DISCARD, protocol.Describe(job=job)),
        ):
            with pytest.raises(NoLeader):
                world.do(work())
        assert parts.copies.disk.has(name) and name in parts.copies.suspects


def test_a_read_reports_no_loss_because_of_what_has_changed_meanwhile(single, monkeypatch):
    store(single, SIZED)
    (chunk, *_), parts = found(single), parts_of(single)

    def get(known, *, misses=0, conf=None):
        """The server's state has the `known` chunks at first, and the first reads find no copy."""
        missed = [b""] * misses

        async def read(twin, original=parts.copies.read):
            if conf:
                patch.setattr(parts.host, "conf", lambda: conf)
            return missed.pop() if missed else await original(twin)

        with monkeypatch.context() as patch:
            patch.setattr(parts.index, "peek", lambda *_: asyncio.sleep(0, {chunk.digest: known}))
            patch.setattr(parts.copies, "read", read)
            return single.do(parts.copies.get(chunk.key))

    with pytest.raises(DataLost):
        get([chunk], misses=1)
    assert get([replace(chunk, incarnation="deleted")]) == b"1" and not parts.copies.lost
    assert get([replace(chunk, references=0)], misses=1) == b"1", "the upload has finished"
    assert get([chunk], misses=1, conf=ConfState(voters=(1,), learners=(2,))) == b"1"
    assert get([replace(chunk, is_in_bucket=True), chunk]) == b"1", "a twin is in a bucket that this cluster lacks"


def test_a_follower_reports_a_loss_although_the_leader_does_not_get_the_report(single, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
    store(single, SIZED)
    (member, *_), parts = found(single), parts_of(single)
    parts.copies.disk.delete(member.name)
    monkeypatch.setattr(parts.host, "leading_term", lambda: 0)
    monkeypatch.setattr(parts.host, "call_leader", raising(NotFound("no such actor")))
    with pytest.raises(DataLost):
        single.do(parts.copies.get(member.key))
    parts.copies.suspects.add(member.name)
    single.do(parts.copies.put(member.key, b"1"))
    assert (parts.copies.lost, len(parts.copies.suspects)) == ({}, 0)


@pytest.mark.parametrize("planner", ["plan_sweep", "plan_member_sweep"])
def test_a_chunk_that_is_renewed_while_a_sweep_is_planned_stays(single, monkeypatch, planner):
    reserved(single, *SIZED.values())
    if planner == "plan_member_sweep":
        monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 2)
        monkeypatch.setattr("orch.core.run_data.folds.MAX_UNUSED_ROWS", 2)
        single.rounds()
    plan, parts = getattr(rules, planner), parts_of(single)

    def plan_and_renew(*arguments, **settings):
        reserved(single, b"1")
        return plan(*arguments, **settings)

    monkeypatch.setattr(rules, planner, plan_and_renew)
    single.do(Sweeps(parts.host, parts.workers, parts.copies, {}).sweep(DAY, is_full=False))
    assert found(single)[0] is not None


def test_queued_garbage_stays_if_a_member_has_its_name_again(tmp_path, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
    with bucket_world(tmp_path) as world:
        world.register("other")
        store(world, shards(range(4)), job="other")
        world.purge("other")
        (used, *_), (unused, *_), parts = found(world), found(world, *shards(range(4)).values()), parts_of(world)
        deletion = rules.sweep_of(
            [replace(used, address=unused.address)], world.cluster.read(lambda state: state.index)
        )
        world.do(parts.host.propose(deletion))
        assert world.cluster.read(lambda state: list(state.rows(GARBAGE))) == [used.name]
        world.do(Sweeps(parts.host, parts.workers, parts.copies, {}).empty_garbage())
        assert (world.generations(), world.cluster.read(lambda state: list(state.rows(GARBAGE)))) == ([SIZED], [])
        assert [page for page in world.do(pages_on_disks(parts)) if page] == []


async def pages_on_disks(parts):
    return [page async for page in all_on_disks(parts.host, parts.index, skips_unreadable=False)]


def test_a_pass_over_the_disks_includes_the_segments_that_appear_meanwhile(single, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
    store(single, SIZED)
    parts = parts_of(single)

    async def store_and_list(segment_id, members=parts.index.members):
        monkeypatch.setattr(parts.index, "members", members)
        await asyncio.to_thread(store, single, shards(range(5)), 2)
        return await members(segment_id)

    monkeypatch.setattr(parts.index, "members", store_and_list)
    assert [len(page) for page in single.do(pages_on_disks(parts))[1:]] == [4, 5]


def test_a_resume_follows_rows_that_are_folded_before_its_commit(single, monkeypatch):
    store(single, SIZED)
    store(single, {"w": b"later"}, 2)
    parts, run_data = parts_of(single), single.parts.server.run_data
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
    monkeypatch.setattr("orch.core.run_data.folds.MIN_RECORD_ROWS", 4)
    single.do(parts.folding.fold_rows())
    members, records = found(single), single.cluster.read(lambda state: list(stored.records(state)))
    (earlier,) = segments_of(single)

    async def move_and_call(*arguments, call=parts.host.call_leader):
        monkeypatch.setattr(parts.host, "call_leader", call)
        await parts.folding.create([(member,) for member in members], records, parts.host.state().index)
        return await call(*arguments)

    monkeypatch.setattr(parts.host, "call_leader", move_and_call)
    single.do(run_data.resume(("default", "next"), "run", id_of(Part(attempt=1, number=1))))
    with single.node("next") as remote:
        assert files_of(remote, remote.describe().resume) == SIZED
    assert earlier.id not in [segment.id for segment in segments_of(single)]
